//! `cargo xtask interop`: unmodified clients and Kafka's own tools against a broker of this tree.
//!
//! The tests are the pytest modules of `testing/interop`. This builds the broker, and forwards each part to pytest.

pub mod parts;
mod pytest;

use std::path::PathBuf;
use std::time::Instant;

use anyhow::{Context, Result};
use clap::Args;

use crate::broker::Program;
use crate::conformance::REQUIREMENTS as SUITE_REQUIREMENTS;
use crate::summary::Summary;
use crate::{dist, python, workspace};

use parts::{PARTS, Part};

pub const CLIENT_REQUIREMENTS: &str = "testing/interop/python/requirements.txt";
pub const MATRIX_REQUIREMENTS: &str = "testing/interop/matrix/python/requirements.txt";

/// What to run.
#[derive(Args, Debug, Default)]
pub struct Interop {
    /// The parts to run (see --list); by default those of `cargo xtask ci`.
    names: Vec<String>,
    /// Print one line per part and run nothing.
    #[arg(long)]
    list: bool,
    /// The broker to talk to.
    #[arg(long, value_enum, default_value = "fencepost")]
    against: Program,
    /// Use this executable, which has a `serve` command, instead of building one.
    #[arg(long)]
    executable: Option<PathBuf>,
    /// Rounds of crash, for each client, of restarts, sequences of differential, and of kills in each scenario of streams: 10; restarts
    /// in each scenario of bounce: 20; flipped bits of damage, for each kind of file: 200; starts of dev: 1000;
    /// transactions of hanging: 100; moves, kills or measurements of cluster: 50, 60, 5.
    #[arg(long)]
    rounds: Option<u32>,
    /// Clients of the crash runner, of the matrix, of secure or of the suites; all by default.
    #[arg(long = "client")]
    clients: Vec<String>,
    /// Classes of Apache Kafka's tests; all of kafka-tests, quick-kafka-tests or streams-tests where none is named.
    #[arg(long = "class")]
    classes: Vec<String>,
    /// Only the test methods that match this regular expression.
    #[arg(short = 'm', long)]
    methods: Option<String>,
    /// The scenarios of streams, bounce or dev to run, or the cases of hostile (B6, S1); `fencepost` leaves Kafka out of hanging.
    /// For docs, one page such as docs/runbook.md. For cluster, scenarios or tiers separated by commas.
    /// For exactly-once, an expression for pytest's -k. For damage, a kind of file or a round to repeat.
    #[arg(long)]
    scenario: Option<String>,
    /// Run every scenario of cluster, not only the quick ones.
    #[arg(long, conflicts_with = "scenario")]
    all: bool,
    /// Releases of Apache Kafka for cluster; by default the newest and the oldest that are supported. For exactly-once, one release.
    #[arg(long)]
    kafka: Vec<String>,
    /// Seconds of kills for the pipelines of exactly-once-full; 600 by default.
    #[arg(long)]
    seconds: Option<u32>,
    /// Run only this percentage of the tests of each module, and at least one. The seed chooses them.
    #[arg(long, conflicts_with = "record")]
    percent: Option<u32>,
    /// Number of swaps; 20 by default.
    #[arg(long)]
    swaps: Option<u32>,
    /// Partitions of txn-commands and scrape; 10,000 by default.
    #[arg(long)]
    partitions: Option<u32>,
    /// Let docs write the output of commands into the pages, and cluster its measurements. With `--against kafka`,
    /// the parts that compare with Kafka's output renew their files.
    #[arg(long)]
    record: bool,
    /// Seed of the random choices; 1 by default.
    #[arg(long)]
    seed: Option<u64>,
}

/// An interpreter with the harness, the clients and the suite's packages.
pub fn interpreter() -> Result<PathBuf> {
    python::environment(&[SUITE_REQUIREMENTS, CLIENT_REQUIREMENTS, MATRIX_REQUIREMENTS])
}

/// Runs the named parts, one after another.
pub fn run(options: &Interop) -> Result<Summary> {
    if options.list {
        return Ok(list());
    }
    let began = Instant::now();
    let find = |name: &String| parts::find(name).with_context(|| format!("no part named {name}; see --list"));
    let parts: Vec<&Part> = match options.names.is_empty() {
        true => PARTS.iter().filter(|part| part.is_quick).collect(),
        false => options.names.iter().map(find).collect::<Result<_>>()?,
    };
    let fencepost = match (options.against, &options.executable) {
        (Program::Kafka, _) => None,
        (Program::Fencepost, Some(path)) => Some(workspace::root().join(path)),
        (Program::Fencepost, None) => Some(dist::build()?),
    };
    let mut tests = Vec::new();
    for part in &parts {
        tests.extend(pytest::run(part, options, fencepost.as_deref()).unwrap_or_else(|error| {
            println!("FAIL {}: {error:#}", part.name);
            vec![(part.name.clone(), false)]
        }));
    }
    let mut failed: Vec<&str> =
        tests.iter().filter(|(_, has_passed)| !has_passed).map(|(name, _)| name.as_str()).collect();
    let passed = tests.len() - failed.len();
    failed.dedup();
    let names: Vec<&str> = parts.iter().map(|part| part.name.as_str()).collect();
    let outcome = if failed.is_empty() { String::new() } else { format!(", failed: {}", failed.join(", ")) };
    let line = format!(
        "interop: {} against {}: {passed} of {} tests passed{outcome}; {} s",
        names.join(", "),
        options.against.name(),
        tests.len(),
        began.elapsed().as_secs()
    );
    Ok(Summary { line, passed, failed: tests.len() - passed })
}

fn list() -> Summary {
    for part in PARTS.iter() {
        let tier = if part.is_quick { "ci" } else { "nightly" };
        println!("{:18} {tier:8} {}", part.name, part.about);
    }
    Summary { line: format!("interop: {} parts", PARTS.len()), passed: 0, failed: 0 }
}

fn folder() -> PathBuf {
    workspace::root().join("testing/interop")
}
