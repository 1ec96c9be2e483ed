//! The checkpoint files of the log directory, and closing all logs at a clean shutdown.

use fencepost_storage::{Checkpoint, LogOffsets, StorageError};
use fencepost_types::ErrorCode;

use super::config::HighWatermarkRule;
use super::set::Replicas;
use crate::kernel::Cx;

impl Replicas {
    /// Writes the checkpoint files named in `which`.
    ///
    /// Errors: the disk fails or is full, or the log directory has failed before.
    pub fn write_checkpoints(&self, cx: &Cx, which: &[Checkpoint]) -> Result<(), StorageError> {
        self.log_dir.write_checkpoints(which, || self.log_offsets(cx))
    }

    /// [`Self::write_checkpoints`] as a chore: on a full disk it is left to the next checkpoint.
    pub fn checkpoint(&self, cx: &mut Cx, which: &[Checkpoint]) {
        if let Err(error) = self.write_checkpoints(cx, which) {
            self.chore_failed(cx, &error);
        }
    }

    /// Queues a sync for the replicas that do not sync every append, so that their recovery points advance.
    pub fn sync_rolled_segments(&self, cx: &Cx) {
        for replica in self.all() {
            if replica.state.lock().config.high_watermark_rule != HighWatermarkRule::OwnDisk {
                replica.queue_sync(cx);
            }
        }
    }

    /// At startup, removes the checkpoint entries of partitions that have no replica here.
    ///
    /// Errors: the disk fails. A lack of space or file handles only postpones the write.
    pub fn prune_checkpoints(&self, cx: &mut Cx) -> Result<(), StorageError> {
        let offsets = self.log_offsets(cx)?;
        if self.log_dir.remembered().all(|partition| offsets.has(partition)) {
            return Ok(());
        }
        match self.rewrite_checkpoints(cx) {
            Err(error) if error.shortage().is_some() => self.chore_failed(cx, &error),
            written => written?,
        }
        Ok(())
    }

    /// Removes deleted partitions from the checkpoint files. The files identify a topic only by name, so a later topic of that
    /// name would inherit the offsets.
    pub fn forget_deleted(&self, cx: &mut Cx) {
        if let Err(error) = self.rewrite_checkpoints(cx) {
            self.chore_failed(cx, &error);
        }
    }

    /// Whether topics may be created. Repeats [`Self::forget_deleted`] if a full disk prevented it.
    pub fn prepare_for_new_topics(&self, cx: &mut Cx) -> bool {
        let is_stale = || *self.has_stale_checkpoints.lock();
        if is_stale() {
            self.forget_deleted(cx);
        }
        !is_stale()
    }

    fn rewrite_checkpoints(&self, cx: &Cx) -> Result<(), StorageError> {
        *self.has_stale_checkpoints.lock() = true;
        self.write_checkpoints(cx, &Checkpoint::ALL)?;
        *self.has_stale_checkpoints.lock() = false;
        Ok(())
    }

    /// Closes every log and writes the checkpoints. Later appends are refused, so the producer snapshots are final.
    ///
    /// Errors: the disk fails or is full, or the log directory has failed before.
    pub fn close(&self, cx: &mut Cx) -> Result<(), StorageError> {
        let mut offsets = LogOffsets::default();
        for replica in self.all_with_unlisted() {
            let closed = replica.with(|state| -> Result<(), StorageError> {
                state.log.close()?;
                offsets.add(&state.log);
                state.take_offline(cx, ErrorCode::NotLeaderOrFollower);
                Ok(())
            });
            closed.unwrap_or(Ok(()))?;
        }
        let offsets = self.complete(cx, offsets)?;
        self.log_dir.write_checkpoints(&Checkpoint::ALL, || Ok(offsets))
    }

    fn log_offsets(&self, cx: &Cx) -> Result<LogOffsets, StorageError> {
        let mut offsets = LogOffsets::default();
        for replica in self.all_with_unlisted() {
            replica.visit(|state| offsets.add(&state.log));
        }
        self.complete(cx, offsets)
    }

    /// Adds the damaged replicas to the `offsets` of the online ones. The next startup checks their logs against these
    /// entries.
    fn complete(&self, cx: &Cx, mut offsets: LogOffsets) -> Result<LogOffsets, StorageError> {
        for name in self.damaged() {
            if let Some(replica) = self.get(&name) {
                offsets.add(&replica.state.lock().log);
            }
            if !offsets.has(&name) {
                self.log_dir.keep_remembered(&name, &mut offsets);
            }
        }
        // Checked last: a failure takes replicas offline, and the files must not lose their entries.
        if cx.kernel.health.has_log_dir_failed() {
            let reason = "it has failed before".to_owned();
            return Err(StorageError::Offline { directory: String::new(), reason });
        }
        Ok(offsets)
    }
}
