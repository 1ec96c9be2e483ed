//! `cargo xtask interop bounce`: repeatedly stops or kills the broker while a producer has five requests in
//! flight.

use std::time::Duration;

use anyhow::{Result, ensure};

use super::{Checks, Interop, PART_MAX, java};
use crate::broker::{Broker, End, Program, Setup};
use crate::process;

/// The default number of restarts per run.
const ROUNDS: u32 = 20;
/// Time limit for one restart and the pause after it.
const ROUND_MAX: Duration = Duration::from_secs(30);

/// The producer kinds and the ways to stop the broker.
const RUNS: [(&str, &str, &str, End); 4] = [
    ("plain-stopped", "plain", "stopped", End::Stop),
    ("plain-killed", "plain", "killed", End::Kill),
    ("transactional-stopped", "transactional", "stopped", End::Stop),
    ("transactional-killed", "transactional", "killed", End::Kill),
];

/// Every run, or the one that is named, each on a broker of its own.
pub fn run(setup: &Setup, options: &Interop) -> Result<Checks> {
    let rounds = options.rounds.unwrap_or(ROUNDS);
    let wanted = |name: &str| options.scenario.as_ref().is_none_or(|only| name == only);
    let mut checks = Checks::new();
    for (name, kind, how, end) in RUNS.into_iter().filter(|(name, ..)| wanted(name)) {
        let broker = Broker::start(Setup { data: setup.data.join(name), ..setup.clone() })?;
        let said = bounce(broker, kind, end, rounds, options.seed);
        if let Ok(said) = &said {
            println!("{}, {kind}, {how} {rounds} times: {}", options.against.name(), said.trim_end());
        }
        checks.push((format!("bounce {name}"), said.and_then(|said| judge(options.against, &said))));
    }
    ensure!(!checks.is_empty(), "bounce has no such scenario");
    Ok(checks)
}

fn bounce(mut broker: Broker, kind: &str, end: End, rounds: u32, seed: u64) -> Result<String> {
    let mut command = java::command("bounce")?;
    command.args(["--bootstrap", &broker.address().to_string(), "--kind", kind]);
    command.args(["--rounds", &rounds.to_string(), "--seed", &seed.to_string()]);
    let limit = PART_MAX + ROUND_MAX * rounds;
    process::output_granting(&mut command, limit, "restart", || broker.restart(end))
}

/// The client program has already checked for duplicates and losses. Against Fencepost it must also report no
/// errors.
fn judge(program: Program, said: &str) -> Result<()> {
    match program {
        Program::Fencepost => ensure!(said.contains("errors {}"), "the client reported errors: {said}"),
        Program::Kafka => {}
    }
    Ok(())
}
