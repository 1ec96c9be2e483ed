//! Keeps a truncation short, because `acks=all` may wait for it. It needs the producer state at the new log end, and the newest
//! snapshot on disk can be a whole segment before that.
//!
//! A replicated log therefore keeps recent snapshots in memory. Where it has none, as after a restart, a [`Rewind`] reads the
//! batches ahead of the truncation, without holding the log.

use std::ops::Range;
use std::sync::Arc;

use fencepost_partition::{AbortedTxn, ProducerStates};
use fencepost_types::{Millis, Now, Offset};

use super::retire::Retired;
use crate::disk::{DiskFile, DiskResult};
use crate::error::StorageError;
use crate::file_part::Lease;
use crate::log::Log;
use crate::log::read::find_batch;
use crate::scan::Scan;
use crate::segment::Segment;

/// The least growth of the log between two snapshots in memory.
const SNAPSHOT_INTERVAL_BYTES: u64 = 1 << 20;
/// What each producer adds to that, so that encoding stays a small part of the appends' cost.
const PRODUCER_INTERVAL_BYTES: u64 = 4 << 10;
/// A log with more producers keeps no snapshots in memory.
const PRODUCERS_MAX: usize = 10_000;
/// A truncation syncs the log, and should find no more than this to write.
const WRITEBACK_BYTES: u64 = 16 << 20;
/// The most that a truncation replays while it holds the log.
const HELD_REPLAY_BYTES_MAX: u64 = 4 << 20;

/// What a log keeps for its next truncation.
#[derive(Debug, Default)]
pub(in crate::log) struct Rewinding {
    /// Since the log was opened. The next two fields are values of it.
    pub(in crate::log) appended_bytes: u64,
    next_snapshot: u64,
    last_writeback: u64,
    /// One that the high watermark had reached, and a newer one.
    snapshots: [Option<Box<Snapshot>>; 2],
    /// Set during [`Log::truncate_rewound`].
    rewound: Option<Box<Rewound>>,
}

#[derive(Debug)]
struct Snapshot {
    offset: Offset,
    content: Vec<u8>,
    windows: Option<Vec<u8>>,
}

/// A replay of producer state up to where a log will be truncated.
#[derive(Debug)]
pub struct Rewind {
    parts: Vec<Part>,
    result: Rewound,
}

/// The result of a [`Rewind`].
#[derive(Debug)]
pub struct Rewound {
    producers: ProducerStates,
    offsets: Range<Offset>,
    lease: Lease,
}

/// The batches to replay from one segment.
#[derive(Debug)]
struct Part {
    file: Arc<dyn DiskFile>,
    bytes: Range<u64>,
    offsets: Range<Offset>,
}

impl Log {
    /// Call this after appends. Returns whether the log should be synced in the background.
    #[inline]
    pub fn prepare_for_truncations(&mut self) -> bool {
        let Rewinding { appended_bytes, next_snapshot, last_writeback, .. } = self.rewinding;
        if !self.config.is_replicated {
            return false;
        }
        if appended_bytes >= next_snapshot {
            self.keep_snapshot();
        }
        let is_due = appended_bytes - last_writeback >= WRITEBACK_BYTES;
        if is_due {
            self.rewinding.last_writeback = appended_bytes;
        }
        is_due
    }

    /// What to run ahead of a truncation to `end`; `None` if that has little to replay.
    ///
    /// Errors: a disk error or damage.
    pub fn begin_rewind(&mut self, end: Offset, now: Now) -> Result<Option<Rewind>, StorageError> {
        if end >= self.log_end_offset || self.size_bytes() <= HELD_REPLAY_BYTES_MAX {
            return Ok(None);
        }
        let Some(new) = self.find_new_end(end)? else { return Ok(None) };
        let rewind = self.plan_replay(new.offset, new.segment, new.position, now)?;
        let bytes: u64 = rewind.parts.iter().map(|part| part.bytes.end - part.bytes.start).sum();
        Ok((bytes > HELD_REPLAY_BYTES_MAX).then_some(rewind))
    }

    /// A replay from the nearest state at or below `offset`, up to `position` in the segment at `last`.
    pub(in crate::log) fn plan_replay(
        &mut self,
        offset: Offset,
        last: usize,
        position: u64,
        now: Now,
    ) -> Result<Rewind, StorageError> {
        let (live, replayed_from) = (self.producers.clone(), self.replayed_from);
        let loaded = self.load_nearest_state(offset, now.wall);
        let producers = std::mem::replace(&mut self.producers, live);
        self.replayed_from = replayed_from;
        let from = loaded?;
        let mut parts = Vec::new();
        for (at, segment) in
            self.segments.iter().enumerate().take(last + 1).skip(self.floor_index(from).unwrap_or(0))
        {
            let Some(first) = find_batch(segment, from)? else { continue };
            let end = if at == last { position } else { segment.bytes };
            parts.push(Part {
                file: Arc::clone(&segment.log),
                bytes: first.position.min(end)..end,
                offsets: segment.base_offset..segment.end_offset,
            });
        }
        let result = Rewound { producers, offsets: from..offset, lease: self.lease.clone() };
        Ok(Rewind { parts, result })
    }

