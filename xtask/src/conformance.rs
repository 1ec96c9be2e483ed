//! `cargo xtask conformance`: runs every scripted conversation against a broker built from this tree, and
//! writes the results page.
//!
//! A Python process (`testing/conformance/run.py`) runs scenarios sequentially. This task owns the broker: it
//! restarts it on request, reports a scenario that hangs or kills it, and continues on a new broker.
//! Scenarios mostly wait, so several lanes run in parallel, each with its own process and broker.

mod outcome;
mod report;
mod restart;
mod runner;
mod secure;

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{Duration, Instant};
use std::{env, fs, thread};

use anyhow::{Context, Result, ensure};
use clap::Args;

use crate::broker::{Program, Setup};
use crate::summary::Summary;
use crate::{python, reports, workspace};

use outcome::{Outcome, Scenario, Verdict};
pub use restart::ask as restart_broker;

pub const REQUIREMENTS: &str = "testing/conformance/requirements.txt";
const SUITE: &str = "testing/conformance";
/// The slowest scenarios exhaust an epoch with 32,767 requests, which takes minutes for a debug build on a busy machine.
const SCENARIO_MAX: Duration = Duration::from_secs(360);
/// Time limit for the whole run. Scenarios not run by then count as failed.
const RUN_MAX: Duration = Duration::from_secs(60 * 60);
/// The number of parallel lanes against Fencepost.
const LANES: usize = 4;
/// The run fails if the broker's resident memory exceeds this.
const RESIDENT_BYTES_MAX: u64 = 1 << 30;

/// What to run.
#[derive(Args, Debug, Default)]
pub struct Conformance {
    /// Scenario names; a trailing * matches a prefix. By default all run, and the results page is written.
    names: Vec<String>,
    /// Run the secure suite instead: SASL, TLS, ACLs and quotas.
    #[arg(long)]
    secure: bool,
    /// The broker to talk to.
    #[arg(long, value_enum, default_value = "fencepost")]
    against: Program,
    /// Use this broker executable instead of building one.
    #[arg(long)]
    executable: Option<PathBuf>,
    /// Keep the data directories of the brokers.
    #[arg(long)]
    keep: bool,
    /// Rewrite the list of known failures from this run.
    #[arg(long, conflicts_with = "secure")]
    accept: bool,
}

impl Conformance {
    /// The whole secure suite.
    pub fn secure() -> Self {
        Self { secure: true, ..Self::default() }
    }
}

/// Runs the scenarios and returns the summary.
pub fn run(options: &Conformance) -> Result<Summary> {
    let began = Instant::now();
    let suite = workspace::root().join(SUITE);
    let executable = match &options.executable {
        Some(path) => workspace::root().join(path),
        None => options.against.prepare()?,
    };
    let python = python::environment(&[REQUIREMENTS])?;
    let (name, flags): (_, &[_]) =
        if options.secure { ("conformance-secure", &["--secure"]) } else { ("conformance", &[]) };
    let scenarios = list(&python, &suite, flags, &options.names)?;
    ensure!(!scenarios.is_empty(), "no scenario of that name");
    let scratch = workspace::scratch(name)?;
    let settings = settings(&suite)?;

    let lanes = if options.secure || options.against == Program::Kafka { 1 } else { LANES };
    let in_lane = |lane: usize| {
        let scratch = scratch.join(format!("lane-{lane}"));
        fs::create_dir_all(&scratch)?;
        let place = runner::Place {
            python: python.clone(),
            suite: suite.clone(),
            flags,
            environment: Vec::new(),
            scratch: scratch.clone(),
            restart_command: restart_command(&scratch)?,
            scenario_max: |_| SCENARIO_MAX,
            ends_at: began + RUN_MAX,
        };
        let chosen: Vec<&Scenario> = scenarios.iter().skip(lane).step_by(lanes).collect();
        match options.secure {
            true => secure::run_lane(place, &executable, &chosen),
            false => run_lane(place, &executable, &settings, &chosen),
        }
    };
    let mut seen = outcome::Seen::default();
    thread::scope(|scope| {
        let running: Vec<_> = (0..lanes).map(|lane| scope.spawn(move || in_lane(lane))).collect();
        running.into_iter().try_for_each(|lane| {
            seen.add(lane.join().expect("a lane does not panic")?);
            anyhow::Ok(())
        })
    })?;
    let verdict = judge(options, &suite, &scenarios, &seen)?;
    if options.names.is_empty() {
        let suffix = if options.against == Program::Kafka { "-kafka" } else { "" };
        let page = report::page(options.secure, &scenarios, &seen, &verdict);
        println!("{name}: the report: {}", reports::write(&format!("{name}{suffix}"), &page)?.display());
    }
    if !options.keep {
        (0..lanes).try_for_each(|lane| runner::clear(&scratch.join(format!("lane-{lane}"))))?;
    }
    println!("{name}: every result, and what differed: {}", scratch.join("lane-*/run.log").display());
    Ok(verdict.summary(name, &seen, began.elapsed()))
}

