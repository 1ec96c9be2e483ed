//! The folder of a local cluster, which has a folder for each node.

use std::fs::{self, File, Permissions};
use std::io;
use std::os::unix::fs::{MetadataExt, PermissionsExt};
use std::path::{Path, PathBuf};

use fencepost_cli::Failure;
use fencepost_input::text::{self, FILE_BYTES_MAX};
use tempfile::TempDir;

use crate::properties::write_private;
use crate::random;

/// Holds the cluster's id. It is written while the folder is locked.
const CLUSTER_ID: &str = "dev-cluster.id";
/// Marks a folder that may be removed when no process holds its lock.
const THROWAWAY: &str = "throwaway";
const TEMPORARY_PREFIX: &str = "fencepost-dev-";

pub struct Folder {
    pub path: PathBuf,
    pub cluster_id: String,
    _temporary: Option<TempDir>,
    _lock: File,
}

impl Folder {
    pub fn open(data: Option<&Path>, brokers: usize) -> Result<Self, Failure> {
        Self::lock(data, brokers).map_err(|error| {
            let path = data.map_or_else(std::env::temp_dir, Path::to_owned);
            Failure::local(format!("cannot keep the cluster in {}: {error}", path.display()))
        })
    }

    fn lock(data: Option<&Path>, brokers: usize) -> io::Result<Self> {
        let (path, temporary) = match data {
            Some(data) => (std::path::absolute(data)?, None),
            None => new_temporary().map(|it| (it.path().to_owned(), Some(it)))?,
        };
        fs::create_dir_all(&path)?;
        let lock = File::open(&path)?;
        lock.try_lock().map_err(|_| io::Error::other("another `fencepost dev` runs on it"))?;
        if path.join("meta.properties").exists() {
            return Err(io::Error::other("it has a single node's data; see `fencepost cluster grow`"));
        }
        let before = (1..).take_while(|id| path.join(format!("broker-{id}/data")).exists()).count();
        if before > brokers {
            return Err(io::Error::other(format!(
                "it has the data of {before} brokers; give --nodes {before}"
            )));
        }
        if temporary.is_some() {
            File::create(path.join(THROWAWAY))?;
        }
        if !is_of_cluster(&path) {
            write_private(&path.join(CLUSTER_ID), random::uuid().to_text())?;
            lock.sync_all()?;
        }
        let cluster_id = text::read_file(&path.join(CLUSTER_ID), FILE_BYTES_MAX)?.trim().to_owned();
        Ok(Self { path, cluster_id, _temporary: temporary, _lock: lock })
    }
}

pub fn is_of_cluster(path: &Path) -> bool {
    path.join(CLUSTER_ID).exists()
}

/// A temporary folder and its lock. If this process is killed, a later one removes it.
pub fn throwaway() -> io::Result<(TempDir, File)> {
    let folder = new_temporary()?;
    let lock = File::open(folder.path())?;
    lock.try_lock()?;
    File::create(folder.path().join(THROWAWAY))?;
    Ok((folder, lock))
}

/// Also removes this user's folders that a killed `fencepost dev` has left.
fn new_temporary() -> io::Result<TempDir> {
    for entry in fs::read_dir(std::env::temp_dir()).into_iter().flatten().flatten() {
        let is_ours = entry.file_name().to_string_lossy().starts_with(TEMPORARY_PREFIX)
            && entry
                .metadata()
                .is_ok_and(|it| it.is_dir() && it.uid() == rustix::process::geteuid().as_raw())
            && entry.path().join(THROWAWAY).exists();
        if is_ours && File::open(entry.path()).is_ok_and(|folder| folder.try_lock().is_ok()) {
            // Another start may be removing it too.
            drop(fs::remove_dir_all(entry.path()));
        }
    }
    tempfile::Builder::new().prefix(TEMPORARY_PREFIX).permissions(Permissions::from_mode(0o700)).tempdir()
}
