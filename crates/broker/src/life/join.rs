//! The startup of a broker in a cluster. Events drive it, after [`Broker::start_with`] has returned.
//!
//! ```text
//! read the metadata log ─► register ─► see the registration ─► recover the logs ─► ask to be unfenced ─► see that ─► Running
//! ```
//!
//! The clean-shutdown files stay until recovery begins, so a start that ends earlier does not make the next one unclean.

use std::sync::Arc;

use fencepost_engine::{Cx, Lane, Recovering, Replica};
use fencepost_metadata::Image;
use fencepost_metadata::lifecycle::BrokerState;

use super::chores;
use crate::broker::Broker;
use crate::cluster::appliers::Applier;
use crate::cluster::guard::check_acls;
use crate::cluster::membership::Member;
use crate::cluster::source::Trouble;
use crate::directories::startup;
use crate::start_error::StartError;

impl Member for Broker {
    fn recover(self: Arc<Self>, cx: &mut Cx, image: Arc<Image>) {
        if let Err(sentence) = check_acls(&self.node.cluster, &image) {
            return cx.kernel.edge.stop(sentence);
        }
        let appliers = self.appliers();
        if let Err(error) = self.open_logs(cx, &appliers, image) {
            return cx.kernel.edge.stop(&error.to_string());
        }
        // Recovery can take long. A new entry reads the clock again before timers start.
        let broker = Arc::downgrade(&self);
        cx.after(Lane::Chores, 0, move |cx| {
            if let Some(broker) = broker.upgrade().filter(|broker| broker.state() == BrokerState::Recovery) {
                broker.finish_recovery(cx, &appliers);
            }
        });
    }

    fn trouble(&self) -> Option<Trouble> {
        self.source.reading().trouble
    }
}

impl Broker {
    /// Begins at the first tick, when the edge's threads run.
    pub(super) fn join(self: &Arc<Self>, cx: &mut Cx) {
        self.membership.join(cx, Arc::<Self>::downgrade(self));
        let source = Arc::clone(&self.source);
        cx.after(Lane::Prompt, 0, move |cx| source.start(cx));
    }

    fn open_logs(
        &self,
        cx: &mut Cx,
        appliers: &[Arc<dyn Applier>],
        image: Arc<Image>,
    ) -> Result<(), StartError> {
        startup::take_over(cx, &self.node.replicas)?;
        startup::set_aside_strays(cx, &self.node.cluster, &self.node.replicas, &image, false)?;
        Ok(self.publisher.recover(cx, appliers, image)?)
    }

    fn finish_recovery(&self, cx: &mut Cx, appliers: &[Arc<dyn Applier>]) {
        if let Some(replica) = self.node.replicas.all().iter().find(|replica| has_lost_records(replica))
            && self.membership.lost_records(cx)
        {
            tracing::warn!(partition = %replica.name, "records were lost after a clean shutdown; registering again, as after a crash");
        }
        self.publisher.open(cx, appliers);
        self.publisher.publish(cx, self.membership.open());
        chores::start(self, cx);
        cx.kernel.edge.recovering(Recovering::Finished, 0, 1);
        // Unfencing elects leaders by the directories that the controller knows then.
        let membership = Arc::clone(&self.membership);
        self.node.directories.assignments.when_idle(cx, Box::new(move |cx| membership.recovered(cx)));
    }
}

/// Whether recovery has found less than the last process left. A leader's cleaner leaves gaps in its followers.
fn has_lost_records(replica: &Replica) -> bool {
    let found = replica.with(|state| {
        let (report, is_compacted) = (state.log.recovery_report(), state.log.config().cleanup_policy.compact);
        report.cut.is_some()
            || report.checkpoint_beyond_end.is_some()
            || !(is_compacted || report.gaps.is_empty())
    });
    found.unwrap_or(true)
}
