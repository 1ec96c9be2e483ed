//! A replica as a follower: what it reports to its leader, and what it does with the response. [`Truncation`] removes the records that
//! the leader lacks.
//!
//! Every change names the [`FetchPosition`] of the request that caused it, and is refused unless the replica still follows
//! in that epoch and at that offset. So a change of role need not wait for a fetcher.
//!
//! Source: cluster §11.2, cluster §11.3.

use std::sync::Arc;

use fencepost_storage::{
    BatchFault, Checkpoint, FetchedBatches, FollowError, Rewound, Shortage, StorageError,
};
use fencepost_types::{BrokerId, LeaderEpoch, Offset};

use super::config::HighWatermarkRule;
use super::role::Role;
use super::traffic::Flow;
use super::{Replica, ReplicaState};
use crate::kernel::deadlines::Lane;
use crate::kernel::{Cx, Task};

/// After this long, the remaining truncations let the other chores run.
const TRUNCATION_TURN_MS: i64 = 500;
/// The pause of a follower that could not copy the committed records which it must truncate.
const COPY_RETRY_MS: i64 = 5_000;

/// What a Fetch says about a follower's log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FetchPosition {
    /// The epoch in which it follows.
    pub leader_epoch: LeaderEpoch,
    /// The first offset wanted. It acknowledges all below it.
    pub fetch_offset: Offset,
    /// The epoch of the last batch, or [`LeaderEpoch::NONE`].
    pub last_fetched_epoch: LeaderEpoch,
    /// The follower's log start offset.
    pub log_start_offset: Offset,
}

/// Whether a follower may fetch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Readiness {
    /// It may, from here.
    Ready(FetchPosition),
    /// Its log end is not yet as durable as an acknowledgement promises.
    Syncing,
    /// It is offline, or no longer follows in that epoch.
    Gone,
}

/// A follower's offsets after a response.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Followed {
    /// How many offsets it is behind the leader's high watermark.
    pub lag: i64,
    /// Its log start offset, if the response has raised it.
    pub new_log_start: Option<Offset>,
}

/// Why a follower did not take all of a response.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Setback {
    /// The replica is no longer at the request's position, or is offline.
    Outdated,
    /// The log must be truncated first.
    Truncate(TruncationTarget),
    /// The leader sent a batch that cannot be appended.
    Batch(BatchFault),
    /// The disk is full, or there is no file handle.
    Shortage(Shortage),
}

/// What a follower's log is truncated to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TruncationTarget {
    /// The point of divergence from a leader whose log has this epoch up to this offset.
    Divergence(LeaderEpoch, Offset),
    /// The leader's log end offset.
    LeaderEnd(Offset),
    /// Nothing, and it restarts at the leader's log start offset.
    LeaderStart(Offset),
    /// Nothing, and it restarts at the base offset of the batch that holds the leader's log start.
    BatchStart(Offset),
}

/// One truncation for [`Truncation::schedule`].
pub struct Truncation {
    /// The follower.
    pub replica: Arc<Replica>,
    /// The position that the leader has rejected.
    pub position: FetchPosition,
    /// Where to truncate.
    pub target: TruncationTarget,
    /// Runs afterwards, whether or not the log was truncated. If it was not, the next Fetch gets the same response.
    pub then: Task,
}

/// The follower's part of a [`ReplicaState`].
#[derive(Default)]
pub(super) struct Following {
    /// The fetcher that waits for a sync.
    after_sync: Option<Task>,
    /// After [`TruncationTarget::BatchStart`]: the log start of the leader in this epoch, who serves no lower offset.
    pub(super) leader_start: Option<(LeaderEpoch, Offset)>,
    /// The leader that the metadata names in that epoch.
    leader: Option<(LeaderEpoch, BrokerId)>,
    /// The last epoch in which a leader still had this log's last offset, and found no divergence.
    matched_in: Option<LeaderEpoch>,
}

impl Following {
    /// A sync round has ended, or none ever will.
    pub(super) fn wake(&mut self, cx: &mut Cx) {
        if let Some(task) = self.after_sync.take() {
            cx.push_boxed(task);
        }
    }
}

