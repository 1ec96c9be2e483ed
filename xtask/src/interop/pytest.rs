//! Forwards an interop part to its pytest modules, which use `testing/harness`.

use std::fs;
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result, anyhow, ensure};

use super::{Checks, Interop, at, interpreter};
use crate::broker::{Program, Setup};
use crate::process;

/// Ends a run that hangs. The quick tier may share the machine with a compiler.
const QUICK_MAX: Duration = Duration::from_mins(25);
const ALL_MAX: Duration = Duration::from_hours(4);

/// Runs one tier of a folder in `testing/interop`. Each test counts as one check.
pub fn run(setup: &Setup, options: &Interop, folder: &str, tier: &str) -> Result<Checks> {
    ensure!(options.kafka.len() <= 1, "this part takes one --kafka");
    let results = setup.data.with_file_name("results.txt");
    let mut command = Command::new(interpreter()?);
    command.args(["-B", "-m", "pytest"]).arg(at("testing/interop").join(folder));
    command.arg(format!("--tier={tier}"));
    command.arg(format!("--folder={}", setup.data.display()));
    command.arg(format!("--results={}", results.display()));
    command.arg(match options.against {
        Program::Fencepost => format!("--fencepost={}", setup.executable.display()),
        Program::Kafka => "--against=kafka".into(),
    });
    command.args(options.kafka.iter().map(|version| format!("--kafka={version}")));
    command.args(options.seconds.map(|seconds| format!("--seconds={seconds}")));
    command.args(options.scenario.iter().flat_map(|expression| ["-k", expression]));

    let limit = if tier == "quick" { QUICK_MAX } else { ALL_MAX };
    let limit = limit + 2 * Duration::from_secs(options.seconds.unwrap_or(0).into());
    let status = process::run_in_group(&mut command, limit)?;
    let status = status.with_context(|| format!("no end within {} s", limit.as_secs()))?;
    let mut checks = Checks::new();
    for line in fs::read_to_string(results).unwrap_or_default().lines() {
        let (outcome, name) = line.split_once(' ').context("a line of pytest's results")?;
        let done = match outcome {
            "passed" => Ok(()),
            _ => Err(anyhow!("see above, and the logs in {}", setup.data.display())),
        };
        checks.push((name.into(), done));
    }
    ensure!(status.success() || checks.iter().any(|(_, done)| done.is_err()), "pytest ended with {status}");
    Ok(checks)
}
