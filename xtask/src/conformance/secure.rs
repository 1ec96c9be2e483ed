//! The secure suite. Its brokers read their listeners from a file, and its scenarios need certificates.

use std::net::TcpListener;
use std::ops::Range;
use std::path::Path;
use std::process::Command;

use anyhow::{Context, Result};

use super::outcome::{Outcome, Scenario, Seen};
use super::runner::{Place, Runner};
use crate::broker::{Broker, Setup};
use crate::process;

/// Below the ephemeral ports and those that the Python scripts pick.
const PORTS: Range<u16> = 12_000..20_000;
/// The scenarios find the listeners of both brokers by their distance from the first port.
const PORTS_IN_A_ROW: u16 = 20;

/// Runs the scenarios one after the other.
pub fn run_lane(mut place: Place, executable: &Path, scenarios: &[&Scenario]) -> Result<Seen> {
    let prepared = place.scratch.join("prepared");
    let mut prepare = Command::new(&place.python);
    prepare.arg("-B").arg(place.suite.join("scenarios_secure/_sec.py")).arg("prepare").arg(&prepared);
    process::output(prepare.arg(first_free_port()?.to_string()), (place.scenario_max)("prepare"))
        .context("making certificates with openssl")?;
    let [main, open] = [("broker", "settings"), ("open", "settings-open")].map(|(name, file)| Setup {
        executable: executable.to_owned(),
        data: place.scratch.join(name),
        config: Some(prepared.join(file)),
        settings: Vec::new(),
        log: place.scratch.join(format!("{name}.log")),
    });
    let open = Broker::start(open)?;
    place.environment =
        vec![("SECURE_DIR", prepared.into()), ("SECURE_OPEN", open.address().to_string().into())];
    let mut runner = Runner::new(place);
    runner.pass(&main, scenarios.iter().map(|scenario| scenario.name.clone()).collect())?;
    let mut seen = runner.finish();
    // Every scenario was given what it needs, so none may skip itself.
    for outcome in seen.outcomes.values_mut().filter(|outcome| matches!(outcome, Outcome::Skipped(_))) {
        *outcome = Outcome::Failed;
    }
    Ok(seen)
}

/// The process id decides where the search starts, so that concurrent runs pick different ports.
fn first_free_port() -> Result<u16> {
    let rows = PORTS.step_by(PORTS_IN_A_ROW.into());
    let count = rows.len();
    let is_free = |port| TcpListener::bind(("127.0.0.1", port)).is_ok();
    let mut rows = rows.cycle().skip(std::process::id() as usize % count).take(count);
    rows.find(|&first| (first..first + PORTS_IN_A_ROW).all(is_free)).context("no free ports")
}
