//! Producer ids, handed out from blocks that the controller allocates.
//!
//! Differs from Kafka: no second block is prefetched. A block costs the embedded controller one append, so requests wait for
//! it instead of being told to retry.

use std::collections::VecDeque;
use std::ops::Range;
use std::sync::Arc;

use fencepost_engine::{Cx, Lock};
use fencepost_types::{ErrorCode, ProducerId};

use crate::cluster::controller::ControllerClient;
use crate::cluster::controller::asks::AllocateProducerIds;

/// The most requests that wait for a block.
const WAITING_MAX: usize = 10_000;
/// What a request gets if there is no id for it now. Every client retries it.
const NO_ID: ErrorCode = ErrorCode::CoordinatorLoadInProgress;

/// The current block, and the requests that wait for the next.
pub(crate) struct ProducerIds {
    controller: Arc<dyn ControllerClient>,
    state: Lock<State>,
}

#[derive(Default)]
struct State {
    block: Range<i64>,
    /// An allocation is under way exactly while this is not empty.
    waiting: VecDeque<Box<dyn FnOnce(&mut Cx, Result<ProducerId, ErrorCode>) + Send>>,
}

impl ProducerIds {
    pub(super) fn new(controller: Arc<dyn ControllerClient>) -> Arc<Self> {
        Arc::new(Self { controller, state: Lock::default() })
    }

    /// Passes one id to `then`, at once or when the next block arrives.
    pub(crate) fn take(
        self: &Arc<Self>,
        cx: &mut Cx,
        then: impl FnOnce(&mut Cx, Result<ProducerId, ErrorCode>) + Send + 'static,
    ) {
        let mut state = self.state.lock();
        let id = state.block.next().map(ProducerId);
        if id.is_some() || state.waiting.len() >= WAITING_MAX {
            drop(state);
            return then(cx, id.ok_or(NO_ID));
        }
        state.waiting.push_back(Box::new(then));
        if state.waiting.len() == 1 {
            drop(state);
            self.allocate(cx);
        }
    }

    /// Drops the waiting requests without a reply.
    pub(crate) fn clear(&self) {
        self.state.lock().waiting.clear();
    }

    fn allocate(self: &Arc<Self>, cx: &mut Cx) {
        let ids = Arc::clone(self);
        self.controller.call(cx, AllocateProducerIds, move |cx, block| {
            let block = block.inspect_err(
                |error| tracing::warn!(code = %error.code(), "could not allocate a block of producer ids"),
            );
            ids.serve(cx, block.unwrap_or(0..0));
        });
    }

    /// Serves the waiting requests in order from `block`, and allocates another if it runs out. An empty block fails them all.
    fn serve(self: &Arc<Self>, cx: &mut Cx, mut block: Range<i64>) {
        let mut state = self.state.lock();
        let count = if block.is_empty() { usize::MAX } else { (block.end - block.start) as usize };
        let count = count.min(state.waiting.len());
        let served: Vec<_> = state.waiting.drain(..count).map(|then| (then, block.next())).collect();
        state.block = block;
        let needs_more = !state.waiting.is_empty();
        drop(state);
        if needs_more {
            self.allocate(cx);
        }
        for (then, id) in served {
            then(cx, id.map(ProducerId).ok_or(NO_ID));
        }
    }
}
