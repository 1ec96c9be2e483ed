//! Reads that do not wait for the device, and what a log directory has shown about them.

use std::fs::File;
use std::path::Path;
use std::sync::atomic::{AtomicBool, AtomicU8, Ordering};
use std::time::{Duration, Instant};

use fencepost_lock::Lock;

pub(super) use system::prepare;

/// A read from memory takes less than this, plus a nanosecond for each byte.
const FAST_READ_MAX: Duration = Duration::from_micros(300);
/// The slowness from which no read counts as one from memory. A single slow read may only have been preempted.
const SLOW_FROM: u8 = 3;
const SLOWNESS_MAX: u8 = 8;
/// For how long a part of a file counts as cached without asking again. A mistake only leaves some pages in the cache.
const WARM_FOR: Duration = Duration::from_secs(1);

/// The page cache of one log directory.
#[derive(Debug, Default)]
pub(crate) struct PageCache {
    file_system: FileSystem,
    /// Goes up with each slow read that has not reported a miss, and down with each fast one.
    slowness: AtomicU8,
    /// Set once the system has refused to tell which pages it has.
    is_opaque: AtomicBool,
    last_warm: LastWarm,
}

/// The inode and position that were last found cached, and when. Asking costs more than one of the many reads that follow there.
#[derive(Debug, Default)]
struct LastWarm(Lock<Option<((u64, u64), Instant)>>);

impl LastWarm {
    #[cfg_attr(not(target_os = "linux"), allow(dead_code, reason = "only Linux can ask"))]
    fn is_warm(&self, place: (u64, u64), now: Instant, ask: impl FnOnce() -> bool) -> bool {
        if self.0.lock().is_some_and(|(last, at)| last == place && now < at + WARM_FOR) {
            return true;
        }
        let is_warm = ask();
        *self.0.lock() = is_warm.then_some((place, now));
        is_warm
    }
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[cfg_attr(not(target_os = "linux"), allow(dead_code, reason = "only Linux tells them apart"))]
enum FileSystem {
    /// It has no device.
    Memory,
    /// Its pages belong to the file below. It refuses `RWF_NOWAIT`, and cachestat finds nothing.
    Overlay,
    #[default]
    Other,
}

impl PageCache {
    pub(crate) fn of(directory: &Path) -> Self {
        Self { file_system: system::file_system(directory), ..Self::default() }
    }

    /// Fills `buffer`, and keeps its pages only where the file was cached before. After false, an ordinary read must follow.
    pub(crate) fn read_uncached(&self, file: &File, position: u64, buffer: &mut [u8]) -> bool {
        system::read_uncached(file, self.file_system, &self.last_warm, position, buffer)
    }

    /// Whether [`Self::holds`] can be true.
    pub(crate) fn is_transparent(&self) -> bool {
        !self.is_slow() && !self.is_opaque.load(Ordering::Relaxed)
    }

    /// Whether these bytes are in memory. `count` must not be 0.
    pub(crate) fn holds(&self, file: &File, position: u64, count: usize) -> bool {
        let Ok(is_cached) = system::is_cached(file, self.file_system, position, count) else {
            self.is_opaque.store(true, Ordering::Relaxed);
            return false;
        };
        // Cachestat also counts pages while they are read ahead, which reaches the last one last.
        is_cached
            && (self.file_system == FileSystem::Overlay
                || self.timed_read(file, position + count as u64 - 1, &mut [0]))
    }

    /// Whether reads take as long as from a device, although they report no miss.
    pub(crate) fn is_slow(&self) -> bool {
        self.slowness.load(Ordering::Relaxed) >= SLOW_FROM
    }

    /// Fills `buffer` from the cache, or returns false. The ordinary read that follows reports errors and the end of the file.
    pub(crate) fn timed_read(&self, file: &File, position: u64, buffer: &mut [u8]) -> bool {
        let begun = Instant::now();
        let read = system::read_cached(file, self.file_system, position, buffer);
        self.note_read(buffer.len(), begun.elapsed());
        read == Some(buffer.len())
    }

