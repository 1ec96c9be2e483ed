//! A disk in memory that loses unsynced data, tears and reorders writes, fills up and fails.
//!
//! ```text
//!   write, truncate,        ┌──► current: what reads return ◄─── after a crash ────┐
//!   create, rename, remove ─┤                                                      │
//!                           └──► pending ── sync: all; crash: a random part ──► durable
//! ```

mod capacity;
mod content;
mod crash;
mod faults;
mod handle;
#[cfg(test)]
mod tests;
mod tree;

use std::collections::BTreeSet;
use std::fmt;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use fencepost_storage::{
    DirEntry, Disk, DiskError, DiskErrorKind, DiskFile, DiskLock, DiskResult, DiskSpace, FileIdentity,
};
use fencepost_types::Millis;

use crate::rng::Rng;
pub use crash::CrashModel;
pub use faults::{ErrorRates, Faults};
use handle::{TestFile, TestLock};
use tree::Tree;

/// A disk in memory that fails on demand. Clones refer to the same disk; [`Self::copy`] makes another one.
///
/// Synced content survives a crash if the file's name does, and a name survives if its directory was synced. Of the rest,
/// any part may survive, but a rename is atomic. Handles and locks do not survive a crash or a kill.
///
/// [`Self::files`], [`Self::content`], [`Self::put`] and [`Self::flip_bits`] bypass the faults and the counters.
#[derive(Clone)]
pub struct TestDisk {
    machine: Arc<Mutex<Machine>>,
    /// The failures to inject, and the call counters.
    pub faults: Faults,
}

/// Locked before [`Faults`] where both are needed.
struct Machine {
    tree: Tree,
    capacity: Option<capacity::Capacity>,
    rng: Rng,
    /// Incremented by every crash and kill, which invalidates older handles.
    generation: u64,
    locked: BTreeSet<String>,
    /// How often the machine has booted.
    boots: u64,
    now: Millis,
    has_failed_directory_sync: bool,
}

impl TestDisk {
    /// An empty disk without faults.
    pub fn new() -> Self {
        let machine = Machine {
            tree: Tree::new(),
            capacity: None,
            rng: Rng::new(0),
            generation: 0,
            boots: 0,
            locked: BTreeSet::new(),
            now: Millis::NONE,
            has_failed_directory_sync: false,
        };
        Self { machine: Arc::new(Mutex::new(machine)), faults: Faults::default() }
    }

    /// An independent disk with the same synced and unsynced content, and no faults.
    pub fn copy(&self) -> Self {
        let copy = Self::new();
        copy.restore(self);
        copy
    }

    /// [`Self::kill`], then replaces the content with a copy of that of `source`.
    pub fn restore(&self, source: &Self) {
        let tree = source.machine().tree.clone();
        self.kill();
        self.machine().tree = tree;
    }

    /// Seeds the generator that decides random errors and the outcome of [`Self::crash_with`].
    pub fn seed(&self, seed: u64) {
        self.machine().rng = Rng::new(seed);
    }

    /// Sets the modification time that later writes record. By default the disk has no clock.
    pub fn set_now(&self, now: Millis) {
        self.machine().now = now;
    }

    /// The process dies: nothing is lost and nothing becomes durable. Includes [`Faults::repair`].
    pub fn kill(&self) {
        let mut machine = self.machine();
        machine.generation += 1;
        machine.locked.clear();
        self.faults.repair();
    }

    /// The machine reboots: [`Self::kill`], and `seed` decides which unsynced changes are lost.
    pub fn crash(&self, seed: u64) {
        self.seed(seed);
        self.crash_with(CrashModel::ORDERED_NAMES);
    }

    /// [`Self::crash`] under another model, decided by the disk's own generator.
    pub fn crash_with(&self, model: CrashModel) {
        self.machine().boots += 1;
        self.remount_with(model);
    }

    /// [`Self::crash_with`] for the disk alone: it is mounted again, and the machine does not reboot.
    pub fn remount_with(&self, model: CrashModel) {
        self.kill();
        let Machine { tree, rng, has_failed_directory_sync, .. } = &mut *self.machine();
        tree.crash(model, rng);
        *has_failed_directory_sync = false;
    }

    /// Whether the sync of a directory has failed since the last crash.
    pub fn has_failed_directory_sync(&self) -> bool {
        self.machine().has_failed_directory_sync
    }

    /// Whether a crash would lose nothing.
    pub fn is_durable(&self) -> bool {
        self.machine().tree.is_durable()
    }

