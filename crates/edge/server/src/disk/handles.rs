//! The cache of open files, which keeps a log directory within its share of the process's file handles.
//!
//! Each file in the log directory is a [`CachedFile`]. It is opened on use, and closed when the cache is full
//! and the file has not been used recently. It is reopened by its current name, so renames go through the
//! cache. A removed file keeps its handle.
//!
//! A file is synced before it is closed, because the OS reports a writeback error only to handles that were
//! open when it occurred. No caller waits for that sync, so its failure fails every later write and sync in the log directory.

use std::collections::{BTreeMap, VecDeque};
use std::fs::{File, OpenOptions};
use std::io;
use std::path::Path;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Arc, MutexGuard, OnceLock, PoisonError, RwLock, Weak};
use std::time::Duration;

use fencepost_lock::Lock;
use fencepost_storage::FAILED_SYNC_FILE;
use rustix::io::Errno;

use super::page_cache;
use crate::handle_budget::{self, sure_share};
use crate::threads::network_threads::waiting_for_disk;

/// Number of files closed in one step when the process runs out of handles.
const RELEASED_AT_ONCE: usize = 8;
/// How far an eviction looks past a dirty file for a clean one. With `page-cache` there may be none.
const CLEAN_LOOKS_MAX: usize = 64;
/// How often a call is retried for lack of handles. Files are closed before each retry.
const OPEN_TRIES: usize = 8;
/// The pause before a sync asks for a handle again.
const HANDLE_PAUSE: Duration = Duration::from_millis(25);

/// Whether a call failed because the process, or the system, has no file handle left.
pub(crate) fn is_out_of_handles(error: &io::Error) -> bool {
    let code = error.raw_os_error().map(Errno::from_raw_os_error);
    code == Some(Errno::MFILE) || code == Some(Errno::NFILE)
}

/// Repeats an `open` that lacks a handle for a moment. The sync that needs it may be in the middle of a change that cannot be undone.
pub(crate) fn wait_for_handle<T>(open: impl Fn() -> io::Result<T>) -> io::Result<T> {
    for _ in 0..OPEN_TRIES {
        match open() {
            Err(error) if is_out_of_handles(&error) => waiting_for_disk(|| std::thread::sleep(HANDLE_PAUSE)),
            opened => return opened,
        }
    }
    open()
}

/// The cache of open files of one log directory.
#[derive(Debug)]
pub(crate) struct Handles {
    root: Arc<Path>,
    open_max: usize,
    /// The number of open files.
    open: AtomicUsize,
    /// The number of removed files that are still in use. They cannot be closed.
    pinned: AtomicUsize,
    /// The error of the first sync that failed in an eviction.
    failed_eviction: OnceLock<String>,
    names: Lock<Names>,
}

#[derive(Debug, Default)]
struct Names {
    /// The referenced files, by name. Dead entries are pruned from time to time.
    files: BTreeMap<String, Weak<CachedFile>>,
    /// The open files, in the order in which eviction examines them.
    ring: VecDeque<Weak<CachedFile>>,
    /// The size of `files` after it was last pruned.
    pruned_to: usize,
}

/// A file of the log directory, open or not.
#[derive(Debug)]
pub(crate) struct CachedFile {
    handles: Arc<Handles>,
    name: Lock<String>,
    file: RwLock<Option<Arc<File>>>,
    /// Used since eviction last examined it.
    is_used: AtomicBool,
    /// Written since the last sync began.
    is_dirty: AtomicBool,
    /// Synced since it was opened by name, so any writes of an earlier process are durable.
    is_synced: AtomicBool,
    /// The file was removed or replaced, so it cannot be reopened.
    is_nameless: AtomicBool,
    /// Set when a sync fails. All later syncs fail with the same error.
    failed: Lock<Option<Failure>>,
}

/// A saved I/O error that can be returned repeatedly.
#[derive(Clone, Debug)]
struct Failure {
    kind: io::ErrorKind,
    text: String,
}

