//! Pinned third-party tools, installed below the build directory on first use.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result, ensure};

use crate::workspace;

/// The file that a complete installation has.
const MARK: &str = "installed";

/// The directory of a tool. Calls `install` with that directory unless an earlier installation completed.
pub fn installed(name: &str, version: &str, install: impl FnOnce(&Path) -> Result<()>) -> Result<PathBuf> {
    let _installing = workspace::lock(name)?;
    let directory = directory(name, version);
    if !is_installed(name, version) {
        println!("installing {name} {version}");
        if directory.exists() {
            fs::remove_dir_all(&directory)?;
        }
        install(&directory).with_context(|| format!("installing {name} {version}"))?;
        fs::write(directory.join(MARK), "")?;
    }
    Ok(directory)
}

/// Where [`installed`] puts a tool.
pub fn directory(name: &str, version: &str) -> PathBuf {
    workspace::target_dir().join(format!("xtask/tools/{name}-{version}"))
}

/// Installs packages of conda-forge into a new directory.
pub fn conda(directory: &Path, packages: &[&str]) -> Result<()> {
    let mut conda = Command::new("micromamba");
    conda.args(["create", "--yes", "--quiet", "--override-channels", "--channel", "conda-forge", "--prefix"]);
    run(conda.arg(directory).args(packages)).map(drop)
}

/// Whether [`installed`] has completed for a tool.
pub fn is_installed(name: &str, version: &str) -> bool {
    directory(name, version).join(MARK).exists()
}

/// A command for a tool written in Rust: conda-forge's build if micromamba can get it, otherwise compiled from crates.io.
pub fn rust(name: &str, version: &str) -> Result<Command> {
    let directory = installed(name, version, |directory| {
        if conda(directory, &[&format!("{name}=={version}")]).is_ok() {
            return Ok(());
        }
        println!("no prebuilt {name} through micromamba; compiling it, which takes a few minutes once");
        let mut cargo = workspace::cargo();
        cargo.args(["install", "--quiet", "--locked", "--debug", name, "--version", version, "--root"]);
        run(cargo.arg(directory).env("CARGO_PROFILE_DEV_DEBUG", "false")).map(drop)
    })?;
    Ok(command(directory.join("bin").join(name)))
}

/// The `node_modules` directory with a package from npm.
pub fn npm(name: &str, version: &str) -> Result<PathBuf> {
    let directory = installed(name, version, |directory| {
        let mut npm = command("npm");
        npm.args(["install", "--no-audit", "--no-fund", "--ignore-scripts", "--prefix"]).arg(directory);
        run(npm.arg(format!("{name}@{version}"))).map(drop)
    })?;
    Ok(directory.join("node_modules"))
}

/// A command that runs in the root of the repository.
pub fn command(program: impl AsRef<Path>) -> Command {
    let mut command = Command::new(program.as_ref());
    command.current_dir(workspace::root());
    command
}

/// Runs a command and returns its stdout. If it fails, the error holds everything that it printed.
pub fn run(command: &mut Command) -> Result<String> {
    let out = command.output().with_context(|| format!("starting {:?}", command.get_program()))?;
    let (stdout, stderr) = (String::from_utf8_lossy(&out.stdout), String::from_utf8_lossy(&out.stderr));
    ensure!(out.status.success(), "{stdout}{}", stderr.trim_end());
    Ok(stdout.trim_end().to_owned())
}