impl Replica {
    /// Notes that the metadata names another broker, `leader`, as the leader in `leader_epoch`.
    pub fn note_leader(&self, leader_epoch: LeaderEpoch, leader: BrokerId) {
        self.visit(|state| state.following.leader = Some((leader_epoch, leader)));
    }

    /// The position to fetch from in `leader_epoch`. With [`Readiness::Syncing`], the task that `retry` makes runs when it is
    /// worth asking again, unless a later call replaces it.
    pub fn fetch_position(
        self: &Arc<Self>,
        cx: &Cx,
        leader_epoch: LeaderEpoch,
        retry: &dyn Fn() -> Task,
    ) -> Readiness {
        let mut state = self.state.lock();
        let Some(position) = state.position(leader_epoch) else { return Readiness::Gone };
        if !self.sync_if_due(cx, &mut state) {
            return Readiness::Ready(position);
        }
        state.following.after_sync = Some(retry());
        Readiness::Syncing
    }

    /// Appends the batches that the leader returned for `position`, and takes its high watermark and log start offset. A disk
    /// error takes the log directory offline.
    pub fn append_as_follower(
        self: &Arc<Self>,
        cx: &mut Cx,
        position: FetchPosition,
        batches: &FetchedBatches,
        high_watermark: Offset,
        log_start_offset: Offset,
    ) -> Result<Followed, Setback> {
        let mut state = self.state.lock();
        if !state.is_at(position) {
            return Err(Setback::Outdated);
        }
        if state.has_unverifiable_tail(high_watermark, log_start_offset) {
            return Err(Setback::Truncate(TruncationTarget::LeaderStart(log_start_offset)));
        }
        let (start_before, end_before) = (state.log.log_start_offset(), state.log.log_end_offset());
        // The leader cannot report a divergence below its log start, so the uploads there may be those of a lost history.
        let is_compared = log_start_offset < end_before;
        if is_compared {
            state.following.matched_in = Some(position.leader_epoch);
        }
        let proven_in =
            state.following.matched_in.unwrap_or(LeaderEpoch::NONE).max(position.last_fetched_epoch);
        let may_be_given_up = !is_compared && self.doubts_elections_after(proven_in);
        let expired = if may_be_given_up { state.log.expire_unproven_uploads() } else { Ok(()) };
        let continued = expired
            .and_then(|()| state.log.continue_copy(cx.now, batches, position.leader_epoch, high_watermark));
        let appended = match continued {
            Ok(true) => state.log.append_as_follower(cx.now, batches),
            Ok(false) => return Err(Setback::Truncate(TruncationTarget::LeaderStart(log_start_offset))),
            Err(error) => Err(error.into()),
        };
        let setback = match appended {
            Ok(()) => {
                self.traffic.add(Flow::ReplicationBytesIn, batches.bytes().len());
                if !batches.bytes().is_empty() {
                    self.take_full();
                    self.note_room(&mut state);
                }
                batches.fault().map(Setback::Batch)
            }
            // A leader forgets the epochs below its log start, so it cannot report a divergence there. All that this log holds is
            // deleted anyway.
            Err(FollowError::Batch(_)) if start_before < end_before && end_before <= log_start_offset => {
                return Err(Setback::Truncate(TruncationTarget::LeaderStart(log_start_offset)));
            }
            Err(FollowError::Batch(fault)) => return Err(Setback::Batch(fault)),
            Err(FollowError::StartsInside(base)) => {
                return Err(Setback::Truncate(TruncationTarget::BatchStart(base)));
            }
            Err(FollowError::Storage(error)) => {
                self.note_if_full(&error);
                let Some(shortage) = error.shortage() else {
                    drop(state);
                    self.fail(cx, &error);
                    return Err(Setback::Outdated);
                };
                if shortage == Shortage::Space {
                    self.note_full(cx);
                }
                Some(Setback::Shortage(shortage))
            }
        };
        // Also on a full disk: these offsets let retention make room.
        state.log.follow_offsets(high_watermark, log_start_offset);
        state.wake_satisfied_fetches(cx);
        let (start, end) = (state.log.log_start_offset(), state.log.log_end_offset());
        if end > end_before {
            self.after_growth(cx, &mut state);
        }
        let lag = high_watermark.0.saturating_sub(end.0).max(0);
        self.note_caught_up(cx, lag == 0, state.log.latest_leader_epoch() == Some(position.leader_epoch));
        setback.map_or(Ok(Followed { lag, new_log_start: (start > start_before).then_some(start) }), Err)
    }

