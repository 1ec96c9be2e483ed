//! Truncation: a follower removes what its leader does not have, or starts over.
//!
//! ```text
//! limit_checkpoints ─► the caller writes the checkpoints ─► remove segments ─► sync ─► shorten the last ─► sync
//! ```
//!
//! Recovery takes a log that ends below its checkpoints for damaged, so they are lowered first. A crash after that leaves
//! at least the batches that were to be kept, and the leader reports the divergence again.

use fencepost_types::{Now, Offset};

use super::retire::Retired;
use crate::disk::unless_shortage;
use crate::error::StorageError;
use crate::file_name::OFFSET_MAX;
use crate::log::read::damaged;
use crate::log::read::position::KnownPositions;
use crate::log::{Log, segment_files};

/// Where a truncated log ends.
pub(in crate::log) struct NewEnd {
    /// The index of its last segment.
    pub(in crate::log) segment: usize,
    /// The bytes that this segment keeps.
    pub(in crate::log) position: u64,
    pub(in crate::log) offset: Offset,
}

impl Log {
    /// Keeps this log's checkpoints below what a truncation to `end` removes, until that truncation. Pass 0 before
    /// [`Log::truncate_fully_and_start_at`]. Returns whether earlier checkpoints may be higher, and so must be rewritten first.
    ///
    /// Errors: the segment that holds `end` cannot be read.
    pub fn limit_checkpoints(&mut self, end: Offset) -> Result<bool, StorageError> {
        if end >= self.log_end_offset {
            return Ok(false);
        }
        // Here a full disk only postpones the truncation.
        self.complete_replacement()?;
        let limit = self.find_new_end(end)?.map_or(Offset(0), |new| new.offset);
        self.checkpoint_limit = Some(limit);
        Ok(limit < self.durable_end().max(self.high_watermark) || Some(limit) < self.cleaner_checkpoint)
    }

    /// Undoes [`Log::limit_checkpoints`] if the truncation does not take place.
    pub fn unlimit_checkpoints(&mut self) {
        self.checkpoint_limit = None;
    }

    /// The highest offset that a checkpoint of this log may name.
    pub(crate) fn checkpoint_limit(&self) -> Offset {
        self.checkpoint_limit.unwrap_or(Offset(i64::MAX))
    }

    /// Durably removes every batch that has an offset at or above `end`, and rebuilds producer state. A log that would end
    /// below its start begins anew at `end`. Must not run during a [`crate::Cleaning::step`] of this log.
    ///
    /// Errors: a disk error or damage. Once anything was changed, it takes the log offline. A full disk only stops a tiered log
    /// that lists uploads beyond `end`.
    ///
    /// Differs from Kafka, where the log ends at `end` even if its last batch ends earlier (storage-formats trap 23).
    ///
    /// Source: Kafka UnifiedLog.truncateTo.
    pub fn truncate_to(&mut self, end: Offset, now: Now) -> Result<Retired, StorageError> {
        self.check_online()?;
        if end >= self.log_end_offset {
            // An epoch without batches can be all that diverges.
            self.epochs_changed |= self.epochs.truncate_from_end(end);
            return Ok(Retired::default());
        }
        let Some(new) = self.find_new_end(end)? else { return self.truncate_fully_and_start_at(end, now) };
        self.forget_remote_beyond(new.offset)?;
        self.or_fail("a truncation", |log| {
            let retired = log.retire_segments_from(new.segment + 1, new.offset.next())?;
            log.shorten(&new, now).map(|()| retired)
        })
    }

    /// Durably drops all data and producer state and restarts the log at `offset`. A follower does this when it is behind
    /// the leader's log start or installs a snapshot. Errors: as [`Log::truncate_to`].
    ///
    /// Source: Kafka UnifiedLog.truncateFullyAndStartAt.
    pub fn truncate_fully_and_start_at(&mut self, offset: Offset, now: Now) -> Result<Retired, StorageError> {
        self.check_online()?;
        let offset = Offset(offset.0.clamp(0, OFFSET_MAX));
        self.or_fail("a truncation", |log| {
            let retired = log.empty_at(offset)?;
            // On a full disk, the next append does this.
            unless_shortage(log.create_directory(now.wall).and_then(|()| log.write_epochs()))?;
            log.sync_now()?;
            Ok(retired)
        })
    }