    /// [`Log::truncate_to`], which uses `rewound` if it still fits. The log must not have led since [`Log::begin_rewind`].
    pub fn truncate_rewound(
        &mut self,
        end: Offset,
        rewound: Option<Rewound>,
        now: Now,
    ) -> Result<Retired, StorageError> {
        self.rewinding.rewound = rewound.filter(|it| it.lease.is_same(&self.lease)).map(Box::new);
        let truncated = self.truncate_to(end, now);
        self.rewinding.rewound = None;
        truncated
    }

    /// [`Self::load_snapshot_below`], unless a later state is in memory.
    pub(in crate::log) fn load_nearest_state(&mut self, end: Offset, now: Millis) -> DiskResult<Offset> {
        if let Some(rewound) = self.rewinding.rewound.take().filter(|it| it.offsets.end == end) {
            (self.producers, self.replayed_from) = (rewound.producers, rewound.offsets.start);
            return Ok(end);
        }
        let on_disk = self.snapshots.range(..=end).next_back().copied().unwrap_or(Offset(0));
        // A snapshot does not say which markers below it are unreplicated, so there must be none.
        let usable = on_disk.max(self.first_segment_base())..=end.min(self.high_watermark);
        let nearest = self.rewinding.snapshots.iter().flatten().rfind(|it| usable.contains(&it.offset));
        let expiration_ms = self.config.producer_id_expiration_ms;
        if let Some(Snapshot { offset, content, windows }) = nearest.map(Box::as_ref)
            && self.producers.load_snapshot(content, *offset, now, expiration_ms).is_ok()
            && windows.as_ref().is_none_or(|windows| self.producers.load_windows(windows, content).is_ok())
        {
            self.replayed_from = *offset;
            return Ok(*offset);
        }
        self.load_snapshot_below(end, now)
    }

    fn keep_snapshot(&mut self) {
        let producers = self.producers.producer_count();
        let is_useful = producers <= PRODUCERS_MAX && self.active_segment_bytes() >= SNAPSHOT_INTERVAL_BYTES;
        let Rewinding { appended_bytes, next_snapshot, snapshots: [older, newer], .. } = &mut self.rewinding;
        *next_snapshot =
            *appended_bytes + SNAPSHOT_INTERVAL_BYTES + PRODUCER_INTERVAL_BYTES * producers as u64;
        if let Some(reached) = newer.take_if(|it| it.offset <= self.high_watermark) {
            *older = Some(reached);
        }
        if is_useful && newer.is_none() {
            let content = self.producers.encode_snapshot();
            let windows = self.producers.encode_windows(&content);
            *newer = Some(Box::new(Snapshot { offset: self.producers.map_end_offset(), content, windows }));
        }
    }
}

impl Rewound {
    /// The offset and the producer state there, unless `log` was truncated since the plan.
    pub(in crate::log) fn state_for(&self, log: &Log) -> Option<(Offset, &ProducerStates)> {
        self.lease.is_same(&log.lease).then_some((self.offsets.end, &self.producers))
    }
}

impl Rewinding {
    /// Drops the snapshots at `offset` and above.
    pub(in crate::log) fn forget_from(&mut self, offset: Offset) {
        for snapshot in &mut self.snapshots {
            snapshot.take_if(|it| it.offset >= offset);
        }
    }
}

impl Rewind {
    /// Reads the batches. `None` after a disk error or at damage: the truncation then reads them itself, and reports that.
    pub fn run(mut self) -> Option<Rewound> {
        self.read(|_| ()).map(|()| self.result)
    }

    /// After [`Self::read`], leaves only the batches that `segment` has gained since the plan.
    pub(in crate::log) fn extend_to_end_of(&mut self, segment: &Segment) {
        let read = self.parts.pop().filter(|part| Arc::ptr_eq(&part.file, &segment.log));
        self.parts = vec![Part {
            file: Arc::clone(&segment.log),
            bytes: read.map_or(0, |part| part.bytes.end)..segment.bytes,
            offsets: segment.base_offset..segment.end_offset,
        }];
    }

    pub(in crate::log) fn read(&mut self, mut on_abort: impl FnMut(AbortedTxn)) -> Option<()> {
        let producers = &mut self.result.producers;
        for Part { file, bytes, offsets } in &self.parts {
            let mut walk = Scan::walk(&**file, bytes.start, bytes.end).within(offsets.start, offsets.end);
            while walk.position() < bytes.end {
                let batch = walk.next().ok()??;
                if !walk.is_intact(&batch).ok()? {
                    return None;
                }
                let completed = producers.replay(None, &walk.facts(&batch).ok()?);
                completed.and_then(|it| producers.aborted_txn(&it)).into_iter().for_each(&mut on_abort);
            }
        }
        Some(())
    }
}
