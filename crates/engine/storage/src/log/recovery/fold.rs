//! Derives producer state, indexes and leader epochs from the batches that a plan keeps.

use fencepost_types::{Millis, Offset, Uuid};

use super::Recovery;
use crate::disk::read_text;
use crate::error::StorageError;
use crate::file_name::EPOCH_FILE;
use crate::leader_epochs::LeaderEpochs;
use crate::log::Log;
use crate::log::read::damaged;
use crate::log::recovery::replay::{Verified, repair_magic};
use crate::scan::Scan;
use crate::text_file::parse_epochs;

impl Log {
    /// Replays from the newest trusted snapshot, and rebuilds the files of the segments from `first_recovered` on.
    pub(super) fn fold(
        &mut self,
        first_recovered: usize,
        recovery: Recovery,
        now: Millis,
    ) -> Result<(), StorageError> {
        let listed = read_text(&*self.disk, &self.path(EPOCH_FILE))?.as_deref().and_then(parse_epochs);
        let is_epoch_file_lost = listed.is_none();
        let listed = LeaderEpochs::new(listed.unwrap_or_default());
        self.epochs = listed.clone();
        self.fold_segments(first_recovered, now)?;
        if is_epoch_file_lost || self.lacks_first_epoch(recovery.log_start_offset)? {
            self.rebuild_epochs()?;
        } else if self.topic_id != Uuid::METADATA_TOPIC {
            self.check_epochs(&listed, recovery)?;
        }
        self.restore_epochs_in_gaps(&listed)?;
        self.epochs.note_unconfirmed(&listed, self.segments.last().map_or(Offset(0), |last| last.end_offset));
        Ok(())
    }

    fn fold_segments(&mut self, first_recovered: usize, now: Millis) -> Result<(), StorageError> {
        let recovers = first_recovered < self.segments.len();
        let end = self.segments.last().map_or(Offset(0), |last| last.end_offset);
        let trusted_end = self.segments.get(first_recovered).map_or(end, |segment| segment.base_offset);
        let from = self.load_snapshot_below(trusted_end, now)?;
        self.report.has_replayed = from < end || recovers;
        if recovers {
            self.remove_snapshots_above(trusted_end)?;
        }
        for at in self.floor_index(from).unwrap_or(0)..self.segments.len() {
            if at >= first_recovered {
                self.rebuild_segment(at)?;
            } else {
                self.replay_segment(at, from, Verified::All)?;
            }
            if let Some(next) = self.segments.get(at + 1).filter(|_| recovers) {
                self.producers.advance_map_end_offset(next.base_offset);
                self.write_snapshot()?;
            }
        }
        Ok(())
    }

    /// Replays a segment whose batches the survey has verified, and rebuilds its indexes. It does so in place, because a
    /// startup after a crash in between does not trust them either.
    fn rebuild_segment(&mut self, at: usize) -> Result<(), StorageError> {
        let segment = &mut self.segments[at];
        segment.clear_indexes(&*self.disk)?;
        if self.config.is_replicated {
            // The file may still list an epoch that a leader's batches have replaced.
            self.epochs_changed |= self.epochs.truncate_from_end(segment.base_offset);
        }
        let log = segment.log.clone();
        let mut walk = Scan::walk(&*log, 0, segment.bytes);
        while let Some(batch) = walk.next()? {
            repair_magic(&*log, &batch)?;
            self.epochs_changed |= self.epochs.assign(batch.header.leader_epoch, batch.header.base_offset);
            segment.index_batch(&batch, self.config.index_interval_bytes);
            segment.spill_indexes(&*self.disk)?;
            let completed = self.producers.replay(None, &walk.facts(&batch)?);
            if let Some(aborted) = completed.and_then(|completed| self.producers.aborted_txn(&completed)) {
                segment.txn_index.push(aborted);
            }
        }
        if walk.position() < segment.bytes {
            return Err(damaged(segment, walk.position()));
        }
        Ok(segment.finish(&*self.disk)?)
    }
}
