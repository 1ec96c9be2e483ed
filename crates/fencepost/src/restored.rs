//! `fencepost log-dir mark-restored`: makes a broker's next start count as one after a crash.
//!
//! A restore needs no such step. This is for a hand edit that shortens a log and its checkpoints after a clean shutdown.

use std::path::Path;

use clap::Args;
use fencepost_cli::{Failure, Plan, Program, Session, Spec, Table};
use fencepost_server::{Storage, open_disk};
use fencepost_storage::{LogDir, MetaProperties, StorageError};

use crate::controller::directory::read_meta;
use crate::random;
use crate::serve::{SettingsArguments, read_settings};

const HINT: &str = "stop the broker, and give this command the same --config, --data and -X as `serve`";

fencepost_inspect::view! {
    /// The directories that no longer claim to have every acknowledged record.
    struct Marked {
        /// Their paths.
        directories: Vec<String>,
    }
}

/// Command-line arguments.
#[derive(Args)]
pub struct MarkRestored {
    #[command(flatten)]
    settings: SettingsArguments,
}

impl Program for MarkRestored {
    const SPEC: Spec =
        Spec::new("log-dir mark-restored", "Make a stopped broker's next start count as unclean")
            .examples(&[(
                "After you have edited a log and its checkpoints by hand",
                "log-dir mark-restored -c server.properties",
            )])
            .prints::<Marked>(&[Table::new("", "directories")])
            .offline()
            .changes();

    fn run(self, session: &Session) -> Result<(), Failure> {
        let paths = read_settings(&self.settings, None, None).map_err(Failure::local)?.log_dirs;
        let locked = paths.iter().map(|path| lock(path)).collect::<Result<Vec<_>, _>>();
        let log_dirs = locked.map_err(|failure| failure.hint(HINT))?;
        let directories: Vec<_> = paths.iter().map(|path| path.display().to_string()).collect();
        let effect = format!(
            "Mark {} as restored. The broker's next start counts as unclean, so it is not elected in place of a complete replica.",
            directories.join(", ")
        );
        if !session.approve(&Plan::new(effect))? {
            return Ok(());
        }
        for (path, log_dir) in paths.iter().zip(&log_dirs) {
            // This removes the proofs durably. It replays the journal first, whose verdict depends on one of them.
            log_dir.take_over().map_err(|error| not_marked(path, &error))?;
        }
        session.print(&Marked { directories })
    }
}

fn lock(path: &Path) -> Result<LogDir, Failure> {
    // This comes first, because opening a disk would create a mistyped directory.
    let meta = MetaProperties { directory_id: Some(random::uuid()), ..read_meta(path)? };
    let disk = open_disk(&Storage::Directory(path.into())).map_err(Failure::local)?;
    LogDir::look(disk, meta).map_err(|error| not_marked(path, &error))
}

fn not_marked(path: &Path, error: &StorageError) -> Failure {
    Failure::local(format!("cannot mark {}: {error}", path.display()))
}
