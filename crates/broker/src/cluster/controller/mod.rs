//! How the broker reaches the controller.

pub(crate) mod asks;
pub(crate) mod embedded;
pub(crate) mod host;
pub(crate) mod link;

use std::sync::Arc;

use fencepost_engine::{Ask, AskError, Cx, Submission};
use fencepost_metadata::{Controller, ControllerRefusal};
use fencepost_types::{BrokerId, Offset};

use host::ControllerHost;

/// A client of the active controller. Request handlers and coordinators do not know where that runs.
pub(crate) trait ControllerClient: Send + Sync {
    /// Sends a request. Its reply comes once the change is durable and this broker has published it.
    fn submit(self: Arc<Self>, cx: &mut Cx, submission: Submission<Controller>);

    /// The state of the metadata log at its leader.
    fn quorum(&self) -> Quorum;
}

/// The leader of the metadata log, and its offsets.
pub(crate) struct Quorum {
    pub(crate) leader: BrokerId,
    pub(crate) high_watermark: Offset,
    pub(crate) log_end_offset: Offset,
}

impl dyn ControllerClient {
    /// [`ControllerClient::submit`] with the type of the reply.
    pub(crate) fn call<A: Ask<ControllerHost>>(
        self: &Arc<Self>,
        cx: &mut Cx,
        ask: A,
        then: impl FnOnce(&mut Cx, Result<A::Reply, AskError<ControllerRefusal>>) + Send + 'static,
    ) {
        Arc::clone(self).submit(cx, Submission::new::<ControllerHost, A>(ask, then));
    }
}

/// A remote controller, which takes no typed requests.
pub(crate) struct NotForwarded;

impl ControllerClient for NotForwarded {
    fn submit(self: Arc<Self>, cx: &mut Cx, submission: Submission<Controller>) {
        submission.fail(cx, fencepost_types::ErrorCode::NotController);
    }

    fn quorum(&self) -> Quorum {
        Quorum { leader: BrokerId::NONE, high_watermark: Offset(-1), log_end_offset: Offset(-1) }
    }
}
