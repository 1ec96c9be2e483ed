//! The pages that tasks write about their runs. They lie in `reports` below the build directory, and `cargo xtask book` includes them.

use std::fs;
use std::path::PathBuf;

use anyhow::{Context, Result};

use crate::workspace;

/// The reports that only a run can produce.
pub const OF_RUNS: [&str; 3] = ["conformance", "conformance-secure", "nightly"];

/// Where the report with this name is kept.
pub fn path(name: &str) -> PathBuf {
    directory().join(format!("{name}.md"))
}

/// Replaces a report and returns its path.
pub fn write(name: &str, text: &str) -> Result<PathBuf> {
    let path = path(name);
    fs::create_dir_all(directory())?;
    fs::write(&path, text).with_context(|| path.display().to_string())?;
    Ok(path)
}

fn directory() -> PathBuf {
    workspace::target_dir().join("reports")
}
