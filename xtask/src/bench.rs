//! `cargo xtask bench`: benchmarks against Apache Kafka on the same machine.

mod authorizer;
mod compaction;
pub mod counts;
mod failover;
mod layout;
pub mod machine;
mod metadata;
mod page;
mod scale;
mod security;
mod start;
mod table;
mod txn;

use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Result, ensure};
use clap::{Args, ValueEnum};

use crate::summary::Summary;
use crate::{tools, workspace};

/// How often a named benchmark measures each figure.
const RUNS: usize = 5;

/// What to measure.
#[derive(Args, Debug)]
pub struct Bench {
    /// A benchmark that prints its own report. Without a name, the table of docs/performance.md is measured.
    #[arg(value_enum)]
    name: Option<Name>,
    /// How often each figure is measured; the reports have the medians [default: 3 for the table and `failover`, otherwise 5].
    #[arg(long)]
    runs: Option<usize>,
    /// Number of transactions to run before measuring memory.
    #[arg(long, default_value_t = 10_000)]
    transactions: u32,
    /// Number of offset commits and of transactions in the larger `compaction` run, or of changes in each
    /// `metadata` run.
    #[arg(long, default_value_t = 1_000_000)]
    count: u32,
    /// For the table, `txn`, `failover`, `security`, `scale`, `counts` and `layout`: use this Fencepost executable instead of building one.
    #[arg(long)]
    executable: Option<PathBuf>,
    /// For `counts`: write new budgets.
    #[arg(long)]
    record: bool,
    #[command(flatten)]
    table: table::Table,
}

/// The benchmarks.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum Name {
    /// Start to first committed transaction, memory, transactions per second.
    Start,
    /// Back-to-back transactions of three clients.
    Txn,
    /// Pauses when a broker fails, and the cost of visible commits, for docs/performance.md. Needs root.
    Failover,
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
    /// Syncs, system calls, allocations and instructions for each operation, against their budgets. Part of `ci`.
    Counts,
    /// Finds the functions that those operations run, and writes the list that the linker keeps together.
    Layout,
}

/// Runs the benchmark.
pub fn run(options: &Bench) -> Result<Summary> {
    ensure!(!options.record || options.name == Some(Name::Counts), "--record applies only to `counts`");
    let executable = options.executable.as_deref();
    let runs = options.runs.unwrap_or(RUNS);
    match options.name {
        None => table::run(&options.table, options.runs, executable),
        Some(Name::Start) => start::run(runs, options.transactions),
        Some(Name::Txn) => txn::run(runs, executable),
        Some(Name::Failover) => failover::run(options.runs, executable),
        Some(Name::Authorizer) => authorizer::run(),
        Some(Name::Security) => security::run(runs, executable),
        Some(Name::Scale) => scale::run(executable),
        Some(Name::Compaction) => compaction::run(options.count),
        Some(Name::Metadata) => metadata::run(options.count),
        Some(Name::Layout) => layout::run(executable),
        Some(Name::Counts) => counts::run(executable, options.record),
    }
}

/// Runs a Python module, which can import the package in `testing/bench`.
fn module(python: &Path, name: &str) -> Command {
    let mut command = tools::command(python);
    command.args(["-B", "-u", "-m", name]).env("PYTHONPATH", workspace::root().join("testing/bench"));
    command
}

/// The middle value; the mean of the two middle ones of an even count.
fn median(mut values: Vec<f64>) -> f64 {
    assert!(!values.is_empty(), "a figure was measured at least once");
    values.sort_by(f64::total_cmp);
    let middle = values.len() / 2;
    if values.len() % 2 == 1 { values[middle] } else { (values[middle - 1] + values[middle]) / 2.0 }
}

#[cfg(test)]
mod tests {
    use super::median;

    // The median ignores the order and a single outlier.
    #[test]
    fn the_middle_value() {
        assert_eq!(median(vec![900.0, 1.0, 2.0]), 2.0);
        assert_eq!(median(vec![4.0, 1.0, 2.0, 3.0]), 2.5);
    }
}
