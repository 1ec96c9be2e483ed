//! `cargo xtask bench`: benchmarks against Apache Kafka on the same machine.

mod authorizer;
mod compaction;
pub mod machine;
mod metadata;
mod page;
mod security;
mod start;
mod txn;

use std::path::PathBuf;

use anyhow::Result;
use clap::{Args, ValueEnum};

use crate::summary::Summary;

/// Where the figures are written.
pub const PAGE: &str = "docs/performance.md";

/// What to measure.
#[derive(Args, Debug)]
pub struct Bench {
    /// The benchmark.
    #[arg(value_enum, default_value = "start")]
    name: Name,
    /// How often each figure is measured; the page has the medians.
    #[arg(long, default_value_t = 5)]
    runs: usize,
    /// Number of transactions to run before measuring memory.
    #[arg(long, default_value_t = 10_000)]
    transactions: u32,
    /// Number of offset commits and of transactions in the larger `compaction` run, or of changes in each
    /// `metadata` run.
    #[arg(long, default_value_t = 1_000_000)]
    count: u32,
    /// For `txn` and `security`: use this Fencepost executable instead of building one.
    #[arg(long)]
    executable: Option<PathBuf>,
}

/// The benchmarks.
#[derive(Clone, Copy, Debug, ValueEnum)]
pub enum Name {
    /// Start to first committed transaction, memory, transactions per second; writes docs/performance.md.
    Start,
    /// Back-to-back transactions of three clients; writes its section of docs/performance.md.
    Txn,
    /// Decisions among 100,000 ACLs, beside a naive model; writes its section of docs/performance.md.
    Authorizer,
    /// Log sizes after a million offset commits and transactions; writes its section of docs/performance.md.
    Compaction,
    /// Time and log size for a million metadata changes; writes its section of docs/performance.md.
    Metadata,
    /// TLS against plaintext, and ACLs on against off; writes its section of docs/performance.md.
    Security,
}

/// Runs the benchmark.
pub fn run(options: &Bench) -> Result<Summary> {
    match options.name {
        Name::Start => start::run(options.runs, options.transactions),
        Name::Txn => txn::run(options.runs, options.executable.as_deref()),
        Name::Authorizer => authorizer::run(),
        Name::Security => security::run(options.runs, options.executable.as_deref()),
        Name::Compaction => compaction::run(options.count),
        Name::Metadata => metadata::run(options.count),
    }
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
