//! Checks that cost grows no faster than the work. `testing/bench/scale.py` runs the brokers and prints the table.

use std::path::Path;
use std::time::{Duration, Instant};

use anyhow::{Context, Result};

use super::{machine, module};
use crate::broker::Program;
use crate::summary::Summary;
use crate::{interop, process, workspace};

const RUN_MAX: Duration = Duration::from_secs(2_400);

/// Measures each step at three sizes. It fails if the cost of a unit grows with the size.
pub fn run(executable: Option<&Path>) -> Result<Summary> {
    let began = Instant::now();
    let executable = match executable {
        Some(path) => workspace::root().join(path),
        None => Program::Fencepost.prepare()?,
    };
    let scratch = workspace::scratch("bench-scale")?;
    println!("Machine: {}. Load average before the run: {}\n", machine::describe(&scratch), machine::load());
    let mut command = module(&interop::interpreter()?, "scale");
    let status = process::run_in_group(command.args([executable, scratch]), RUN_MAX)?;
    let has_passed = status.context("the run did not end")?.success();
    let verdict = if has_passed { "no cost grows faster than its work" } else { "failed" };
    let line = format!("bench: scale: {verdict}; {} s", began.elapsed().as_secs());
    Ok(Summary { line, passed: usize::from(has_passed), failed: usize::from(!has_passed) })
}
