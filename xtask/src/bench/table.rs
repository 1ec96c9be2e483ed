//! `cargo xtask bench` without a name: builds what `testing/bench/fencepost_bench/table.py` measures.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use clap::Args;

use super::{machine, module};
use crate::broker::Program;
use crate::summary::Summary;
use crate::{interop, process, python, tools, workspace};

const REQUIREMENTS: &str = "testing/bench/requirements.txt";
/// Ends a run that hangs.
const RUN_MAX: Duration = Duration::from_hours(3);

/// The options of the whole table.
#[derive(Args, Debug)]
#[group(conflicts_with = "name")]
#[command(next_help_heading = "Without a name")]
pub struct Table {
    /// One short round after a short warm-up. It prints the table and leaves the page alone.
    #[arg(long)]
    quick: bool,
    /// Also measure this commit, or this Fencepost executable. Its figures are only printed.
    #[arg(long, value_name = "REV|FILE")]
    against: Option<String>,
    /// Measure only these rows, or `limits` or `start`, and keep the saved results of the others.
    #[arg(long, value_name = "ROW", value_delimiter = ',')]
    only: Vec<String>,
    /// Measure nothing, and write the page from the saved results, even if they are disturbed or incomplete.
    #[arg(long, conflicts_with_all = ["against", "only"])]
    render: bool,
    /// The length of a round [default: 2.5].
    #[arg(long)]
    seconds: Option<f64>,
    /// For how long Kafka runs under load before it is measured [default: 150].
    #[arg(long, value_name = "SECONDS")]
    warm_up: Option<f64>,
}

/// Measures the table, or renders the saved one.
pub fn run(options: &Table, rounds: Option<usize>, executable: Option<&Path>) -> Result<Summary> {
    let results = workspace::target_dir().join("xtask/bench-results");
    fs::create_dir_all(&results)?;
    let python = python::environment(&[interop::CLIENT_REQUIREMENTS, REQUIREMENTS])?;
    let mut command = module(&python, "fencepost_bench.table");
    command.arg("--results").arg(&results);
    command.args(rounds.map(|rounds| format!("--rounds={rounds}")));
    command.args(options.seconds.map(|seconds| format!("--seconds={seconds}")));
    command.args(options.warm_up.map(|seconds| format!("--warm-up={seconds}")));
    command.args(options.only.iter().map(|row| format!("--only={row}")));
    command.args(options.quick.then_some("--quick"));
    if options.render {
        command.arg("--render");
    } else {
        if let Some(against) = &options.against {
            command.arg("--earlier").arg(earlier(against)?);
        }
        add_sides(&mut command, executable, "bench-table")?;
    }
    finish(&mut command)
}

/// Prepares both brokers and an empty folder, and tells the command of them.
pub fn add_sides(command: &mut Command, executable: Option<&Path>, folder: &str) -> Result<()> {
    let executable = executable.map_or_else(|| Program::Fencepost.prepare(), existing)?;
    Program::Kafka.prepare()?;
    let scratch = workspace::scratch(folder)?;
    command.arg("--executable").arg(executable);
    command.arg("--machine").arg(machine::describe(&scratch));
    command.arg("--scratch").arg(scratch);
    Ok(())
}

/// Runs a measurement that prints its own report.
pub fn finish(command: &mut Command) -> Result<Summary> {
    let began = Instant::now();
    let status = process::run_in_group(command, RUN_MAX)?.context("the run did not end")?;
    let failed = usize::from(!status.success());
    let outcome = if status.success() { "done" } else { "failed, see above" };
    Ok(Summary {
        line: format!("bench: {outcome}; {} s", began.elapsed().as_secs()),
        passed: 1 - failed,
        failed,
    })
}

fn existing(path: &Path) -> Result<PathBuf> {
    fs::canonicalize(path).with_context(|| path.display().to_string())
}

/// The executable that `--against` means. A commit gets its own release build, of which only the executable is kept.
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
    cargo.args(["build", "--quiet", "--release", "--locked", "--bin", "fencepost", "--target-dir"]);
    ensure!(cargo.arg(&target).current_dir(tree).status()?.success(), "building the earlier commit failed");
    Ok(target.join("release/fencepost"))
}
