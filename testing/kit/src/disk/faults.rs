//! Injected failures and call counters.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use fencepost_storage::{DiskError, DiskErrorKind, DiskResult};

use super::crash::{Cached, Change, CrashModel};
use super::io_error;
use crate::rng::Rng;

const INJECTED: &str = "simulated input/output error";
/// A read buffer of this size is reasonable for any file.
const SMALL_READ_BYTES: usize = 64 * 1024;

/// The failures that a disk injects; none by default. Clones share them.
///
/// Where calls are counted, they are the calls that change or sync something. To visit every crash point, run a scenario
/// once to read [`Self::calls`], then once per call with [`Self::power_off_at`].
#[derive(Clone, Default)]
pub struct Faults(Arc<Mutex<Plan>>);

/// How many calls in 1000 fail at random with an I/O error.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ErrorRates {
    /// Writes, truncations and changes of names. A failed write may have written its beginning.
    pub write_error_permille: u32,
    /// Syncs that have something to do. A later sync succeeds but does not persist what the failed one lost.
    pub sync_error_permille: u32,
    /// Reads, opens and listings.
    pub read_error_permille: u32,
}

/// Chooses calls by their operation and path.
type Choice = Box<dyn FnMut(&'static str, &str) -> bool + Send>;

#[derive(Default)]
pub(super) struct Plan {
    rates: ErrorRates,
    /// The number of the call at which the power fails, and whether that call still takes effect.
    power_fails_at: Option<(u64, bool)>,
    power_fails_after: Option<Choice>,
    is_off: bool,
    /// The number of the first call that a broken disk refuses.
    breaks_at: Option<u64>,
    /// The number of one call that is refused, and why.
    refuses_at: Option<(u64, DiskErrorKind)>,
    free_bytes: Option<u64>,
    full_prefix: Option<String>,
    fails_renames: bool,
    fails_syncs: bool,
    no_handle_every: usize,
    is_read_only: bool,
    calls: u64,
    handle_calls: usize,
    refused_writes: usize,
    read_bytes: usize,
    reads: usize,
    miss_every: usize,
    tried_reads: usize,
    pub(super) is_fresh: bool,
}

impl Faults {
    /// Lets `calls` more calls succeed and cuts the power at the next: right after it if `is_made`, otherwise before it.
    pub fn power_off_at(&self, calls: u64, is_made: bool) {
        let mut plan = self.plan();
        plan.power_fails_at = Some((plan.calls + calls, is_made));
    }

    /// Cuts the power after each call that `choice` accepts, given its operation and path. Only `None` turns it off.
    pub fn power_off_after(&self, choice: Option<Choice>) {
        self.plan().power_fails_after = choice;
    }

    /// Restores the power, or cancels a planned power failure.
    pub fn power_on(&self) {
        let mut plan = self.plan();
        (plan.power_fails_at, plan.is_off) = (None, false);
    }

    /// Lets `calls` more calls succeed; all later ones fail with an I/O error. Reads still work.
    pub fn fail_after(&self, calls: u64) {
        let mut plan = self.plan();
        plan.breaks_at = Some(plan.calls + calls);
    }

    /// Lets `calls` more calls succeed, and makes only the next one fail, without effect.
    pub fn refuse_once(&self, calls: u64, kind: DiskErrorKind) {
        let mut plan = self.plan();
        plan.refuses_at = Some((plan.calls + calls, kind));
    }

    /// Limits the bytes by which files can still grow. A write that does not fit is written in part and fails.
    pub fn set_free_bytes(&self, free_bytes: Option<u64>) {
        self.plan().free_bytes = free_bytes;
    }

    /// Undoes [`Self::power_off_at`], [`Self::fail_after`] and [`Self::set_free_bytes`].
    pub fn repair(&self) {
        self.power_on();
        let mut plan = self.plan();
        (plan.breaks_at, plan.free_bytes) = (None, None);
    }

    /// Makes writes to paths with this prefix fail as on a full disk. `None` turns it off.
    pub fn fail_writes(&self, prefix: Option<&str>) {
        self.plan().full_prefix = prefix.map(str::to_owned);
    }

    /// Makes renames fail as on a disk that has no room for another directory entry.
    pub fn fail_renames(&self, fail: bool) {
        self.plan().fails_renames = fail;
    }

    /// Makes every sync of a file fail without effect.
    pub fn fail_syncs(&self, fail: bool) {
        self.plan().fails_syncs = fail;
    }

    /// Makes one in `every` operations that need a file handle fail without effect. 0 turns it off.
    pub fn lack_handles(&self, every: usize) {
        self.plan().no_handle_every = every;
    }

    /// Makes one in `every` reads that must not wait find their bytes missing from the page cache. 0 turns it off.
    pub fn miss_cache(&self, every: usize) {
        self.plan().miss_every = every;
    }

    /// Says whether the files are still in the pages that were written. By default, every read counts as one from the device.
    pub fn set_fresh(&self, is_fresh: bool) {
        self.plan().is_fresh = is_fresh;
    }

    /// Sets the rates of random errors.
    pub fn set_rates(&self, rates: ErrorRates) {
        self.plan().rates = rates;
    }

    /// For tools that inspect untrusted files: panics on any change or sync, and on a read buffer that is larger than both
    /// its file and 64 KiB.
    pub fn allow_only_bounded_reads(&self) {
        self.plan().is_read_only = true;
    }

    /// Whether the power has failed. Every operation then fails, reads included.
    pub fn is_off(&self) -> bool {
        self.plan().is_off
    }

    /// The number of calls so far that changed or synced something.
    pub fn calls(&self) -> u64 {
        self.plan().calls
    }

    /// The number of bytes read so far.
    pub fn read_bytes(&self) -> usize {
        self.plan().read_bytes
    }

    /// The number of reads of files so far.
    pub fn reads(&self) -> usize {
        self.plan().reads
    }

    /// The number of writes that [`Self::fail_writes`] has refused.
    pub fn refused_writes(&self) -> usize {
        self.plan().refused_writes
    }

    pub(super) fn plan(&self) -> MutexGuard<'_, Plan> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Plan {
    pub(super) fn admit_read(
        &mut self,
        operation: &'static str,
        path: &str,
        rng: &mut Rng,
    ) -> DiskResult<()> {
        self.take_handle(operation, path)?;
        fail_if(rng.permille(self.rates.read_error_permille), operation, path)
    }

    pub(super) fn count_read(&mut self, read_bytes: usize, buffer_bytes: usize, file_bytes: usize) {
        let is_bounded = buffer_bytes <= file_bytes.max(SMALL_READ_BYTES);
        assert!(
            is_bounded || !self.is_read_only,
            "a read of {buffer_bytes} bytes from a file of {file_bytes}"
        );
        self.read_bytes += read_bytes;
        self.reads += 1;
    }

    pub(super) fn misses_cache(&mut self) -> bool {
        self.tried_reads += 1;
        self.miss_every > 0 && self.tried_reads.is_multiple_of(self.miss_every)
    }

    /// For a change that happens entirely or not at all.
    pub(super) fn admit_change(
        &mut self,
        operation: &'static str,
        path: &str,
        rng: &mut Rng,
    ) -> DiskResult<()> {
        if self.fails_renames && operation == "rename" {
            return Err(DiskError::new(DiskErrorKind::NoSpace, operation, path, "no space left on device"));
        }
        self.count_call(operation, path)?;
        fail_if(rng.permille(self.rates.write_error_permille), operation, path)
    }

    /// Passes the part of `bytes` that reaches the file to `write`. The first `allocated` of them need no space.
    pub(super) fn write(
        &mut self,
        path: &str,
        mut bytes: Vec<u8>,
        allocated: u64,
        rng: &mut Rng,
        write: impl FnOnce(Vec<u8>),
    ) -> DiskResult<()> {
        let no_space =
            || Err(DiskError::new(DiskErrorKind::NoSpace, "write", path, "no space left on device"));
        self.take_handle("write", path)?;
        if self.full_prefix.as_ref().is_some_and(|prefix| path.starts_with(prefix)) {
            self.refused_writes += 1;
            return no_space();
        }
        self.count_call("write", path)?;
        let mut outcome = fail_if(rng.permille(self.rates.write_error_permille), "write", path);
        if outcome.is_err() {
            bytes.truncate(rng.up_to(bytes.len()));
        }
        if let Some(free) = &mut self.free_bytes {
            if bytes.len() as u64 > *free + allocated {
                bytes.truncate((*free + allocated) as usize);
                outcome = no_space();
            }
            *free -= (bytes.len() as u64).saturating_sub(allocated);
        }
        write(bytes);
        outcome
    }

    pub(super) fn admit_file_sync(&mut self, path: &str) -> DiskResult<()> {
        self.take_handle("sync", path)?;
        fail_if(self.fails_syncs, "sync", path)
    }

    pub(super) fn sync(
        &mut self,
        path: &str,
        cached: &mut Cached<impl Change>,
        rng: &mut Rng,
    ) -> DiskResult<()> {
        self.count_call("sync", path)?;
        if !cached.is_synced() && rng.permille(self.rates.sync_error_permille) {
            cached.fail_sync(CrashModel::UNIFORM, rng);
            return Err(io_error("sync", path, INJECTED));
        }
        cached.sync();
        Ok(())
    }

    /// Operations on an open file need a handle too, because the real disk closes idle files and reopens them.
    pub(super) fn take_handle(&mut self, operation: &'static str, path: &str) -> DiskResult<()> {
        self.check_power(operation, path)?;
        if self.no_handle_every > 0 {
            self.handle_calls += 1;
            if self.handle_calls.is_multiple_of(self.no_handle_every) {
                return Err(DiskError::new(DiskErrorKind::NoHandles, operation, path, "too many open files"));
            }
        }
        Ok(())
    }

    fn count_call(&mut self, operation: &'static str, path: &str) -> DiskResult<()> {
        assert!(!self.is_read_only, "{operation} {path} on a read-only disk");
        let call = self.calls;
        if let Some((_, kind)) = self.refuses_at.take_if(|(at, _)| *at == call) {
            return Err(DiskError::new(kind, operation, path, "simulated shortage"));
        }
        self.is_off |= self.power_fails_at == Some((call, false));
        self.check_power(operation, path)?;
        self.is_off |= self.power_fails_at == Some((call, true));
        self.is_off |= self.power_fails_after.as_mut().is_some_and(|chooses| chooses(operation, path));
        self.calls += 1;
        fail_if(self.breaks_at.is_some_and(|at| call >= at), operation, path)
    }

    pub(super) fn check_power(&self, operation: &'static str, path: &str) -> DiskResult<()> {
        if self.is_off { Err(io_error(operation, path, "the power has failed")) } else { Ok(()) }
    }
}

fn fail_if(fails: bool, operation: &'static str, path: &str) -> DiskResult<()> {
    if fails { Err(io_error(operation, path, INJECTED)) } else { Ok(()) }
}