    fn note_read(&self, bytes: usize, took: Duration) {
        let was_slow = took > FAST_READ_MAX + Duration::from_nanos(bytes as u64);
        let before = self.slowness.load(Ordering::Relaxed);
        let after = if was_slow { SLOWNESS_MAX.min(before + 1) } else { before.saturating_sub(1) };
        // All cores read this, so it is written only when it changes. A lost update does no harm.
        if after != before {
            self.slowness.store(after, Ordering::Relaxed);
        }
    }
}

#[cfg(target_os = "linux")]
mod system {
    use std::fs::File;
    use std::io::{self, IoSliceMut};
    use std::os::fd::AsRawFd;
    use std::os::unix::fs::{FileExt, MetadataExt};
    use std::path::Path;
    use std::time::Instant;

    use rustix::fs::{Advice, OFlags, fadvise, fcntl_setfl};
    use rustix::io::{ReadWriteFlags, preadv2};

    use super::{FileSystem, LastWarm};

    /// The number of cachestat(2), which Linux has since 6.5.
    const CACHESTAT: libc::c_long = 451;
    const TMPFS: rustix::fs::FsWord = 0x0102_1994;
    const OVERLAYFS: rustix::fs::FsWord = 0x794c_7630;
    /// The largest folio. The kernel evicts only whole ones.
    const UNIT_BYTES: u64 = 2 << 20;
    const READ_AHEAD_BYTES_MAX: u64 = 32 << 20;

    /// Makes the reads of a file that has just been opened cheaper. Only its owner may set the flag, and reads work without either.
    pub(in crate::disk) fn prepare(file: &File) {
        // Even with `relatime`, the first read after each write would update the inode.
        let _ = fcntl_setfl(file, OFlags::NOATIME);
        // This doubles the read-ahead, so that the device works on the next Fetch while this one is verified and sent.
        let _ = fadvise(file, 0, None, Advice::Sequential);
    }

    pub(super) fn file_system(directory: &Path) -> FileSystem {
        match rustix::fs::statfs(directory).map(|system| system.f_type) {
            Ok(TMPFS) => FileSystem::Memory,
            Ok(OVERLAYFS) => FileSystem::Overlay,
            _ => FileSystem::Other,
        }
    }

    pub(super) fn read_cached(
        file: &File,
        on: FileSystem,
        position: u64,
        buffer: &mut [u8],
    ) -> Option<usize> {
        let flags = match on {
            FileSystem::Memory => ReadWriteFlags::empty(),
            FileSystem::Overlay => {
                is_resident(file, position, buffer.len()).ok()?.then(ReadWriteFlags::empty)?
            }
            // One that cannot read without waiting refuses the flag, so all its reads count as misses.
            FileSystem::Other => ReadWriteFlags::NOWAIT,
        };
        preadv2(file, &mut [IoSliceMut::new(buffer)], position, flags).ok()
    }

    pub(super) fn read_uncached(
        file: &File,
        on: FileSystem,
        last: &LastWarm,
        position: u64,
        buffer: &mut [u8],
    ) -> bool {
        // Read-ahead belongs to the open file, and the consumers need theirs.
        let Ok(own) = File::open(format!("/proc/self/fd/{}", file.as_raw_fd())) else { return false };
        let _ = fadvise(&own, 0, None, Advice::Random);
        let units =
            (position - position % UNIT_BYTES..position + buffer.len() as u64).step_by(UNIT_BYTES as usize);
        let cold = Vec::from_iter(units.filter(|unit| !is_warm(&own, on, last, *unit)));
        let evict = || {
            for unit in &cold {
                let _ = fadvise(&own, *unit, std::num::NonZeroU64::new(UNIT_BYTES), Advice::DontNeed);
            }
        };
        // Where another reader has stopped, a marked page would start a read-ahead whatever the advice, and that one the next.
        evict();
        let is_read = own.read_exact_at(buffer, position).is_ok();
        evict();
        is_read
    }

