//! The life of a broker: startup, chores, reloading settings, shutdown.

mod chores;
pub(crate) mod reload;
mod start;
mod stop;
mod unmet;

use std::sync::Arc;

use fencepost_engine::{Ask, Lock};
use fencepost_types::Now;

use crate::broker::Broker;
use crate::cluster::controller::host::ControllerHost;
use crate::start_error::StartError;

impl Broker {
    /// Asks the controller and runs the syncs on this thread until it replies. For startup and shutdown, when the edge's sync
    /// threads do not run.
    pub(crate) fn drive<A>(&self, ask: A, clock: &dyn Fn() -> Now) -> Result<A::Reply, StartError>
    where
        A: Ask<ControllerHost, Reply: Send + 'static>,
    {
        let replied = Arc::new(Lock::new(None));
        let slot = Arc::clone(&replied);
        self.kernel.enter(clock(), |cx| {
            self.node.controller.call(cx, ask, move |_, reply| *slot.lock() = Some(reply))
        });
        loop {
            if let Some(reply) = replied.lock().take() {
                return reply.map_err(|error| StartError::Metadata(format!("{error:?}")));
            }
            if !self.sync_next(clock) {
                return Err(StartError::Metadata("a record is not durable after all syncs".to_owned()));
            }
        }
    }
}
