//! `cargo xtask fuzz`: runs the libFuzzer targets of `testing/fuzz`, starting from the committed corpus.

use std::fs;
use std::process::Command;

use anyhow::{Context, Result};
use clap::Args;

use crate::summary::Summary;
use crate::{tools, workspace};

const CARGO_FUZZ: &str = "0.13.2";
const DIRECTORY: &str = "testing/fuzz";

/// What to fuzz.
#[derive(Args, Debug)]
pub struct Fuzz {
    /// The targets; all by default.
    targets: Vec<String>,
    /// How long to fuzz each target.
    #[arg(long, default_value_t = 60, value_parser = clap::value_parser!(u32).range(1..))]
    seconds: u32,
}

/// Fuzzes each target. An input that crashes one is saved in the `artifacts` folder of the fuzz directory.
pub fn run(options: &Fuzz) -> Result<Summary> {
    let targets = match options.targets.is_empty() {
        true => tools::run(&mut cargo_fuzz("list")?)?.lines().map(String::from).collect(),
        false => options.targets.clone(),
    };
    let (mut failed, mut results) = (0, Vec::new());
    for target in &targets {
        results.push(match inputs_tried(target, options.seconds) {
            Ok(inputs) => format!("{target} survived {inputs} inputs"),
            Err(error) => {
                println!("{error:#}");
                failed += 1;
                format!("{target} FAILED")
            }
        });
    }
    Ok(Summary { line: format!("fuzz: {}", results.join(", ")), passed: targets.len() - failed, failed })
}

fn inputs_tried(target: &str, seconds: u32) -> Result<u64> {
    let work = workspace::target_dir().join("xtask/fuzz");
    // libFuzzer adds new inputs to the first corpus only, so the committed one stays unchanged.
    let grown = work.join("corpus").join(target);
    fs::create_dir_all(&grown)?;
    let mut command = cargo_fuzz("run")?;
    // Sanitizers need a nightly compiler, and the decoders have no unsafe code.
    command.args(["--sanitizer", "none", "--codegen-units", "16", "--target-dir"]).arg(work);
    command.arg(target).arg(grown).arg(format!("{DIRECTORY}/corpus/{target}"));
    let out = command.args(["--", "-print_final_stats=1", &format!("-max_total_time={seconds}")]).output()?;
    let log = String::from_utf8_lossy(&out.stderr);
    let count = log
        .lines()
        .find_map(|line| line.strip_prefix("stat::number_of_executed_units:")?.trim().parse().ok());
    count.filter(|_| out.status.success()).with_context(|| log.into_owned())
}

fn cargo_fuzz(verb: &str) -> Result<Command> {
    let mut command = tools::rust("cargo-fuzz", CARGO_FUZZ)?;
    command.args([verb, "--fuzz-dir", DIRECTORY]);
    Ok(command)
}
