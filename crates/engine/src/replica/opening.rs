//! Opening and deleting replicas. A replica whose log is damaged goes offline, and all others are served.
//!
//! Differs from Kafka, which after a crash truncates a log at the first broken batch, whatever follows it, and takes the
//! whole log directory offline for a log that it cannot open (decision 14).

use std::sync::Arc;

use fencepost_events::{Event, Kind};
use fencepost_storage::{Log, LogConfig, StorageError};
use fencepost_types::{ErrorCode, LeaderEpoch, TopicPartition, Uuid};

use super::Replica;
use super::config::ReplicaConfig;
use super::set::Replicas;
use crate::kernel::Cx;
use crate::kernel::deadlines::Lane;

/// What an operator can do about a damaged log.
const REMEDY: &str = "the partition is offline and its files are unchanged; restore the damaged file from a backup, or delete \
    the topic; to keep the records before the damage, stop the broker, truncate the file at that byte, delete later segments, and remove \
    the partition from recovery-point-offset-checkpoint and replication-offset-checkpoint, deleting their .tmp copies";

/// A replica to open.
#[derive(Clone, Debug)]
pub struct NewReplica {
    /// Topic and partition.
    pub name: TopicPartition,
    /// The topic's id.
    pub topic_id: Uuid,
    /// The partition's leader epoch.
    pub leader_epoch: LeaderEpoch,
    /// Whether this broker leads in that epoch.
    pub is_leader: bool,
    /// The settings of its log.
    pub log_config: LogConfig,
    /// Its other settings.
    pub config: ReplicaConfig,
    /// Whether the partition existed before this process started. If not, a checkpoint entry under its name belongs to an
    /// earlier topic.
    pub predates_start: bool,
}

impl Replicas {
    /// Opens a replica and adds it to the set. If its log is damaged, it is added offline.
    ///
    /// Errors: the disk fails, or there is no file handle.
    pub fn open(self: &Arc<Self>, cx: &mut Cx, new: &NewReplica) -> Result<(), StorageError> {
        let (log, ms) = cx.timed(|| self.open_log(cx, new));
        let log = log?;
        if new.predates_start && log.has_directory() && !log.is_unopened() {
            cx.emit(recovered(&log).with("ms", ms));
        }
        if let Some((file, error)) = log.unusable_windows() {
            tracing::warn!(partition = %new.name, file, %error, "retries of all but each producer's newest batch will be refused");
        }
        let replica = Replica::new(self, new.topic_id, new.leader_epoch, new.is_leader, log, new.config);
        replica.visit(|state| self.producer_budget.recount(state));
        self.members_mut().by_name.insert(new.name.clone(), Arc::clone(&replica));
        replica.review_open_txns(cx);
        if cx.kernel.health.has_log_dir_failed() {
            replica.take_offline(cx, ErrorCode::KafkaStorageError);
        }
        Ok(())
    }

    /// Adds a leader over a log that the caller has opened and maintains. It is synced, checkpointed and closed with the
    /// others, but no lookup finds it.
    pub fn add_unlisted(
        self: &Arc<Self>,
        topic_id: Uuid,
        leader_epoch: LeaderEpoch,
        log: Log,
        config: ReplicaConfig,
    ) -> Arc<Replica> {
        let replica = Replica::new(self, topic_id, leader_epoch, true, log, config);
        self.members_mut().unlisted.push(Arc::clone(&replica));
        replica
    }

    /// Deletes the replica of `name` if it belongs to `topic_id`. Its directory is renamed now and removed after
    /// `unlink_delay_ms`.
    pub fn delete(
        self: &Arc<Self>,
        cx: &mut Cx,
        name: &TopicPartition,
        topic_id: Uuid,
        unlink_delay_ms: i64,
    ) {
        let Some(replica) = self.get(name).filter(|replica| replica.topic_id == topic_id) else { return };
        {
            let mut members = self.members_mut();
            members.by_name.remove(name);
            members.damaged.remove(name);
            members.deleted.add_all(&replica.traffic);
        }
        replica.take_offline(cx, ErrorCode::UnknownTopicOrPartition);
        self.producer_budget.set_count(&mut replica.state.lock().producers, 0);
        let renamed = replica.state.lock().log.delete(cx.random());
        match renamed {
            Ok(None) => {}
            Ok(Some(directory)) => {
                let set = Arc::clone(self);
                cx.after(Lane::Chores, unlink_delay_ms, move |_| {
                    if let Err(error) = set.log_dir.remove_retired(&directory) {
                        tracing::warn!(directory, %error, "a deleted partition could not be unlinked");
                    }
                });
            }
            Err(error) => self.fail(cx, &error),
        }
    }

