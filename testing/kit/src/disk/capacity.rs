//! A disk of limited size, on which removing a file makes room.

use fencepost_storage::{DiskError, DiskErrorKind, DiskResult, DiskSpace};

use super::tree::{Node, ROOT};
use super::{Machine, TestDisk};

const BLOCK_BYTES: u64 = 4_096;

#[derive(Clone, Copy)]
pub(super) struct Capacity {
    bytes: u64,
    /// What other programs have taken.
    foreign_bytes: u64,
}

impl TestDisk {
    /// Gives the disk a size, which outlasts crashes. Files take whole blocks, and a new name needs a free one. A broker that
    /// starts afterwards keeps a reserve.
    pub fn set_capacity(&self, bytes: u64) {
        self.machine().capacity = Some(Capacity { bytes, foreign_bytes: 0 });
    }

    /// Another program takes all that is free now. Panics without a capacity.
    pub fn fill(&self) {
        let mut machine = self.machine();
        let free_bytes = machine.space().unwrap().usable_bytes;
        machine.capacity.as_mut().unwrap().foreign_bytes += free_bytes;
    }

    /// That program gives everything back.
    pub fn unfill(&self) {
        self.machine().capacity.as_mut().unwrap().foreign_bytes = 0;
    }
}

impl Machine {
    pub(super) fn space(&self) -> Option<DiskSpace> {
        let Capacity { bytes, foreign_bytes } = self.capacity?;
        let used_bytes = self.taken_below(ROOT);
        Some(DiskSpace { total_bytes: bytes, usable_bytes: bytes.saturating_sub(used_bytes + foreign_bytes) })
    }

    /// Fails unless `file` can grow to `end`.
    pub(super) fn fit_write(&self, path: &str, file: usize, end: u64) -> DiskResult<()> {
        self.fit("write", path, end.next_multiple_of(BLOCK_BYTES).saturating_sub(self.taken_by(file)))
    }

    /// Fails if `operation` adds a name, and no block is free.
    pub(super) fn fit_name(&self, operation: &'static str, path: &str) -> DiskResult<()> {
        let exists = operation == "create" && self.tree.file(operation, path).is_ok();
        if exists || operation == "remove" || path.is_empty() {
            Ok(())
        } else {
            self.fit(operation, path, BLOCK_BYTES)
        }
    }

    fn fit(&self, operation: &'static str, path: &str, bytes: u64) -> DiskResult<()> {
        if bytes > 0 && self.space().is_some_and(|space| space.usable_bytes < bytes) {
            return Err(DiskError::new(DiskErrorKind::NoSpace, operation, path, "no space left on device"));
        }
        Ok(())
    }

    fn taken_below(&self, directory: usize) -> u64 {
        let taken = |node: &Node| match *node {
            Node::File(file) => self.taken_by(file),
            Node::Directory(directory) => self.taken_below(directory),
        };
        self.tree.directories[directory].current.values().map(taken).sum()
    }

    fn taken_by(&self, file: usize) -> u64 {
        (self.tree.files[file].current().len() as u64).next_multiple_of(BLOCK_BYTES)
    }
}