    /// The paths of all files, sorted.
    pub fn files(&self) -> Vec<String> {
        self.machine().tree.paths()
    }

    /// The content of a file. Panics if it does not exist.
    pub fn content(&self, path: &str) -> Vec<u8> {
        let tree = &self.machine().tree;
        tree.files[tree.file("read", path).unwrap()].current().to_vec()
    }

    /// Creates or replaces a file, without a sync.
    pub fn put(&self, path: &str, content: &[u8]) {
        let Machine { tree, now, .. } = &mut *self.machine();
        let file = tree.create(path, *now).unwrap();
        tree.files[file].write(0, content.to_vec(), *now);
    }

    /// Durably flips the bits of `mask` in one byte of a file. Panics if there is no such byte.
    pub fn flip_bits(&self, path: &str, position: usize, mask: u8) {
        let tree = &mut self.machine().tree;
        let file = tree.file("flip", path).unwrap();
        tree.files[file].flip(position, mask);
    }

    fn machine(&self) -> MutexGuard<'_, Machine> {
        self.machine.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// The machine, unless the faults refuse a change.
    fn changing(&self, operation: &'static str, path: &str) -> DiskResult<MutexGuard<'_, Machine>> {
        let mut machine = self.machine();
        self.faults.plan().admit_change(operation, path, &mut machine.rng)?;
        machine.fit_name(operation, path)?;
        Ok(machine)
    }

    fn handle(&self, machine: &Machine, path: &str, file: usize) -> Arc<dyn DiskFile> {
        Arc::new(TestFile { disk: self.clone(), generation: machine.generation, path: path.to_owned(), file })
    }
}

impl Disk for TestDisk {
    fn open(&self, path: &str) -> DiskResult<Arc<dyn DiskFile>> {
        let mut machine = self.machine();
        self.faults.plan().admit_read("open", path, &mut machine.rng)?;
        Ok(self.handle(&machine, path, machine.tree.file("open", path)?))
    }

    fn create(&self, path: &str) -> DiskResult<Arc<dyn DiskFile>> {
        self.faults.plan().take_handle("create", path)?;
        let machine = &mut *self.changing("create", path)?;
        let file = machine.tree.create(path, machine.now)?;
        Ok(self.handle(machine, path, file))
    }

    fn rename(&self, from: &str, to: &str) -> DiskResult<()> {
        self.changing("rename", from)?.tree.rename(from, to)
    }

    fn remove(&self, path: &str) -> DiskResult<()> {
        self.changing("remove", path)?.tree.remove(path)
    }

    fn remove_dir(&self, path: &str) -> DiskResult<()> {
        self.changing("remove", path)?.tree.remove_dir(path)
    }

    fn create_dir(&self, path: &str) -> DiskResult<()> {
        self.changing("create", path)?.tree.create_dir(path)
    }

    fn list(&self, path: &str) -> DiskResult<Vec<DirEntry>> {
        let mut machine = self.machine();
        self.faults.plan().admit_read("list", path, &mut machine.rng)?;
        machine.tree.list(path)
    }

    fn sync_dir(&self, path: &str) -> DiskResult<()> {
        let Machine { tree, rng, has_failed_directory_sync, .. } = &mut *self.machine();
        let mut plan = self.faults.plan();
        plan.take_handle("sync", path)?;
        let directory = tree.directory("sync", path)?;
        plan.sync(path, &mut tree.directories[directory], rng)
            .inspect_err(|_| *has_failed_directory_sync = true)
    }

    fn identity(&self, path: &str) -> Option<FileIdentity> {
        let machine = self.machine();
        let inode = machine.tree.file("look at", path).ok()?.to_string();
        Some(FileIdentity { inode, boot: Some(machine.boots.to_string()) })
    }

    fn space(&self) -> DiskResult<Option<DiskSpace>> {
        Ok(self.machine().space())
    }

    fn lock(&self, path: &str) -> DiskResult<Box<dyn DiskLock>> {
        drop(self.create(path)?);
        let mut machine = self.machine();
        if !machine.locked.insert(path.to_owned()) {
            return Err(DiskError::new(DiskErrorKind::Locked, "lock", path, "already locked"));
        }
        Ok(Box::new(TestLock { disk: self.clone(), generation: machine.generation, path: path.to_owned() }))
    }
}

impl Default for TestDisk {
    fn default() -> Self {
        Self::new()
    }
}

impl fmt::Debug for TestDisk {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("TestDisk")
    }
}

fn io_error(operation: &'static str, path: &str, text: &str) -> DiskError {
    DiskError::new(DiskErrorKind::Io, operation, path, text)
}
