//! The real disk: a log directory on the file system, accessed through `std` and `rustix`.
//!
//! Every sync goes through `std`, which uses `F_FULLFSYNC` on macOS. A plain `fsync` leaves the data in the drive's cache there.

pub(crate) mod directories;
pub mod dump;
pub(crate) mod file_modes;
mod fresh_pages;
pub(crate) mod handles;
#[cfg(target_os = "linux")]
mod identity;
mod page_cache;
pub(crate) mod spare_files;
pub(crate) mod watch;

use std::any::Any;
use std::fs::{self, File, OpenOptions};
use std::io::{self, ErrorKind, IoSlice};
use std::ops::Range;
use std::os::fd::AsRawFd;
use std::os::unix::fs::{FileExt, MetadataExt, OpenOptionsExt};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Instant, UNIX_EPOCH};

use fencepost_bucket::{Access, PRIVATE_FILE};
use fencepost_storage::{
    DirEntry, Disk, DiskError, DiskErrorKind, DiskFile, DiskLock, DiskResult, DiskSpace,
};
use fencepost_types::Millis;
use rustix::fs::{FallocateFlags, fallocate, statvfs};
use rustix::io::{Errno, retry_on_intr};

use crate::handle_budget::HandleLimits;
use crate::threads::network_threads::waiting_for_disk;
use file_modes::{open_privately, with_owner};
use fresh_pages::FreshPages;
use handles::{CachedFile, Handles, is_out_of_handles, wait_for_handle};
use page_cache::PageCache;

/// A directory on the file system. Clones share the same directory.
#[derive(Clone, Debug)]
pub struct RealDisk {
    root: Arc<Path>,
    access: Access,
    handles: Arc<Handles>,
    page_cache: Arc<PageCache>,
}

impl RealDisk {
    /// Opens the directory at `root`, creating it if needed, and closes it to other users. Open files are limited to a
    /// share of the process's file handles.
    pub fn open(root: impl AsRef<Path>) -> DiskResult<Self> {
        Self::open_within(root, HandleLimits::current().open_files_max)
    }

    /// Like `open`, with at most `open_files_max` files open at a time.
    pub(crate) fn open_within(root: impl AsRef<Path>, open_files_max: usize) -> DiskResult<Self> {
        let root = root.as_ref();
        let failed = |error: io::Error| disk_error("open", &root.display().to_string(), &error);
        let access = open_privately(root).map_err(|error| failed(with_owner(error, root)))?;
        let root = root.canonicalize().map_err(failed)?;
        if let Some(parent) = root.parent() {
            // Make a newly created directory durable. If the parent cannot be opened, we did not create it.
            let _ = File::open(parent).and_then(|parent| parent.sync_all());
        }
        let root: Arc<Path> = root.into();
        let handles = Handles::new(Arc::clone(&root), open_files_max);
        spare_files::register(&handles);
        let page_cache = Arc::new(PageCache::of(&root));
        Ok(Self { root, access, handles, page_cache })
    }

    /// The cache of its open files.
    #[cfg(test)]
    pub(crate) fn handles(&self) -> Arc<Handles> {
        Arc::clone(&self.handles)
    }

    /// The directory's path.
    pub fn root(&self) -> &Path {
        &self.root
    }

    fn at(&self, path: &str) -> PathBuf {
        if path.is_empty() { self.root.to_path_buf() } else { self.root.join(path) }
    }

    fn file(&self, path: &str, is_new: bool) -> DiskResult<Arc<dyn DiskFile>> {
        let options = OpenOptions::new()
            .read(true)
            .write(true)
            .create(is_new)
            .truncate(is_new)
            .mode(PRIVATE_FILE)
            .clone();
        let operation = if is_new { "create" } else { "open" };
        let file = self.handles.open(path, &options).map_err(|error| disk_error(operation, path, &error))?;
        if is_new {
            self.access.grant(&self.at(path));
        }
        Ok(Arc::new(RealFile {
            file,
            page_cache: Arc::clone(&self.page_cache),
            fresh: FreshPages::new(is_new),
        }))
    }
}

impl Disk for RealDisk {
    fn open(&self, path: &str) -> DiskResult<Arc<dyn DiskFile>> {
        self.file(path, false)
    }

    fn create(&self, path: &str) -> DiskResult<Arc<dyn DiskFile>> {
        self.file(path, true)
    }

