//! `cargo xtask test`: the tests of the default members, under cargo-nextest. Its settings are in `.config/nextest.toml`.

mod suite;

use std::io::{BufRead, BufReader};
use std::process::Command;

use anyhow::Result;
use clap::Args;
use regex::Regex;

use crate::summary::Summary;
use crate::{tools, workspace};

pub use suite::Suite;

const CARGO_NEXTEST: &str = "0.9.132";
/// Ends a test of the documentation, for which nextest's limit does not hold.
const TIME_LIMIT: [&str; 5] = ["timeout", "--foreground", "--verbose", "--signal=KILL", "10m"];

/// Which tests to run.
#[derive(Args, Debug)]
pub struct Test {
    /// Only tests whose name contains one of these.
    filters: Vec<String>,
    /// Compile as `cargo xtask ci` does, and so reuse its build.
    #[arg(long)]
    as_in_ci: bool,
    /// Build and run only the tests of this package, such as fencepost-storage.
    #[arg(short, long = "package", value_name = "NAME")]
    packages: Vec<String>,
    /// Build and run only this program of integration tests, such as cluster.
    #[arg(long = "test", value_name = "NAME")]
    programs: Vec<String>,
    /// Build and run only the unit tests of libraries.
    #[arg(long)]
    lib: bool,
    /// Cases per property test, instead of each test's own number. Each run draws new ones.
    #[arg(long)]
    cases: Option<u32>,
}

impl Test {
    /// The arguments of nextest that narrow the run.
    fn selection(&self) -> Vec<String> {
        let packages = self.packages.iter().map(|name| format!("--package={name}"));
        let programs = self.programs.iter().map(|name| format!("--test={name}"));
        packages.chain(programs).chain(self.lib.then(|| "--lib".into())).chain(self.filters.clone()).collect()
    }
}

/// Runs and counts the selected tests, and fails if there is none. The tests of the documentation follow only a whole run.
pub fn run(options: &Test) -> Result<Summary> {
    if options.as_in_ci {
        workspace::build_quickly();
    }
    let (mut command, selection) = (nextest("run")?, options.selection());
    command.args(["--locked", "--cargo-quiet", "--no-tests=fail"]).args(&selection);
    if let Some(cases) = options.cases {
        command.args(["--profile", "long"]).env("PROPTEST_CASES", cases.to_string());
    }
    let mut commands = vec![command];
    commands.extend(selection.is_empty().then(documented));
    count("test", commands)
}

/// Runs the tests in the documentation, which only cargo can run.
pub fn run_documented() -> Result<Summary> {
    count("test-docs", vec![documented()])
}

fn documented() -> Command {
    let mut cargo = workspace::cargo();
    cargo.args(["--config", &format!("target.'cfg(unix)'.runner={TIME_LIMIT:?}")]);
    // Only their names have a line number. `--doc` would also search the crates that set `doctest = false`.
    cargo.args(["test", "--quiet", "--locked", "--no-fail-fast", "--", "(line"]);
    cargo
}

/// A test that is marked as ignored runs too, so that none can be switched off unnoticed.
fn nextest(verb: &str) -> Result<Command> {
    let mut command = workspace::building(tools::rust("cargo-nextest", CARGO_NEXTEST)?);
    command.args(["nextest", verb, "--color=never", "--run-ignored=all"]);
    Ok(command)
}

/// Runs commands that print the results of tests, and shows what is not routine. A failure does not stop the others.
pub fn count(name: &str, commands: Vec<Command>) -> Result<Summary> {
    let of_nextest = Regex::new(r"^ +Summary \[.*\] (?:[0-9]+/)?([0-9]+) tests? run: ([0-9]+) passed")?;
    let of_cargo = Regex::new(r"^test result: [A-Za-z]+\. ([0-9]+) passed; ([0-9]+) failed")?;
    let mut passed = 0;
    let mut failed = 0;
    for mut command in commands {
        let (reader, writer) = std::io::pipe()?;
        let mut child = command.stdout(writer.try_clone()?).stderr(writer).spawn()?;
        // It holds the writing ends, and the pipe would never close.
        drop(command);
        // Nextest's summary replaces those of cargo's form, which it shows in the output of a failed test.
        let mut counts = (0, 0);
        for line in BufReader::new(reader).split(b'\n') {
            let line = String::from_utf8_lossy(&line?).into_owned();
            if let Some(hit) = of_nextest.captures(&line) {
                let all: usize = hit[1].parse()?;
                let good: usize = hit[2].parse()?;
                counts = (good, all - good);
            } else if let Some(hit) = of_cargo.captures(&line) {
                counts.0 += hit[1].parse::<usize>()?;
                counts.1 += hit[2].parse::<usize>()?;
            } else if !is_noise(&line) {
                println!("{line}");
            }
        }
        passed += counts.0;
        // An error without a failed test: something did not compile, or did not end.
        failed += counts.1.max(usize::from(!child.wait()?.success()));
    }
    Ok(Summary { line: format!("{name}: {passed} passed, {failed} failed"), passed, failed })
}

fn is_noise(line: &str) -> bool {
    line.starts_with("running ") || line.chars().all(|c| ". ─".contains(c))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn counted(scripts: &[&str]) -> String {
        let shell = |script: &&str| {
            let mut command = Command::new("sh");
            command.args(["-c", script]);
            command
        };
        count("all", scripts.iter().map(shell).collect()).unwrap().line
    }

    // A test that nextest killed has failed, and the output of a failed test is not counted again.
    #[test]
    fn closing_lines() {
        let nextest = "echo 'test result: FAILED. 0 passed; 1 failed'
            echo '     Summary [   1.5s] 7 tests run: 5 passed (1 slow), 1 failed, 1 timed out, 9 skipped' >&2; exit 100";
        assert_eq!(counted(&[nextest]), "all: 5 passed, 2 failed");
        let cargo =
            "echo 'test result: ok. 12 passed; 0 failed'; echo 'test result: FAILED. 3 passed; 2 failed'";
        assert_eq!(counted(&[cargo, "echo '3 passed; 2 failed'"]), "all: 15 passed, 2 failed");
    }

    #[test]
    fn a_crash_counts_and_the_rest_still_runs() {
        let scripts = ["kill -KILL $$", "echo '  Summary [ 0.1s] 1 test run: 1 passed, 0 skipped'"];
        assert_eq!(counted(&scripts), "all: 1 passed, 1 failed");
    }
}
