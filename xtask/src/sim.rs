//! `cargo xtask sim`: the simulator of the whole engine, built in release mode.

use std::collections::BTreeSet;
use std::io::{BufRead, BufReader};
use std::process::{Command, Stdio};

use anyhow::{Context, Result};
use clap::Args;

use crate::dist;
use crate::summary::Summary;

/// What to run.
#[derive(Args, Debug, Default)]
pub struct Sim {
    /// How many consecutive seeds of each scenario; all saved ones run as well. Without --scenario, those with three brokers run
    /// every hundredth.
    #[arg(long, default_value_t = 200)]
    seeds: u64,
    /// Run new seeds for this long instead, with an equal share of the time for each scenario.
    #[arg(long, conflicts_with_all = ["seeds", "seed"])]
    minutes: Option<u64>,
    /// With --minutes: go on until each scenario has had this many seeds, however busy the machine is.
    #[arg(long, requires = "minutes")]
    seeds_min: Option<u64>,
    /// The first of these seeds.
    #[arg(long, default_value_t = 0)]
    base: u64,
    /// Run only this seed.
    #[arg(long)]
    seed: Option<u64>,
    /// Run this seed first, and stop if it fails.
    #[arg(long, value_name = "SCENARIO:SEED")]
    replay: Vec<String>,
    /// Run only this scenario.
    #[arg(long)]
    scenario: Option<String>,
    /// Run each of these seeds once. The second run only shows that the first can be repeated.
    #[arg(long)]
    once: bool,
    /// Run the saved seeds once, and only the others twice.
    #[arg(long)]
    saved_once: bool,
    /// With --seed: print what happens, line by line.
    #[arg(long)]
    trace: bool,
    /// With --seed: print only the faults and what the clients saw.
    #[arg(long)]
    story: bool,
    /// With --seed: keep only these actors, faults and settings.
    #[arg(long, value_name = "PART,...")]
    only: Option<String>,
    /// With --seed: stop each actor after this many steps.
    #[arg(long)]
    steps: Option<u64>,
    /// With --seed: draw other delays.
    #[arg(long)]
    timing: Option<u64>,
    /// With --seed and --scenario: write what the clients saw to this file, for fencepost-history.
    #[arg(long, value_name = "FILE")]
    history: Option<String>,
    /// Print how often each outcome and path was reached.
    #[arg(long)]
    marks: bool,
    /// Do not cut the first failure down.
    #[arg(long)]
    no_shrink: bool,
}

impl Sim {
    /// The first seeds of every scenario, and all saved ones. Those are the longest, and the others show that a run can be repeated.
    pub fn first(seeds: u64) -> Self {
        Sim { seeds, saved_once: true, ..Sim::default() }
    }
}

/// Runs it; the simulator prints failing seeds and how to replay them.
pub fn run(options: &Sim) -> Result<Summary> {
    for replay in &options.replay {
        let (scenario, seed) = replay.split_once(':').context("--replay takes SCENARIO:SEED")?;
        let summary =
            run(&Sim { seed: Some(seed.parse()?), scenario: Some(scenario.into()), ..Sim::default() })?;
        if summary.failed > 0 {
            return Ok(summary);
        }
    }
    let mut command = Command::new(dist::release("fencepost-sim")?);
    match options.seed {
        Some(seed) => command.args(["--seed", &seed.to_string()]),
        None => command.args(["--seeds", &options.seeds.to_string(), "--base", &options.base.to_string()]),
    };
    let values = [
        ("scenario", options.scenario.clone()),
        ("minutes", options.minutes.map(|minutes| minutes.to_string())),
        ("seeds-min", options.seeds_min.map(|seeds| seeds.to_string())),
        ("only", options.only.clone()),
        ("steps", options.steps.map(|steps| steps.to_string())),
        ("timing", options.timing.map(|timing| timing.to_string())),
        ("history", options.history.clone()),
    ];
    command.args(values.into_iter().filter_map(|(name, value)| Some(format!("--{name}={}", value?))));
    let flags = [
        ("--once", options.once),
        ("--saved-once", options.saved_once),
        ("--trace", options.trace),
        ("--story", options.story),
        ("--marks", options.marks),
        ("--no-shrink", options.no_shrink),
    ];
    command.args(flags.into_iter().filter_map(|(flag, is_set)| is_set.then_some(flag)));
    let mut child = command.stdout(Stdio::piped()).spawn()?;
    let stdout = child.stdout.take().expect("stdout is piped");
    let mut last = String::new();
    for line in BufReader::new(stdout).lines() {
        last = line?;
        if counts(&last).is_none() {
            println!("{last}");
        }
    }
    let success = child.wait()?.success();
    let (passed, failed) = counts(&last).unwrap_or((0, 0));
    // An error exit without a summary, or a run with no passed seed, counts as a failure.
    let failed = if success && passed > 0 { failed } else { failed.max(1) };
    Ok(Summary { line: format!("sim: {passed} seeds passed, {failed} failed"), passed, failed })
}

/// The options that replay each failure in the simulator's output. From the same base, a slower run could end before it reaches them.
pub fn replays(log: impl Iterator<Item = String>) -> BTreeSet<String> {
    let replay = |line: String| {
        let (_, command) = line.split_once("cargo xtask sim --seed ")?;
        let (seed, rest) = command.split_once(" --scenario ")?;
        Some(format!("--replay={}:{seed}", rest.split_once(' ')?.0))
    };
    log.filter_map(replay).collect()
}

/// Passed and failed of the simulator's closing line, `N seeds: N passed, N failed`.
fn counts(line: &str) -> Option<(usize, usize)> {
    let (_, rest) = line.split_once(" seeds: ")?;
    let (passed, failed) = rest.split_once(" passed, ")?;
    Some((passed.parse().ok()?, failed.strip_suffix(" failed")?.parse().ok()?))
}

#[cfg(test)]
mod tests {
    use super::{counts, replays};

    // Only the closing line counts.
    #[test]
    fn the_closing_line() {
        assert_eq!(counts("212 seeds: 210 passed, 2 failed"), Some((210, 2)));
        assert_eq!(counts("seeds 0 to 199, each twice"), None);
    }

    #[test]
    fn a_failed_seed_is_replayed_once() {
        let log = [
            "FAILED bank seed 7; again: cargo xtask sim --seed 7 --scenario bank --trace",
            "SHRUNK to: cargo xtask sim --seed 7 --scenario bank --steps=2 --story",
            "8 seeds: 7 passed, 1 failed",
        ];
        assert_eq!(Vec::from_iter(replays(log.into_iter().map(String::from))), ["--replay=bank:7"]);
    }
}