    fn rename(&self, from: &str, to: &str) -> DiskResult<()> {
        self.handles.rename(from, to).map_err(|error| disk_error("rename", from, &error))
    }

    fn remove(&self, path: &str) -> DiskResult<()> {
        self.handles.remove(path).map_err(|error| disk_error("remove", path, &error))
    }

    fn remove_dir(&self, path: &str) -> DiskResult<()> {
        fs::remove_dir(self.at(path)).map_err(|error| disk_error("remove", path, &error))
    }

    fn remove_all(&self, path: &str) -> DiskResult<()> {
        self.handles
            .with_room(|| fs::remove_dir_all(self.at(path)))
            .map_err(|error| disk_error("remove", path, &error))
    }

    fn create_dir(&self, path: &str) -> DiskResult<()> {
        self.access.create_dir(&self.at(path)).map(drop).map_err(|error| disk_error("create", path, &error))
    }

    fn list(&self, path: &str) -> DiskResult<Vec<DirEntry>> {
        let listing = self.handles.with_room(|| fs::read_dir(self.at(path)));
        listing.and_then(sorted_entries).map_err(|error| disk_error("list", path, &error))
    }

    fn sync_dir(&self, path: &str) -> DiskResult<()> {
        let opened = wait_for_handle(|| self.handles.with_room(|| File::open(self.at(path))));
        opened
            .and_then(|directory| waiting_for_disk(|| directory.sync_all()))
            .and_then(|()| self.handles.check_evictions())
            .map_err(|error| disk_error("sync", path, &error))
    }

    fn lock(&self, path: &str) -> DiskResult<Box<dyn DiskLock>> {
        let failed = |error: io::Error| disk_error("lock", path, &error);
        let options =
            OpenOptions::new().read(true).write(true).create(true).truncate(false).mode(PRIVATE_FILE).clone();
        let opened = self.handles.with_room(|| options.open(self.at(path)));
        let file = opened.map_err(|error| failed(with_owner(error, &self.at(path))))?;
        match set_lock(&file, libc::F_WRLCK as libc::c_short) {
            Ok(()) => {
                self.access.grant(&self.at(path));
                Ok(Box::new(RealLock(file)))
            }
            Err(error) if matches!(error.raw_os_error(), Some(libc::EAGAIN | libc::EACCES)) => {
                Err(DiskError::new(DiskErrorKind::Locked, "lock", path, "held by another process"))
            }
            Err(error) => Err(failed(error)),
        }
    }

    #[cfg(target_os = "linux")]
    fn identity(&self, path: &str) -> Option<fencepost_storage::FileIdentity> {
        identity::of(&self.at(path))
    }

    fn space(&self) -> DiskResult<Option<DiskSpace>> {
        let room = statvfs(&*self.root).map_err(|error| disk_error("measure", "", &error.into()))?;
        let bytes = |blocks: u64| blocks.saturating_mul(room.f_frsize);
        Ok(Some(DiskSpace { total_bytes: bytes(room.f_blocks), usable_bytes: bytes(room.f_bavail) }))
    }
}

fn sorted_entries(listing: fs::ReadDir) -> io::Result<Vec<DirEntry>> {
    let mut entries = Vec::new();
    for entry in listing {
        let entry = entry?;
        // Skip entries that were removed since the listing.
        let Ok(metadata) = fs::metadata(entry.path()) else { continue };
        let is_dir = metadata.is_dir();
        let bytes = if is_dir { 0 } else { metadata.len() };
        entries.push(DirEntry { name: entry.file_name().to_string_lossy().into_owned(), is_dir, bytes });
    }
    entries.sort();
    Ok(entries)
}

#[derive(Debug)]
struct RealLock(File);

impl Drop for RealLock {
    /// Closing the file is not enough while a test spawns a process, which has a copy of the handle until its `exec`.
    fn drop(&mut self) {
        drop(set_lock(&self.0, libc::F_UNLCK as libc::c_short));
    }
}

impl DiskLock for RealLock {}

