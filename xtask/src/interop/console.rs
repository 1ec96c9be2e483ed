//! The console in headless Chromium and `top` in tmux.

use anyhow::{Context, Result};

use super::{Checks, check, interpreter, python_program};
use crate::broker::{Program, Setup};
use crate::{tools, workspace};

const PLAYWRIGHT: &str = "1.64.1";

/// Runs the steps of `testing/interop/console/run.py`, and keeps the screenshots below the build directory.
pub fn run(setup: &Setup) -> Result<Checks> {
    system_package("chromium", "--version")?;
    system_package("tmux", "-V")?;
    let modules = tools::npm("playwright-core", PLAYWRIGHT)?;
    let (python, kafka) = (interpreter()?, Program::Kafka.prepare()?);
    let step = |name: &str| {
        let mut command = python_program(&python, "testing/interop/console/run.py");
        command.arg(name).args([&setup.executable, &kafka, &setup.data]).env("NODE_PATH", &modules);
        check(&format!("console {name}"), command.arg(workspace::target_dir().join("xtask/screenshots")))
    };
    Ok(["fencepost", "scale", "kafka"].map(step).into())
}

/// Installs Debian's package of a program that is not on the PATH. That works only as root.
fn system_package(name: &str, version_flag: &str) -> Result<()> {
    if tools::run(tools::command(name).arg(version_flag)).is_err() {
        for arguments in [&["update"][..], &["install", "--yes", "--no-install-recommends", name]] {
            tools::run(tools::command("apt-get").args(arguments).env("DEBIAN_FRONTEND", "noninteractive"))
                .with_context(|| format!("{name} is not on the PATH; install it"))?;
        }
    }
    Ok(())
}
