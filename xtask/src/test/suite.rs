//! The tests as `cargo xtask ci` runs them, in two halves that overlap with other work.
//!
//! Nextest gets a list of the executables, because asking cargo again would wait for every other build to end.

use std::fs;
use std::path::PathBuf;
use std::process::Stdio;

use anyhow::{Result, anyhow, ensure};

use super::{count, nextest};
use crate::check::rings::{self, Member, Ring};
use crate::summary::Summary;
use crate::workspace;

/// The cases of the property tests are always the same, so that the result depends on the change alone.
const FIXED_SEED: (&str, &str) = ("PROPTEST_RNG_SEED", "1");
const EXECUTABLES: &str = "executables.json";
const PACKAGES: &str = "packages.json";

/// The directory with the lists that describe the build, or why there is none.
pub struct Suite(Result<PathBuf>);

impl Suite {
    /// Compiles the tests. Both halves report a failure.
    pub fn build() -> Self {
        Self(compile())
    }

    /// The tests that cannot read a clock, and so pass however little of the processor they get.
    pub fn run_core(&self) -> Result<Summary> {
        self.run("test-core", &format!("not ({})", with_a_clock(&rings::members()?)))
    }

    /// The tests that may measure time.
    pub fn run_edge(&self) -> Result<Summary> {
        self.run("test-edge", &with_a_clock(&rings::members()?))
    }

    fn run(&self, name: &str, filter: &str) -> Result<Summary> {
        let lists = self.0.as_ref().map_err(|error| anyhow!("{error:#}"))?;
        let mut command = nextest("run")?;
        command.arg("--binaries-metadata").arg(lists.join(EXECUTABLES));
        command.arg("--cargo-metadata").arg(lists.join(PACKAGES));
        command.args(["--filterset", filter]).envs([FIXED_SEED]);
        count(name, vec![command])
    }
}

fn compile() -> Result<PathBuf> {
    let lists = workspace::scratch("suite")?;
    fs::write(lists.join(PACKAGES), workspace::metadata()?)?;
    let mut command = nextest("list")?;
    command.args(["--locked", "--cargo-quiet", "--list-type=binaries-only", "--message-format=json"]);
    let output = command.stderr(Stdio::inherit()).output()?;
    ensure!(output.status.success(), "the tests do not compile");
    fs::write(lists.join(EXECUTABLES), output.stdout)?;
    Ok(lists)
}

/// Nextest's filter for the packages whose ring may read a clock.
fn with_a_clock(members: &[Member]) -> String {
    let outer = members.iter().filter(|member| member.ring >= Ring::Edge);
    outer.map(|member| format!("package(={})", member.name)).collect::<Vec<_>>().join(" or ")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn packages_with_a_clock_are_of_the_edge() {
        let filter = with_a_clock(&rings::members().unwrap());
        let is_of_edge = |package| filter.contains(&format!("(={package})"));
        let packages = ["fencepost-server", "fencepost", "xtask", "fencepost-broker", "fencepost-sim"];
        assert_eq!(packages.map(is_of_edge), [true, true, true, false, false]);
    }
}
