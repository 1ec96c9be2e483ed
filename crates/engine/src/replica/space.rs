//! Whether a log directory has room for more records, and how it regains room. Neither may depend on traffic, because a broker
//! that is not ready gets none.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::SeqCst};

use fencepost_storage::{Disk, DiskErrorKind, Reserve, StorageError, WritePriority};

use super::Replica;
use super::directory::Directory;
use super::set::Replicas;
use crate::kernel::Cx;

/// A directory with less room than this is full. It is about the default limit for a batch.
const ROOM_BYTES_MIN: usize = 1024 * 1024;
/// The file that tests whether a directory takes writes again. Kafka ignores it.
const PROBE_FILE: &str = "fencepost-space.tmp";
/// How often the reserves are looked at.
const RESERVE_INTERVAL_MS: i64 = 1_000;
/// On a full disk, an active segment of this size is worth the space that a roll takes.
const ROLL_BYTES_MIN: u64 = 1024 * 1024;

/// What is known about the room in one directory. Clones share it, and hold no lock on the directory.
#[derive(Clone, Debug)]
pub struct Space {
    disk: Arc<dyn Disk>,
    is_full: Arc<AtomicBool>,
    /// What the log last said about [`Self::is_on_reserve`].
    was_on_reserve: Arc<AtomicBool>,
}

impl Space {
    pub(super) fn new(disk: Arc<dyn Disk>) -> Self {
        Self { disk, is_full: Arc::default(), was_on_reserve: Arc::default() }
    }

    /// Whether it was full at the last [`Self::measure`], or has refused an append since.
    pub fn is_full(&self) -> bool {
        self.is_full.load(SeqCst) || self.is_on_reserve()
    }

    /// Whether it refuses records until its reserve is restored.
    pub(super) fn is_on_reserve(&self) -> bool {
        self.disk.reserve().is_some_and(Reserve::is_full)
    }

    pub(super) fn note_full(&self) {
        self.is_full.store(true, SeqCst);
    }

    fn reports_no_room(&self) -> bool {
        // Some file systems report no size at all.
        let space = self.disk.space().ok().flatten().filter(|space| space.total_bytes > 0);
        space.is_some_and(|space| space.usable_bytes < ROOM_BYTES_MIN as u64)
    }

    /// Asks the disk, and so may block. The free space shows neither a quota nor a lack of inodes, so a full directory counts
    /// as such until it has taken a write.
    pub fn measure(&self) {
        self.disk.reserve().into_iter().for_each(Reserve::look_for_room);
        if self.is_on_reserve() || self.reports_no_room() {
            self.note_full();
        } else if self.is_full() {
            let written =
                self.disk.create(PROBE_FILE).and_then(|file| file.write_at(0, &[&vec![0; ROOM_BYTES_MIN]]));
            let _absent = self.disk.remove(PROBE_FILE);
            self.is_full.store(written.is_err_and(|error| error.kind == DiskErrorKind::NoSpace), SeqCst);
        }
    }
}

impl Replicas {
    /// From now on keeps a [`Reserve`] in each directory whose disk has a size: of `bytes`, or else of what suits the directory.
    /// Call this once, when the logs are recovered.
    pub fn keep_reserves(self: &Arc<Self>, cx: &mut Cx, bytes: Option<u64>) {
        let has_any = self.directories.iter().any(|directory| directory.log_dir.disk().reserve().is_some());
        let set = Arc::clone(self);
        let keep = move |cx: &mut Cx| {
            for directory in set.directories.iter().filter(|directory| directory.is_online()) {
                set.keep_reserve(cx, directory, bytes);
            }
        };
        keep(cx);
        if has_any && bytes != Some(0) {
            cx.every(RESERVE_INTERVAL_MS, keep);
        }
    }

    fn keep_reserve(&self, cx: &mut Cx, directory: &Directory, bytes: Option<u64>) {
        let Some(reserve) = directory.log_dir.disk().reserve() else { return };
        let bytes = bytes.unwrap_or_else(|| reserve.suitable_bytes(directory.replica_count.load(SeqCst)));
        let was_full = reserve.is_full();
        if let Some(error) = reserve.keep(bytes).err().filter(|error| error.shortage().is_none()) {
            return self.fail_directory(cx, directory, &error.into());
        }
        let is_full = reserve.is_full();
        match (directory.space().was_on_reserve.swap(is_full, SeqCst), is_full) {
            (false, true) => tracing::warn!(
                directory = directory.path,
                reserve_bytes = reserve.held_bytes(),
                "the disk is full, and records are refused; delete topics or records, shorten retention or add space"
            ),
            (true, false) => tracing::info!(directory = directory.path, "the disk has room again"),
            (false, false) | (true, true) => {}
        }
        // The room that it has now may be too little for the write that failed. An idle broker has no write that fails.
        if was_full || is_full || directory.space().reports_no_room() {
            directory.unlink_now(cx);
            for replica in self.all().iter().filter(|replica| replica.directory() == Some(directory)) {
                let freed = replica.free_space(cx, is_full && reserve.admits(WritePriority::Upkeep));
                replica.end_chore(cx, freed.or_else(|error| error.shortage().map(drop).ok_or(error)));
            }
        }
    }
}

impl Replica {
    /// Applies retention ahead of its interval. A large active segment is rolled first: the cleaner skips it, and markers would
    /// keep it young.
    fn free_space(self: &Arc<Self>, cx: &mut Cx, may_roll: bool) -> Result<(), StorageError> {
        let rolled = self.with(|state| {
            if may_roll && state.log.active_segment_bytes() >= ROLL_BYTES_MIN {
                state.log.begin_segment(cx.now)?;
                self.queue(cx, state);
            }
            Ok(())
        });
        rolled.unwrap_or(Ok(())).and(self.apply_retention(cx))
    }
}
