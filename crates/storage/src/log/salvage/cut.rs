//! Carries out a [`Salvage`]. No byte leaves the log before it is durable elsewhere, and until the caller lowers the
//! checkpoints the log still counts as damaged. So an interrupted run can be repeated.

use std::sync::Arc;

use fencepost_types::{Now, Offset};

use super::sources::Source;
use super::{ExpectedLog, Salvage};
use crate::disk::{Disk, DiskResult, join, remove_if_there, write_atomically};
use crate::error::StorageError;
use crate::file_name::{FileStage, OffsetFile, retired_dir};
use crate::log::replay::repair_magic;
use crate::log::{EPOCH_FILE, Log, METADATA_FILE, Recovery};
use crate::text_file::format_partition_metadata;

/// Bytes copied at a time.
const COPY_BYTES: usize = 1024 * 1024;

impl Salvage {
    /// Cuts the log, then recovers and closes it. Returns it, and the directory that has the removed files if there are any.
    pub(crate) fn run(
        &self,
        disk: &Arc<dyn Disk>,
        unique: u128,
        now: Now,
    ) -> Result<(Log, Option<String>), StorageError> {
        let ExpectedLog { partition, topic_id, leader_epoch, config } = self.expected.clone();
        let directory = partition.to_string();
        disk.create_dir(&directory)?;
        for place in &self.survey.wrong_magic {
            let file = &*self.sources.segments[place.segment].file;
            repair_magic(file, &place.batch)?;
            file.sync()?;
        }
        let kept_in = self.remove_damage(&**disk, &directory, unique)?;
        remove_if_there(&**disk, &join(&directory, EPOCH_FILE))?;
        let metadata = format_partition_metadata(topic_id);
        write_atomically(&**disk, &join(&directory, METADATA_FILE), metadata.as_bytes())?;

        let recovery = self.recovery_after();
        let mut log = Log::open(Arc::clone(disk), partition, topic_id, config, recovery, now)?;
        leader_epoch.map_or(Ok(()), |epoch| log.check_leader_epoch(epoch))?;
        log.update_high_watermark(recovery.high_watermark);
        log.close()?;
        Ok((log, kept_in))
    }

    /// Copies the segment that is shortened, and moves the files that go entirely. Both brokers ignore a `-stray` directory.
    /// The files lie one level deeper, because Kafka would recover, and so truncate, a log that it finds there.
    fn remove_damage(&self, disk: &dyn Disk, directory: &str, unique: u128) -> DiskResult<Option<String>> {
        let last = self.survey.last.filter(|_| self.survey.is_cut);
        let shortened = last.map(|last| (&self.sources.segments[last.segment], last.batch.end()));
        let shortened = shortened.filter(|(source, bytes)| *bytes < source.bytes);
        let moved: Vec<_> = self.sources.files.iter().filter(|(_, file)| self.goes(file)).collect();
        if shortened.is_none() && moved.is_empty() {
            return Ok(None);
        }
        let stray = retired_dir(&self.expected.partition, unique, "stray");
        let kept_in = join(&stray, directory);
        disk.create_dir(&stray)?;
        disk.create_dir(&kept_in)?;
        if let Some((source, _)) = shortened {
            copy(disk, source, &join(&kept_in, &source.name))?;
        }
        ["", &stray, &kept_in].into_iter().try_for_each(|path| disk.sync_dir(path))?;
        for (name, _) in moved.into_iter().rev() {
            disk.rename(&join(directory, name), &join(&kept_in, name))?;
        }
        disk.sync_dir(&kept_in)?;
        disk.sync_dir(directory)?;
        if let Some((source, bytes)) = shortened {
            source.file.truncate(bytes)?;
            source.file.sync()?;
        }
        Ok(Some(kept_in))
    }

    fn goes(&self, file: &OffsetFile) -> bool {
        let base_of = |at: usize| self.sources.segments[at].base_offset;
        let is_deleted = self.survey.first > 0 && file.offset < base_of(self.survey.first);
        let is_cut =
            self.survey.is_cut && self.survey.last.is_none_or(|last| file.offset > base_of(last.segment));
        let is_broken_swap = file.stage == FileStage::Swap && self.sources.broken_swap == Some(file.offset);
        is_deleted || is_cut || is_broken_swap
    }

    /// The checkpoints for the log that is left. Its last segment is recovered as after a crash.
    fn recovery_after(&self) -> Recovery {
        let (before, end) = (self.recovery, self.survey.end_offset);
        let last_base = self.survey.last.map(|last| self.sources.segments[last.segment].base_offset);
        let restarts = self.survey.is_cut && last_base.is_none();
        Recovery {
            clean: false,
            recovery_point: before.recovery_point.min(last_base.unwrap_or(Offset(0))),
            log_start_offset: if restarts { end } else { before.log_start_offset },
            high_watermark: before.high_watermark.min(end),
            cleaner_checkpoint: before.cleaner_checkpoint.map(|clean_end| clean_end.min(end)),
        }
    }
}

/// Copies a segment durably. A partial copy is removed, because it has most likely filled the disk.
fn copy(disk: &dyn Disk, source: &Source, path: &str) -> DiskResult<()> {
    let copy = disk.create(path)?;
    let mut positions = (0..source.bytes).step_by(COPY_BYTES);
    let written = positions.try_for_each(|at| copy.write_at(at, &[&source.file.read(at, COPY_BYTES)?]));
    written.and_then(|()| copy.sync()).inspect_err(|_| drop(disk.remove(path)))
}
