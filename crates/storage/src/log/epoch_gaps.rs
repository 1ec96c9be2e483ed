//! Where a leader epoch may really end, in a log that was copied after it was compacted.
//!
//! A copy lists an epoch at its first remaining batch, so the epoch before it seems to reach across the gap. A follower whose
//! uncommitted tail lies in that gap would be told that it has not diverged, and would keep records that no leader has.

use fencepost_types::{LeaderEpoch, Offset};

use super::Log;
use super::extent::floor_entry;
use crate::disk::DiskResult;

impl Log {
    /// [`Log::end_offset_for_epoch`] for a follower: the end of the epoch's last batch, if the next epoch may have begun in the
    /// gap after it. The follower may then truncate records that were committed, but only those that compaction has removed.
    ///
    /// Differs from Kafka, whose follower keeps such a tail.
    pub fn certain_end_for_epoch(&self, leader_epoch: LeaderEpoch) -> Option<(LeaderEpoch, Offset)> {
        let (epoch, end) = self.end_offset_for_epoch(leader_epoch)?;
        let gap_start = self.epochs.gap_after(leader_epoch);
        Some((epoch, gap_start.map_or(end, |start| start.max(self.log_start_offset).min(end))))
    }

    /// Notes the gap before each epoch. The epoch file does not tell whether this replica saw an epoch begin, or copied it later.
    pub(super) fn find_epoch_gaps(&mut self) -> DiskResult<()> {
        let may_have_gaps = self.config.cleanup_policy.compact || self.cleaner_checkpoint.is_some();
        if !(self.config.is_replicated && may_have_gaps) {
            return Ok(());
        }
        for (epoch, start) in self.epochs.entries().to_vec() {
            if start < self.log_end_offset {
                self.epochs.note_gap(epoch, self.end_below(start)?..start);
            }
        }
        Ok(())
    }

    /// The end of the last batch below `offset`.
    fn end_below(&self, offset: Offset) -> DiskResult<Offset> {
        let count = self.segments.partition_point(|segment| segment.base_offset < offset);
        for segment in self.segments[..count].iter().rev() {
            let from = floor_entry(segment, offset.plus(-1)).map_or(0, |entry| entry.position as u64);
            let (mut scan, mut end) = (segment.ordered_search_from(from), None);
            while let Some(batch) = scan.next()?.filter(|batch| batch.header.base_offset < offset) {
                end = Some(batch.header.next_offset());
            }
            if let Some(end) = end {
                return Ok(end);
            }
        }
        Ok(self.log_start_offset)
    }
}
