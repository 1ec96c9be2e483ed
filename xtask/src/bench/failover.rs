//! `cargo xtask bench failover`: builds what `testing/bench/fencepost_bench/failover.py` measures.

use std::path::Path;

use anyhow::Result;

use super::{module, table};
use crate::interop;
use crate::summary::Summary;

/// Measures both sides, and writes its sections of the page.
pub fn run(rounds: Option<usize>, executable: Option<&Path>) -> Result<Summary> {
    let mut command = module(&interop::interpreter()?, "fencepost_bench.failover");
    command.args(rounds.map(|rounds| format!("--rounds={rounds}")));
    table::add_sides(&mut command, executable, "bench-failover")?;
    table::finish(&mut command)
}