    /// Whether a read at `position` can load no page. Without cachestat, that is assumed for the end of a file that is being written.
    fn is_warm(file: &File, on: FileSystem, last: &LastWarm, position: u64) -> bool {
        let Ok(metadata) = file.metadata() else { return false };
        let rest = metadata.len().saturating_sub(position);
        last.is_warm((metadata.ino(), position), Instant::now(), || {
            is_cached(file, on, position, rest.clamp(1, READ_AHEAD_BYTES_MAX) as usize).unwrap_or_else(|_| {
                let age = metadata.modified().ok().and_then(|at| at.elapsed().ok());
                rest <= READ_AHEAD_BYTES_MAX && age.is_none_or(|age| age.as_secs() < 60)
            })
        })
    }

    #[allow(unsafe_code, reason = "neither std nor rustix has cachestat")]
    pub(super) fn is_cached(file: &File, on: FileSystem, position: u64, count: usize) -> io::Result<bool> {
        if on == FileSystem::Overlay {
            return is_resident(file, position, count);
        }
        let range = [position, count as u64];
        // The first is the number of cached pages.
        let mut counts = [0_u64; 5];
        // SAFETY: the descriptor is open. The arrays have the layouts of `cachestat_range` and `cachestat`, and outlive the call.
        let result =
            unsafe { libc::syscall(CACHESTAT, file.as_raw_fd(), range.as_ptr(), counts.as_mut_ptr(), 0) };
        if result != 0 {
            return Err(io::Error::last_os_error());
        }
        let page_bytes = rustix::param::page_size() as u64;
        Ok(counts[0] >= (position + count as u64).div_ceil(page_bytes) - position / page_bytes)
    }

    /// Asks through a mapping, which an overlay hands to the file below. No page is touched, so none is loaded.
    #[allow(unsafe_code, reason = "neither std nor rustix has mincore")]
    fn is_resident(file: &File, position: u64, count: usize) -> io::Result<bool> {
        let page_bytes = rustix::param::page_size();
        let start = position - position % page_bytes as u64;
        let bytes = (position - start) as usize + count;
        let start = start.try_into().map_err(|_| io::ErrorKind::InvalidInput)?;
        let mut pages = vec![0_u8; bytes.div_ceil(page_bytes)];
        // SAFETY: the mapping is new, is never accessed, and ends in this block. `pages` has a byte for each of its pages.
        let error = unsafe {
            let mapping = libc::mmap(
                std::ptr::null_mut(),
                bytes,
                libc::PROT_NONE,
                libc::MAP_SHARED,
                file.as_raw_fd(),
                start,
            );
            if mapping == libc::MAP_FAILED {
                return Err(io::Error::last_os_error());
            }
            let error =
                (libc::mincore(mapping, bytes, pages.as_mut_ptr()) != 0).then(io::Error::last_os_error);
            libc::munmap(mapping, bytes);
            error
        };
        error.map_or_else(|| Ok(pages.iter().all(|page| page & 1 == 1)), Err)
    }
}

#[cfg(not(target_os = "linux"))]
mod system {
    use std::fs::File;
    use std::io;
    use std::path::Path;

    use super::{FileSystem, LastWarm};

    pub(in crate::disk) fn prepare(_: &File) {}

    pub(super) fn file_system(_: &Path) -> FileSystem {
        FileSystem::Other
    }

    pub(super) fn read_cached(_: &File, _: FileSystem, _: u64, _: &mut [u8]) -> Option<usize> {
        None
    }

    pub(super) fn read_uncached(_: &File, _: FileSystem, _: &LastWarm, _: u64, _: &mut [u8]) -> bool {
        false
    }

    pub(super) fn is_cached(_: &File, _: FileSystem, _: u64, _: usize) -> io::Result<bool> {
        Err(io::ErrorKind::Unsupported.into())
    }
}

#[cfg(test)]
mod tests {
    use std::io::Write;

