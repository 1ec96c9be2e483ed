//! A clean shutdown. The edge stops reading, calls [`Broker::end_waits`], sends the remaining responses, and calls
//! [`Broker::stop`].

use fencepost_types::Now;

use crate::broker::Broker;
use crate::cluster::controller::asks::ShutDownBroker;
use crate::start_error::StartError;

impl Broker {
    /// Ends every wait for something that may never happen, now and from now on. A Fetch gets what there is. A group member
    /// that waits for others gets `NOT_COORDINATOR`, as in Kafka. Requests that wait for a sync or for markers finish normally.
    pub fn end_waits(&self, now: Now) {
        self.kernel.health.begin_stop();
        self.kernel.enter(now, |cx| {
            self.node.groups.all().iter().for_each(|cell| cell.release_parked(cx));
            self.node.replicas.all().iter().for_each(|replica| replica.wake_fetches(cx));
        });
    }

    /// Syncs everything, gives up all leaderships, closes the logs, and writes the clean-shutdown file. Any later append is
    /// rejected.
    ///
    /// Errors: the disk fails or is full. The next startup then recovers as after a crash.
    pub fn stop(&self, clock: &dyn Fn() -> Now) -> Result<(), StartError> {
        let replicas = &self.node.replicas;
        while self.sync_next(clock) {}
        self.kernel.enter(clock(), |cx| self.cleaner.stop(cx));
        self.drive(ShutDownBroker, clock)?;
        self.kernel.enter(clock(), |cx| replicas.close(cx))?;
        Ok(replicas.mark_clean(self.epoch().0)?)
    }
}