impl Handles {
    /// A cache that keeps `open_max` files open, for the directory at `root`.
    pub(crate) fn new(root: Arc<Path>, open_max: usize) -> Arc<Self> {
        Arc::new(Self {
            root,
            open_max: open_max.max(1),
            open: AtomicUsize::new(0),
            pinned: AtomicUsize::new(0),
            failed_eviction: OnceLock::new(),
            names: Lock::default(),
        })
    }

    /// The number of open files.
    #[cfg(test)]
    pub(crate) fn open_count(&self) -> usize {
        self.open.load(Ordering::SeqCst)
    }

    /// The file called `name`, opened with `options`.
    pub(crate) fn open(self: &Arc<Self>, name: &str, options: &OpenOptions) -> io::Result<Arc<CachedFile>> {
        let opened = self.with_room(|| {
            let mut names = self.names.lock();
            let file = options.open(self.root.join(name))?;
            // All users of a file share one entry. This open may have truncated the file.
            if let Some(known) = names.files.get(name).and_then(Weak::upgrade) {
                if known.held().is_none() {
                    self.put(&mut names, &known, Arc::new(file));
                }
                known.is_synced.store(false, Ordering::SeqCst);
                return Ok(known);
            }
            let cached = Arc::new(CachedFile {
                handles: Arc::clone(self),
                name: Lock::new(name.to_owned()),
                file: RwLock::new(None),
                is_used: AtomicBool::new(true),
                is_dirty: AtomicBool::new(false),
                is_synced: AtomicBool::new(false),
                is_nameless: AtomicBool::new(false),
                failed: Lock::new(None),
            });
            names.insert(name.to_owned(), &cached);
            self.put(&mut names, &cached, Arc::new(file));
            Ok(cached)
        })?;
        self.shrink(&opened);
        Ok(opened)
    }

    /// Renames a file or directory.
    pub(crate) fn rename(&self, from: &str, to: &str) -> io::Result<()> {
        let (mut names, _replaced) = self.keep_open(to)?;
        std::fs::rename(self.root.join(from), self.root.join(to))?;
        self.pin(&mut names, to);
        let within = format!("{from}/");
        let below = names.files.range(within.clone()..).take_while(|(name, _)| name.starts_with(&within));
        let mut moved: Vec<String> = below.map(|(name, _)| name.clone()).collect();
        moved.extend(names.files.contains_key(from).then(|| from.to_owned()));
        for old in moved {
            let Some(cached) = names.files.remove(&old).as_ref().and_then(Weak::upgrade) else { continue };
            let new = format!("{to}{}", &old[from.len()..]);
            cached.name().clone_from(&new);
            names.files.insert(new, Arc::downgrade(&cached));
        }
        Ok(())
    }

    /// Removes a file's name. A deleted segment can wait, so one that is still in use is refused, as for a lack of handles,
    /// while such files take up a quarter of the cache.
    pub(crate) fn remove(&self, name: &str) -> io::Result<()> {
        let can_wait = name.ends_with(".deleted") || name.contains("-delete/");
        if can_wait
            && self.pinned.load(Ordering::SeqCst) > self.open_max / 4
            && self.names.lock().get(name).is_some()
        {
            return Err(Errno::MFILE.into());
        }
        let (mut names, _removed) = self.keep_open(name)?;
        self.pin(&mut names, name);
        // Removing a large file is slow and does not need the lock.
        drop(names);
        std::fs::remove_file(self.root.join(name))
    }

    /// Runs a call that needs a file handle. If none is left, closes cached files and retries.
    pub(crate) fn with_room<T>(&self, mut call: impl FnMut() -> io::Result<T>) -> io::Result<T> {
        for _ in 0..OPEN_TRIES {
            match call() {
                Err(error) if is_out_of_handles(&error) => {
                    if self.release(RELEASED_AT_ONCE, None) == 0 {
                        return Err(error);
                    }
                }
                called => return called,
            }
        }
        call()
    }