/// Runs some scenarios, one after the other.
fn run_lane(
    place: runner::Place,
    executable: &Path,
    settings: &[String],
    scenarios: &[&Scenario],
) -> Result<outcome::Seen> {
    let scratch = place.scratch.clone();
    let mut runner = runner::Runner::new(place);
    // These scenarios need transactional ids to expire within seconds, which would disturb the others.
    let (ids, others): (Vec<&Scenario>, Vec<&Scenario>) =
        scenarios.iter().partition(|s| s.name.starts_with("timeout-id-"));
    for (pass, chosen) in [("main", others), ("ids", ids)] {
        let mut settings = settings.to_vec();
        if pass == "ids" {
            settings.push("transactional.id.expiration.ms=3000".into());
            settings.push("transaction.remove.expired.transaction.cleanup.interval.ms=200".into());
        }
        let setup = Setup {
            executable: executable.to_owned(),
            data: scratch.join(pass),
            config: None,
            settings,
            log: scratch.join("broker.log"),
        };
        runner.pass(&setup, chosen.iter().map(|s| s.name.clone()).collect())?;
    }
    Ok(runner.finish())
}

/// Compares the results with the threshold and the list of known failures.
fn judge(
    options: &Conformance,
    suite: &Path,
    scenarios: &[Scenario],
    seen: &outcome::Seen,
) -> Result<Verdict> {
    let list = suite.join("known-failures");
    if options.accept && options.names.is_empty() {
        fs::write(&list, report::known_failures(&seen.outcomes))?;
    }
    let known = fs::read_to_string(&list).unwrap_or_default();
    let known: Vec<&str> = known.lines().filter(|line| !line.starts_with('#') && !line.is_empty()).collect();
    let threshold = fs::read_to_string(suite.join("threshold")).context("testing/conformance/threshold")?;
    let whole = options.names.is_empty();
    let wanted_percent =
        if whole { threshold.trim().parse().context("the threshold is a number")? } else { 0.0 };
    let bytes_max = match options.against {
        Program::Fencepost => RESIDENT_BYTES_MAX,
        Program::Kafka => u64::MAX,
    };
    Ok(Verdict::new(scenarios, seen, &known, wanted_percent, bytes_max))
}

fn list(python: &Path, suite: &Path, flags: &[&str], names: &[String]) -> Result<Vec<Scenario>> {
    let out =
        Command::new(python).arg(suite.join("run.py")).arg("--list").args(flags).args(names).output()?;
    ensure!(out.status.success(), "listing the scenarios: {}", String::from_utf8_lossy(&out.stderr));
    Ok(String::from_utf8(out.stdout)?.lines().filter_map(Scenario::parse).collect())
}

fn settings(suite: &Path) -> Result<Vec<String>> {
    let text = fs::read_to_string(suite.join("settings"))?;
    Ok(text.lines().filter(|l| !l.starts_with('#') && !l.trim().is_empty()).map(str::to_string).collect())
}

/// The command that scenarios run to restart the broker: a hidden task of this program.
fn restart_command(scratch: &Path) -> Result<restart::Command> {
    let program = env::current_exe()?;
    Ok(restart::Command { program, socket: restart::socket_path(scratch) })
}

/// Results by name of the scenario.
pub type Outcomes = BTreeMap<String, Outcome>;
