//! Parked fetches. Byte counts decide when a fetch has enough; no records are read until it completes.

use std::sync::Arc;

use fencepost_storage::{Log, LogPosition, ReadError};
use fencepost_types::Offset;

use super::Replica;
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

/// The position and limits of a fetch in one partition.
#[derive(Clone, Copy, Debug)]
pub struct FetchPoint {
    /// The first offset wanted.
    pub offset: Offset,
    /// Whether it ends at the last stable offset.
    pub read_committed: bool,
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
        let end = if self.read_committed { log.last_stable_offset() } else { log.high_watermark() };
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
        let end =
            if self.read_committed { log.last_stable_position()? } else { log.high_watermark_position()? };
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
}

impl FetchWatches {
    fn add(&mut self, watch: FetchWatch) {
        if self.watches.len() >= (2 * self.left_by_sweep).max(SWEEP_AT_MIN) {
            self.watches.retain(|watch| !watch.wait.is_done());
            self.left_by_sweep = self.watches.len();
        }
        self.watches.push(watch);
    }

    /// Wakes the fetches that have enough after a change of `log`.
    pub(super) fn wake_satisfied(&mut self, cx: &mut Cx, log: &mut Log) {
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
    }
}

impl Replica {
    /// Parks a fetch here. Returns true instead if it must complete now: it has enough, or this replica is not the
    /// leader.
    pub fn add_fetch(&self, mut watch: FetchWatch) -> bool {
        let mut state = self.state.lock();
        let respond_now = state.role.tenure().is_err() || watch.is_enough(&mut state.log);
        if !respond_now {
            state.fetches.add(watch);
        }
        respond_now
    }

    /// Wakes every parked fetch, whether or not it has enough.
    pub fn wake_fetches(&self, cx: &mut Cx) {
        self.state.lock().fetches.wake_all(cx);
    }
}
