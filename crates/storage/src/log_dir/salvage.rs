//! The log directory's part in a [`Salvage`]: the checkpoints before it and after it.

use fencepost_records::Batch;
use fencepost_types::{Now, ProducerEpoch, ProducerId};

use super::{Checkpoint, LogDir, LogOffsets};
use crate::error::StorageError;
use crate::log::{ExpectedLog, Salvage};
use crate::rewrite::{renew_names, rewrite_after_failed_sync};

impl LogDir {
    /// Checks every batch of a log without changing a file; `None` if it has no damage. Each intact batch that would be cut
    /// is passed to `visit_cut`.
    ///
    /// Errors: a read fails, or the log is in a format that cannot be checked.
    pub fn plan_salvage(
        &self,
        expected: ExpectedLog,
        visit_cut: &mut dyn FnMut(&Batch),
    ) -> Result<Option<Salvage>, StorageError> {
        let recovery = self.recovery_of(&expected.partition);
        Salvage::plan(&*self.disk, expected, recovery, None, visit_cut)
    }

    /// [`Self::plan_salvage`] that keeps the intact batches after the damage, wherever that is safe. `only_committed` tells
    /// whether the coordinator's log has a commit, and no abort, that may be of a producer's records at an epoch.
    pub fn plan_patching(
        &self,
        expected: ExpectedLog,
        only_committed: &dyn Fn(ProducerId, ProducerEpoch) -> bool,
        visit_cut: &mut dyn FnMut(&Batch),
    ) -> Result<Option<Salvage>, StorageError> {
        let recovery = self.recovery_of(&expected.partition);
        Salvage::plan(&*self.disk, expected, recovery, Some(only_committed), visit_cut)
    }

    /// Writes again what failed syncs may have dropped, as a startup does. Another broker would trust the page cache.
    ///
    /// Errors: the disk fails.
    pub fn rewrite_after_failed_syncs(&self) -> Result<(), StorageError> {
        renew_names(&*self.disk, "")?;
        for found in self.partitions()? {
            let (directory, recovery) = (found.partition.to_string(), self.recovery_of(&found.partition));
            rewrite_after_failed_sync(
                &*self.disk,
                &directory,
                self.disk.list(&directory)?,
                recovery.recovery_point,
            )?;
        }
        Ok(())
    }

    /// Carries out a plan, after [`Self::take_over`]. Returns the directory that keeps what was cut, if anything was.
    /// `unique` is 128 random bits.
    ///
    /// Errors: the disk fails or is full. Nothing is lost then, and a new plan continues the work.
    pub fn salvage(
        &mut self,
        salvage: &Salvage,
        unique: u128,
        now: Now,
    ) -> Result<Option<String>, StorageError> {
        let (log, kept_in) = salvage.run(&self.disk, unique, now)?;
        let mut offsets = LogOffsets::default();
        offsets.add(&log);
        for (checkpoint, entries) in &mut self.checkpoints {
            entries.remove(log.partition());
            entries.append(offsets.of_mut(*checkpoint));
            offsets.of_mut(*checkpoint).clone_from(entries);
        }
        self.write_checkpoints(&Checkpoint::ALL, || Ok(offsets))?;
        Ok(kept_in)
    }
}
