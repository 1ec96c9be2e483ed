//! `cargo xtask interop hanging`, and the check for false alarms in the other parts.

use std::fs;
use std::time::Duration;

use anyhow::{Result, anyhow, ensure};

use super::{Checks, Interop, check_within, interpreter, python_program};
use crate::broker::{Program, Setup};

/// The default number of hanging transactions.
const ROUNDS: u32 = 100;
/// Time limit for one of them.
const ROUND_MAX: Duration = Duration::from_secs(5);
/// Time limit for Kafka, whose gauge takes over five minutes.
const KAFKA_MAX: Duration = Duration::from_mins(10);

/// Times the detection of each kind on Fencepost and, unless the scenario is `fencepost`, on Kafka.
pub fn run(setup: &Setup, options: &Interop) -> Result<Checks> {
    ensure!(options.against == Program::Fencepost, "hanging starts both brokers itself");
    let rounds = options.rounds.unwrap_or(ROUNDS);
    let mut command = python_program(&interpreter()?, "testing/interop/hanging.py");
    command.args([&setup.executable, &setup.data]).args(["--rounds", &rounds.to_string()]);
    if options.scenario.as_deref() != Some("fencepost") {
        command.arg("--kafka").arg(Program::Kafka.prepare()?);
    }
    Ok(vec![check_within("hanging", &mut command, KAFKA_MAX + ROUND_MAX * rounds)])
}

/// Runs a part in which nothing may hang with healing on, and adds the check that none of its brokers raised an alarm.
pub fn without_alarms(
    mut setup: Setup,
    options: &Interop,
    part: &dyn Fn(Setup) -> Result<Checks>,
) -> Result<Checks> {
    if options.against == Program::Kafka {
        return part(setup);
    }
    setup.settings.push("fencepost.hanging.transactions=heal".into());
    let directory = setup.log.with_file_name("");
    let mut checks = part(setup)?;
    let mut log = String::new();
    for entry in fs::read_dir(directory)? {
        let path = entry?.path();
        if path.to_string_lossy().ends_with("broker.log") {
            log += &fs::read_to_string(path)?;
        }
    }
    ensure!(!log.is_empty(), "the broker logged nothing, so alarms would go unseen");
    let alarm = log.lines().find(|line| line.contains("txn.hanging_detected"));
    checks.push(("no false alarm".into(), alarm.map_or(Ok(()), |line| Err(anyhow!("{line}")))));
    Ok(checks)
}