    /// Whether an unclean election may have followed `epoch`.
    fn doubts_elections_after(&self, epoch: LeaderEpoch) -> bool {
        self.set.isr_host().is_some_and(|host| host.doubts_elections_after(self, epoch))
    }

    pub(super) fn after_truncation(&self, cx: &mut Cx, state: &mut ReplicaState) {
        state.checkpointed_log_start = state.checkpointed_log_start.min(state.log.log_start_offset());
        state.writers.clear();
        state.fetches.wake_all(cx);
        self.set.producer_budget.recount(state);
    }

    fn after_growth(self: &Arc<Self>, cx: &Cx, state: &mut ReplicaState) {
        self.set.producer_budget.recount(state);
        self.set.producer_budget.trim(cx, state);
        self.prepare_for_truncations(cx, state);
        self.sync_directory().queue_maintenance_if_due(cx, self);
        if !self.sync_if_due(cx, state)
            && let HighWatermarkRule::PageCache { flush_ms, .. } = state.config.high_watermark_rule
            && flush_ms < i64::MAX
        {
            state.sync.is_flush_due = true;
            self.queue_after(cx, state, flush_ms);
        }
    }

    /// See [`fencepost_storage::Log::prepare_for_truncations`]. A leader needs that too, as it may follow next.
    pub(super) fn prepare_for_truncations(self: &Arc<Self>, cx: &Cx, state: &mut ReplicaState) {
        if state.log.prepare_for_truncations() {
            state.sync.is_flush_due = true;
            self.queue(cx, state);
        }
    }

    /// Queues a sync if the log end may not be acknowledged without one, and returns whether it did.
    fn sync_if_due(self: &Arc<Self>, cx: &Cx, state: &mut ReplicaState) -> bool {
        let unsynced_max = match state.config.high_watermark_rule {
            HighWatermarkRule::OwnDisk => 0,
            HighWatermarkRule::PageCache { flush_messages, .. } => flush_messages.max(1) - 1,
        };
        let is_due = state.log.log_end_offset().0 - state.log.durable_end().0 > unsynced_max;
        if is_due {
            state.sync.is_flush_due = true;
            self.queue(cx, state);
        }
        is_due
    }
}

impl Truncation {
    /// Runs `truncations` as a chore, which keeps them apart from the cleaner's steps and from moves between directories.
    /// Those in one log directory share a write of its checkpoints.
    pub fn schedule(cx: &Cx, truncations: Vec<Self>) {
        if !truncations.is_empty() {
            cx.after(Lane::Chores, 0, move |cx| {
                let uncommitted = truncations.into_iter().filter_map(|it| it.copy_if_committed(cx)).collect();
                Self::begin_all(cx, uncommitted);
            });
        }
    }

    fn begin_all(cx: &mut Cx, truncations: Vec<Self>) {
        let short = truncations.into_iter().filter_map(|it| it.rewind_if_long(cx)).collect();
        Self::run_all(cx, short, None);
    }

    /// One that may remove committed records copies them on a disk thread, and goes on afterwards. Any other is returned.
    fn copy_if_committed(self, cx: &Cx) -> Option<Self> {
        let state = self.replica.state.lock();
        let from = state.is_at(self.position).then(|| self.last_copy_from(&state)).flatten();
        let planned = from.map(|from| state.log.copy_of_tail(from, cx.random()));
        drop(state);
        let Some(planned) = planned else { return Some(self) };
        cx.disk_work_after(0, move |cx| match planned.and_then(|copy| copy.run()) {
            Ok(kept_in) => {
                tracing::warn!(partition = %self.replica.name, kept_in, "records that the leader lacks were copied aside, because they may have been committed");
                cx.after(Lane::Chores, 0, move |cx| Self::begin_all(cx, vec![self]));
            }
            Err(error) => {
                // If the log has changed meanwhile, the error says nothing about the disk.
                if self.replica.with(|state| state.is_at(self.position)) == Ok(true) {
                    self.replica.end_chore(cx, Err(error));
                }
                cx.after(Lane::Chores, COPY_RETRY_MS, self.then);
            }
        });
        None
    }

