//! A replica: this broker's copy of one partition. This file holds the write path.
//!
//! ```text
//!    ┌──────────────── page cache ────────────────────┐
//! append ─► sync queue ─► SyncRound (no lock) ─► own end ─► high watermark ─► waits end, fetches wake
//!    └────► followers fetch ─► their next fetch acknowledges ─────┘
//! ```
//!
//! One lock covers stage, append and replay. A replica is in the sync queue at most once, and all appends that arrive
//! during a round share the next one (group commit).

mod availability;
mod checkpoints;
pub(crate) mod cleaning;
pub(crate) mod config;
mod contact;
pub(crate) mod directory;
pub(crate) mod fetch_wait;
pub(crate) mod following;
mod healing;
pub(crate) mod leading;
pub(crate) mod log_starts;
mod markers;
pub(crate) mod moving;
pub(crate) mod open_txns;
pub(crate) mod opening;
pub(crate) mod placement;
pub(crate) mod producer_budget;
mod retention;
pub(crate) mod role;
pub(crate) mod scan;
pub(crate) mod set;
pub(crate) mod space;
pub(crate) mod traffic;
pub(crate) mod waits;
pub(crate) mod writers;

use std::collections::BTreeMap;
use std::sync::Arc;

use fencepost_events::Asker;
use fencepost_partition::VerificationGuard;
use fencepost_records::{Batch, BatchHeader, ValidatedBatch};
use fencepost_storage::{
    AppendError, AppendOutcome, FlushScope, FlushTicket, Log, LogConfig, Shortage, StorageError,
};
use fencepost_types::{
    ErrorCode, LeaderEpoch, Offset, ProducerEpoch, ProducerId, Sequence, TopicPartition, Uuid,
};

use crate::kernel::Cx;
use crate::kernel::deadlines::Lane;
use crate::kernel::lock::Lock;
use config::{HighWatermarkRule, ReplicaConfig};
use fetch_wait::FetchWatches;
use following::Following;
use leading::Leading;
use open_txns::OpenTxns;
use producer_budget::ProducerCount;
use role::{Role, Tenure};
use set::Replicas;
use traffic::{Flow, Traffic};
use waits::Waits;
use writers::LastWrite;

/// Longest an append that no request waits for may stay unsynced.
const UNHURRIED_SYNC_MS: i64 = 5;
/// Delay before a sync that lacked a file handle is retried.
const SYNC_RETRY_MS: i64 = 50;

/// This broker's copy of one partition: its log, its role, and the requests that wait for it.
pub struct Replica {
    /// Topic and partition.
    pub name: TopicPartition,
    /// The topic's id.
    pub topic_id: Uuid,
    /// What has gone in and out since it was opened.
    pub traffic: Traffic,
    set: Arc<Replicas>,
    home: directory::Home,
    state: Lock<ReplicaState>,
}

/// What a replica's lock guards.
pub struct ReplicaState {
    /// The log. Append through [`Replica`], which syncs it and wakes the waiters.
    pub log: Log,
    /// The partition's current leader epoch.
    pub leader_epoch: LeaderEpoch,
    /// The current settings.
    pub config: ReplicaConfig,
    role: Role,
    leading: Leading,
    waits: Waits,
    fetches: FetchWatches,
    following: Following,
    sync: SyncState,
    producers: ProducerCount,
    writers: BTreeMap<ProducerId, LastWrite>,
    open_txns: OpenTxns,
    /// Whether the last append lacked disk space or a file handle. Logged once, not for every retry.
    is_short: bool,
    /// A log start offset that survives any restart.
    checkpointed_log_start: Offset,
}

#[derive(Default)]
struct SyncState {
    phase: SyncPhase,
    /// Whether there are unsynced appends that no queued round covers.
    is_owed: bool,
    /// Whether a deadline will queue the owed round.
    has_deadline: bool,
    /// Whether `flush.messages` or `flush.ms` requires the next round to sync the active segment too.
    is_flush_due: bool,
    /// Whether retention continues after the next round.
    is_retention_waiting: bool,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum SyncPhase {
    #[default]
    Idle,
    Queued,
    Running,
    /// A round is running, and there have been appends since it began.
    RunningAndDirty,
}

/// Who appends.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Writer {
    /// A producer, which chooses its acks.
    Producer,
    /// A coordinator, always with acks=all.
    Broker,
    /// The same, but no client waits for the append.
    UnhurriedBroker,
}

/// Options for appending a coordinator's batch.
#[derive(Clone, Debug, Default)]
pub struct CoordinatorAppend {
    /// For offsets in a transaction: the guard of the verification that the batch passed.
    pub guard: Option<VerificationGuard>,
    /// Set if no client waits for the batch. Its sync then rides on the next append's, or runs alone after 5 ms.
    pub is_unhurried: bool,
    /// The request that events about the batch name.
    pub asker: Option<Asker>,
}

