//! Writes again what a failed sync may have dropped.
//!
//! Until the machine restarts, the page cache still shows such data, and no later sync writes it. Recovery would take it for
//! durable, and the next power cut would leave a hole below acknowledged records.

use fencepost_types::Offset;

use crate::disk::{DirEntry, Disk, DiskFile, DiskResult, join, remove_if_there};
use crate::file_name::{EPOCH_FILE, FAILED_SYNC_FILE, FileKind, FileStage, METADATA_FILE, OffsetFile};

const CHUNK_BYTES: usize = 1 << 20;

/// If `entries`, the content of a log's `directory`, note a failed sync, makes the files durable as they are read now.
pub(super) fn rewrite_after_failed_sync(
    disk: &dyn Disk,
    directory: &str,
    entries: &[DirEntry],
    recovery_point: Offset,
) -> DiskResult<()> {
    if !entries.iter().any(|entry| entry.name == FAILED_SYNC_FILE) {
        return Ok(());
    }
    let names = || entries.iter().filter(|entry| !entry.is_dir).map(|entry| entry.name.as_str());
    let segments = names()
        .filter_map(OffsetFile::parse)
        .filter(|file| file.kind == FileKind::Log && file.stage == FileStage::Live);
    let synced_below = segments.map(|file| file.offset).filter(|base| *base <= recovery_point).max();
    let is_in_doubt = |name: &&str| match OffsetFile::parse(name) {
        Some(file) => match file.stage {
            // Recovery may have rebuilt the index of any segment.
            FileStage::Live => file.kind != FileKind::Log || Some(file.offset) >= synced_below,
            FileStage::Swap => true,
            FileStage::Deleted | FileStage::Cleaned => false,
        },
        None => [EPOCH_FILE, METADATA_FILE].contains(name),
    };
    for name in names().filter(is_in_doubt) {
        rewrite(disk, &join(directory, name))?;
    }
    disk.sync_dir(directory)?;
    disk.remove(&join(directory, FAILED_SYNC_FILE))
}

/// Replaces a file with a copy, which renews its name too. Without room for one, writes it over itself.
fn rewrite(disk: &dyn Disk, path: &str) -> DiskResult<()> {
    let (file, temporary) = (disk.open(path)?, format!("{path}.tmp"));
    match disk.create(&temporary).and_then(|copy| copy_and_sync(&*file, &*copy)) {
        Ok(()) => disk.rename(&temporary, path),
        Err(error) if error.shortage().is_some() => {
            remove_if_there(disk, &temporary)?;
            copy_and_sync(&*file, &*file)
        }
        Err(error) => Err(error),
    }
}

fn copy_and_sync(from: &dyn DiskFile, to: &dyn DiskFile) -> DiskResult<()> {
    let bytes = from.bytes()?;
    for position in (0..bytes).step_by(CHUNK_BYTES) {
        let count = (bytes - position).min(CHUNK_BYTES as u64) as usize;
        to.write_at(position, &[&from.read(position, count)?])?;
    }
    to.sync()
}
