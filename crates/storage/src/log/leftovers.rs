//! Resolves the files left by an interrupted deletion, cleaning or replacement before the log is loaded
//! (storage-formats §10, rules 1 to 3).
//!
//! This can be interrupted too, and a power loss may keep any subset of a directory's unsynced changes. So the `.swap` and
//! `.cleaned` files that justify a step are durable before it, and go only once that step is durable.

use std::collections::BTreeSet;

use fencepost_types::Offset;

use super::order::SEGMENT_OFFSETS_MAX;
use crate::disk::{Disk, DiskResult, join};
use crate::error::StorageError;
use crate::file_name::{FileKind, FileStage, OffsetFile, offset_file};
use crate::scan::Scan;

/// The live files of a partition directory.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct LiveFiles {
    /// Bases of the segments.
    pub(crate) segments: BTreeSet<Offset>,
    /// Offsets of the snapshots.
    pub(crate) snapshots: BTreeSet<Offset>,
}

/// Resolves leftover files and returns the live ones.
pub(crate) fn settle(disk: &dyn Disk, directory: &str) -> Result<LiveFiles, StorageError> {
    remove_unfinished(disk, directory)?;
    finish_swaps(disk, directory)?;
    let mut live = LiveFiles::default();
    let files = offset_files(disk, directory)?;
    for (_, file) in files.iter().filter(|(_, file)| file.stage == FileStage::Live) {
        match file.kind {
            FileKind::Log => live.segments.insert(file.offset),
            FileKind::Snapshot => live.snapshots.insert(file.offset),
            FileKind::OffsetIndex | FileKind::TimeIndex | FileKind::TxnIndex | FileKind::Window => false,
        };
    }
    for (name, file) in files {
        let is_orphan = match file.kind {
            FileKind::Log | FileKind::Snapshot => false,
            FileKind::OffsetIndex | FileKind::TimeIndex | FileKind::TxnIndex => {
                !live.segments.contains(&file.offset)
            }
            // Kafka leaves this file behind when it removes a snapshot.
            FileKind::Window => !live.snapshots.contains(&file.offset),
        };
        if is_orphan {
            disk.remove(&join(directory, &name))?;
        }
    }
    Ok(live)
}

/// Removes `.deleted`, `.cleaned` and `.tmp` files, and the `.swap` files of a split that was not finished: those at or
/// above the lowest `.cleaned` one. Source: KAFKA-6264.
fn remove_unfinished(disk: &dyn Disk, directory: &str) -> DiskResult<()> {
    let files = offset_files(disk, directory)?;
    if files.iter().any(|(_, file)| matches!(file.stage, FileStage::Swap | FileStage::Cleaned)) {
        disk.sync_dir(directory)?;
    }
    let cleaned = files.iter().filter(|(_, file)| file.stage == FileStage::Cleaned);
    let lowest_cleaned = cleaned.map(|(_, file)| file.offset).min();
    remove_durably(disk, directory, &files, |file| {
        file.stage == FileStage::Swap && lowest_cleaned.is_some_and(|lowest| file.offset >= lowest)
    })?;
    for (name, file) in &files {
        if matches!(file.stage, FileStage::Deleted | FileStage::Cleaned) {
            disk.remove(&join(directory, name))?;
        }
    }
    let temporary =
        disk.list(directory)?.into_iter().filter(|entry| !entry.is_dir && entry.name.ends_with(".tmp"));
    temporary.into_iter().try_for_each(|entry| disk.remove(&join(directory, &entry.name)))
}

/// Completes a replacement: removes all live files in the offset range of the `.swap` logs, then drops the `.swap`
/// suffix (storage-formats trap 32).
///
/// Errors: [`StorageError::Corrupt`] if a `.swap` log is damaged. It was synced before it was renamed, so it cannot be
/// torn, and its end offset decides which files are removed.
fn finish_swaps(disk: &dyn Disk, directory: &str) -> Result<(), StorageError> {
    let files = offset_files(disk, directory)?;
    let swaps: Vec<_> = files.iter().filter(|(_, file)| file.stage == FileStage::Swap).collect();
    let mut range: Option<(Offset, Offset)> = None;
    for (name, file) in &swaps {
        if file.kind == FileKind::Log {
            let end = end_of_log(disk, &join(directory, name), file.offset)?;
            let (low, high) = range.unwrap_or((file.offset, end));
            range = Some((low.min(file.offset), high.max(end)));
        }
    }
    if let Some((low, high)) = range {
        remove_durably(disk, directory, &files, |file| {
            file.stage == FileStage::Live && (low..high).contains(&file.offset)
        })?;
    }
    for (name, file) in swaps {
        disk.rename(&join(directory, name), &join(directory, &offset_file(file.offset, file.kind)))?;
        if file.kind == FileKind::Log {
            // The parts of a split must get their names in order: a live one between two `.swap` ones would count as replaced.
            disk.sync_dir(directory)?;
        }
    }
    Ok(())
}

fn remove_durably(
    disk: &dyn Disk,
    directory: &str,
    files: &[(String, OffsetFile)],
    goes: impl Fn(&OffsetFile) -> bool,
) -> DiskResult<()> {
    let mut names = files.iter().filter(|(_, file)| goes(file)).map(|(name, _)| name).peekable();
    if names.peek().is_none() {
        return Ok(());
    }
    names.try_for_each(|name| disk.remove(&join(directory, name)))?;
    disk.sync_dir(directory)
}

/// The end offset of a log file. Fails unless the whole file is valid.
pub(super) fn end_of_log(disk: &dyn Disk, path: &str, base: Offset) -> Result<Offset, StorageError> {
    let log = disk.open(path)?;
    let bytes = log.bytes()?;
    let mut walk = Scan::walk(&*log, 0, bytes).within(base, base.plus(SEGMENT_OFFSETS_MAX));
    let (mut end, mut position) = (base, 0);
    while let Some(batch) = walk.next()? {
        if !walk.is_intact(&batch)? {
            break;
        }
        (end, position) = (end.max(batch.header.next_offset()), batch.end());
    }
    if position < bytes {
        let problem = format!("there is no batch at byte {position}, before the end at {bytes}");
        return Err(StorageError::Corrupt { path: path.to_owned(), problem });
    }
    Ok(end)
}

pub(super) fn offset_files(disk: &dyn Disk, directory: &str) -> DiskResult<Vec<(String, OffsetFile)>> {
    let names = disk.list(directory)?.into_iter().filter(|entry| !entry.is_dir).map(|entry| entry.name);
    Ok(names.filter_map(|name| OffsetFile::parse(&name).map(|file| (name, file))).collect())
}