impl Replica {
    /// A replica over an opened log. With `is_leader` it has no followers and acknowledges the whole log, which opening
    /// has synced. Otherwise it keeps the checkpointed high watermark.
    fn new(
        set: &Arc<Replicas>,
        topic_id: Uuid,
        leader_epoch: LeaderEpoch,
        is_leader: bool,
        mut log: Log,
        config: ReplicaConfig,
        home: directory::Home,
    ) -> Arc<Self> {
        if is_leader {
            log.assign_leader_epoch(leader_epoch);
            log.update_high_watermark(log.log_end_offset());
        }
        let name = log.partition().clone();
        let state = ReplicaState {
            role: Role::first(&log, is_leader),
            checkpointed_log_start: log.log_start_offset(),
            log,
            leader_epoch,
            config,
            leading: Leading::default(),
            waits: Waits::default(),
            fetches: FetchWatches::default(),
            following: Following::default(),
            sync: SyncState::default(),
            producers: ProducerCount::default(),
            writers: BTreeMap::new(),
            open_txns: OpenTxns::default(),
            is_short: false,
        };
        Arc::new(Self {
            name,
            topic_id,
            traffic: Traffic::default(),
            set: Arc::clone(set),
            home,
            state: Lock::new(state),
        })
    }

    /// Applies new settings.
    pub fn configure(&self, log_config: LogConfig, config: ReplicaConfig) {
        let mut state = self.state.lock();
        state.log.update_config(log_config);
        state.config = config;
    }

    /// The offset after the last record.
    pub fn log_end_offset(&self) -> Offset {
        self.state.lock().log.log_end_offset()
    }

    /// The offset below which records are acknowledged.
    pub fn high_watermark(&self) -> Offset {
        self.state.lock().log.high_watermark()
    }

    /// The first half of a transactional append. Returns a guard if the coordinator must first add (`adds`) or verify this
    /// partition; the append then presents the guard. `None`: the transaction is already open here, or verification is off.
    ///
    /// Errors: this replica is not the leader, or the producer is fenced.
    ///
    /// Source: KIP-890, producer-state §6.
    pub fn start_verification(
        &self,
        cx: &Cx,
        producer_id: ProducerId,
        producer_epoch: ProducerEpoch,
        base_sequence: Sequence,
        adds: bool,
        asker: &Asker,
    ) -> Result<Option<VerificationGuard>, ErrorCode> {
        let mut state = self.state.lock();
        if !adds && !state.config.verifies_transactions {
            return Ok(None);
        }
        state.tenure()?;
        let producers = state.log.producer_states_mut();
        let started =
            producers.start_verification(cx.now.wall, producer_id, producer_epoch, base_sequence, adds);
        let report =
            |refusal: &_| self.report_refusal(cx, &state, asker, (producer_id, producer_epoch), *refusal);
        let guard = started.inspect_err(report).map_err(|refusal| refusal.code())?;
        // Differs from Kafka, which skips the add if a stray write has opened the transaction. The commit then misses this batch.
        let must_add = adds && state.open_txns.is_suspect(producer_id);
        Ok(guard.or(must_add.then_some(VerificationGuard::JOIN_ONLY)))
    }

    /// Appends a produced batch.
    ///
    /// Errors: `tenure` is over, the producer state refuses the batch or has no room, or the disk fails.
    pub fn append_as_leader(
        self: &Arc<Self>,
        cx: &mut Cx,
        tenure: Tenure,
        batch: &ValidatedBatch,
        guard: Option<VerificationGuard>,
        asker: Option<&Asker>,
    ) -> Result<AppendOutcome, ErrorCode> {
        let outcome =
            self.append(cx, tenure, Some((batch.header(), asker)), Writer::Producer, |cx, state| {
                let verifies = state.config.verifies_transactions;
                let outcome =
                    state.log.append_as_leader(cx.now, batch, state.leader_epoch, guard, verifies)?;
                self.track_batch(cx, state, batch.header(), guard.is_some());
                Ok(outcome)
            })?;
        if let (AppendOutcome::Duplicate { base_offset, .. }, Some(asker)) = (outcome, asker) {
            self.report_duplicate(cx, asker, batch.header(), base_offset);
        }
        Ok(outcome)
    }