/// Sets or releases an open file description lock on the whole file. It excludes the classic `fcntl` lock that Kafka takes.
/// Unlike that one, it also excludes a second broker in this process, and outlasts the close of another handle to the file.
/// An `flock` beside it would conflict with it on NFS and SMB.
#[allow(unsafe_code, reason = "neither std nor rustix has these locks")]
fn set_lock(file: &File, kind: libc::c_short) -> io::Result<()> {
    // SAFETY: the struct consists of integers. Zeros stand for the whole file, and for the pid that this call requires.
    let mut lock: libc::flock = unsafe { std::mem::zeroed() };
    lock.l_type = kind;
    // SAFETY: the descriptor is open, and the call only reads the struct, which outlives it.
    let result = unsafe { libc::fcntl(file.as_raw_fd(), libc::F_OFD_SETLK, &raw const lock) };
    if result == -1 { Err(io::Error::last_os_error()) } else { Ok(()) }
}

#[derive(Debug)]
pub(crate) struct RealFile {
    file: Arc<CachedFile>,
    page_cache: Arc<PageCache>,
    fresh: FreshPages,
}

impl RealFile {
    /// The open file, if these bytes can be sent from it without a check, and without waiting for the disk.
    pub(crate) fn if_cached(&self, position: u64, count: usize) -> Option<Arc<File>> {
        let file =
            self.file.held().filter(|file| self.fresh.read(|| self.page_cache.holds(file, position, count)));
        file.filter(|_| self.is_fresh(position..position + count as u64))
    }

    fn write_all(&self, mut position: u64, mut rest: &mut [IoSlice<'_>]) -> DiskResult<()> {
        // Skip empty slices, so that a write of zero bytes below is really an error.
        IoSlice::advance_slices(&mut rest, 0);
        if rest.is_empty() {
            return Ok(());
        }
        let file = self.file.get_to_write().map_err(self.failed("write"))?;
        let (start, now) = (position, Instant::now());
        if self.fresh.follows_pause(start, now) {
            self.fresh.read(|| self.page_cache.timed_read(&file, start - 1, &mut [0]));
        }
        while !rest.is_empty() {
            match rustix::io::pwritev(&*file, rest, position) {
                Ok(0) => {
                    return Err(DiskError::new(
                        DiskErrorKind::Io,
                        "write",
                        &self.file.name(),
                        "nothing was written",
                    ));
                }
                Ok(written) => {
                    IoSlice::advance_slices(&mut rest, written);
                    position += written as u64;
                }
                Err(Errno::INTR) => {}
                Err(error) => return Err(self.failed("write")(error.into())),
            }
        }
        self.fresh.note_write(start..position, now);
        Ok(())
    }

    fn failed(&self, operation: &'static str) -> impl Fn(io::Error) -> DiskError {
        move |error| disk_error(operation, &self.file.name(), &error)
    }
}

impl DiskFile for RealFile {
    fn write_at(&self, position: u64, slices: &[&[u8]]) -> DiskResult<()> {
        match slices {
            // An append, which should not allocate.
            [bytes] => self.write_all(position, &mut [IoSlice::new(bytes)]),
            [header, payload] => self.write_all(position, &mut [IoSlice::new(header), IoSlice::new(payload)]),
            _ => {
                self.write_all(position, &mut Vec::from_iter(slices.iter().map(|slice| IoSlice::new(slice))))
            }
        }
    }

    fn read_at(&self, position: u64, buffer: &mut [u8]) -> DiskResult<usize> {
        let file = self.file.get().map_err(self.failed("read"))?;
        // While reads are slow, this one learns whether they still are.
        let asks_cache = self.page_cache.is_slow() || self.fresh.has_any(Instant::now());
        if self.fresh.read(|| asks_cache && self.page_cache.timed_read(&file, position, buffer)) {
            return Ok(buffer.len());
        }
        let mut read = 0;
        while read < buffer.len() {
            match file.read_at(&mut buffer[read..], position + read as u64) {
                Ok(0) => break,
                Ok(count) => read += count,
                Err(error) if error.kind() == ErrorKind::Interrupted => {}
                Err(error) => return Err(self.failed("read")(error)),
            }
        }
        Ok(read)
    }

    fn read_once_at(&self, position: u64, buffer: &mut [u8]) -> DiskResult<usize> {
        let file = self.file.get().map_err(self.failed("read"))?;
        self.fresh.read(|| !buffer.is_empty() && self.page_cache.holds(&file, position, buffer.len()));
        if self.page_cache.read_uncached(&file, position, buffer) {
            Ok(buffer.len())
        } else {
            self.read_at(position, buffer)
        }
    }

