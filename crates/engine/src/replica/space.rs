//! Whether a log directory has room for more records. The answer must not depend on traffic, because a broker that is not
//! ready gets none.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::SeqCst};

use fencepost_storage::{Disk, DiskErrorKind};

/// A directory with less room than this is full. It is about the default limit for a batch.
const ROOM_BYTES_MIN: usize = 1024 * 1024;
/// The file that tests whether a directory takes writes again. Kafka ignores it.
const PROBE_FILE: &str = "fencepost-space.tmp";

/// What is known about the room in one directory. Clones share it, and hold no lock on the directory.
#[derive(Clone, Debug)]
pub struct Space {
    disk: Arc<dyn Disk>,
    is_full: Arc<AtomicBool>,
}

impl Space {
    pub(super) fn new(disk: Arc<dyn Disk>) -> Self {
        Self { disk, is_full: Arc::default() }
    }

    /// Whether it was full at the last [`Self::measure`], or has refused an append since.
    pub fn is_full(&self) -> bool {
        self.is_full.load(SeqCst)
    }

    pub(super) fn note_full(&self) {
        self.is_full.store(true, SeqCst);
    }

    /// Asks the disk, and so may block. The free space shows neither a quota nor a lack of inodes, so a full directory counts
    /// as such until it has taken a write.
    pub fn measure(&self) {
        // Some file systems report no size at all.
        let space = self.disk.space().ok().flatten().filter(|space| space.total_bytes > 0);
        if space.is_some_and(|space| space.usable_bytes < ROOM_BYTES_MIN as u64) {
            self.note_full();
        } else if self.is_full() {
            let written =
                self.disk.create(PROBE_FILE).and_then(|file| file.write_at(0, &[&vec![0; ROOM_BYTES_MIN]]));
            let _absent = self.disk.remove(PROBE_FILE);
            self.is_full.store(written.is_err_and(|error| error.kind == DiskErrorKind::NoSpace), SeqCst);
        }
    }
}
