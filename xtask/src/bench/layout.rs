//! `cargo xtask bench layout`: renews the list of hot functions, see `testing/bench/fencepost_bench/layout.py`.

use std::fs;
use std::path::Path;
use std::process::Command;

use anyhow::{Context, Result};

use super::module;
use crate::summary::Summary;
use crate::{dist, interop, tools, workspace};

/// Profiles the shipped build, because the compiler's inlining decides which functions there are.
pub fn run(executable: Option<&Path>) -> Result<Summary> {
    tools::run(Command::new("valgrind").arg("--version")).context("the layout needs valgrind")?;
    let executable = match executable {
        Some(path) => fs::canonicalize(path).with_context(|| path.display().to_string())?,
        None => dist::shipped()?,
    };
    let mut command = module(&interop::interpreter()?, "fencepost_bench.layout");
    command.arg("--executable").arg(executable).arg("--scratch").arg(workspace::scratch("bench-layout")?);
    Ok(Summary { line: format!("layout: {}", tools::run(&mut command)?), passed: 1, failed: 0 })
}