    /// Where the records begin that may be committed, and that only this replica may have. Its own high watermark does not show
    /// all that is committed: it trails the leader's, and after a crash it is that of the last checkpoint.
    fn last_copy_from(&self, state: &ReplicaState) -> Option<Offset> {
        let (high_watermark, is_in_doubt) = (
            state.log.high_watermark(),
            self.replica.doubts_elections_after(self.position.last_fetched_epoch),
        );
        let from = match self.target {
            TruncationTarget::Divergence(..) | TruncationTarget::LeaderEnd(_) => {
                Some(self.kept_end(state)).filter(|kept_end| *kept_end < high_watermark || is_in_doubt)
            }
            // What lies below the leader's log start has expired. The rest is in doubt only if it could not be compared.
            TruncationTarget::LeaderStart(start) => (high_watermark < start && is_in_doubt).then_some(start),
            TruncationTarget::BatchStart(_) => None,
        };
        from.filter(|from| state.log.log_start_offset().max(*from) < state.log.log_end_offset())
    }

    /// One that has much to replay does that on a disk thread, and runs afterwards. Any other is returned.
    fn rewind_if_long(self, cx: &Cx) -> Option<Self> {
        let mut state = self.replica.state.lock();
        let kept_end = self.kept_end(&state);
        let begun = state.is_at(self.position).then(|| state.log.begin_rewind(kept_end, cx.now));
        drop(state);
        // The truncation meets an error again, and handles it.
        let Some(Ok(Some(rewind))) = begun else { return Some(self) };
        cx.disk_work_after(0, move |cx| {
            let rewound = rewind.run();
            cx.after(Lane::Chores, 0, move |cx| Self::run_all(cx, vec![self], rewound));
        });
        None
    }

    /// `rewound` belongs to the first.
    fn run_all(cx: &mut Cx, truncations: Vec<Self>, mut rewound: Option<Rewound>) {
        let limited: Vec<_> = truncations.iter().map(Self::limit_checkpoints).collect();
        let turn_ends = cx.kernel.edge.stopwatch().plus_ms(TRUNCATION_TURN_MS);
        let (mut written, mut later, mut is_turn_over) = (Vec::new(), Vec::new(), false);
        for (truncation, limited) in truncations.into_iter().zip(limited) {
            let replica = &truncation.replica;
            let directory = replica.directory().map(|directory| directory.id());
            let done = limited.and_then(|limited| {
                let Some(must_write) = limited.filter(|_| !is_turn_over) else { return Ok(()) };
                if must_write && !written.contains(&directory) {
                    replica.write_checkpoints(&Checkpoint::ALL)?;
                    written.push(directory);
                }
                truncation.run(cx, rewound.take())
            });
            replica.visit(|state| state.log.unlimit_checkpoints());
            replica.end_chore(cx, done);
            if is_turn_over {
                later.push(truncation)
            } else {
                (truncation.then)(cx)
            }
            is_turn_over = cx.kernel.edge.stopwatch() >= turn_ends;
        }
        Self::schedule(cx, later);
    }

    /// Whether the checkpoints must be written; `None` if the truncation is outdated.
    fn limit_checkpoints(&self) -> Result<Option<bool>, StorageError> {
        let mut state = self.replica.state.lock();
        let kept_end = self.kept_end(&state);
        state.is_at(self.position).then(|| state.log.limit_checkpoints(kept_end)).transpose()
    }

    /// The offset at which the log must end, if this truncation cannot reach it because it is among the
    /// remote offsets. Call this before the truncation runs.
    pub fn end_in_store(&self) -> Option<Offset> {
        let state = self.replica.state.lock();
        Some(self.wanted_end(&state)).filter(|end| *end < self.kept_end(&state) && state.is_at(self.position))
    }

