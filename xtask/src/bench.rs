//! `cargo xtask bench`: benchmarks against Apache Kafka on the same machine.
//!
//! This builds the broker as it is shipped. The Python package `testing/bench/fencepost_bench` measures.

mod builds;
pub mod counts;
mod layout;
pub mod machine;
mod table;

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use clap::{Args, ValueEnum};

use crate::broker::Program;
use crate::summary::Summary;
use crate::{dist, interop, prerequisites, process, tools, workspace};

/// Ends a run that hangs.
const RUN_MAX: Duration = Duration::from_hours(3);

/// What to measure.
#[derive(Args, Debug)]
pub struct Bench {
    /// A benchmark that prints its own report. Without a name, the table of docs/performance.md is measured.
    #[arg(value_enum)]
    name: Option<Name>,
    /// How often each figure is measured; the reports have the medians [default: 3, and 5 for `security`].
    #[arg(long)]
    runs: Option<usize>,
    /// Has no effect: memory is measured in every row. Scripts may still pass it.
    #[arg(long = "transactions", hide = true)]
    _transactions: Option<u32>,
    /// Number of offset commits and of transactions in the larger `compaction` run, or of changes in each
    /// `metadata` run.
    #[arg(long, default_value_t = 1_000_000)]
    count: u32,
    /// Use this Fencepost executable instead of building one. `authorizer`, `compaction` and `metadata` run none.
    #[arg(long)]
    executable: Option<PathBuf>,
    /// For the table, `backup` and `tiered`: one short round. It prints the figures and leaves the page alone.
    #[arg(long)]
    quick: bool,
    /// For `counts`: write new budgets.
    #[arg(long)]
    record: bool,
    /// For `counts`: count the shipped build, which has budgets of its own, instead of that of `ci`.
    #[arg(long)]
    shipped: bool,
    #[command(flatten)]
    table: table::Table,
}

/// The benchmarks.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum Name {
    /// The table's rows for the start, memory and one Java producer.
    Start,
    /// The table's rows for back-to-back transactions of three clients.
    Txn,
    /// Pauses when a broker fails, and the cost of visible commits, for docs/measurements.md. Needs root.
    Failover,
    /// Pauses of producers when a broker falls silent, for docs/measurements.md.
    Silence,
    /// What a backup loses and costs, and the rates and memory of copy and restore, for docs/measurements.md.
    Backup,
    /// Replays from a remote store, producers during uploads, and a start with many remote segments, for docs/measurements.md.
    Tiered,
    /// Our links beside Kafka's scripts, with 5 and with 5,000 topics and groups, for docs/measurements.md.
    Tools,
    /// Decisions among 100,000 ACLs, beside a naive model.
    Authorizer,
    /// Log sizes after a million offset commits and transactions.
    Compaction,
    /// Time and log size for a million metadata changes.
    Metadata,
    /// TLS against plaintext, and ACLs on against off.
    Security,
    /// Processor time for a unit of work at 1, 10 and 100 times the usual partitions, connections, groups, ids and log size.
    Scale,
    /// A short run of each other script in testing/bench, which shows that it works.
    Scripts,
    /// Syncs, system calls, allocations and instructions for each operation, against their budgets. Part of `ci`.
    Counts,
    /// The time of the release build, of `ci` and of `dist`, each in a fresh clone of the last commit.
    Builds,
    /// Renews the list of the functions that the linker keeps together in a release build.
    Layout,
}

/// Runs the benchmark.
pub fn run(options: &Bench) -> Result<Summary> {
    ensure!(
        !(options.record || options.shipped) || options.name == Some(Name::Counts),
        "--record and --shipped apply only to `counts`"
    );
    ensure!(
        !options.quick || matches!(options.name, None | Some(Name::Backup | Name::Tiered)),
        "--quick applies only to the table, `backup` and `tiered`"
    );
    ensure!(
        (options.table.against.is_none() && options.table.only.is_empty())
            || matches!(options.name, None | Some(Name::Builds)),
        "--against and --only apply only to the table and to `builds`"
    );
    let executable = options.executable.as_deref();
    let mut command = match options.name {
        None => options.table.command()?,
        Some(Name::Start) => table::rows(&["start", "*java-txn"])?,
        Some(Name::Txn) => table::rows(&["*txn-1", "*java-txn", "*rdkafka-*"])?,
        Some(Name::Failover) => package("failover", &[])?,
        Some(Name::Silence) => package("silence", &[])?,
        Some(Name::Backup) => package("backup", &[])?,
        Some(Name::Tiered) => package("tiered", &[])?,
        Some(Name::Tools) => package("tools", &[])?,
        Some(Name::Authorizer) => package("in_memory", &["authorizer"])?,
        Some(Name::Compaction) => package("in_memory", &["compaction"])?,
        Some(Name::Metadata) => package("in_memory", &["metadata"])?,
        Some(Name::Security) => package("scripts", &["--only=security"])?,
        Some(Name::Scale) => package("scripts", &["--only=scale", "--only=commands"])?,
        Some(Name::Scripts) => package("scripts", &[])?,
        Some(Name::Layout) => return layout::run(executable),
        Some(Name::Counts) => return counts::run(executable, options.record, options.shipped),
        Some(Name::Builds) => return builds::run(&options.table.only, options.table.against.as_deref()),
    };
    if matches!(options.name, Some(Name::Authorizer | Name::Compaction | Name::Metadata)) {
        command.arg(format!("--count={}", options.count));
    } else {
        command.args(options.runs.map(|rounds| format!("--rounds={rounds}")));
        command.args(options.quick.then_some("--quick"));
        if options.table.render {
            return finish(&mut command);
        }
        if matches!(options.name, None | Some(Name::Start | Name::Txn))
            && let Err(error) = prerequisites::install_program("perf", &["linux-perf"])
        {
            println!("bench: syncs will not be counted: {error:#}");
        }
        if options.name.is_none() {
            for (program, package) in [("ip", "iproute2"), ("strace", "strace")] {
                if let Err(error) = prerequisites::install_program(program, &[package]) {
                    println!("bench: the rows that need {program} will fail: {error:#}");
                }
            }
        }
        if matches!(options.name, Some(Name::Scale | Name::Scripts)) {
            prerequisites::install_program("kcat", &["kcat"])?;
        }
        command.arg("--executable").arg(executable.map_or_else(dist::shipped, existing)?);
        Program::Kafka.prepare()?;
    }
    let name = options.name.and_then(|name| name.to_possible_value());
    let scratch =
        workspace::scratch(&format!("bench-{}", name.as_ref().map_or("table", |it| it.get_name())))?;
    finish(command.arg("--machine").arg(machine::describe(&scratch)).arg("--scratch").arg(scratch))
}

/// Runs a module of `fencepost_bench`, which may call cargo.
fn package(name: &str, arguments: &[&str]) -> Result<Command> {
    let mut command =
        workspace::building(module(&interop::interpreter()?, &format!("fencepost_bench.{name}")));
    command.args(arguments);
    Ok(command)
}

/// Runs a Python module, which can import the package in `testing/bench`.
fn module(python: &Path, name: &str) -> Command {
    let mut command = tools::command(python);
    command.args(["-B", "-u", "-m", name]).env("PYTHONPATH", workspace::root().join("testing/bench"));
    command
}

/// Runs a measurement that prints its own report.
fn finish(command: &mut Command) -> Result<Summary> {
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
