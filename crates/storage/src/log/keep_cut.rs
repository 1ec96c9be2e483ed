//! A truncation of committed records keeps them, because no other replica may have them.
//!
//! They lie one level down in a `-stray` directory without a topic id, as those of a repair do. No broker opens or deletes that.

use fencepost_types::{Now, Offset};

use super::Log;
use super::retire::Retired;
use super::rewind::Rewound;
use crate::disk::{DiskResult, join};
use crate::error::StorageError;
use crate::file_name::{FileKind, offset_file, retired_dir};

const COPY_BYTES: usize = 1 << 20;

impl Log {
    /// [`Log::truncate_rewound`], which also returns the directory that has the removed batches. `unique` is 128 random bits.
    ///
    /// Errors: also a full disk. The log is unchanged if the cut part of its new last segment could not be copied.
    #[doc(hidden)]
    pub fn truncate_keeping(
        &mut self,
        end: Offset,
        rewound: Option<Rewound>,
        unique: u128,
        now: Now,
    ) -> Result<(Retired, String), StorageError> {
        let stray = retired_dir(&self.partition, unique, "stray");
        let (kept_in, new_end) = (join(&stray, &self.directory), self.find_new_end(end)?);
        let prepare = || -> DiskResult<()> {
            self.disk.create_dir(&stray)?;
            self.disk.create_dir(&kept_in)?;
            if let Some(new) = &new_end {
                let source = &self.segments[new.segment];
                let copy = self.disk.create(&join(&kept_in, &offset_file(new.offset, FileKind::Log)))?;
                for at in (new.position..source.bytes).step_by(COPY_BYTES) {
                    let count = (source.bytes - at).min(COPY_BYTES as u64) as usize;
                    copy.write_at(at - new.position, &[&source.log.read(at, count)?])?;
                }
                copy.sync()?;
            }
            ["", &stray, &kept_in].into_iter().try_for_each(|path| self.disk.sync_dir(path))
        };
        prepare().inspect_err(|_| {
            [&kept_in, &stray].into_iter().for_each(|path| drop(self.disk.remove_all(path)))
        })?;
        let mut retired = self.truncate_rewound(end, rewound, now)?;
        // Whole segments move, so the time and the space that this takes do not grow with the log.
        for path in retired.files.extract_if(.., |path| path.ends_with(".log.deleted")) {
            self.disk.rename(&path, &join(&stray, path.trim_end_matches(".deleted")))?;
        }
        self.disk.sync_dir(&kept_in)?;
        Ok((retired, kept_in))
    }
}
