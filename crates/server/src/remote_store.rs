//! The store of tiered topics, and the threads that wait for it. They have a runtime of their own, so a store that hangs takes no
//! thread from the connections or from the disk's readers.

use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Arc, OnceLock, mpsc};
use std::time::Duration;

use bytes::Bytes;
use fencepost_broker::Work;
use fencepost_broker::tiered::{RemoteStore, StoreError};
use fencepost_bucket::{Objects, Pending, create_private};
use tokio::runtime::{Builder, Handle, Runtime};

use crate::clock::Clock;
use crate::error::ServerError;

/// How long a call may take. S3 has tighter limits for each request, but a file server has none.
const CALL_MAX: Duration = Duration::from_mins(2);
const LISTING_MAX: Duration = Duration::from_mins(15);
/// How long a call may delay the start.
const STARTING_MAX: Duration = Duration::from_secs(3);
/// They encrypt and sign the requests to S3.
const NETWORK_THREADS: usize = 2;

pub(crate) struct Store {
    location: String,
    /// A directory is opened when it is first seen, because its disk may be absent at the start.
    objects: OnceLock<Objects>,
    /// Taken when it is dropped.
    runtime: Option<Runtime>,
    handle: Handle,
    clock: Clock,
    is_starting: AtomicBool,
}

impl Store {
    /// Errors: `location` or a variable for S3 cannot work, or it lies in one of `log_dirs`.
    pub(crate) fn open(
        location: &str,
        log_dirs: &[PathBuf],
        clock: &Clock,
    ) -> Result<Arc<Self>, ServerError> {
        let objects = OnceLock::new();
        if location.contains("://") {
            let opened = Objects::open(location, true).map_err(ServerError::Configuration)?;
            objects.get_or_init(|| opened);
        } else if let Some(log_dir) =
            log_dirs.iter().find(|log_dir| resolved(location.as_ref()).starts_with(resolved(log_dir)))
        {
            let message = format!(
                "fencepost.remote.log.store={location} is invalid: it lies in the log directory {}.",
                log_dir.display()
            );
            return Err(ServerError::Configuration(message));
        }
        let runtime = Builder::new_multi_thread()
            .worker_threads(NETWORK_THREADS)
            .thread_name("remote")
            .enable_all()
            .build()?;
        let (handle, runtime, clock) = (runtime.handle().clone(), Some(runtime), clock.clone());
        Ok(Arc::new(Self {
            location: location.to_owned(),
            objects,
            runtime,
            handle,
            clock,
            is_starting: true.into(),
        }))
    }

    /// From now on, calls get their full time.
    pub(crate) fn end_start(&self) {
        self.is_starting.store(false, Relaxed);
    }

    fn objects(&self) -> Result<&Objects, StoreError> {
        if let Some(objects) = self.objects.get() {
            return Ok(objects);
        }
        let opened = Objects::open(&self.location, true).map_err(StoreError::new)?;
        Ok(self.objects.get_or_init(|| opened))
    }

    fn is_absent(&self) -> bool {
        self.objects.get().is_none() && matches!(Path::new(&self.location).try_exists(), Ok(false))
    }

    fn wait<T: Send + 'static>(
        &self,
        limit: Duration,
        call: impl FnOnce(&Objects) -> Pending<T>,
    ) -> Result<T, StoreError> {
        let limit = if self.is_starting.load(Relaxed) { STARTING_MAX } else { limit };
        let (_entered, (sender, receiver)) = (self.handle.enter(), mpsc::channel());
        let pending = call(self.objects()?);
        self.handle.spawn(async move { sender.send(pending.await) });
        match receiver.recv_timeout(limit) {
            Ok(result) => result.map_err(|error| StoreError::new(error.to_string())),
            Err(_) => Err(StoreError::new(format!(
                "the remote store has not responded within {} s",
                limit.as_secs()
            ))),
        }
    }
}

impl RemoteStore for Store {
    fn create(&self, name: &str, content: Bytes) -> Result<bool, StoreError> {
        // Only a store that nobody has used is written without having been read.
        if self.is_absent() {
            create_private(self.location.as_ref())
                .map_err(|error| StoreError::new(format!("cannot create {}: {error}", self.location)))?;
        }
        self.wait(CALL_MAX, |objects| objects.create(name, content))
    }

    fn read(&self, name: &str, range: Range<u64>) -> Result<Option<Bytes>, StoreError> {
        if self.is_absent() {
            Ok(None)
        } else {
            self.wait(CALL_MAX, |objects| objects.read(name, Some(range)))
        }
    }

    fn list(&self, folder: &str) -> Result<Vec<String>, StoreError> {
        Ok(self
            .wait(LISTING_MAX, |objects| objects.list(folder, ""))?
            .into_iter()
            .map(|(name, _)| name)
            .collect())
    }

    fn delete(&self, name: &str) -> Result<(), StoreError> {
        // `object_store` refuses the names of its own unfinished writes.
        match self
            .objects()?
            .directory()
            .filter(|_| name.contains('#'))
            .map(|path| std::fs::remove_file(path.join(name)))
        {
            Some(Err(error)) if error.kind() != std::io::ErrorKind::NotFound => {
                Err(StoreError::new(format!("cannot delete {name} in the store: {error}")))
            }
            Some(_) => Ok(()),
            None => self.wait(CALL_MAX, |objects| objects.delete(name)),
        }
    }

    fn run(&self, work: Work) {
        let clock = self.clock.clone();
        self.handle.spawn_blocking(move || work.run(clock.now()));
    }
}

impl Drop for Store {
    /// A call that hangs must not hold up the end of the process.
    fn drop(&mut self) {
        self.runtime.take().into_iter().for_each(Runtime::shutdown_background);
    }
}

/// `path` without links, as far as it exists.
fn resolved(path: &Path) -> PathBuf {
    let path = std::path::absolute(path).unwrap_or_else(|_| path.to_owned());
    let real = path
        .ancestors()
        .find_map(|known| Some(known.canonicalize().ok()?.join(path.strip_prefix(known).ok()?)));
    real.unwrap_or(path)
}