    /// Durably removes all segments and the remote part, and leaves the log without a segment.
    pub(in crate::log) fn empty_at(&mut self, offset: Offset) -> Result<Retired, StorageError> {
        let mut retired = Retired::default();
        if self.remote.is_some() {
            // A segment that outlived its snapshot would begin without the producers of the remote offsets.
            retired = self.retire_segments_from(0, Offset(i64::MAX))?;
        }
        retired.files.extend(self.retire_segments_from(0, Offset(0))?.files);
        self.remove_remote()?;
        (self.log_start_offset, self.high_watermark, self.log_end_offset) = (offset, offset, offset);
        self.cleaner_checkpoint = None;
        self.producers.clear(offset);
        self.replayed_from = offset;
        self.epochs_changed |= self.epochs.truncate_from_end(Offset(0));
        self.sync.truncate(offset);
        self.sync.settle(offset);
        Ok(retired)
    }

    /// The end of the last batch below `end`; `None` if that is below the log start.
    pub(in crate::log) fn find_new_end(&self, end: Offset) -> Result<Option<NewEnd>, StorageError> {
        Ok(self.end_of_batches_below(end)?.filter(|new| new.offset >= self.log_start_offset))
    }

    /// The same without regard to the log start; `None` if `end` is below the first segment.
    pub(super) fn end_of_batches_below(&self, end: Offset) -> Result<Option<NewEnd>, StorageError> {
        let Some(at) = self.floor_index(end) else { return Ok(None) };
        let segment = &self.segments[at];
        let from = match segment.offset_index.floor(end.0 - 1 - segment.base_offset.0) {
            Some(entry) if segment.entry_hits(&entry)? => entry.position as u64,
            Some(_) | None => 0,
        };
        let mut new = NewEnd { segment: at, position: from, offset: segment.base_offset };
        let mut scan = segment.ordered_search_from(from);
        while new.position < segment.bytes && new.offset < end {
            let batch = scan.next()?.ok_or_else(|| damaged(segment, new.position))?;
            if batch.header.last_offset() >= end {
                break;
            }
            (new.position, new.offset) = (batch.end(), batch.header.next_offset());
        }
        Ok(Some(new))
    }

    /// Durably removes the segments from index `first` on, and the snapshots from `first_snapshot` on.
    fn retire_segments_from(
        &mut self,
        first: usize,
        first_snapshot: Offset,
    ) -> Result<Retired, StorageError> {
        self.void_journal_entries()?;
        std::mem::take(&mut self.lease).revoke();
        self.end_replacement()?;
        self.unlimit_checkpoints();
        self.known_positions = KnownPositions::default();
        self.unreplicated = Default::default();
        self.abort_counts.outdate();
        self.rewinding.forget_from(first_snapshot);
        let mut retired = Retired::default();
        for segment in self.segments.split_off(first).iter().rev() {
            self.retire_files(segment, &mut retired)?;
        }
        for snapshot in self.snapshots.split_off(&first_snapshot) {
            self.retire_snapshot(snapshot, &mut retired)?;
        }
        if !retired.files.is_empty() {
            self.disk.sync_dir(&self.directory)?;
        }
        Ok(retired)
    }

    /// Truncates the last segment. It syncs before the offsets are used again: otherwise a power loss could keep the new
    /// batches together with the indexes and leader epochs of the old ones.
    fn shorten(&mut self, new: &NewEnd, now: Now) -> Result<(), StorageError> {
        let (disk, end) = (self.disk.clone(), new.offset);
        let gaps = self.gaps_of(new.segment, Offset(0));
        let active = &mut self.segments[new.segment];
        active.cut(&*disk, new.position, end)?;
        let valid_bytes = active.read_tail(gaps)?;
        if valid_bytes < new.position {
            return Err(damaged(active, valid_bytes));
        }
        // The recovery point may be at the new end, and recovery then trusts the indexes after the next roll.
        unless_shortage(active.finish(&*disk))?;
        let files = segment_files(active, &*disk)?;
        self.sync.truncate(end);
        self.sync.owe(files);
        self.log_end_offset = end;
        self.high_watermark = self.high_watermark.min(end);
        self.cleaner_checkpoint = self.cleaner_checkpoint.map(|clean_end| clean_end.min(end));
        self.epochs_changed |= self.epochs.truncate_from_end(end);
        self.rebuild_producers(now.wall)?;
        // On a full disk, the next append writes the epochs.
        unless_shortage(self.write_epochs())?;
        self.sync_now()?;
        // Recovery trusts the indexes if there is a snapshot at the log end, so it comes last.
        self.write_snapshot_if_room()?;
        Ok(self.sync_now()?)
    }

    /// Runs a `change` that cannot be undone. If it fails, the log is offline, whatever the cause.
    pub(in crate::log) fn or_fail<T>(
        &mut self,
        what: &str,
        change: impl FnOnce(&mut Self) -> Result<T, StorageError>,
    ) -> Result<T, StorageError> {
        change(self).or_else(|error| {
            self.fail(format!("{what} failed: {error}"));
            if error.shortage().is_some() {
                self.check_online()?;
            }
            Err(error)
        })
    }
}