    use super::*;

    /// Another reader has stopped in the cold half. It needs cachestat, and a file system that can evict pages.
    #[test]
    #[cfg(target_os = "linux")]
    fn an_uncached_read_neither_loads_nor_evicts_a_file() {
        read_half_cached_file(system::file_system(&std::env::temp_dir()));
        // An overlay's way to ask works on any file system. `cargo xtask package` mounts a real one.
        read_half_cached_file(FileSystem::Overlay);
    }

    #[test]
    #[cfg(target_os = "linux")]
    fn an_overlay_reads_only_resident_pages() {
        const HOLE: u64 = 4 << 20;
        let mut file = tempfile::tempfile().unwrap();
        file.write_all(&[7; 10_000]).and_then(|()| file.set_len(2 * HOLE)).unwrap();
        let read = |position| system::read_cached(&file, FileSystem::Overlay, position, &mut [0; 5_000]);
        assert_eq!([4_999, HOLE, 3 * HOLE].map(read), [Some(5_000), None, None]);
        let cache = PageCache { file_system: FileSystem::Overlay, ..PageCache::default() };
        assert!(cache.holds(&file, 1, 9_999) && !cache.holds(&file, 1, HOLE as usize));
    }

    #[cfg(target_os = "linux")]
    fn read_half_cached_file(on: FileSystem) {
        use std::os::unix::fs::FileExt;
        const HALF: usize = 8 << 20;
        let mut file = tempfile::tempfile().unwrap();
        file.write_all(&vec![7; 2 * HALF]).and_then(|()| file.sync_all()).unwrap();
        rustix::fs::fadvise(&file, 0, std::num::NonZeroU64::new(HALF as u64), rustix::fs::Advice::DontNeed)
            .unwrap();
        let mut buffer = vec![0; 10_000];
        file.read_exact_at(&mut buffer, 0).unwrap();
        let cached = || {
            [(HALF / 2, 1), (HALF, HALF)]
                .map(|(at, count)| system::is_cached(&file, on, at as u64, count).ok())
        };
        let (before, last) = (cached(), LastWarm::default());
        for position in (0..2 * HALF - buffer.len()).step_by(buffer.len()) {
            buffer.fill(0);
            assert!(
                system::read_uncached(&file, on, &last, position as u64, &mut buffer) && buffer[9_999] == 7
            );
        }
        assert_eq!(cached(), before);
    }

    /// A cached part is asked about once in a while, and any other part every time.
    #[test]
    fn only_the_last_warm_part_is_remembered() {
        let (last, now) = (LastWarm::default(), Instant::now());
        assert!(last.is_warm((1, 0), now, || true));
        assert!(last.is_warm((1, 0), now + WARM_FOR / 2, || unreachable!()));
        assert!(!last.is_warm((1, 0), now + WARM_FOR, || false));
        assert!(last.is_warm((1, 0), now + WARM_FOR, || true));
        assert!(!last.is_warm((2, 0), now + WARM_FOR, || false));
    }

    /// Reads that are slow without reporting a miss leave the network threads, and return when they are fast again. One slow
    /// read changes nothing.
    #[test]
    fn slow_reads_count_as_misses() {
        let mut file = tempfile::tempfile().unwrap();
        file.write_all(b"cached").unwrap();
        let cache = PageCache { file_system: FileSystem::Memory, ..PageCache::default() };
        for _ in 0..10 {
            cache.note_read(100, Duration::from_millis(1));
            assert!(!cache.is_slow());
            cache.note_read(100, Duration::from_micros(5));
        }
        (0..100).for_each(|_| cache.note_read(256 * 1024, Duration::from_millis(1)));
        assert!(cache.is_slow() && !cache.is_transparent());
        for _ in 0..1_000 {
            cache.timed_read(&file, 0, &mut [0; 6]);
        }
        assert!(!cache.is_slow());
    }
}
