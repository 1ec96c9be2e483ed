//! A Python environment below the build directory, with what a requirements file asks for.

use std::fs;
use std::path::PathBuf;
use std::process::Command;

use anyhow::{Context, Result, ensure};

use crate::workspace;

/// The interpreter of an environment with the required packages. The environment is rebuilt when the
/// requirements change.
pub fn environment(requirements: &[&str]) -> Result<PathBuf> {
    let _installing = workspace::lock("python")?;
    let directory = workspace::target_dir().join("xtask").join("python");
    let mark = directory.join("installed.txt");
    let mut wanted = String::new();
    for file in requirements {
        wanted += &fs::read_to_string(workspace::root().join(file)).with_context(|| (*file).to_string())?;
    }
    let python = directory.join("bin").join("python");
    // The harness is installed as a link, which breaks when the checkout moves.
    let checkout = format!("{}\n", workspace::root().display());
    let kept = fs::read_to_string(&mark).ok().filter(|kept| kept.starts_with(&checkout)).unwrap_or(checkout);
    if python.exists() && wanted.lines().all(|line| kept.lines().any(|k| k == line)) {
        return Ok(python);
    }
    if !python.exists() {
        let made =
            Command::new("python3").args(["-m", "venv"]).arg(&directory).status().context("python3")?;
        ensure!(made.success(), "python3 -m venv failed (Debian: python3-venv)");
    }
    let mut install = Command::new(&python);
    install
        .args(["-m", "pip", "install", "--quiet", "--disable-pip-version-check"])
        .current_dir(workspace::root());
    for file in requirements {
        install.args(["-r", file]);
    }
    ensure!(install.status()?.success(), "pip install failed");
    fs::write(&mark, kept + &wanted)?;
    Ok(python)
}
