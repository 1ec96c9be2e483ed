//! `cargo xtask bench counts`: holds the cost of an operation to its budget, see `testing/bench/fencepost_bench/counts.py`.

use std::fs;
use std::path::Path;
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result};

use super::module;
use crate::summary::Summary;
use crate::{dist, interop, process, tools, workspace};

/// Ends a run that hangs.
const RUN_MAX: Duration = Duration::from_mins(15);

/// Counts, and with `records` writes new budgets. They hold for the build of `cargo xtask ci`.
pub fn run(executable: Option<&Path>, records: bool) -> Result<Summary> {
    tools::run(Command::new("valgrind").arg("--version")).context("the counts need valgrind")?;
    workspace::build_quickly();
    let executable = match executable {
        Some(path) => fs::canonicalize(path).with_context(|| path.display().to_string())?,
        None => dist::as_for_tests("fencepost")?,
    };
    let python = interop::interpreter()?;
    let mut tests = module(&python, "pytest");
    tests.args(["--quiet", "-p", "no:cacheprovider", "testing/bench/test_verdicts.py"]);
    tools::run(tests.env("PYTEST_DISABLE_PLUGIN_AUTOLOAD", "1"))?;
    let mut command = module(&python, "fencepost_bench.counts");
    command.arg("--executable").arg(executable);
    command.arg("--scratch").arg(workspace::scratch("bench-counts")?);
    command.args(records.then_some("--record"));
    let status = process::run_in_group(&mut command, RUN_MAX)?.context("the run did not end")?;
    let outcome = match (status.success(), records) {
        (true, true) => "testing/bench/budgets.json is written",
        (true, false) => "every operation is within its budget",
        (false, _) => "failed, see above",
    };
    let failed = usize::from(!status.success());
    Ok(Summary { line: format!("counts: {outcome}"), passed: 1 - failed, failed })
}
