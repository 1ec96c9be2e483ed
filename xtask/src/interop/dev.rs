//! `fencepost dev` and the testkit under Java, Python and Go tests, and the times that they promise.

use std::process::Command;

use anyhow::Result;

use super::{Checks, Interop, at, check, interpreter, java, python_program};
use crate::broker::Setup;
use crate::{dist, tools};

/// The default number of testkit brokers that are measured.
const STARTS: u32 = 1_000;

/// Runs the scenarios `tests`, `targets` and `starts`, or the one that is named.
pub fn run(setup: &Setup, options: &Interop) -> Result<Checks> {
    let wants = |name| options.scenario.as_deref().is_none_or(|scenario| scenario == name);
    let mut checks = Checks::new();
    if wants("tests") {
        for (language, mut tests) in [
            ("java", java::command("dev-faults")?),
            ("python", python_program(&interpreter()?, "testing/interop/dev/test_dev.py")),
            ("go", go(&["test", "-count=1"])),
        ] {
            tests.env("FENCEPOST", &setup.executable).env("FENCEPOST_LOG", "off");
            checks.push(check(&format!("dev from {language}"), &mut tests));
        }
    }
    if wants("targets") {
        let go_program = setup.data.join("first-commit");
        tools::run(go(&["build", "-o"]).arg(&go_program))?;
        let mut targets = python_program(&interpreter()?, "testing/interop/dev/targets.py");
        targets.args([&setup.executable, &setup.data]).arg(java::classpath("java", java::NEWEST)?);
        checks.push(check("dev targets", targets.arg(go_program)));
    }
    if wants("starts") {
        let mut starts = java::command("testkit-starts")?;
        starts.arg("--brokers").arg(dist::release("examples/brokers")?);
        checks.push(check(
            "testkit starts",
            starts.args(["--starts", &options.rounds.unwrap_or(STARTS).to_string()]),
        ));
    }
    anyhow::ensure!(!checks.is_empty(), "the scenarios of dev are tests, targets and starts");
    Ok(checks)
}

fn go(arguments: &[&str]) -> Command {
    let mut command = Command::new("go");
    command.current_dir(at("testing/interop/matrix/go/dev")).args(arguments);
    command
}

#[cfg(test)]
mod tests {
    use super::*;

    // The page shows only code that is run.
    #[test]
    fn the_examples_of_the_page_are_from_the_tests() {
        let words = |text: &str| text.split_whitespace().collect::<Vec<_>>().join(" ");
        let read = |path| std::fs::read_to_string(at(path)).unwrap();
        let page = read("docs/testing-with-fencepost.md");
        for (language, source) in [
            ("rust", "crates/testkit/tests/testkit/faults.rs"),
            ("yaml", "crates/fencepost/tests/cli/seed.yaml"),
            ("java", "testing/interop/java/src/main/java/fencepost/interop/Dev.java"),
            ("python", "testing/interop/dev/test_dev.py"),
            ("go", "testing/interop/matrix/go/dev/dev_test.go"),
        ] {
            let blocks: Vec<_> = page.split("```").filter_map(|block| block.strip_prefix(language)).collect();
            let source = words(&read(source));
            assert!(
                !blocks.is_empty() && blocks.iter().all(|block| source.contains(&words(block))),
                "{language}"
            );
        }
    }
}
