//! The tests as `cargo xtask ci` runs them, in two halves that overlap with other work.
//!
//! The executables are started directly, because `cargo test` would wait for every other build to end.

use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use anyhow::{Result, anyhow, ensure};
use serde_json::Value;

use super::count;
use crate::summary::Summary;
use crate::workspace;

/// Ends a test executable after 15 minutes, so that a test that hangs fails the run and the others still report.
const TIME_LIMIT: [&str; 5] = ["timeout", "--foreground", "--verbose", "--signal=KILL", "15m"];
/// The cases of the property tests are always the same, so that the result depends on the change alone.
const FIXED_SEED: (&str, &str) = ("PROPTEST_RNG_SEED", "1");

/// The test executables of the default members, or why there are none.
pub struct Suite(Result<Vec<Executable>>);

#[derive(Debug, PartialEq)]
struct Executable {
    path: PathBuf,
    /// The directory of its package.
    package: PathBuf,
}

impl Suite {
    /// Compiles the tests. Both halves report a failure.
    pub fn build() -> Self {
        Self(compile())
    }

    /// The tests that cannot read a clock, and so pass however little of the processor they get.
    pub fn run_core(&self) -> Result<Summary> {
        run("test-core", self.commands(false)?)
    }

    /// The tests that may measure time.
    pub fn run_edge(&self) -> Result<Summary> {
        run("test-edge", self.commands(true)?)
    }

    fn commands(&self, of_edge: bool) -> Result<Vec<Command>> {
        let all = self.0.as_ref().map_err(|error| anyhow!("{error:#}"))?;
        Ok(all.iter().filter(|one| one.is_of_edge() == of_edge).map(Executable::command).collect())
    }
}

impl Executable {
    /// Reads a line of cargo's messages.
    fn parse(line: &str) -> Option<Self> {
        let message: Value = serde_json::from_str(line).ok()?;
        let path = message["executable"].as_str().filter(|_| message["profile"]["test"] == true)?;
        let package = Path::new(message["manifest_path"].as_str()?).parent()?;
        Some(Self { path: path.into(), package: package.into() })
    }

    /// The workspace's `clippy.toml` bans clocks, so a package that uses them has its own.
    fn is_of_edge(&self) -> bool {
        self.package.join("clippy.toml").exists()
    }

    fn command(&self) -> Command {
        let mut command = Command::new(TIME_LIMIT[0]);
        command.args(&TIME_LIMIT[1..]).arg(&self.path).arg("--quiet");
        command.current_dir(&self.package).env("CARGO_MANIFEST_DIR", &self.package);
        command
    }
}

/// The tests in the documentation, which only cargo can run.
pub fn run_documented() -> Result<Summary> {
    let mut cargo = workspace::cargo();
    cargo.args(["--config", &format!("target.'cfg(unix)'.runner={TIME_LIMIT:?}")]);
    // Only their names have a line number. `--doc` would also search the crates that set `doctest = false`.
    cargo.args(["test", "--quiet", "--locked", "--no-fail-fast", "--", "(line"]);
    run("test-docs", vec![cargo])
}

fn compile() -> Result<Vec<Executable>> {
    let mut cargo = workspace::cargo();
    cargo.args(["test", "--quiet", "--locked", "--no-run", "--message-format=json-render-diagnostics"]);
    let output = cargo.stderr(Stdio::inherit()).output()?;
    ensure!(output.status.success(), "the tests do not compile");
    let mut executables: Vec<_> =
        String::from_utf8(output.stdout)?.lines().filter_map(Executable::parse).collect();
    executables.sort_by(|a, b| a.path.cmp(&b.path));
    Ok(executables)
}

fn run(name: &str, commands: Vec<Command>) -> Result<Summary> {
    let mut passed = 0;
    let mut failed = 0;
    for mut command in commands {
        let counted = count(command.envs([FIXED_SEED]))?;
        if counted.failed > 0 {
            println!("{name}: failed in {command:?}");
        }
        passed += counted.passed;
        failed += counted.failed;
    }
    ensure!(passed + failed > 0, "no test has run");
    Ok(Summary { line: format!("{name}: {passed} passed, {failed} failed"), passed, failed })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn shell(script: &str) -> Command {
        let mut command = Command::new("sh");
        command.args(["-c", script]);
        command
    }

    #[test]
    fn only_test_executables_are_taken() {
        let message = |is_test: bool| {
            format!(
                r#"{{"manifest_path": "a/Cargo.toml", "executable": "b", "profile": {{"test": {is_test}}}}}"#
            )
        };
        assert_eq!(
            Executable::parse(&message(true)),
            Some(Executable { path: "b".into(), package: "a".into() })
        );
        assert_eq!(Executable::parse(&message(false)), None);
        assert_eq!(Executable::parse(r#"{"reason": "build-finished"}"#), None);
    }

    #[test]
    fn a_crash_counts_and_the_rest_still_runs() {
        let scripts = ["kill -KILL $$", "echo 'test result: ok. 3 passed; 0 failed;'"];
        assert_eq!(run("half", scripts.map(shell).into()).unwrap().line, "half: 3 passed, 1 failed");
        assert!(run("half", Vec::new()).is_err());
    }

    #[test]
    fn packages_with_a_clock_are_of_the_edge() {
        let is_of_edge =
            |package| Executable { path: "".into(), package: workspace::root().join(package) }.is_of_edge();
        assert_eq!(
            ["crates/server", "crates/fencepost", "crates/broker"].map(is_of_edge),
            [true, true, false]
        );
    }
}
