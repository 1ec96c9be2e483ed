//! Makes a failed sync last, for the whole log directory.
//!
//! The kernel drops what it could not write, and tells only one caller. The next sync succeeds, although the data is gone. Sync
//! rounds, the journal and the cleaner sync the same files and directories on different threads, so one of them could give up
//! the last copy of acknowledged records before the log directory is offline. A partition's directory also gets a note, so that the
//! next process does not trust what the page cache shows of it.

use std::any::Any;
use std::sync::{Arc, OnceLock};

use bytes::Bytes;
use fencepost_types::Millis;

use crate::disk::{
    DirEntry, Disk, DiskError, DiskErrorKind, DiskFile, DiskLock, DiskResult, DiskSpace, join, parent,
};
use crate::file_name::FAILED_SYNC_FILE;

/// `disk`, on which no sync succeeds after one has met an I/O error.
pub(crate) fn remember_failed_syncs(disk: Arc<dyn Disk>) -> Arc<dyn Disk> {
    let failure = Arc::new(Failure { disk: Arc::clone(&disk), first: OnceLock::new() });
    Arc::new(WatchedDisk { disk, failure })
}

/// The first I/O error of a sync on the disk.
#[derive(Debug)]
struct Failure {
    disk: Arc<dyn Disk>,
    first: OnceLock<DiskError>,
}

impl Failure {
    /// Passes on the result of a sync. `directory_of` finds the directory to note from the path in an error.
    fn watch(&self, synced: DiskResult<()>, directory_of: fn(&str) -> &str) -> DiskResult<()> {
        let Err(mut error) = synced else {
            // Read after the sync, so that a failure on another thread meanwhile counts too.
            return self.first.get().cloned().map_or(Ok(()), Err);
        };
        if error.kind == DiskErrorKind::Io {
            self.first.get_or_init(|| error.clone());
        }
        let directory = directory_of(&error.path);
        let may_have_dropped = matches!(error.kind, DiskErrorKind::Io | DiskErrorKind::NoSpace);
        // The note needs no sync: it matters only as long as the page cache lasts.
        if may_have_dropped
            && !directory.is_empty()
            && self.disk.create(&join(directory, FAILED_SYNC_FILE)).is_err()
        {
            error.text += "; mount the disk again before a restart";
            return Err(error);
        }
        Err(self.first.get().cloned().unwrap_or(error))
    }
}

#[derive(Debug)]
struct WatchedDisk {
    disk: Arc<dyn Disk>,
    failure: Arc<Failure>,
}

#[derive(Debug)]
struct WatchedFile {
    file: Arc<dyn DiskFile>,
    failure: Arc<Failure>,
}

impl WatchedDisk {
    fn watched(&self, file: Arc<dyn DiskFile>) -> Arc<dyn DiskFile> {
        Arc::new(WatchedFile { file, failure: Arc::clone(&self.failure) })
    }
}

impl Disk for WatchedDisk {
    fn open(&self, path: &str) -> DiskResult<Arc<dyn DiskFile>> {
        Ok(self.watched(self.disk.open(path)?))
    }

    fn create(&self, path: &str) -> DiskResult<Arc<dyn DiskFile>> {
        Ok(self.watched(self.disk.create(path)?))
    }

    fn rename(&self, from: &str, to: &str) -> DiskResult<()> {
        self.disk.rename(from, to)
    }

    fn remove(&self, path: &str) -> DiskResult<()> {
        self.disk.remove(path)
    }

    fn remove_dir(&self, path: &str) -> DiskResult<()> {
        self.disk.remove_dir(path)
    }

    fn create_dir(&self, path: &str) -> DiskResult<()> {
        self.disk.create_dir(path)
    }

    fn list(&self, path: &str) -> DiskResult<Vec<DirEntry>> {
        self.disk.list(path)
    }

    fn sync_dir(&self, path: &str) -> DiskResult<()> {
        self.failure.watch(self.disk.sync_dir(path), |path| path)
    }

    fn lock(&self, path: &str) -> DiskResult<Box<dyn DiskLock>> {
        self.disk.lock(path)
    }

    fn space(&self) -> DiskResult<Option<DiskSpace>> {
        self.disk.space()
    }
}

impl DiskFile for WatchedFile {
    fn sync(&self) -> DiskResult<()> {
        self.failure.watch(self.file.sync(), parent)
    }

    fn write_at(&self, position: u64, slices: &[&[u8]]) -> DiskResult<()> {
        self.file.write_at(position, slices)
    }

    fn read_at(&self, position: u64, buffer: &mut [u8]) -> DiskResult<usize> {
        self.file.read_at(position, buffer)
    }

    fn try_read_at(&self, position: u64, buffer: &mut [u8]) -> DiskResult<Option<usize>> {
        self.file.try_read_at(position, buffer)
    }

    fn as_source(&self, position: u64, count: usize) -> Option<&dyn Any> {
        self.file.as_source(position, count)
    }

    fn read(&self, position: u64, count: usize) -> DiskResult<Bytes> {
        self.file.read(position, count)
    }

    fn bytes(&self) -> DiskResult<u64> {
        self.file.bytes()
    }

    fn truncate(&self, bytes: u64) -> DiskResult<()> {
        self.file.truncate(bytes)
    }

    fn modified(&self) -> DiskResult<Millis> {
        self.file.modified()
    }
}
