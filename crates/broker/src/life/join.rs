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
use fencepost_storage::Checkpoint;
use fencepost_types::{Offset, TopicPartition};

use super::chores;
use crate::api::Node;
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
        if let Err(why) = self.node.cluster.configure_listeners(&image) {
            return cx.kernel.edge.stop(&format!("a dynamic setting cannot be honored: {why}"));
        }
        let appliers = self.appliers();
        let lost = match self.open_logs(cx, &appliers, image) {
            Ok(lost) => lost,
            Err(error) => return cx.kernel.edge.stop(&error.to_string()),
        };
        // Recovery can take long. A new entry reads the clock again before timers start.
        let broker = Arc::downgrade(&self);
        cx.after(Lane::Chores, 0, move |cx| {
            if let Some(broker) = broker.upgrade().filter(|broker| broker.state() == BrokerState::Recovery) {
                broker.finish_recovery(cx, &appliers, lost);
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

    /// Returns a partition that has fewer records than the controller believes, if there is one.
    fn open_logs(
        &self,
        cx: &mut Cx,
        appliers: &[Arc<dyn Applier>],
        image: Arc<Image>,
    ) -> Result<Option<TopicPartition>, StartError> {
        let Node { cluster, replicas, .. } = &*self.node;
        startup::take_over(cx, replicas)?;
        startup::set_aside_strays(cx, cluster, replicas, &image, false)?;
        let promised = self.promised_ends(&image);
        self.publisher.recover(cx, appliers, image)?;
        let is_lost = |(name, end): &(TopicPartition, Offset)| {
            let is_emptied = replicas.emptied.lock().contains(name);
            is_emptied || replicas.get(name).is_none_or(|replica| !is_complete(&replica, *end))
        };
        Ok(promised.into_iter().find(is_lost).map(|(name, _)| name))
    }

    /// The partitions for which the controller believes that this broker has every committed record (KIP-966), each with the
    /// end of its log in the checkpoints.
    fn promised_ends(&self, image: &Image) -> Vec<(TopicPartition, Offset)> {
        let mut promised = Vec::new();
        for topic in image.topics().iter() {
            for (index, partition) in topic.partitions.iter() {
                if partition.eligible_leader_replicas.contains(&self.node.cluster.node_id) {
                    let name = TopicPartition { topic: topic.name.clone(), partition: *index };
                    let directories = self.node.replicas.data_directories();
                    let end = directories
                        .filter_map(|it| it.log_dir.offset(Checkpoint::RecoveryPoint, &name))
                        .max();
                    promised.push((name, end.unwrap_or(Offset(0))));
                }
            }
        }
        promised
    }

    fn finish_recovery(&self, cx: &mut Cx, appliers: &[Arc<dyn Applier>], lost: Option<TopicPartition>) {
        if let Some(partition) = lost
            && self.membership.lost_records(cx)
        {
            tracing::warn!(%partition, "records were lost after a clean shutdown; registering again, as after a crash");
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

/// Whether recovery has found every record below `end`. A leader's cleaner leaves gaps in its followers.
fn is_complete(replica: &Replica, end: Offset) -> bool {
    let found = replica.with(|state| {
        let (log, report) = (&state.log, state.log.recovery_report());
        log.log_end_offset() >= end
            && report.cut.is_none()
            && (report.gaps.is_empty() || log.config().cleanup_policy.compact)
    });
    found.unwrap_or(false)
}