    /// Opens a file that was closed.
    fn reopen(&self, cached: &Arc<CachedFile>) -> io::Result<Arc<File>> {
        let opened = self.with_room(|| {
            // Hold the lock so that the file is not renamed between reading its name and opening it.
            let mut names = self.names.lock();
            if let Some(file) = cached.held() {
                return Ok(file);
            }
            if cached.is_nameless.load(Ordering::SeqCst) {
                return Err(io::ErrorKind::NotFound.into());
            }
            let path = self.root.join(&*cached.name());
            let file = Arc::new(OpenOptions::new().read(true).write(true).open(path)?);
            self.put(&mut names, cached, Arc::clone(&file));
            Ok(file)
        })?;
        self.shrink(cached);
        Ok(opened)
    }

    fn put(&self, names: &mut Names, cached: &Arc<CachedFile>, file: Arc<File>) {
        page_cache::prepare(&file);
        *cached.file.write().unwrap_or_else(PoisonError::into_inner) = Some(file);
        cached.is_used.store(true, Ordering::Relaxed);
        let open = self.open.fetch_add(1, Ordering::SeqCst) + 1;
        // Not `sure_share`, whose minimum would add up over many log directories.
        handle_budget::take((open > self.open_max / 4).into());
        if names.ring.len() > 2 * open {
            names.ring.retain(|entry| entry.strong_count() > 0);
        }
        names.ring.push_back(Arc::downgrade(cached));
    }

    pub(super) fn has_spare_files(&self) -> bool {
        self.open.load(Ordering::SeqCst) > sure_share(self.open_max)
    }

    fn note_closed(&self) {
        let was_open = self.open.fetch_sub(1, Ordering::SeqCst);
        handle_budget::give_back((was_open > self.open_max / 4).into());
    }

    /// Locks the names, and opens the file called `name` if it is in use, so that its readers can continue after it is removed or
    /// replaced. No eviction closes it while the caller has the result.
    fn keep_open(&self, name: &str) -> io::Result<(MutexGuard<'_, Names>, Option<Arc<File>>)> {
        self.with_room(|| {
            let mut names = self.names.lock();
            let Some(cached) = names.get(name) else { return Ok((names, None)) };
            if let Some(file) = cached.held() {
                return Ok((names, Some(file)));
            }
            let file = match OpenOptions::new().read(true).write(true).open(self.root.join(name)) {
                Ok(file) => Arc::new(file),
                Err(error) if is_out_of_handles(&error) => return Err(error),
                // Its readers could not have opened it either.
                Err(_) => return Ok((names, None)),
            };
            self.put(&mut names, &cached, Arc::clone(&file));
            Ok((names, Some(file)))
        })
    }

    /// Keeps the file that was called `name` from being closed, because it cannot be opened again.
    fn pin(&self, names: &mut Names, name: &str) {
        if let Some(cached) = names.files.remove(name).as_ref().and_then(Weak::upgrade) {
            cached.is_nameless.store(true, Ordering::SeqCst);
            self.pinned.fetch_add(1, Ordering::SeqCst);
        }
    }

    /// Fails if the sync of an eviction has ever failed.
    pub(crate) fn check_evictions(&self) -> io::Result<()> {
        self.failed_eviction.get().map_or(Ok(()), |text| Err(io::Error::other(text.clone())))
    }

    /// The file may never be used again, and the process may be killed first. So its partition gets the note for the next startup now.
    fn note_failed_eviction(&self, name: &str, error: &io::Error) {
        let is_noted = name.rsplit_once('/').is_none_or(|(directory, _)| {
            create_empty(&self.root.join(directory).join(FAILED_SYNC_FILE)).is_ok()
        });
        let advice = if is_noted { "" } else { "; mount the disk again before a restart" };
        let text = format!("an earlier sync of {name} failed: {error}{advice}");
        if self.failed_eviction.set(text).is_ok() {
            tracing::error!(file = name, %error, "a file could not be synced{advice}");
        }
    }

