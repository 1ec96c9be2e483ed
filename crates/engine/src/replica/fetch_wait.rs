//! Parked fetches. Byte counts decide when a fetch has enough; no records are read until it completes.

use std::sync::Arc;

use fencepost_storage::{Log, LogPosition, ReadError};
use fencepost_types::{BrokerId, LeaderEpoch, Offset};

use super::{Replica, ReplicaState};
use crate::kernel::Cx;

/// The list of watches is swept when it reaches this length, or twice what the last sweep left.
const SWEEP_AT_MIN: usize = 64;

/// A fetch that waits on one or more partitions.
pub trait FetchWait: Send + Sync {
    /// Adds `more` available bytes from one partition, and returns whether the total is now enough. Called under the
    /// replica's lock, so it must take no other.
    fn count(&self, more: u64) -> bool;

    /// Reads the records and responds. Called when there is enough, or no reason to wait any longer.
    fn wake(self: Arc<Self>, cx: &mut Cx);

    /// Shortens a follower's wait, because it has no records to get but new offsets to learn. Called under the replica's lock.
    fn hurry(self: Arc<Self>, _cx: &Cx) {}

    /// Whether the fetch has completed, so that its watches can be dropped.
    fn is_done(&self) -> bool;
}

/// What a partition has for a fetch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Available {
    /// This many bytes.
    Bytes(u64),
    /// A reason to respond at once, regardless of the byte count.
    RespondNow,
}

/// How far a request may read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FetchIsolation {
    /// To the log end: a follower.
    LogEnd,
    /// To the high watermark: read_uncommitted.
    HighWatermark,
    /// To the last stable offset: read_committed.
    TxnCommitted,
}

impl FetchIsolation {
    /// The end of the readable range of `log`.
    pub fn end_offset(self, log: &Log) -> Offset {
        match self {
            Self::LogEnd => log.log_end_offset(),
            Self::HighWatermark => log.high_watermark(),
            Self::TxnCommitted => log.last_stable_offset(),
        }
    }
}

/// The position and limits of a fetch in one partition.
#[derive(Clone, Copy, Debug)]
pub struct FetchPoint {
    /// The first offset wanted.
    pub offset: Offset,
    /// Where it ends.
    pub isolation: FetchIsolation,
    /// The leader epoch in which the request was checked.
    pub leader_epoch: LeaderEpoch,
    /// The most bytes to return from this partition.
    pub bytes_max: u64,
    /// Whether one record is enough. If so, `position` is never looked up.
    pub is_any_enough: bool,
    /// The file position of `offset`, once it has been looked up.
    pub position: Option<LogPosition>,
}

impl FetchPoint {
    /// What `log` has for this fetch: the distance between two positions in a segment, capped at `bytes_max`. A fetch
    /// from an older segment completes at once, because a response never spans segments.
    ///
    /// Differs from Kafka: a fetch from above the high watermark or last stable offset, but within the log, waits until
    /// that bound passes it. Kafka responds at once, so the client polls.
    ///
    /// Source: Kafka DelayedFetch.tryComplete.
    pub fn available(&mut self, log: &mut Log) -> Available {
        let end = self.isolation.end_offset(log);
        if self.offset < log.log_start_offset() || self.offset > log.log_end_offset() {
            return Available::RespondNow;
        }
        if self.is_any_enough {
            return Available::Bytes(u64::from(self.offset < end));
        }
        // The response will report the read error.
        self.bytes_before_end(log, end).unwrap_or(Available::RespondNow)
    }

    fn bytes_before_end(&mut self, log: &mut Log, end: Offset) -> Result<Available, ReadError> {
        let start = match self.position {
            Some(start) => start,
            None => *self.position.insert(log.offset_position(self.offset)?),
        };
        if self.offset >= end {
            return Ok(Available::Bytes(0));
        }
        let end = match self.isolation {
            FetchIsolation::LogEnd => log.offset_position(end)?,
            FetchIsolation::HighWatermark => log.high_watermark_position()?,
            FetchIsolation::TxnCommitted => log.last_stable_position()?,
        };
        if start.segment_base != end.segment_base {
            return Ok(Available::RespondNow);
        }
        Ok(Available::Bytes(end.position.saturating_sub(start.position).min(self.bytes_max)))
    }
}

/// A waiting fetch in the list of one of its partitions.
pub struct FetchWatch {
    wait: Arc<dyn FetchWait>,
    point: FetchPoint,
    counted: u64,
}

impl FetchWatch {
    /// Watches one partition for `wait`, from `point`.
    pub fn new(wait: Arc<dyn FetchWait>, point: FetchPoint) -> Self {
        Self { wait, point, counted: 0 }
    }

    fn wake(&self, cx: &mut Cx) {
        let wait = Arc::clone(&self.wait);
        cx.push(move |cx| wait.wake(cx));
    }

