//! A truncation of committed records copies them first, because no other replica may have them.
//!
//! They lie one level down in a `-stray` directory without a topic id, as those of a repair do. No broker opens or deletes that.

use std::ops::Range;
use std::sync::Arc;

use fencepost_types::Offset;

use crate::disk::{Disk, DiskError, DiskErrorKind, DiskFile, DiskResult, join};
use crate::error::StorageError;
use crate::file_name::{FileKind, offset_file, retired_dir};
use crate::log::Log;

const COPY_BYTES: usize = 1 << 20;

/// The copying of a log's end. It can take long, and does not need the log.
pub struct TailCopy {
    disk: Arc<dyn Disk>,
    stray: String,
    kept_in: String,
    /// For each new file its first offset, and where its bytes are.
    parts: Vec<(Offset, Arc<dyn DiskFile>, Range<u64>)>,
}

impl Log {
    /// Plans a copy of what a truncation to `end` would remove, without the batches below the log start. `unique` is 128 random bits.
    pub fn copy_of_tail(&self, end: Offset, unique: u128) -> Result<TailCopy, StorageError> {
        let new_end = self.end_of_batches_below(end.max(self.log_start_offset))?;
        let segments = self.segments.iter().skip(new_end.as_ref().map_or(0, |new| new.segment));
        let mut parts: Vec<_> = segments
            .map(|segment| (segment.base_offset, Arc::clone(&segment.log), 0..segment.bytes))
            .collect();
        if let Some((new, (offset, _, range))) = new_end.zip(parts.first_mut()) {
            (*offset, range.start) = (new.offset, new.position);
        }
        parts.retain(|(.., range)| !range.is_empty());
        let stray = retired_dir(&self.partition, unique, "stray");
        Ok(TailCopy { disk: Arc::clone(&self.disk), kept_in: join(&stray, &self.directory), stray, parts })
    }
}

impl TailCopy {
    /// Returns the directory of the durable copy. Errors: the disk fails or lacks the room; nothing is left behind then.
    pub fn run(self) -> Result<String, StorageError> {
        if let Err(error) = self.write() {
            [&self.kept_in, &self.stray].into_iter().for_each(|path| drop(self.disk.remove_all(path)));
            return Err(error.into());
        }
        Ok(self.kept_in)
    }

    fn write(&self) -> DiskResult<()> {
        // An attempt that cannot succeed would fill the disk for all other partitions.
        let bytes: u64 = self.parts.iter().map(|(.., range)| range.end - range.start).sum();
        if self.disk.space()?.is_some_and(|space| space.total_bytes > 0 && space.usable_bytes < bytes) {
            let why = "no room for a copy of the committed records that an unclean election removes";
            return Err(DiskError::new(DiskErrorKind::NoSpace, "create", &self.kept_in, why));
        }
        self.disk.create_dir(&self.stray)?;
        self.disk.create_dir(&self.kept_in)?;
        for (offset, source, range) in &self.parts {
            let copy = self.disk.create(&join(&self.kept_in, &offset_file(*offset, FileKind::Log)))?;
            for at in range.clone().step_by(COPY_BYTES) {
                let count = (range.end - at).min(COPY_BYTES as u64) as usize;
                copy.write_at(at - range.start, &[&source.read(at, count)?])?;
            }
            copy.sync()?;
        }
        ["", &self.stray, &self.kept_in].into_iter().try_for_each(|path| self.disk.sync_dir(path))
    }
}
