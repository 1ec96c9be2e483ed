//! A log directory, and a replica's place in one.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU32, AtomicUsize, Ordering::SeqCst};

use fencepost_lock::Lock;
use fencepost_storage::{DirEntry, FutureLog, LogDir, StorageError, Stray};
use fencepost_types::{TopicPartition, Uuid};

use super::space::Space;
use super::sync_queue::SyncQueue;
use crate::kernel::{Cx, Task};

/// A directory that was usable at startup.
pub struct Directory {
    /// Its absolute path.
    pub path: String,
    /// Its position in `log.dirs`; `None` if it holds only the metadata log.
    pub position: Option<usize>,
    /// Its files.
    pub log_dir: Arc<LogDir>,
    pub(super) has_failed: AtomicBool,
    is_cordoned: AtomicBool,
    space: Space,
    pub(super) syncs: SyncQueue,
    pub(super) unlinks: Arc<Lock<DelayedUnlinks>>,
    pub(super) replica_count: AtomicUsize,
    /// Its entries, kept while replicas are being looked for.
    pub(super) listing: Lock<Option<Arc<Listing>>>,
}

pub(super) struct Listing {
    /// Sorted by name.
    pub(super) entries: Vec<DirEntry>,
    /// The strays that have records, or may have.
    pub(super) strays: Vec<Stray>,
}

/// The unlinking tasks of one directory that wait for their delay.
#[derive(Default)]
pub(super) struct DelayedUnlinks {
    pub(super) last_id: u64,
    pub(super) tasks: BTreeMap<u64, Task>,
}

/// Hears of what the controller must be told. It is called with no lock held.
pub trait DirectoryWatcher: Send + Sync {
    /// A directory has failed, and the process continues.
    fn directory_failed(&self, cx: &mut Cx);

    /// A replica is damaged or full, has caught up after damage, or its directory is about to change.
    fn replica_changed(&self, cx: &mut Cx, name: TopicPartition);
}

/// Where a replica is stored.
pub(super) struct Home {
    /// An index into the set's directories, or out of range for none. It changes only under the replica's lock.
    pub(super) index: AtomicUsize,
    /// See [`super::Replica::suspected_directory`].
    pub(super) suspected_directory: Option<Uuid>,
    /// Its move to another directory. It changes only under the replica's lock.
    pub(super) moving: Lock<Option<Arc<Move>>>,
    /// Whether the replica is in the mover's queue.
    pub(super) is_queued: AtomicBool,
    pub(super) healing: Healing,
}

/// What a replica knows of its own repair.
#[derive(Default)]
pub(super) struct Healing {
    /// Whether it may lack records that it has acknowledged.
    pub(super) is_incomplete: AtomicBool,
    /// Whether it reached the high watermark of its leader's last response.
    pub(super) has_caught_up: AtomicBool,
    /// Whether its log had a batch of the leader's epoch at that response.
    pub(super) has_reached_epoch: AtomicBool,
    /// See [`Replica::has_reached_leader`](super::Replica::has_reached_leader).
    pub(super) has_reached_leader: AtomicBool,
    /// How often this process has copied the partition again.
    pub(super) recopies: AtomicU32,
    /// Whether its log had damaged batches when the scrubber last looked.
    pub(super) may_have_damage: AtomicBool,
    /// Whether the scrubber is looking for the cause of a failed read.
    pub(super) is_suspected: AtomicBool,
    /// Whether its last append lacked disk space.
    pub(super) is_full: AtomicBool,
}

/// One attempt to move a replica.
pub(super) struct Move {
    /// The index of the destination.
    pub(super) target: usize,
    pub(super) stage: Lock<Stage>,
    pub(super) log: Lock<FutureLog>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Stage {
    /// It has no directory yet.
    Requested,
    /// Older moves come first.
    Waiting,
    Copying,
    /// It ends as soon as the metadata names the destination.
    CaughtUp,
}

impl Directory {
    /// A directory that is online and not cordoned.
    pub fn new(path: String, position: Option<usize>, log_dir: LogDir) -> Self {
        Self {
            path,
            position,
            space: Space::new(Arc::clone(log_dir.disk())),
            log_dir: Arc::new(log_dir),
            syncs: SyncQueue::default(),
            unlinks: Arc::default(),
            has_failed: AtomicBool::new(false),
            is_cordoned: AtomicBool::new(false),
            replica_count: AtomicUsize::new(0),
            listing: Lock::default(),
        }
    }

    /// Lets no commit of its journal wait for further requests.
    pub fn turn_gathering_off(&self) {
        self.syncs.waiting.lock().gathering.is_off = true;
    }

    /// How many commits of its journal have waited for further requests.
    pub fn gathered_commits(&self) -> u64 {
        self.syncs.waiting.lock().gathering.gathered_commits
    }

    /// Its `directory.id`.
    pub fn id(&self) -> Uuid {
        self.log_dir.directory_id()
    }

    /// Whether it has not failed.
    pub fn is_online(&self) -> bool {
        !self.has_failed.load(SeqCst)
    }

    /// Whether it has room.
    pub fn space(&self) -> &Space {
        &self.space
    }

    /// Whether it should get no new replicas.
    pub fn is_cordoned(&self) -> bool {
        self.is_cordoned.load(SeqCst)
    }

    /// Sets [`Self::is_cordoned`].
    pub fn set_cordoned(&self, is_cordoned: bool) {
        self.is_cordoned.store(is_cordoned, SeqCst);
    }

    pub(super) fn check_online(&self) -> Result<(), StorageError> {
        if self.is_online() {
            return Ok(());
        }
        Err(StorageError::Offline { directory: self.path.clone(), reason: "it has failed before".to_owned() })
    }
}

impl PartialEq for Directory {
    fn eq(&self, other: &Self) -> bool {
        std::ptr::eq(self, other)
    }
}

impl Home {
    pub(super) fn index(&self) -> usize {
        self.index.load(SeqCst)
    }

    pub(super) fn nowhere(healing: Healing) -> Self {
        Self {
            index: AtomicUsize::new(usize::MAX),
            suspected_directory: None,
            moving: Lock::default(),
            is_queued: AtomicBool::new(false),
            healing,
        }
    }
}