    /// Appends a coordinator's batch and returns its base offset.
    ///
    /// Errors: those of [`Self::append_as_leader`] and [`ReplicaState::check_enough_replicas`].
    pub(crate) fn append_as_coordinator(
        self: &Arc<Self>,
        cx: &mut Cx,
        tenure: Tenure,
        batch: &Batch,
        options: &CoordinatorAppend,
    ) -> Result<Offset, ErrorCode> {
        let data = Some((batch.header(), options.asker.as_ref()));
        let writer = if options.is_unhurried { Writer::UnhurriedBroker } else { Writer::Broker };
        self.append(cx, tenure, data, writer, |cx, state| {
            let (epoch, verifies) = (state.leader_epoch, state.config.verifies_transactions);
            let appended = state.log.append_as_coordinator(cx.now, batch, epoch, options.guard, verifies)?;
            self.track_batch(cx, state, batch.header(), options.guard.is_some());
            Ok(appended.base_offset)
        })
    }

    /// Runs `write` under the lock if `tenure` still lasts and the producer budget has room for the producer of `data`.
    fn append<T>(
        self: &Arc<Self>,
        cx: &mut Cx,
        tenure: Tenure,
        data: Option<(&BatchHeader, Option<&Asker>)>,
        writer: Writer,
        write: impl FnOnce(&mut Cx, &mut ReplicaState) -> Result<T, AppendError>,
    ) -> Result<T, ErrorCode> {
        let mut state = self.state.lock();
        state.role.check(tenure)?;
        if writer != Writer::Producer {
            state.check_enough_replicas()?;
        }
        let sender =
            data.and_then(|(header, asker)| Some((asker?, (header.producer_id, header.producer_epoch))));
        if let Some((header, _)) = data
            && let Err(code) = self.set.admit_producer(cx, &mut state, header.producer_id)
        {
            if let Some((asker, producer)) = sender {
                cx.emit(self.rejection(asker, producer, "too_many_producers", code));
            }
            return Err(code);
        }
        let end_before = state.log.log_end_offset();
        let appended = match write(cx, &mut state) {
            Ok(appended) => appended,
            Err(error) => {
                if let (AppendError::Produce(refusal), Some((asker, producer))) = (&error, sender) {
                    self.report_refusal(cx, &state, asker, producer, *refusal);
                }
                drop(state);
                self.append_failed(cx, &error);
                return Err(error.code());
            }
        };
        if std::mem::take(&mut state.is_short) {
            tracing::info!(partition = %self.name, "appends succeed again");
            self.take_full();
        }
        if state.log.log_end_offset() > end_before {
            if let Some((header, Some(asker))) = data {
                state.note_write(cx.now.wall, header, end_before, asker);
            }
            self.traffic.add(Flow::MessagesIn, (state.log.log_end_offset().0 - end_before.0) as usize);
            self.set.producer_budget.recount(&mut state);
            let state = &mut *state;
            state.fetches.wake_followers(cx, &mut state.log);
            self.acknowledge_or_queue(cx, state, writer == Writer::UnhurriedBroker);
        }
        Ok(appended)
    }

    fn append_failed(&self, cx: &mut Cx, error: &AppendError) {
        let AppendError::Storage(error) = error else { return };
        self.note_if_full(error);
        // A shortage leaves the log unchanged, and appends succeed again once it has passed.
        let Some(shortage) = error.shortage() else { return self.fail(cx, error) };
        if !std::mem::replace(&mut self.state.lock().is_short, true) {
            tracing::error!(partition = %self.name, %error, "appends fail: {shortage}");
        }
        if shortage == Shortage::Space {
            self.note_full_as_leader(cx);
        }
    }

    /// Applies the [`HighWatermarkRule`] to a log that has grown.
    fn acknowledge_or_queue(self: &Arc<Self>, cx: &mut Cx, state: &mut ReplicaState, is_unhurried: bool) {
        match state.config.high_watermark_rule {
            HighWatermarkRule::OwnDisk if is_unhurried => self.queue_after(cx, state, UNHURRIED_SYNC_MS),
            HighWatermarkRule::OwnDisk => self.queue(cx, state),
            HighWatermarkRule::PageCache { flush_messages, flush_ms } => {
                let end = state.log.log_end_offset();
                if end.0.saturating_sub(state.log.durable_end().0) >= flush_messages {
                    state.sync.is_flush_due = true;
                    return self.queue(cx, state);
                }
                self.advance_own_end(cx, state, end);
                if flush_ms < i64::MAX {
                    state.sync.is_flush_due = true;
                    self.queue_after(cx, state, flush_ms);
                }
            }
        }
    }

    /// Queues a sync, whether or not a request waits for it.
    pub fn queue_sync(self: &Arc<Self>, cx: &Cx) {
        self.visit(|state| self.queue(cx, state));
    }

    /// Queues the sync that an unhurried append has deferred, if there is one.
    pub(crate) fn queue_owed_sync(self: &Arc<Self>, cx: &Cx) {
        self.visit(|state| {
            if state.sync.is_owed {
                self.queue(cx, state);
            }
        });
    }

