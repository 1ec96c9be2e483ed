//! `cargo xtask bench` without a name: builds what `testing/bench/fencepost_bench/table.py` measures.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result, ensure};
use clap::Args;

use super::{existing, module};
use crate::{interop, python, tools, workspace};

const REQUIREMENTS: &str = "testing/bench/requirements.txt";

/// The options of the whole table.
#[derive(Args, Debug)]
#[command(next_help_heading = "Without a name")]
pub struct Table {
    /// Also measure this commit, or this Fencepost executable. Its figures are only printed. `builds` takes a commit too.
    #[arg(long, value_name = "REV|FILE")]
    pub against: Option<String>,
    /// Measure only these rows, or `limits` or `start`, and keep the saved results of the others. `*` matches any text.
    /// The rows of `builds` are `release`, `ci` and `dist`.
    #[arg(long, value_name = "ROW", value_delimiter = ',')]
    pub only: Vec<String>,
    /// Measure nothing, and write the page from the saved results, even if they are disturbed or incomplete.
    #[arg(long, conflicts_with_all = ["name", "against", "only"])]
    pub render: bool,
    /// Leave Kafka out, and only print. With --against, this compares two builds quickly.
    #[arg(long, conflicts_with_all = ["name", "render"])]
    without_kafka: bool,
    /// The length of a round [default: 2].
    #[arg(long, conflicts_with = "name")]
    seconds: Option<f64>,
    /// The bound of one Kafka broker's first warm-up. The other bounds are multiples of it [default: 80].
    #[arg(long, value_name = "SECONDS", conflicts_with = "name")]
    warm_up: Option<f64>,
}

impl Table {
    /// The command that measures the table, or renders the saved one.
    pub fn command(&self) -> Result<Command> {
        let mut command = command(&self.only)?;
        command.args(self.seconds.map(|seconds| format!("--seconds={seconds}")));
        command.args(self.warm_up.map(|seconds| format!("--warm-up={seconds}")));
        command.args(self.render.then_some("--render"));
        command.args(self.without_kafka.then_some("--without-kafka"));
        if let Some(against) = &self.against {
            command.arg("--earlier").arg(earlier(against)?);
        }
        Ok(command)
    }
}

/// The command that prints some rows.
pub fn rows(patterns: &[&str]) -> Result<Command> {
    let mut command = command(patterns)?;
    command.arg("--print");
    Ok(command)
}

fn command(rows: &[impl AsRef<str>]) -> Result<Command> {
    let results = workspace::target_dir().join("xtask/bench-results");
    fs::create_dir_all(&results)?;
    let python = python::environment(&[interop::CLIENT_REQUIREMENTS, REQUIREMENTS])?;
    let mut command = module(&python, "fencepost_bench.table");
    command.arg("--results").arg(results).args(rows.iter().map(|row| format!("--only={}", row.as_ref())));
    Ok(command)
}

/// The executable that `--against` means. A commit is built as it was shipped, and only the executable is kept.
fn earlier(against: &str) -> Result<PathBuf> {
    if Path::new(against).is_file() {
        return existing(Path::new(against));
    }
    let git = |arguments: &[&str]| {
        let mut command = tools::command("git");
        command.args(arguments);
        command
    };
    let commit =
        tools::run(git(&["rev-parse", "--verify", "--end-of-options"]).arg(format!("{against}^{{commit}}")))
            .with_context(|| format!("{against} is neither a file nor a commit"))?;
    let executable = workspace::target_dir().join("xtask/bench-earlier").join(&commit);
    if executable.exists() {
        return Ok(executable);
    }
    let tree = workspace::scratch("bench-earlier")?.join("tree");
    // An interrupted build leaves its worktree registered, which `--force` overrides.
    tools::run(git(&["worktree", "add", "--force", "--detach"]).arg(&tree).arg(&commit))?;
    println!("bench: building {against}");
    let built = build(&tree).and_then(|built| Ok(fs::rename(built, &executable)?));
    tools::run(git(&["worktree", "remove", "--force"]).arg(&tree))?;
    built.map(|()| executable)
}

fn build(tree: &Path) -> Result<PathBuf> {
    let mut cargo = workspace::cargo();
    let target = tree.join("target");
    cargo.args(["xtask", "dist"]).env("CARGO_TARGET_DIR", &target).env_remove("FENCEPOST_DIST");
    ensure!(cargo.current_dir(tree).status()?.success(), "building the earlier commit failed");
    Ok(target.join("dist/fencepost"))
}
