//! `cargo xtask model`: runs the tests of `testing/model`, and shows what they print.

use anyhow::{Result, ensure};
use clap::Args;

use crate::summary::Summary;
use crate::{test, workspace};

/// What to check.
#[derive(Args, Debug)]
pub struct Model {
    /// Only the models whose name contains this, such as holds, finds or kip_890.
    name: Option<String>,
    /// Allow this many more faults in a run. Each makes about thirty times as many states.
    #[arg(long, default_value_t = 0)]
    more_faults: u8,
}

/// Runs the models, and prints the states and stories of each.
pub fn run(options: &Model) -> Result<Summary> {
    let mut cargo = workspace::cargo();
    cargo.args(["test", "--quiet", "--locked", "--package", "fencepost-model", "--test", "models"]);
    cargo.args(["--", "--show-output"]).args(&options.name);
    cargo.env("FENCEPOST_MORE_FAULTS", options.more_faults.to_string());
    let summary = test::count("model", vec![cargo])?;
    ensure!(summary.passed + summary.failed > 0, "no model has such a name");
    Ok(summary)
}
