//! The startup of a broker in a cluster. Events drive it, after [`Broker::start_with`] has returned.
//!
//! ```text
//! read the metadata log ─► register ─► see the registration ─► recover the logs ─► ask to be unfenced ─► see that ─► Running
//! ```
//!
//! The clean-shutdown files and `fencepost.incarnation` stay until recovery begins, so a start that ends before it registers does
//! not make the next one unclean.

use std::sync::Arc;

use fencepost_engine::{Cx, Lane, Recovering, Replica};
use fencepost_metadata::Image;
use fencepost_metadata::image::LOST;
use fencepost_metadata::lifecycle::BrokerState;
use fencepost_storage::Checkpoint;
use fencepost_types::TopicPartition;

use super::chores;
use crate::api::Node;
use crate::broker::Broker;
use crate::cluster::appliers::Applier;
use crate::cluster::guard::check_acls;
use crate::cluster::membership::intact::{Expected, Found};
use crate::cluster::membership::{Claim, Member};
use crate::cluster::source::Trouble;
use crate::directories::startup;
use crate::start_error::StartError;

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

    /// Returns a partition that has fewer records than the controller believes, if there is one.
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
        if self.membership.syncs && journal_bytes > 0 {
            startup::start_journals(cx, replicas, journal_bytes, cluster.gathers_requests())?;
        }
        let Some(claim) = self.membership.begin_recovery(cx)? else {
            self.publisher.recover(cx, appliers, image)?;
            return Ok(None);
        };
        let promised = self.promised(&image, &claim);
        self.publisher.recover(cx, appliers, image)?;
        let is_lost = |(name, expected): &(TopicPartition, Expected)| {
            let is_emptied = replicas.emptied.lock().contains(name);
            let found = replicas.get(name).and_then(|replica| found_in(&replica));
            is_emptied || found.is_none_or(|found| !claim.intact.has_all_of(*expected, found))
        };
        Ok(promised.into_iter().find(is_lost).map(|(name, _)| name))
    }

    /// The replicas on which others may rely: the eligible leader replicas (KIP-966). In a resumed registration it is all of them,
    /// because a leader can take one into the ISR for a Fetch of the previous process (KIP-903).
    fn promised(&self, image: &Image, claim: &Claim) -> Vec<(TopicPartition, Expected)> {
        let (id, mut promised) = (self.node.cluster.node_id, Vec::new());
        for topic in image.topics().iter() {
            for (index, partition) in topic.partitions.iter() {
                let is_eligible = partition.eligible_leader_replicas.contains(&id);
                // After a reassignment, Kafka's controller can still list a former replica as eligible.
                if !partition.replicas.contains(&id) || !(is_eligible || claim.is_resumed) {
                    continue;
                }
                let name = TopicPartition { topic: topic.name.clone(), partition: *index };
                let checkpointed = |checkpoint| {
                    let directories = self.node.replicas.data_directories();
                    directories
                        .filter_map(|it| it.log_dir.offset(checkpoint, &name))
                        .max()
                        .unwrap_or_default()
                };
                let expected = Expected {
                    is_eligible,
                    is_reported_lost: partition.directory(id) == Some(LOST),
                    lacks_journaled: self
                        .node
                        .replicas
                        .data_directories()
                        .any(|it| it.log_dir.lacks_journaled(&name)),
                    recovery_point: checkpointed(Checkpoint::RecoveryPoint),
                    high_watermark: checkpointed(Checkpoint::HighWatermark),
                    noted_end: claim.noted_ends.get(&(topic.id, *index)).copied().unwrap_or_default(),
                };
                promised.push((name, expected));
            }
        }
        promised
    }

    fn finish_recovery(&self, cx: &mut Cx, appliers: &[Arc<dyn Applier>], lost: Option<TopicPartition>) {
        if let Some(partition) = lost
            && self.membership.lost_records(cx)
        {
            tracing::warn!(%partition, "this broker is not intact, and registers again as unclean: a log lacks records");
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