    /// Closes files other than `newest` until the cache is within its limit.
    fn shrink(&self, newest: &CachedFile) {
        // Each call opens one file, so a few evictions are enough. Files in use stay open.
        for _ in 0..RELEASED_AT_ONCE {
            let open_max = if handle_budget::is_low() { sure_share(self.open_max) } else { self.open_max };
            if self.open.load(Ordering::SeqCst) <= open_max || self.release(1, Some(newest)) == 0 {
                return;
            }
        }
    }

    /// Closes up to `count` files other than `spared`, and returns how many it closed.
    fn release(&self, count: usize, spared: Option<&CachedFile>) -> usize {
        (0..count).take_while(|_| self.close_one(spared)).count()
    }

    pub(super) fn close_one(&self, spared: Option<&CachedFile>) -> bool {
        for _ in 0..OPEN_TRIES {
            let victim = self.names.lock().victim(spared);
            let Some(victim) = victim else { return false };
            if victim.close() {
                return true;
            }
            self.names.lock().ring.push_back(Arc::downgrade(&victim));
        }
        false
    }
}

/// Creates an empty file, if possible without a handle: an eviction may be due to a lack of them.
fn create_empty(path: &Path) -> io::Result<()> {
    #[cfg(target_os = "linux")]
    {
        use rustix::fs::{CWD, FileType, Mode, mknodat};
        if mknodat(CWD, path, FileType::RegularFile, Mode::RUSR | Mode::WUSR, 0).is_ok() {
            return Ok(());
        }
    }
    File::create(path).map(drop)
}

impl Names {
    fn get(&self, name: &str) -> Option<Arc<CachedFile>> {
        self.files.get(name)?.upgrade()
    }

    fn insert(&mut self, name: String, cached: &Arc<CachedFile>) {
        // Prune dead entries each time the map has doubled in size.
        if self.files.len() > 64.max(2 * self.pruned_to) {
            self.files.retain(|_, entry| entry.strong_count() > 0);
            self.pruned_to = self.files.len();
        }
        self.files.insert(name, Arc::downgrade(cached));
    }

    /// Removes the next file to evict from the ring (second-chance algorithm). Among the files not used
    /// recently, a clean one is preferred to a dirty one if it is near.
    fn victim(&mut self, spared: Option<&CachedFile>) -> Option<Arc<CachedFile>> {
        let (mut dirty, mut looks_left) = (None, 2 * self.ring.len());
        while looks_left > 0
            && let Some(entry) = self.ring.pop_front()
        {
            looks_left -= 1;
            let Some(cached) = entry.upgrade().filter(|it| !it.is_nameless.load(Ordering::SeqCst)) else {
                continue;
            };
            let is_spared = spared.is_some_and(|spared| std::ptr::eq(spared, &*cached)) || cached.is_busy();
            if is_spared || cached.is_used.swap(false, Ordering::Relaxed) {
                self.ring.push_back(entry);
            } else if !cached.is_dirty.load(Ordering::SeqCst) {
                self.ring.extend(dirty.as_ref().map(Arc::downgrade));
                return Some(cached);
            } else if dirty.is_some() {
                self.ring.push_back(entry);
            } else {
                (dirty, looks_left) = (Some(cached), looks_left.min(CLEAN_LOOKS_MAX));
            }
        }
        dirty
    }
}

impl CachedFile {
    /// The open file, opened if need be.
    pub(crate) fn get(self: &Arc<Self>) -> io::Result<Arc<File>> {
        match self.held() {
            Some(file) => Ok(file),
            None => self.handles.reopen(self),
        }
    }

