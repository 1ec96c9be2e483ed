//! `cargo xtask bench layout`: renews the list of hot functions, see `testing/bench/fencepost_bench/layout.py`.

use std::path::Path;
use std::process::Command;

use anyhow::{Context, Result, ensure};

use super::{existing, module};
use crate::broker::Program;
use crate::summary::Summary;
use crate::{interop, tools, workspace};

/// Profiles the build of the README's first command, because its inlining decides which functions there are.
pub fn run(executable: Option<&Path>) -> Result<Summary> {
    tools::run(Command::new("valgrind").arg("--version")).context("the layout needs valgrind")?;
    let executable = match executable {
        Some(path) => existing(path)?,
        None => {
            let built =
                workspace::cargo().args(["build", "--release", "--locked", "-p", "fencepost"]).status()?;
            ensure!(built.success(), "the build failed");
            workspace::target_dir().join("release/fencepost")
        }
    };
    Program::Kafka.prepare()?;
    let mut command = module(&interop::interpreter()?, "fencepost_bench.layout");
    command.arg("--executable").arg(executable).arg("--scratch").arg(workspace::scratch("bench-layout")?);
    Ok(Summary { line: format!("layout: {}", tools::run(&mut command)?), passed: 1, failed: 0 })
}
