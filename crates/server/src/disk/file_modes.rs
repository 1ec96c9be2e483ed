//! Keeps secrets and data from other users of the machine.

use std::fs::DirBuilder;
use std::os::unix::fs::{DirBuilderExt, PermissionsExt};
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