    /// The open file, for writing. It is dirty afterwards, so that it is synced before it is closed.
    pub(crate) fn get_to_write(self: &Arc<Self>) -> io::Result<Writing<'_>> {
        self.handles.check_evictions()?;
        Ok(Writing { file: self.get()?, is_dirty: &self.is_dirty })
    }

    /// Makes the content durable. Does nothing if the file was synced and then closed.
    ///
    /// Errors: a failed fsync, which every later call returns too. A lack of file handles is not permanent.
    pub(crate) fn sync(self: &Arc<Self>) -> io::Result<()> {
        match self.held() {
            Some(file) => self.sync_held(&file)?,
            None if self.is_synced.load(Ordering::SeqCst) => {}
            None => self.sync_held(&*wait_for_handle(|| self.handles.reopen(self))?)?,
        }
        self.handles.check_evictions()
    }

    fn sync_held(&self, file: &File) -> io::Result<()> {
        waiting_for_disk(|| self.sync_alone(file))
    }

    fn sync_alone(&self, file: &File) -> io::Result<()> {
        // Held throughout: of two syncs of one handle at once, only one would learn of an error.
        let mut failed = self.failure();
        if let Some(failure) = failed.clone() {
            return Err(io::Error::new(failure.kind, failure.text));
        }
        self.is_dirty.store(false, Ordering::SeqCst);
        match file.sync_data() {
            Ok(()) => self.is_synced.store(true, Ordering::SeqCst),
            Err(error) => {
                self.is_dirty.store(true, Ordering::SeqCst);
                *failed = Some(Failure { kind: error.kind(), text: error.to_string() });
                return Err(error);
            }
        }
        Ok(())
    }

    /// The file's current name.
    pub(crate) fn name(&self) -> MutexGuard<'_, String> {
        self.name.lock()
    }

    fn failure(&self) -> MutexGuard<'_, Option<Failure>> {
        self.failed.lock()
    }

    /// The file, if it is open. Opening it may wait for the disk.
    pub(crate) fn held(&self) -> Option<Arc<File>> {
        let file = self.file.read().unwrap_or_else(PoisonError::into_inner).clone()?;
        if !self.is_used.load(Ordering::Relaxed) {
            self.is_used.store(true, Ordering::Relaxed);
        }
        Some(file)
    }

    /// Whether a call is using the handle now.
    fn is_busy(&self) -> bool {
        let file = self.file.read().unwrap_or_else(PoisonError::into_inner);
        file.as_ref().is_some_and(|file| Arc::strong_count(file) > 1)
    }

    /// Syncs the file if it is dirty and closes it. Returns false if it stays open, for example because it is
    /// in use or was written meanwhile.
    fn close(&self) -> bool {
        if self.is_dirty.load(Ordering::SeqCst) {
            let Some(file) = self.held() else { return false };
            if let Err(error) = self.sync_held(&file) {
                let name = self.name().clone();
                self.handles.note_failed_eviction(&name, &error);
                return false;
            }
        }
        let mut held = self.file.write().unwrap_or_else(PoisonError::into_inner);
        let is_idle = held.as_ref().is_some_and(|file| Arc::strong_count(file) == 1);
        if !is_idle || self.is_dirty.load(Ordering::SeqCst) || self.is_nameless.load(Ordering::SeqCst) {
            return false;
        }
        *held = None;
        self.handles.note_closed();
        true
    }
}

/// A file that is being written and cannot be closed. It becomes dirty when the write ends: a concurrent sync would
/// clear an earlier mark without covering the write.
pub(crate) struct Writing<'a> {
    file: Arc<File>,
    is_dirty: &'a AtomicBool,
}

impl std::ops::Deref for Writing<'_> {
    type Target = File;

    fn deref(&self) -> &File {
        &self.file
    }
}

impl Drop for Writing<'_> {
    fn drop(&mut self) {
        self.is_dirty.store(true, Ordering::SeqCst);
    }
}

impl Drop for CachedFile {
    fn drop(&mut self) {
        if *self.is_nameless.get_mut() {
            self.handles.pinned.fetch_sub(1, Ordering::SeqCst);
        }
        if self.file.get_mut().unwrap_or_else(PoisonError::into_inner).is_some() {
            self.handles.note_closed();
        }
    }
}

#[cfg(test)]
mod tests;
