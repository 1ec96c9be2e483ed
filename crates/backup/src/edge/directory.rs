//! The directory of a restore. The files are built in a subdirectory, and no broker starts until that is gone.

use std::fs::{self, File, TryLockError};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Mutex;
use std::thread;

use fencepost_storage::{PartitionDirKind, RESTORE_DIRECTORY};

use super::bucket::create_private;
use crate::error::{Error, Result};

/// Syncs at a time. They share the file system's commits.
const SYNC_THREADS: usize = 32;
/// The files of a restored directory beside its partitions, by the ends of their names.
const OWN_FILES: [&str; 6] = [
    "meta.properties",
    ".lock",
    ".kafka_cleanshutdown",
    "bootstrap.checkpoint",
    "-offset-checkpoint",
    "-offset-checkpoint.tmp",
];

pub struct Directory {
    path: PathBuf,
    /// The directory itself, locked against another restore.
    handle: File,
}

impl Directory {
    /// Takes a directory that is missing, is empty, or has only an unfinished restore.
    pub fn claim(path: &Path) -> Result<Self> {
        Self::try_claim(path)
            .map_err(|error| Error::Unusable(format!("cannot restore into {}: {error}", path.display())))
    }

    fn try_claim(path: &Path) -> io::Result<Self> {
        create_private(path)?;
        let directory = Self { path: path.to_owned(), handle: File::open(path)? };
        // Some network file systems cannot lock a directory at all.
        if let Err(TryLockError::WouldBlock) = directory.handle.try_lock() {
            return Err(io::Error::other("another restore is writing there"));
        }
        let (inner, mut found) = (directory.inner(), children(path)?);
        found.retain(|child| *child != inner && !child.ends_with("lost+found"));
        let is_unfinished = inner.exists();
        if let Some(other) = found.iter().find(|child| !(is_unfinished && is_own(child))) {
            return Err(io::Error::other(format!("it is not empty; it has {}", other.display())));
        }
        create_private(&inner)?;
        for child in found.into_iter().chain(children(&inner)?) {
            if child.is_dir() { fs::remove_dir_all(child)? } else { fs::remove_file(child)? }
        }
        Ok(directory)
    }

    /// Where to write.
    pub fn inner(&self) -> PathBuf {
        self.path.join(RESTORE_DIRECTORY)
    }

    /// Makes all durable, and moves it into place.
    pub fn finish(self) -> Result<()> {
        self.try_finish().map_err(Error::unwritable)
    }

    fn try_finish(&self) -> io::Result<()> {
        let written = children(&self.inner())?;
        let unsynced = Mutex::new(written.iter());
        let sync_some = || {
            std::iter::from_fn(|| unsynced.lock().expect("no sync panics").next())
                .try_for_each(|path| sync(path))
        };
        thread::scope(|scope| {
            let threads = Vec::from_iter((0..SYNC_THREADS).map(|_| scope.spawn(sync_some)));
            threads.into_iter().try_for_each(|thread| thread.join().expect("no sync panics"))
        })?;
        for child in &written {
            debug_assert!(is_own(child), "a second run would refuse {}", child.display());
            fs::rename(child, self.path.join(child.file_name().unwrap_or_default()))?;
        }
        self.handle.sync_all()?;
        fs::remove_dir(self.inner())?;
        self.handle.sync_all()
    }
}

fn is_own(path: &Path) -> bool {
    let name = path.file_name().unwrap_or_default().to_string_lossy();
    let is_partition = matches!(PartitionDirKind::parse(&name), Some(PartitionDirKind::Live(_)));
    (is_partition && path.is_dir()) || OWN_FILES.iter().any(|end| name.ends_with(end))
}

fn children(directory: &Path) -> io::Result<Vec<PathBuf>> {
    fs::read_dir(directory)?.map(|entry| Ok(entry?.path())).collect()
}

fn sync(path: &Path) -> io::Result<()> {
    if path.is_dir() {
        children(path)?.iter().try_for_each(|child| sync(child))?;
    }
    File::open(path)?.sync_all()
}
