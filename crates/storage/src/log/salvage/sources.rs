//! The segments that a log would have after recovery, found without changing a file.

use std::collections::BTreeMap;
use std::sync::Arc;

use fencepost_records::Batch;
use fencepost_types::{Offset, TopicPartition};

use crate::disk::{Disk, DiskErrorKind, DiskFile, DiskResult, join};
use crate::error::StorageError;
use crate::file_name::{FileKind, FileStage, OffsetFile};
use crate::log::leftovers::{end_of_log, offset_files};
use crate::log::torn::whole_batch_after;
use crate::scan::Scan;

/// The files of a partition directory.
#[derive(Debug, Default)]
pub(super) struct Sources {
    /// The segments, in order.
    pub(super) segments: Vec<Source>,
    /// Every file that is named after an offset.
    pub(super) files: Vec<(String, OffsetFile)>,
    /// The base offset of a damaged replacement whose original segments are still there.
    pub(super) broken_swap: Option<Offset>,
    /// What is wrong with that replacement.
    pub(super) problem: Option<String>,
}

/// The `.log` of a segment, or the `.log.swap` that is about to take its place.
#[derive(Debug)]
pub(super) struct Source {
    pub(super) base_offset: Offset,
    pub(super) name: String,
    pub(super) path: String,
    pub(super) file: Arc<dyn DiskFile>,
    pub(super) bytes: u64,
}

impl Sources {
    /// A missing directory has no files.
    pub(super) fn find(disk: &dyn Disk, directory: &str) -> Result<Self, StorageError> {
        let files = match offset_files(disk, directory) {
            Err(error) if error.kind == DiskErrorKind::NotFound => Vec::new(),
            listed => listed?,
        };
        let logs = |stage| {
            let logs =
                files.iter().filter(move |(_, file)| file.kind == FileKind::Log && file.stage == stage);
            logs.map(|(name, file)| (file.offset, name))
        };
        let cleaned = files.iter().filter(|(_, file)| file.stage == FileStage::Cleaned);
        let lowest_cleaned = cleaned.map(|(_, file)| file.offset).min();
        let mut names: BTreeMap<Offset, &String> = logs(FileStage::Live).collect();
        let mut sources = Self::default();
        for (base, name) in
            logs(FileStage::Swap).filter(|(base, _)| lowest_cleaned.is_none_or(|it| *base < it))
        {
            match end_of_log(disk, &join(directory, name), base) {
                Ok(end) => names.retain(|live, _| !(base..end).contains(live)),
                Err(error @ StorageError::Corrupt { .. }) => {
                    sources.problem = Some(error.to_string());
                    if names.contains_key(&base) {
                        sources.broken_swap = Some(base);
                        continue;
                    }
                }
                Err(error) => return Err(error),
            }
            names.insert(base, name);
        }
        for (base_offset, name) in names {
            let path = join(directory, name);
            let file = disk.open(&path)?;
            let bytes = file.bytes()?;
            sources.segments.push(Source { base_offset, name: name.clone(), path, file, bytes });
        }
        Ok(Self { files, ..sources })
    }
}

impl Source {
    /// Visits the batches that have a valid checksum, with their positions, and skips whatever lies between them.
    pub(super) fn for_each_intact(&self, visit: &mut dyn FnMut(u64, &Batch)) -> DiskResult<()> {
        let mut walk = Scan::walk(&*self.file, 0, self.bytes);
        while walk.position() < self.bytes {
            let position = walk.position();
            if let Some(placed) = walk.next()?
                && walk.is_intact(&placed)?
            {
                walk.batch(&placed)?.inspect(|batch| visit(position, batch));
                continue;
            }
            let next = whole_batch_after(&*self.file, position + 1, self.bytes, self.base_offset)?;
            walk.seek(next.map_or(self.bytes, |(next, _)| next));
        }
        Ok(())
    }
}

/// Visits every batch of a partition's files that has a valid checksum, even after damage. It changes nothing.
///
/// Errors: a read fails.
pub fn for_each_intact_batch(
    disk: &dyn Disk,
    partition: &TopicPartition,
    visit: &mut dyn FnMut(&Batch),
) -> Result<(), StorageError> {
    let sources = Sources::find(disk, &partition.to_string())?;
    Ok(sources.segments.iter().try_for_each(|source| source.for_each_intact(&mut |_, batch| visit(batch)))?)
}
