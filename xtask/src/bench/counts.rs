//! `cargo xtask bench counts`: holds the cost of an operation to its budget, see `testing/bench/fencepost_bench/counts.py`.

use std::path::Path;
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result};

use super::{existing, module};
use crate::summary::Summary;
use crate::{dist, interop, process, tools, workspace};

/// Ends a run that hangs.
const RUN_MAX: Duration = Duration::from_mins(15);

/// Counts, and with `records` writes new budgets. The shipped build and that of `cargo xtask ci` each have their own.
pub fn run(executable: Option<&Path>, records: bool, is_shipped: bool) -> Result<Summary> {
    tools::run(Command::new("valgrind").arg("--version")).context("the counts need valgrind")?;
    let executable = match executable {
        Some(path) => existing(path)?,
        None if is_shipped => dist::shipped()?,
        None => {
            workspace::build_quickly();
            dist::as_for_tests("fencepost")?
        }
    };
    let python = interop::interpreter()?;
    let mut tests = module(&python, "pytest");
    tests.args(["--quiet", "-p", "no:cacheprovider", "testing/bench/test_verdicts.py"]);
    tests.arg("testing/bench/test_null_broker.py");
    tools::run(tests.env("PYTEST_DISABLE_PLUGIN_AUTOLOAD", "1"))?;
    let mut command = module(&python, "fencepost_bench.counts");
    command.arg("--executable").arg(executable);
    command.arg("--scratch").arg(workspace::scratch("bench-counts")?);
    command.args(records.then_some("--record")).args(is_shipped.then_some("--shipped"));
    let status = process::run_in_group(&mut command, RUN_MAX)?.context("the run did not end")?;
    let outcome = match (status.success(), records) {
        (true, true) => "the budgets in testing/bench are written",
        (true, false) => "every operation is within its budget",
        (false, _) => "failed, see above",
    };
    let failed = usize::from(!status.success());
    Ok(Summary { line: format!("counts: {outcome}"), passed: 1 - failed, failed })
}