    fn open_log(&self, cx: &Cx, new: &NewReplica) -> Result<Log, StorageError> {
        let NewReplica { name, topic_id, log_config, .. } = new;
        let open = || {
            let mut log = self.log_dir.open_log(name.clone(), *topic_id, log_config.clone(), cx.now)?;
            log.check_leader_epoch(new.leader_epoch).map(|()| log)
        };
        let had_data = new.predates_start && self.log_dir.remembers_data(name);
        let damage = match open() {
            Ok(log) if had_data && !log.has_directory() => {
                let problem = "the directory is missing, although it had records".to_owned();
                StorageError::Corrupt { path: name.to_string(), problem }
            }
            Ok(log) => {
                report(&log);
                return Ok(log);
            }
            // The directory belongs to an earlier topic of the same name.
            Err(StorageError::TopicId { .. }) if !had_data => {
                let aside = self.log_dir.set_aside(name, cx.random())?;
                tracing::warn!(partition = %name, directory = aside, "a stray directory was renamed");
                return open();
            }
            Err(error @ (StorageError::Corrupt { .. } | StorageError::TopicId { .. })) => error,
            Err(error) => return Err(error),
        };
        let (disk, problem) = (Arc::clone(self.log_dir.disk()), damage.to_string());
        self.note_damage(name, &problem);
        Ok(Log::unopened(disk, name.clone(), *topic_id, log_config.clone(), problem))
    }

    fn note_damage(&self, name: &TopicPartition, problem: &str) {
        tracing::error!(partition = %name, error = %problem, "a log is damaged: {REMEDY}");
        self.members_mut().damaged.insert(name.clone());
    }
}

impl Replica {
    /// Takes the replica offline because damage was found in its open log.
    pub(crate) fn mark_damaged(&self, cx: &mut Cx, problem: &str) {
        self.set.note_damage(&self.name, problem);
        self.take_offline(cx, ErrorCode::KafkaStorageError);
    }
}

fn recovered(log: &Log) -> Event {
    let (report, open) = (log.recovery_report(), log.producer_states().open_transaction_count());
    Event::new(Kind::RecoveryPartition)
        .partition(log.partition())
        .with("source", if report.has_replayed { "log" } else { "snapshot" })
        .with("truncated_bytes", report.cut.as_ref().map_or(0, |cut| cut.bytes))
        .with("open_transactions", open)
        .quiet_if(report.is_quiet() && !report.has_replayed && open == 0)
}

/// Logs one line for each thing that recovery found.
fn report(log: &Log) {
    let (partition, report) = (log.partition(), log.recovery_report());
    if let Some(cut) = &report.cut {
        tracing::warn!(
            %partition, file = cut.path, position = cut.position, bytes = cut.bytes, batches = cut.batches,
            end_offset = %cut.end_offset, previous_end_offset = %cut.previous_end_offset,
            "truncated the torn tail of a log, which was not known to be durable"
        );
    }
    for (from, to) in &report.gaps {
        tracing::warn!(%partition, %from, %to, "offsets are missing in a log: a segment was lost or truncated");
    }
    if let Some(offset) = report.checkpoint_beyond_end {
        let end_offset = log.log_end_offset();
        tracing::warn!(%partition, %offset, %end_offset, "ignored a checkpointed offset beyond the end of an intact log");
    }
    if !report.rebuilt.is_empty() {
        let files = report.rebuilt.join(", ");
        tracing::warn!(%partition, files, "rebuilt files that did not match the log");
    }
}
