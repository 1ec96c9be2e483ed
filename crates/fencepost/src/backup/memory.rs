//! Remembers on this machine that a store has had points. The store cannot tell that once it is lost, and a backup that began
//! anew below an absent mount would look healthy.

use std::path::PathBuf;
use std::{env, fs, io};

use ring::digest::{SHA256, digest};

use crate::properties::write_private;

/// A file with the id of the store's cluster.
pub struct Memory {
    pub path: PathBuf,
}

impl Memory {
    /// `None` if the user has no folder for state.
    pub fn of(store: &str) -> Option<Self> {
        let variable = |name| env::var_os(name).filter(|value| !value.is_empty());
        let state = variable("XDG_STATE_HOME").map(PathBuf::from);
        let state = state.or_else(|| Some(env::home_dir()?.join(".local/state")))?;
        let place = if store.starts_with("s3://") {
            format!("{} {store}", variable("AWS_ENDPOINT_URL").unwrap_or_default().display())
        } else {
            std::path::absolute(store).ok()?.display().to_string()
        };
        let hash = digest(&SHA256, place.trim_end_matches('/').as_bytes());
        Some(Self { path: state.join(format!("fencepost/store-{}", hex::encode(&hash.as_ref()[..8]))) })
    }

    pub fn cluster_id(&self) -> Option<String> {
        fs::read_to_string(&self.path).ok()
    }

    pub fn remember(&self, cluster_id: &str) -> io::Result<()> {
        if self.cluster_id().as_deref() == Some(cluster_id) {
            return Ok(());
        }
        self.path.parent().map_or(Ok(()), fs::create_dir_all)?;
        write_private(&self.path, cluster_id)
    }
}