    fn kept_end(&self, state: &ReplicaState) -> Offset {
        state.log.local_truncation_end(self.wanted_end(state))
    }

    fn wanted_end(&self, state: &ReplicaState) -> Offset {
        match self.target {
            TruncationTarget::Divergence(epoch, end_offset) => state.log.divergence_point(epoch, end_offset),
            TruncationTarget::LeaderEnd(end_offset) => end_offset,
            TruncationTarget::LeaderStart(_) | TruncationTarget::BatchStart(_) => Offset(0),
        }
    }

    fn run(&self, cx: &mut Cx, rewound: Option<Rewound>) -> Result<(), StorageError> {
        let Self { replica, position, target, .. } = self;
        let mut state = replica.state.lock();
        if !state.is_at(*position) {
            return Ok(());
        }
        let (partition, from, high_watermark) =
            (&replica.name, state.log.log_end_offset(), state.log.high_watermark());
        let retired = match *target {
            TruncationTarget::LeaderStart(to) | TruncationTarget::BatchStart(to) => {
                replica.set.restarts.add(cx, partition, format_args!("from {from} to {to}"));
                state.log.truncate_fully_and_start_at(to, cx.now)?
            }
            TruncationTarget::Divergence(..) | TruncationTarget::LeaderEnd(_) => {
                let to = self.kept_end(&state);
                if to < high_watermark {
                    tracing::error!(
                        %partition, %from, %to, %high_watermark,
                        "a follower truncates committed records that its leader lacks, as after an unclean election"
                    );
                } else if to < from {
                    replica.set.truncations.add(cx, partition, format_args!("from {from} to {to}"));
                }
                state.log.truncate_rewound(to, rewound, cx.now)?
            }
        };
        let starts_inside = matches!(target, TruncationTarget::BatchStart(_));
        state.following.leader_start =
            starts_inside.then_some((position.leader_epoch, position.fetch_offset));
        replica.after_truncation(cx, &mut state);
        drop(state);
        if !retired.files.is_empty() {
            replica.unlink_later(cx, retired.files);
        }
        Ok(())
    }
}

impl ReplicaState {
    /// Whether a request of broker `id` in `leader_epoch` comes from this follower's leader, which may copy this log before it leads.
    pub fn is_asked_by_leader(&self, id: BrokerId, leader_epoch: LeaderEpoch) -> bool {
        self.following.leader == Some((leader_epoch, id)) && self.position(leader_epoch).is_some()
    }

    fn position(&self, leader_epoch: LeaderEpoch) -> Option<FetchPosition> {
        let follows = matches!(self.role, Role::Follower { .. }) && self.leader_epoch == leader_epoch;
        let end = self.log.log_end_offset();
        let leader_start = self.following.leader_start.filter(|(epoch, _)| *epoch == leader_epoch);
        follows.then(|| FetchPosition {
            leader_epoch,
            fetch_offset: leader_start.map_or(end, |(_, start)| start.max(end)),
            last_fetched_epoch: self.log.last_fetched_epoch().unwrap_or(LeaderEpoch::NONE),
            log_start_offset: self.log.log_start_offset(),
        })
    }

    /// Whether this log may diverge below the leader's log start, where the leader has forgotten the epochs. Uncommitted batches
    /// there would leave a transaction open for ever. After compaction the leader may not know of those above it either.
    ///
    /// Differs from Kafka, whose follower keeps them.
    fn has_unverifiable_tail(&self, leader_high_watermark: Offset, leader_start: Offset) -> bool {
        let end = self.log.log_end_offset();
        // A replica that may be in the ISR must keep what is not deleted. For it, the leader has no gap at its log start.
        let can_start_over = end <= leader_start || end < leader_high_watermark;
        self.log.high_watermark() < leader_start.min(end)
            && can_start_over
            && self.log.last_fetched_epoch() != Some(self.leader_epoch)
    }

    fn is_at(&self, position: FetchPosition) -> bool {
        self.position(position.leader_epoch).is_some_and(|own| own.fetch_offset == position.fetch_offset)
    }
}
