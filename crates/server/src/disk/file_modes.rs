//! Keeps secrets and data from other users of the machine.

use std::fs::DirBuilder;
use std::os::unix::fs::{DirBuilderExt, MetadataExt, PermissionsExt};
use std::path::Path;

use fencepost_config::keys::{Key, broker_key};
use fencepost_input::read_properties;

/// The name of this module in `FENCEPOST_LOG` filters.
const LOG_TARGET: &str = "fencepost_server::file_modes";
/// The permission bits of the group and of others.
const NOT_THE_OWNER: u32 = 0o077;

/// Creates a directory with mode 0700, and missing parents with the default mode. An existing directory keeps its mode.
pub(crate) fn create_private_directory(path: &Path) -> std::io::Result<()> {
    path.parent().map_or(Ok(()), std::fs::create_dir_all)?;
    DirBuilder::new().recursive(true).mode(0o700).create(path)
}

/// Adds the cause and the remedy to a denied access to `path`. The usual cause is a folder of another user that was mounted into a container.
pub(crate) fn with_owner(error: std::io::Error, path: &Path) -> std::io::Error {
    let user = rustix::process::geteuid().as_raw();
    let nearest = path.ancestors().find_map(|path| Some((path, path.metadata().ok()?)));
    let Some((nearest, found)) = nearest.filter(|_| error.kind() == std::io::ErrorKind::PermissionDenied)
    else {
        return error;
    };
    let (name, owner, mode) = (nearest.display(), found.uid(), found.mode() & 0o777);
    let text = format!(
        "{error}. {name} belongs to user {owner} and has mode {mode:o}, and this process runs as user {user}. Give the data directory \
         to that user with `chown -R {user}`, or run the broker as the directory's owner"
    );
    std::io::Error::new(error.kind(), text)
}

/// Warns if the properties file at `path`, whose content is `text`, holds a secret and is open to other users.
pub fn check_mode_of_properties(path: &Path, text: &str) {
    let settings = read_properties(text, &|key| broker_key(key).is_some()).unwrap_or_default();
    if settings.iter().any(|setting| broker_key(&setting.key).is_some_and(Key::is_sensitive)) {
        check_mode(path, "passwords or keys");
    }
}

/// Warns if the file or directory, which holds `what`, is open to other users.
pub(crate) fn check_mode(path: &Path, what: &str) {
    let Ok(metadata) = std::fs::metadata(path) else { return };
    let (mode, private) =
        (metadata.permissions().mode() & 0o777, if metadata.is_dir() { "0700" } else { "0600" });
    if mode & NOT_THE_OWNER != 0 {
        let path = path.display();
        tracing::warn!(
            target: LOG_TARGET,
            "{path} holds {what} and has mode {mode:04o}, which opens it to other users; make it {private}"
        );
    }
}
