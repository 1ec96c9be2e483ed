//! Open files and held locks.

use std::ops::Range;
use std::sync::MutexGuard;

use fencepost_storage::{DiskFile, DiskLock, DiskResult};
use fencepost_types::Millis;

use super::{Machine, TestDisk, content, io_error};

#[derive(Debug)]
pub(super) struct TestFile {
    pub(super) disk: TestDisk,
    pub(super) generation: u64,
    pub(super) path: String,
    pub(super) file: usize,
}

impl TestFile {
    /// The machine, if it has power and the process that opened this file is alive.
    fn machine(&self, operation: &'static str) -> DiskResult<MutexGuard<'_, Machine>> {
        let machine = self.disk.machine();
        if machine.generation != self.generation {
            return Err(io_error(operation, &self.path, "the process that opened the file has died"));
        }
        self.disk.faults.plan().check_power(operation, &self.path)?;
        Ok(machine)
    }
}

impl DiskFile for TestFile {
    fn write_at(&self, position: u64, slices: &[&[u8]]) -> DiskResult<()> {
        let machine = &mut *self.machine("write")?;
        let bytes = slices.concat();
        machine.fit_write(&self.path, self.file, position + bytes.len() as u64)?;
        let Machine { tree, rng, now, .. } = machine;
        let allocated = (tree.files[self.file].current().len() as u64).saturating_sub(position);
        let write = |bytes| tree.files[self.file].write(position, bytes, *now);
        self.disk.faults.plan().write(&self.path, bytes, allocated, rng, write)
    }

    fn read_at(&self, position: u64, buffer: &mut [u8]) -> DiskResult<usize> {
        let Machine { tree, rng, .. } = &mut *self.machine("read")?;
        let mut plan = self.disk.faults.plan();
        plan.admit_read("read", &self.path, rng)?;
        let current = tree.files[self.file].current();
        let read = content::read(current, position as usize, buffer);
        plan.count_read(read, buffer.len(), current.len());
        Ok(read)
    }

    fn try_read_at(&self, position: u64, buffer: &mut [u8]) -> DiskResult<Option<usize>> {
        if self.disk.faults.plan().misses_cache() {
            return Ok(None);
        }
        self.read_at(position, buffer).map(Some)
    }

    fn is_fresh(&self, _: Range<u64>) -> bool {
        self.disk.faults.plan().is_fresh
    }

    fn bytes(&self) -> DiskResult<u64> {
        Ok(self.machine("stat")?.tree.files[self.file].current().len() as u64)
    }

    fn truncate(&self, bytes: u64) -> DiskResult<()> {
        let Machine { tree, rng, now, .. } = &mut *self.machine("truncate")?;
        let mut plan = self.disk.faults.plan();
        plan.take_handle("truncate", &self.path)?;
        plan.admit_change("truncate", &self.path, rng)?;
        tree.files[self.file].truncate(bytes, *now);
        Ok(())
    }

    fn sync(&self) -> DiskResult<()> {
        let Machine { tree, rng, .. } = &mut *self.machine("sync")?;
        let mut plan = self.disk.faults.plan();
        plan.admit_file_sync(&self.path)?;
        plan.sync(&self.path, &mut tree.files[self.file].bytes, rng)
    }

    fn modified(&self) -> DiskResult<Millis> {
        Ok(self.machine("stat")?.tree.files[self.file].modified)
    }
}

#[derive(Debug)]
pub(super) struct TestLock {
    pub(super) disk: TestDisk,
    pub(super) generation: u64,
    pub(super) path: String,
}

impl DiskLock for TestLock {}

impl Drop for TestLock {
    fn drop(&mut self) {
        let mut machine = self.disk.machine();
        if machine.generation == self.generation {
            machine.locked.remove(&self.path);
        }
    }
}