    /// Counts the bytes added since the last call, and returns whether to wake the fetch. The cost does not depend on
    /// the size of the log.
    fn is_enough(&mut self, log: &mut Log) -> bool {
        match self.point.available(log) {
            Available::RespondNow => true,
            Available::Bytes(bytes) => {
                let more = bytes.saturating_sub(self.counted);
                self.counted += more;
                self.wait.count(more)
            }
        }
    }
}

/// The fetches that wait at one replica. Guarded by the replica's lock.
#[derive(Default)]
pub(super) struct FetchWatches {
    watches: Vec<FetchWatch>,
    left_by_sweep: usize,
    followers: Vec<FollowerWatch>,
}

/// The place of one follower, which has one fetch at a time.
struct FollowerWatch {
    id: BrokerId,
    watch: Option<FetchWatch>,
    /// The high watermark and log start offset of its last response.
    sent: Option<(Offset, Offset)>,
}

impl FollowerWatch {
    fn hurry(&self, cx: &Cx) {
        self.watch.iter().for_each(|watch| Arc::clone(&watch.wait).hurry(cx));
    }
}

impl FetchWatches {
    fn add(&mut self, watch: FetchWatch) {
        if self.watches.len() >= (2 * self.left_by_sweep).max(SWEEP_AT_MIN) {
            self.watches.retain(|watch| !watch.wait.is_done());
            self.left_by_sweep = self.watches.len();
        }
        self.watches.push(watch);
    }

    fn follower(&mut self, id: BrokerId) -> &mut FollowerWatch {
        let at = self.followers.iter().position(|follower| follower.id == id).unwrap_or_else(|| {
            self.followers.push(FollowerWatch { id, watch: None, sent: None });
            self.followers.len() - 1
        });
        &mut self.followers[at]
    }

    /// Wakes the followers that have enough after an append to `log`.
    pub(super) fn wake_followers(&mut self, cx: &mut Cx, log: &mut Log) {
        for follower in &mut self.followers {
            if let Some(watch) = follower.watch.take_if(|watch| watch.is_enough(log)) {
                watch.wake(cx);
            }
        }
    }

    /// Wakes every follower, whether or not there are records for it.
    pub(super) fn wake_all_followers(&mut self, cx: &mut Cx) {
        self.followers
            .iter_mut()
            .filter_map(|follower| follower.watch.take())
            .for_each(|watch| watch.wake(cx));
    }

    /// Wakes the consumers that have enough after a change of the offsets of `log`.
    pub(super) fn wake_satisfied(&mut self, cx: &mut Cx, log: &mut Log) {
        self.followers.iter().for_each(|follower| follower.hurry(cx));
        self.watches.retain_mut(|watch| {
            if watch.wait.is_done() {
                return false;
            }
            let is_enough = watch.is_enough(log);
            if is_enough {
                watch.wake(cx);
            }
            !is_enough
        });
    }

    /// Wakes and forgets every fetch. A fetch owns its replicas, so a remaining watch would keep both alive.
    pub(super) fn wake_all(&mut self, cx: &mut Cx) {
        std::mem::take(&mut self.watches).iter().for_each(|watch| watch.wake(cx));
        self.followers.drain(..).filter_map(|follower| follower.watch).for_each(|watch| watch.wake(cx));
    }
}

impl Replica {
    /// Parks a consumer's fetch here. Returns true instead if it must complete now: it has enough, the leader epoch has
    /// changed, or this replica is offline.
    pub fn add_fetch(&self, mut watch: FetchWatch) -> bool {
        let added = self.with(|state| {
            let respond_now = state.ends_wait(&mut watch);
            if !respond_now {
                state.fetches.add(watch);
            }
            respond_now
        });
        added.unwrap_or(true)
    }

    /// [`Self::add_fetch`] for the follower `id`. It displaces that follower's earlier fetch.
    pub fn add_follower_fetch(&self, cx: &Cx, id: BrokerId, mut watch: FetchWatch) -> bool {
        let added = self.as_leader(|state| {
            // Another partition may have completed it meanwhile, and then it must not displace its successor.
            if watch.wait.is_done() || state.ends_wait(&mut watch) || state.leading.contacts.awaits(id) {
                return true;
            }
            let follower = state.fetches.follower(id);
            follower.hurry(cx);
            follower.watch = Some(watch);
            if follower.sent != Some((state.log.high_watermark(), state.log.log_start_offset())) {
                follower.hurry(cx);
            }
            false
        });
        added.unwrap_or(true)
    }
}

impl ReplicaState {
    /// Notes that the follower `id` gets a response with the current offsets.
    pub fn note_sent_to(&mut self, id: BrokerId) {
        self.fetches.follower(id).sent = Some((self.log.high_watermark(), self.log.log_start_offset()));
    }

    fn ends_wait(&mut self, watch: &mut FetchWatch) -> bool {
        self.leader_epoch != watch.point.leader_epoch || watch.is_enough(&mut self.log)
    }
}
