//! Checks of the Rust dependencies: `cargo deny` with the rules of `deny.toml`, and `cargo machete` for unused ones.

use std::path::PathBuf;
use std::process::Command;
use std::{env, fs};

use anyhow::{Context, Result};

use crate::tools;

const CARGO_DENY: &str = "0.19.0";
const CARGO_MACHETE: &str = "0.9.1";
/// Must equal `db-urls` in `deny.toml`.
const DATABASE_URL: &str = "https://github.com/rustsec/advisory-db";
/// Names a local git clone of the advisory database, for machines that cannot reach it.
const LOCAL_DATABASE: &str = "FENCEPOST_ADVISORY_DB";

/// Marks the error of a step that could not run. It counts as neither passed nor failed, unless the step was asked for by name.
#[derive(Debug)]
pub struct NotChecked;

impl std::fmt::Display for NotChecked {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(
            f,
            "NOT CHECKED, because {DATABASE_URL} is unreachable; {LOCAL_DATABASE} can name a local clone"
        )
    }
}

/// Licences, banned crates and sources.
pub fn deny() -> Result<()> {
    tools::run(cargo_deny()?.args(["check", "licenses", "bans", "sources"])).map(drop)
}

/// Security advisories and yanked versions.
pub fn advisories() -> Result<()> {
    let mut command = cargo_deny()?;
    if let Some((local, date)) = local_advisories()? {
        println!("advisories: using a local database, last changed on {date}");
        // cargo-deny fetches with git, which this redirects to the clone.
        let key = format!("url.{}.insteadOf", local.display());
        command.envs([
            ("GIT_CONFIG_COUNT", "1"),
            ("GIT_CONFIG_KEY_0", &key),
            ("GIT_CONFIG_VALUE_0", DATABASE_URL),
        ]);
    } else {
        let mut git = tools::command("git");
        tools::run(git.args(["ls-remote", DATABASE_URL, "HEAD"]).env("GIT_TERMINAL_PROMPT", "0"))
            .context(NotChecked)?;
    }
    tools::run(command.args(["check", "advisories"])).map(drop)
}

/// The local clone of the advisory database, if one is set, and the date of its last change.
pub fn local_advisories() -> Result<Option<(PathBuf, String)>> {
    let Some(local) = env::var_os(LOCAL_DATABASE) else { return Ok(None) };
    let local = fs::canonicalize(local).context(LOCAL_DATABASE)?;
    let date = tools::run(tools::command("git").current_dir(&local).args(["log", "-1", "--format=%cs"]))?;
    Ok(Some((local, date)))
}

/// Dependencies that a crate declares and does not use.
pub fn unused() -> Result<()> {
    let mut command = tools::rust("cargo-machete", CARGO_MACHETE)?;
    // With these variables it would take itself for a cargo subcommand and skip its first argument.
    command.env_remove("CARGO").env_remove("CARGO_PKG_NAME");
    // Metadata adds the dev-dependencies to the check.
    tools::run(command.args(["--with-metadata", "--skip-target-dir", "crates", "testing", "xtask"])).map(drop)
}

fn cargo_deny() -> Result<Command> {
    let mut command = tools::rust("cargo-deny", CARGO_DENY)?;
    command.args(["--workspace", "--locked"]);
    Ok(command)
}
