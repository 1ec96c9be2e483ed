//! `cargo xtask fuzz`: runs the libFuzzer targets of `testing/fuzz`, starting from the committed corpus.

use std::num::NonZeroUsize;
use std::path::PathBuf;
use std::process::Command;
use std::sync::Mutex;
use std::{fs, thread};

use anyhow::{Context, Result, bail, ensure};
use clap::Args;

use crate::summary::Summary;
use crate::{seed, tools, workspace};

const CARGO_FUZZ: &str = "0.13.2";
const DIRECTORY: &str = "testing/fuzz";
/// Of the output of a target that has failed. The rest is its progress.
const LINES_SHOWN: usize = 60;

/// What to fuzz.
#[derive(Args, Debug)]
pub struct Fuzz {
    /// The targets; all by default.
    targets: Vec<String>,
    /// How long to fuzz each target.
    #[arg(long, default_value_t = 60, value_parser = clap::value_parser!(u32).range(1..))]
    seconds: u32,
    /// How long to fuzz in all, after the build. The targets share this time equally.
    #[arg(long, conflicts_with = "seconds", value_parser = clap::value_parser!(u32).range(1..))]
    total_seconds: Option<u32>,
    /// How many targets run at once; by default one for each core.
    #[arg(long)]
    jobs: Option<NonZeroUsize>,
    /// Seed of the changes to the inputs; a new one by default.
    #[arg(long, value_parser = seed::parser())]
    seed: Option<u32>,
}

/// Fuzzes each target. An input that crashes one is saved in the `artifacts` folder of the fuzz directory.
pub fn run(options: &Fuzz) -> Result<Summary> {
    let all = all_targets()?;
    if let Some(unknown) = options.targets.iter().find(|name| !all.contains(name)) {
        bail!("no target named {unknown}; there are {}", all.join(", "));
    }
    let targets = if options.targets.is_empty() { &all } else { &options.targets };
    // Built first, so that the targets neither wait for each other's builds nor lose time to them.
    let mut build = cargo_fuzz("build")?;
    ensure!(
        build.args(targets.first().filter(|_| targets.len() == 1)).status()?.success(),
        "the targets do not build"
    );

    let jobs = options.jobs.map_or_else(thread::available_parallelism, Ok)?.get();
    let seconds = options.total_seconds.map_or(options.seconds, |total| share(total, targets.len(), jobs));
    let seed = options.seed.unwrap_or_else(seed::draw);
    println!("fuzz: seed {seed}, {seconds} s for each of {} targets, {jobs} at a time", targets.len());
    let queue = Mutex::new(targets.iter());
    let next = || queue.lock().expect("no thread panics").next();
    let fuzz = |target: &String| {
        let tried = inputs_tried(target, seconds, seed);
        match &tried {
            Ok(inputs) => println!("{target} survived {inputs} inputs"),
            Err(error) => println!("{target} FAILED\n{error:#}"),
        }
        tried.map_err(|_| target.clone())
    };
    let results: Vec<_> = thread::scope(|scope| {
        let work = || std::iter::from_fn(next).map(fuzz).collect::<Vec<_>>();
        let threads: Vec<_> = (0..jobs).map(|_| scope.spawn(work)).collect();
        threads.into_iter().flat_map(|thread| thread.join().expect("no thread panics")).collect()
    });
    let inputs: u64 = results.iter().flatten().sum();
    let failed: Vec<String> = results.into_iter().filter_map(Result::err).collect();
    let passed = targets.len() - failed.len();
    let line = format!(
        "fuzz: {passed} targets survived {inputs} inputs, {} failed {}",
        failed.len(),
        failed.join(" ")
    );
    Ok(Summary { line, passed, failed: failed.len() })
}

/// The seconds of each target, so that the last ends after `total_seconds`.
fn share(total_seconds: u32, targets: usize, jobs: usize) -> u32 {
    total_seconds.div_ceil(targets.div_ceil(jobs) as u32)
}

/// The names of the programs in the manifest.
fn all_targets() -> Result<Vec<String>> {
    let manifest = fs::read_to_string(workspace::root().join(DIRECTORY).join("Cargo.toml"))?;
    let name =
        |line: &str| Some(line.strip_prefix("path = \"fuzz_targets/")?.strip_suffix(".rs\"")?.to_owned());
    Ok(manifest.lines().filter_map(name).collect())
}

fn inputs_tried(target: &str, seconds: u32, seed: u32) -> Result<u64> {
    // libFuzzer adds new inputs to the first corpus only, so the committed one stays unchanged.
    let grown = work_directory().join("corpus").join(target);
    fs::create_dir_all(&grown)?;
    let mut command = cargo_fuzz("run")?;
    command.arg(target).arg(grown).arg(format!("{DIRECTORY}/corpus/{target}"));
    command.args([
        "--",
        "-print_final_stats=1",
        &format!("-max_total_time={seconds}"),
        &format!("-seed={seed}"),
    ]);
    let out = command.output()?;
    let log = String::from_utf8_lossy(&out.stderr);
    let lines: Vec<&str> = log.lines().filter(|line| !line.starts_with('#')).collect();
    let count = lines
        .iter()
        .find_map(|line| line.strip_prefix("stat::number_of_executed_units:")?.trim().parse().ok());
    count
        .filter(|_| out.status.success())
        .with_context(|| lines[lines.len().saturating_sub(LINES_SHOWN)..].join("\n"))
}

fn work_directory() -> PathBuf {
    workspace::target_dir().join("xtask/fuzz")
}

fn cargo_fuzz(verb: &str) -> Result<Command> {
    let mut command = tools::rust("cargo-fuzz", CARGO_FUZZ)?;
    command.args([verb, "--fuzz-dir", DIRECTORY]);
    // Sanitizers need a nightly compiler, and the decoders have no unsafe code.
    command.args(["--sanitizer", "none", "--codegen-units", "16", "--target-dir"]).arg(work_directory());
    // With a backtrace, the message of a panic would be above the lines that are shown.
    command.env("RUST_BACKTRACE", "0");
    Ok(command)
}

#[cfg(test)]
mod tests {
    use super::*;

    // A file that the manifest lacks would never run, and libFuzzer refuses a corpus that does not exist.
    #[test]
    fn every_target_is_listed_and_has_a_corpus() {
        let directory = workspace::root().join(DIRECTORY);
        let targets = all_targets().unwrap();
        assert_eq!(fs::read_dir(directory.join("fuzz_targets")).unwrap().count(), targets.len());
        for target in targets {
            assert!(directory.join(format!("fuzz_targets/{target}.rs")).exists(), "{target}");
            assert!(directory.join("corpus").join(&target).exists(), "{target}");
        }
    }

    #[test]
    fn the_targets_share_the_total_time() {
        assert_eq!(
            [share(3_600, 24, 2), share(3_600, 25, 2), share(3_600, 3, 8), share(1, 24, 2)],
            [300, 277, 3_600, 1]
        );
    }
}