    fn try_read_at(&self, position: u64, buffer: &mut [u8]) -> DiskResult<Option<usize>> {
        let Some(file) = self.file.held().filter(|_| !self.page_cache.is_slow()) else { return Ok(None) };
        let is_read = self.fresh.read(|| self.page_cache.timed_read(&file, position, buffer));
        Ok(is_read.then_some(buffer.len()))
    }

    fn is_fresh(&self, positions: Range<u64>) -> bool {
        !self.page_cache.is_slow() && self.fresh.contains(&positions, Instant::now())
    }

    fn note_verified(&self, positions: Range<u64>) {
        self.fresh.note_verified(positions, Instant::now());
    }

    fn as_source(&self, _: u64, _: usize) -> Option<&dyn Any> {
        self.page_cache.is_transparent().then_some(self)
    }

    fn bytes(&self) -> DiskResult<u64> {
        let metadata = self.file.get().and_then(|file| file.metadata());
        metadata.map(|metadata| metadata.len()).map_err(self.failed("look at"))
    }

    fn truncate(&self, bytes: u64) -> DiskResult<()> {
        self.file.get_to_write().and_then(|file| file.set_len(bytes)).map_err(self.failed("truncate"))
    }

    fn allocate(&self, bytes: u64) -> DiskResult<()> {
        self.file.get().and_then(|file| allocate(&file, bytes)).map_err(self.failed("allocate"))
    }

    /// A file that is not open was synced when it was closed. The flags that wait would also use up the report of a failed write.
    #[cfg(target_os = "linux")]
    #[allow(unsafe_code, reason = "neither std nor rustix has sync_file_range")]
    fn begin_sync(&self) {
        use std::os::fd::AsRawFd;
        let Some(file) = self.file.held() else { return };
        // SAFETY: the call takes no pointer, and the file stays open.
        waiting_for_disk(|| unsafe {
            libc::sync_file_range(file.as_raw_fd(), 0, 0, libc::SYNC_FILE_RANGE_WRITE)
        });
    }

    fn sync(&self) -> DiskResult<()> {
        self.file.sync().map_err(self.failed("sync"))
    }

