//! The startup of a broker in a cluster. Events drive it, after `Broker::start_with` has returned.
//!
//! ```text
//! read the metadata log ─► register ─► see the registration ─► recover the logs ─► ask to be unfenced ─► see that ─► Running
//! ```
//!
//! The clean-shutdown files and `fencepost.incarnation` stay until recovery begins, so a start that ends before it registers does
//! not make the next one unclean.

use std::sync::Arc;

use fencepost_cluster::appliers::Applier;
use fencepost_cluster::guard::check_acls;
use fencepost_cluster::membership::intact::Found;
use fencepost_cluster::membership::{Claim, Member, must_not_stay_eligible};
use fencepost_cluster::source::Trouble;
use fencepost_cluster::start_error::StartError;
use fencepost_config::Durability;
use fencepost_metadata::Image;
use fencepost_metadata::lifecycle::BrokerState;
use fencepost_replication::directories::startup;
use fencepost_runtime::{Cx, Lane, Recovering, Replica};
use fencepost_storage::Checkpoint;
use fencepost_types::{Offset, TopicPartition};

use super::chores;
use crate::api::Node;
use crate::broker::Broker;

impl Member for Broker {
    fn recover(self: Arc<Self>, cx: &mut Cx, image: Arc<Image>) {
        if let Err(sentence) = check_acls(&self.node.cluster.config(), &image) {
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

    /// Returns a partition that may have fewer records than the controller believes, if there is one.
    fn open_logs(
        &self,
        cx: &mut Cx,
        appliers: &[Arc<dyn Applier>],
        image: Arc<Image>,
    ) -> Result<Option<TopicPartition>, StartError> {
        let Node { cluster, replicas, .. } = &*self.node;
        startup::take_over(cx, replicas)?;
        if let Some(tiering) = &self.node.tiering {
            tiering
                .tiers
                .note_deleted_at_start(|id| image.topic(id).is_none() && cluster.deletions.has_seen(id));
        }
        startup::set_aside_strays(cx, cluster, replicas, &image, false)?;
        let journal_bytes = cluster.config().journal_bytes.unsigned_abs();
        if self.durability == Durability::Fsync && journal_bytes > 0 {
            startup::start_journals(cx, replicas, journal_bytes, cluster.gathers_requests())?;
        }
        let claim = self.membership.claim();
        let promised = self.promised(&image, claim);
        self.publisher.recover(cx, appliers, Arc::clone(&image))?;
        let is_lost = |(name, recovery_point): &(TopicPartition, Offset)| {
            let is_emptied = replicas.emptied.lock().contains(name);
            let found = replicas.get(name).and_then(|replica| found_in(&replica));
            is_emptied || found.is_none_or(|found| !found.has_all_up_to(*recovery_point))
        };
        let lost = promised.into_iter().find(is_lost).map(|(name, _)| name);
        if !claim.is_intact || lost.is_some() {
            cluster.held_leaders.distrust_all(&image, cluster.node_id);
        }
        // The fence of a resumed registration can have made the broker an eligible leader.
        Ok(if claim.is_intact { lost } else { must_not_stay_eligible(&image, cluster.node_id) })
    }

    /// The replicas on which others may rely if the broker is intact, with their recovery points: those that the controller could
    /// elect. In a resumed registration it is all of them, because a leader can take one into the ISR for a Fetch of the previous
    /// process (KIP-903).
    fn promised(&self, image: &Image, claim: Claim) -> Vec<(TopicPartition, Offset)> {
        let (id, mut promised) = (self.node.cluster.node_id, Vec::new());
        for topic in image.topics().iter().filter(|_| claim.is_intact) {
            for (index, partition) in topic.partitions.iter().filter(|(_, it)| it.replicas.contains(&id)) {
                if claim.is_resumed || partition.complete_replicas().any(|other| other == id) {
                    let name = TopicPartition { topic: topic.name.clone(), partition: *index };
                    let directories = self.node.replicas.data_directories();
                    let points =
                        directories.filter_map(|it| it.log_dir.offset(Checkpoint::RecoveryPoint, &name));
                    let recovery_point = points.max().unwrap_or_default();
                    promised.push((name, recovery_point));
                }
            }
        }
        promised
    }

    fn finish_recovery(&self, cx: &mut Cx, appliers: &[Arc<dyn Applier>], lost: Option<TopicPartition>) {
        if let Some(partition) = lost
            && self.membership.lost_records(cx)
        {
            tracing::warn!(%partition, "this broker is not intact, and registers again as unclean: a log may lack records");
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

/// `None` if the replica is offline. A leader's cleaner leaves gaps in its followers.
fn found_in(replica: &Replica) -> Option<Found> {
    let found = replica.with(|state| {
        let (log, report) = (&state.log, state.log.recovery_report());
        Found {
            end: log.log_end_offset(),
            has_torn_tail: report.cut.is_some(),
            has_gaps: !report.gaps.is_empty() && !log.config().cleanup_policy.compact,
        }
    });
    found.ok()
}