    /// Leaves the appends to the next round, and makes sure that one is queued within `delay_ms`.
    fn queue_after(self: &Arc<Self>, cx: &Cx, state: &mut ReplicaState, delay_ms: i64) {
        state.sync.is_owed = true;
        if !std::mem::replace(&mut state.sync.has_deadline, true) {
            let replica = Arc::clone(self);
            cx.after(Lane::Prompt, delay_ms, move |cx| {
                replica.state.lock().sync.has_deadline = false;
                replica.queue_owed_sync(cx);
            });
        }
    }

    fn queue(self: &Arc<Self>, cx: &Cx, state: &mut ReplicaState) {
        state.sync.is_owed = false;
        match state.sync.phase {
            SyncPhase::Idle => {
                state.sync.phase = SyncPhase::Queued;
                self.join_sync_queue(cx);
            }
            SyncPhase::Running => state.sync.phase = SyncPhase::RunningAndDirty,
            SyncPhase::Queued | SyncPhase::RunningAndDirty => {}
        }
    }

    fn join_sync_queue(self: &Arc<Self>, cx: &Cx) {
        self.set.sync_queue.lock().push_back(Arc::clone(self));
        cx.kernel.edge.sync_needed();
    }
}

/// One sync of one replica, in three steps. Several threads may run rounds at once, each for another replica. The
/// simulator lets other things happen between the steps.
pub struct SyncRound {
    replica: Arc<Replica>,
    ticket: Option<FlushTicket>,
    /// The index of the directory that it syncs. The replica may move away during the round.
    directory: usize,
}

impl SyncRound {
    /// Takes the next replica off the sync queue, if there is one. It accepts appends throughout the round.
    pub fn begin(replicas: &Replicas) -> Option<Self> {
        let replica = replicas.sync_queue.lock().pop_front()?;
        let mut directory = 0;
        let ticket = replica.with(|state| {
            directory = replica.home.index();
            (state.sync.phase, state.sync.is_owed) = (SyncPhase::Running, false);
            let is_flush_due = std::mem::take(&mut state.sync.is_flush_due);
            state.log.dirty(match state.config.high_watermark_rule {
                // Rolled segments are synced only so that recovery has less to read.
                HighWatermarkRule::PageCache { .. } if !is_flush_due => FlushScope::RolledSegments,
                HighWatermarkRule::PageCache { .. } | HighWatermarkRule::OwnDisk => FlushScope::All,
            })
        });
        Some(Self { replica, ticket: ticket.ok().flatten(), directory })
    }

    /// The partition that it syncs.
    pub fn partition(&self) -> &TopicPartition {
        &self.replica.name
    }

    /// Syncs the files. This is the slow step, and it holds no lock.
    pub fn run(&self) -> Result<(), StorageError> {
        self.ticket.as_ref().map_or(Ok(()), |ticket| Ok(ticket.run()?))
    }

    /// Advances the high watermark after a successful [`Self::run`]. A round that lacked a file handle has lost nothing and is
    /// retried. Any other failure takes the log directory offline.
    pub fn end(self, cx: &mut Cx, synced: Result<(), StorageError>) {
        let Self { replica, ticket, directory } = self;
        if let Err(error) = synced {
            if error.shortage() != Some(Shortage::Handles) {
                replica.set.fail_directory(cx, &replica.set.directories[directory], &error);
                if replica.is_offline() {
                    return;
                }
            }
            let sync = &mut replica.state.lock().sync;
            // The failed round may have been a flush that a request waits for.
            (sync.phase, sync.is_flush_due) = (SyncPhase::Queued, true);
            let replica = Arc::clone(&replica);
            cx.after(Lane::Prompt, SYNC_RETRY_MS, move |cx| replica.join_sync_queue(cx));
            return;
        }
        let mut state = replica.state.lock();
        if let Some(ticket) = &ticket {
            let durable_end = state.log.mark_synced(ticket);
            replica.advance_own_end(cx, &mut state, durable_end);
        }
        state.following.wake(cx);
        if std::mem::take(&mut state.sync.is_retention_waiting) {
            let replica = Arc::clone(&replica);
            cx.after(Lane::Chores, 0, move |cx| replica.run_retention(cx));
        }
        if std::mem::take(&mut state.sync.phase) == SyncPhase::RunningAndDirty {
            state.sync.phase = SyncPhase::Queued;
            replica.join_sync_queue(cx);
        }
    }
}

impl ReplicaState {
    /// Call this after the high watermark or the log start offset has moved.
    fn wake_satisfied_fetches(&mut self, cx: &mut Cx) {
        self.fetches.wake_satisfied(cx, &mut self.log);
    }
}