    fn modified(&self) -> DiskResult<Millis> {
        let metadata = self.file.get().and_then(|file| file.metadata());
        let modified = metadata.and_then(|metadata| metadata.modified());
        let modified = modified.map_err(self.failed("look at"))?;
        let since_epoch = modified.duration_since(UNIX_EPOCH).unwrap_or_default();
        Ok(Millis(i64::try_from(since_epoch.as_millis()).unwrap_or(i64::MAX)))
    }
}

fn allocate(file: &File, bytes: u64) -> io::Result<()> {
    let metadata = file.metadata()?;
    // A backup may have restored the file with holes. XFS wants free space even for a range without any.
    let from = if metadata.blocks() * 512 < metadata.len() { 0 } else { metadata.len() };
    if from >= bytes {
        return Ok(());
    }
    match retry_on_intr(|| fallocate(file, FallocateFlags::empty(), from, bytes - from)) {
        Err(Errno::OPNOTSUPP | Errno::NOSYS | Errno::INVAL | Errno::PERM) => {
            let zeros = vec![0; 64 * 1024];
            (metadata.len()..bytes).step_by(zeros.len()).try_for_each(|position| {
                file.write_all_at(&zeros[..(bytes - position).min(zeros.len() as u64) as usize], position)
            })
        }
        allocated => Ok(allocated?),
    }
}

#[expect(clippy::wildcard_enum_match_arm, reason = "`ErrorKind` is non-exhaustive")]
pub(crate) fn disk_error(operation: &'static str, path: &str, error: &io::Error) -> DiskError {
    let kind = match error.kind() {
        ErrorKind::NotFound => DiskErrorKind::NotFound,
        ErrorKind::StorageFull | ErrorKind::QuotaExceeded => DiskErrorKind::NoSpace,
        _ if is_out_of_handles(error) => DiskErrorKind::NoHandles,
        _ => DiskErrorKind::Io,
    };
    DiskError::new(kind, operation, path, error.to_string())
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;
    use std::sync::atomic::{AtomicI64, Ordering};

    use fencepost_storage::{Checkpoint, LogDir, MetaProperties};
    use fencepost_types::{BrokerId, Offset, TopicPartition, Uuid};
    use rustix::fs::{FlockOperation, fcntl_lock};

    use super::*;

    fn disk() -> (tempfile::TempDir, RealDisk) {
        let directory = tempfile::tempdir().unwrap();
        let disk = RealDisk::open(directory.path().join("data")).unwrap();
        (directory, disk)
    }

    /// Slices are written consecutively at the given position. A file can grow, be truncated and be read past
    /// its end.
    #[test]
    fn a_file_is_written_read_and_cut() {
        let (_directory, disk) = disk();
        disk.create_dir("a-0").unwrap();
        disk.create_dir("a-0").unwrap();
        let file = disk.create("a-0/x.log").unwrap();
        file.write_at(0, &[b"one", b"", b"two"]).unwrap();
        file.write_at(6, &[b"", b"three"]).unwrap();
        file.write_at(11, &[]).unwrap();
        file.write_at(11, &[b""]).unwrap();
        assert_eq!(file.read(3, 100).unwrap(), &b"twothree"[..]);
        assert_eq!(file.read(11, 5).unwrap(), &b""[..]);
        file.truncate(4).unwrap();
        assert_eq!(file.bytes().unwrap(), 4);
        assert!(file.modified().unwrap() > Millis(0));
        file.sync().unwrap();
        disk.sync_dir("a-0").unwrap();
        disk.sync_dir("").unwrap();
        let again = disk.open("a-0/x.log").unwrap();
        assert_eq!(again.read(0, 9).unwrap(), &b"onet"[..]);
        assert_eq!(disk.create("a-0/x.log").unwrap().bytes().unwrap(), 0);
    }

    /// With `relatime`, a read would move an access time that is older than the last write.
    #[test]
    #[cfg(target_os = "linux")]
    fn a_read_leaves_the_inode_alone() {
        let (_directory, disk) = disk();
        let file = disk.create("x").unwrap();
        file.write_at(0, &[b"one"]).unwrap();
        File::open(disk.at("x")).unwrap().set_times(fs::FileTimes::new().set_accessed(UNIX_EPOCH)).unwrap();
        assert_eq!(file.read(0, 3).unwrap(), &b"one"[..]);
        assert_eq!(disk.at("x").metadata().unwrap().accessed().unwrap(), UNIX_EPOCH);
    }

    /// A write with more slices than one system call accepts is still complete.
    #[test]
    fn many_slices_are_written() {
        let (_directory, disk) = disk();
        let file = disk.create("x").unwrap();
        let slices = vec![&b"ab"[..]; 3_000];
        file.write_at(0, &slices).unwrap();
        assert_eq!(file.read(0, 10_000).unwrap(), b"ab".repeat(3_000));
    }

    /// A rename replaces its target, a removed file stays readable through its handle, and a missing name is
    /// `NotFound`.
    #[test]
    fn names_and_handles() {
        let (_directory, disk) = disk();
        let file = disk.create("x").unwrap();
        file.write_at(0, &[b"kept"]).unwrap();
        disk.create("y").unwrap();
        disk.rename("x", "y").unwrap();
        disk.create_dir("d").unwrap();
        let listed: Vec<_> =
            disk.list("").unwrap().into_iter().map(|entry| (entry.name, entry.is_dir, entry.bytes)).collect();
        assert_eq!(listed, [("d".to_owned(), true, 0), ("y".to_owned(), false, 4)]);
        disk.remove("y").unwrap();
        disk.remove_dir("d").unwrap();
        assert_eq!(file.read(0, 9).unwrap(), &b"kept"[..]);
        assert_eq!(disk.open("y").unwrap_err().kind, DiskErrorKind::NotFound);
        assert_eq!(disk.list("d").unwrap_err().kind, DiskErrorKind::NotFound);
        assert_eq!(disk.remove("y").unwrap_err().kind, DiskErrorKind::NotFound);
    }

    /// A deleted partition goes with its folders. Behind a link, only the log's own files go.
    #[test]
    fn deleted_partitions_with_folders_and_links() {
        let (directory, disk) = disk();
        let outside = |name: &str| directory.path().join(name);
        let [plain, linked] = [0, 1].map(|index| disk.at(&format!("t-{index}.{:032}-delete", 7)));
        let segment = "00000000000000000000.log";
        let kept =
            [outside("other").join(segment), outside("moved/notes"), outside("moved/saved").join(segment)];
        let gone = [plain.join(segment), plain.join("saved/notes"), outside("moved").join(segment)];
        for path in kept.iter().chain(&gone) {
            fs::create_dir_all(path.parent().unwrap()).unwrap();
            fs::write(path, "x").unwrap();
        }
        for (target, link) in
            [("other", &plain.join("link")), ("none", &plain.join("broken")), ("moved", &linked)]
        {
            std::os::unix::fs::symlink(outside(target), link).unwrap();
        }
        let meta = MetaProperties::new("a-cluster", BrokerId(1), Uuid::from_u128(1));
        LogDir::open(Arc::new(disk), meta).unwrap();
        assert!(kept.iter().all(|path| path.exists()));
        assert!(gone.iter().chain([&plain, &linked]).all(|path| path.symlink_metadata().is_err()));
    }

    /// A reserve that a backup has restored with holes takes up space again.
    #[test]
    fn allocating_fills_holes() {
        let (_directory, disk) = disk();
        let file = disk.create("x").unwrap();
        file.truncate(1 << 20).unwrap();
        file.allocate(2 << 20).unwrap();
        assert_eq!(file.bytes(), Ok(2 << 20));
        assert!(disk.at("x").metadata().unwrap().blocks() * 512 >= 2 << 20);
    }

    /// A log directory's lock is exclusive, even within one process.
    #[test]
    fn a_lock_is_exclusive_until_dropped() {
        let (_directory, disk) = disk();
        let held = disk.lock(".lock").unwrap();
        assert_eq!(disk.lock(".lock").unwrap_err().kind, DiskErrorKind::Locked);
        drop(held);
        disk.lock(".lock").unwrap();
    }

    /// The lock excludes Kafka's in both directions, also after a second broker in this process has tried and closed its
    /// handle. It is no `flock`, which NFS and SMB would turn into a second, conflicting lock.
    #[test]
    fn one_lock_excludes_kafka() {
        let (_directory, disk) = disk();
        let lock_as_kafka = || {
            let file = OpenOptions::new().write(true).open(disk.at(".lock")).unwrap();
            fcntl_lock(&file, FlockOperation::NonBlockingLockExclusive).map(|()| file)
        };
        let held = disk.lock(".lock").unwrap();
        assert_eq!(disk.lock(".lock").unwrap_err().kind, DiskErrorKind::Locked);
        lock_as_kafka().unwrap_err();
        if cfg!(target_os = "linux") {
            let other = File::open(disk.at(".lock")).unwrap();
            other.try_lock().unwrap();
            other.unlock().unwrap();
        }
        drop(held);
        let _kafka = lock_as_kafka().unwrap();
        assert_eq!(disk.lock(".lock").unwrap_err().kind, DiskErrorKind::Locked);
    }

    /// The cleaner, housekeeping and topic deletion write checkpoints from different threads. Concurrent
    /// writes must not fail, and older offsets must not overwrite newer ones.
    #[test]
    fn checkpoints_are_written_in_turns() {
        const WRITES: i64 = 25;
        let (_directory, disk) = disk();
        let meta = MetaProperties::new("a-cluster", BrokerId(1), Uuid::from_u128(1));
        let disk: Arc<dyn Disk> = Arc::new(disk);
        let log_dir = LogDir::open(Arc::clone(&disk), meta).unwrap();
        let partition = TopicPartition::new("a", 0);
        let (looked_up, inside) = (AtomicI64::new(0), AtomicI64::new(0));
        let offsets = || {
            assert_eq!(inside.fetch_add(1, Ordering::SeqCst), 0, "one at a time");
            let offset = Offset(looked_up.fetch_add(1, Ordering::SeqCst));
            // Give an unsynchronized writer the chance to interleave.
            (0..50).for_each(|_| std::thread::yield_now());
            inside.fetch_sub(1, Ordering::SeqCst);
            BTreeMap::from([(partition.clone(), offset)])
        };
        std::thread::scope(|scope| {
            for _ in 0..3 {
                scope.spawn(|| {
                    for _ in 0..WRITES {
                        log_dir.write_checkpoint(Checkpoint::Cleaner, offsets).unwrap();
                    }
                });
            }
        });
        let written = disk.open("cleaner-offset-checkpoint").unwrap().read(0, 100).unwrap();
        assert_eq!(written, format!("0\n1\na 0 {}\n", 3 * WRITES - 1).into_bytes());
    }
}
