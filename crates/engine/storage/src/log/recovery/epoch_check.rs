//! Cross-checks of leader epochs at startup. No checksum covers the epoch of a batch or `leader-epoch-checkpoint`, so each is
//! compared with the other and with the partition's leader epoch.

use fencepost_types::{LeaderEpoch, Offset};

use crate::error::StorageError;
use crate::leader_epochs::LeaderEpochs;
use crate::log::read::find_batch;
use crate::log::{EPOCH_FILE, Log, Recovery};
use crate::scan::PlacedBatch;

/// How many of the newest epoch boundaries are looked up in the log. Each takes two small reads.
const BOUNDARIES_CHECKED_MAX: usize = 2;

impl Log {
    /// Checks that a log that was just opened has no epoch above the partition's `leader_epoch`. An epoch file that has one is
    /// rebuilt, see [`Log::recovery_report`].
    ///
    /// Errors: [`StorageError::Corrupt`] if a batch has one.
    pub fn check_leader_epoch(&mut self, leader_epoch: LeaderEpoch) -> Result<(), StorageError> {
        if self.epochs.latest().or(self.last_fetched_epoch()) <= Some(leader_epoch) {
            return Ok(());
        }
        self.rebuild_epochs()?;
        if let Some(&(epoch, start)) = self.epochs.entries().last().filter(|last| last.0 > leader_epoch) {
            return Err(self.wrong_epoch(start, epoch, &format!("the partition's is {leader_epoch}")));
        }
        self.epochs.truncate_from_start(self.log_start_offset());
        Ok(self.write_epochs()?)
    }

    /// Compares `listed`, the content of the epoch file, with the last batch and with the batches at its newest boundaries.
    /// If they differ the file is rebuilt, unless a rise in the last batch is all that contradicts it: then either one may be wrong.
    pub(in crate::log) fn check_epochs(
        &mut self,
        listed: &LeaderEpochs,
        recovery: Recovery,
    ) -> Result<(), StorageError> {
        let end = self.segments.last().map_or(Offset(0), |last| last.end_offset);
        // Above the recovery point a crash may have kept a batch and lost its entry.
        let checked =
            recovery.log_start_offset..if recovery.clean { end } else { end.min(recovery.durable_end()) };
        let boundaries = listed.entries().iter().skip(1).rev().take(BOUNDARIES_CHECKED_MAX);
        let offsets =
            boundaries.flat_map(|(_, start)| [start.plus(-1), *start]).chain([checked.end.plus(-1)]);
        for offset in offsets.filter(|offset| checked.contains(offset)) {
            let Some(PlacedBatch { header, .. }) = self.batch_at(offset)? else { continue };
            let (epoch, expected) = (header.leader_epoch, listed.epoch_for(offset));
            if header.record_count == 0 || epoch == LeaderEpoch::NONE || expected == Some(epoch) {
                continue;
            }
            self.rebuild_epochs()?;
            let rises_alone = header.next_offset() == end
                && self.epochs.entries().last() == Some(&(epoch, header.base_offset));
            if let Some(expected) = expected.filter(|expected| rises_alone && *expected < epoch) {
                let evidence = format!("{EPOCH_FILE} says {expected} (if that file is wrong, delete it)");
                return Err(self.wrong_epoch(header.base_offset, epoch, &evidence));
            }
            break;
        }
        Ok(())
    }

    /// Whether a replicated log has batches before its first epoch. The epoch file may have followed a log start offset that
    /// a crash kept from its checkpoint.
    pub(in crate::log) fn lacks_first_epoch(&self, checkpointed_start: Offset) -> Result<bool, StorageError> {
        let start = checkpointed_start.max(self.first_segment_base());
        if !self.config.is_replicated || self.epochs.epoch_for(start).is_some() {
            return Ok(false);
        }
        let first = self.segments_from(start).find_map(|segment| find_batch(segment, start).transpose());
        Ok(first.transpose()?.is_some_and(|PlacedBatch { header, .. }| {
            header.leader_epoch != LeaderEpoch::NONE && self.epochs.epoch_for(header.base_offset).is_none()
        }))
    }

    /// The batch that contains `offset`. Damage on the way to it is left for a reader to find.
    fn batch_at(&self, offset: Offset) -> Result<Option<PlacedBatch>, StorageError> {
        let Some(at) = self.floor_index(offset) else { return Ok(None) };
        match find_batch(&self.segments[at], offset) {
            Err(StorageError::Corrupt { .. }) => Ok(None),
            found => Ok(found?.filter(|batch| batch.header.base_offset <= offset)),
        }
    }

    fn wrong_epoch(&self, offset: Offset, epoch: LeaderEpoch, evidence: &str) -> StorageError {
        let segment = &self.segments[self.floor_index(offset).unwrap_or(0)];
        let batch = self.batch_at(offset).ok().flatten();
        let byte = batch.map(|batch| format!(" (byte {})", batch.position)).unwrap_or_default();
        StorageError::Corrupt {
            path: segment.log_path().to_owned(),
            problem: format!("the batch at offset {offset}{byte} has leader epoch {epoch}, but {evidence}"),
        }
    }
}
