//! `cargo xtask conformance`: runs every scripted conversation against a broker built from this tree, and
//! writes the results page.
//!
//! The scenarios run under pytest, see `testing/conformance/conftest.py`.

use std::fs;
use std::path::PathBuf;
use std::process::Command;
use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use clap::Args;
use serde_json::Value;

use crate::broker::Program;
use crate::summary::Summary;
use crate::{process, python, reports, workspace};

pub const REQUIREMENTS: &str = "testing/conformance/requirements.txt";
pub const PYTEST_REQUIREMENTS: &str = "testing/conformance/requirements-pytest.txt";
/// Ends a run that hangs.
const RUN_MAX: Duration = Duration::from_hours(1);
/// Scenarios mostly wait, so this many run at once, each on its own Fencepost.
const LANES: usize = 4;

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
    let executable = match &options.executable {
        Some(path) => workspace::root().join(path),
        None => options.against.prepare()?,
    };
    let name = if options.secure { "conformance-secure" } else { "conformance" };
    let is_kafka = options.against == Program::Kafka;
    let is_whole = options.names.is_empty();
    let scratch = workspace::scratch(name)?;
    let verdict = scratch.join("verdict.json");

    let mut pytest = Command::new(python::environment(&[REQUIREMENTS, PYTEST_REQUIREMENTS])?);
    pytest.current_dir(workspace::root().join("testing/conformance"));
    pytest.env("PYTHONDONTWRITEBYTECODE", "1").env("CARGO_TARGET_DIR", workspace::target_dir());
    pytest.args(["-m", "pytest", "--quiet", "test_scenarios.py"]);
    if !options.secure && !is_kafka {
        pytest.args(is_whole.then_some("test_runner.py")).arg(format!("--numprocesses={LANES}"));
    }
    for (option, path) in [("fencepost", &executable), ("folder", &scratch), ("verdict", &verdict)] {
        pytest.arg(format!("--{option}={}", path.display()));
    }
    pytest.args(options.names.iter().map(|name| format!("--name={name}")));
    pytest.args(is_kafka.then_some("--against=kafka")).args(options.secure.then_some("--secure"));
    pytest.args(options.keep.then_some("--keep")).args(options.accept.then_some("--accept"));
    let status = process::run_in_group(&mut pytest, RUN_MAX)?.context("the run did not end")?;

    let verdict: Value = serde_json::from_slice(
        &fs::read(verdict).ok().with_context(|| format!("pytest ended with {status}"))?,
    )?;
    let text = |key| verdict[key].as_str().context("an incomplete verdict");
    let count = |key| verdict[key].as_u64().context("an incomplete verdict");
    if is_whole {
        let suffix = if is_kafka { "-kafka" } else { "" };
        println!(
            "{name}: the report: {}",
            reports::write(&format!("{name}{suffix}"), text("page")?)?.display()
        );
    }
    println!("{name}: the brokers' logs are in {}", scratch.display());
    let line = format!("{name}: {}; {} s", text("line")?, began.elapsed().as_secs());
    Ok(Summary { line, passed: count("passed")? as usize, failed: count("failed")? as usize })
}
