//! The alert rules and the dashboard against a real Prometheus, and the cost of a scrape.

use std::path::Path;
use std::{env, fs};

use anyhow::{Context, Result};

use super::{Checks, check, interpreter, python_program};
use crate::broker::Setup;
use crate::tools;

/// Uses the `prometheus` and `promtool` on the PATH, or else Debian's. conda-forge has no promtool.
pub fn run(setup: &Setup) -> Result<Checks> {
    let mut path: Vec<_> = env::split_paths(&env::var_os("PATH").unwrap_or_default()).collect();
    if ["prometheus", "promtool"]
        .iter()
        .any(|name| tools::run(tools::command(name).arg("--version")).is_err())
    {
        let installed = tools::installed("prometheus", "debian", unpack);
        path.push(installed.context("put prometheus and promtool on the PATH")?.join("usr/bin"));
    }
    let mut command = python_program(&interpreter()?, "testing/interop/monitoring.py");
    command.env("PATH", env::join_paths(path)?);
    Ok(vec![check("monitoring", command.args([&setup.executable, &setup.data]))])
}

/// Unpacks the packages without installing them, which would start a service. Newer releases have promtool in its own package.
fn unpack(directory: &Path) -> Result<()> {
    let script = r#"apt-get download prometheus || { apt-get update && apt-get download prometheus; }
        apt-get download promtool || true
        for package in *.deb; do dpkg-deb --extract "$package" .; rm "$package"; done
        usr/bin/promtool --version"#;
    fs::create_dir_all(directory)?;
    tools::run(tools::command("sh").args(["-ec", script]).current_dir(directory)).map(drop)
}

/// Scrapes of 10,000 partitions beside a producer.
pub fn scrape(setup: &Setup) -> Result<Checks> {
    let mut command = python_program(&interpreter()?, "testing/interop/scrape.py");
    Ok(vec![check("scrape", command.args([&setup.executable, &setup.data]))])
}
