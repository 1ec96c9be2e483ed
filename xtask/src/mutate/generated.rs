//! `cargo xtask mutate --generated`: cargo-mutants on the rules of transactions. Each mutant must fail a test of its own crate, or
//! have a reason in `testing/mutations/generated/survivors.txt`.

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;
use std::process::Command;

use anyhow::{Context, Result, ensure};

use super::survivors::{self, Mutant, Reasons};
use crate::summary::Summary;
use crate::{tools, workspace};

const CARGO_MUTANTS: &str = "27.1.0";
const PACKAGES: [&str; 2] = ["--package=fencepost-transaction", "--package=fencepost-partition"];
/// The unit tests catch most mutants, and need a third of the builds. Only the rest meet all tests.
const PASSES: [&str; 2] = ["--lib", "--tests"];
/// Ends a mutant that loops, by processor seconds and KiB. A limit on the clock would count a busy machine as a catch.
const RUNNER: [&str; 3] = ["sh", "-c", "ulimit -t 60; ulimit -v 4000000; exec \"$0\" \"$@\""];
/// The exit codes of cargo-mutants after it has tried every mutant: all caught, some missed, some timed out.
const COMPLETE: [i32; 3] = [0, 2, 3];

/// Tries the mutants that `choose` leaves, in `tree`. With `resumes`, those that an earlier run has caught are left out.
pub fn run(tree: &Path, resumes: bool, choose: impl FnOnce(&mut Vec<String>)) -> Result<Summary> {
    let reasons = Reasons::parse(&fs::read_to_string(workspace::root().join(survivors::FILE))?)?;
    let listed = tools::run(cargo_mutants(tree)?.arg("--list"))?;
    let mut chosen: Vec<String> = listed.lines().map(String::from).collect();
    let all: Vec<Mutant> = chosen.iter().map(|name| Mutant::find(tree, name)).collect::<Result<_>>()?;
    let unused = reasons.unused(&all);
    choose(&mut chosen);
    ensure!(!chosen.is_empty(), "no mutant was selected");

    let mut results = Results::open(tree, resumes)?;
    for targets in PASSES {
        let left: Vec<&String> = chosen.iter().filter(|name| !results.is_settled(name)).collect();
        if !left.is_empty() {
            try_all(tree, targets, &left)?;
            results.collect(tree)?;
        }
    }
    let mut wrong: Vec<String> =
        unused.iter().map(|mutant| format!("no such mutant, so remove its reason:\n{mutant}")).collect();
    let mut explained = 0;
    for name in &chosen {
        let mutant = Mutant::find(tree, name)?;
        match (results.is_settled(name), reasons.has(&mutant)) {
            (false, false) => {
                wrong.push(format!("{name} survives; add a test, or a reason below these lines:\n{mutant}"))
            }
            (false, true) => explained += 1,
            (true, _) => {}
        }
    }
    wrong.iter().for_each(|text| println!("{text}"));
    let count = |names: &BTreeSet<String>| chosen.iter().filter(|name| names.contains(*name)).count();
    let (caught, unviable) = (count(&results.caught), count(&results.unviable));
    let line = format!(
        "mutate: {} of {} generated mutants: {caught} caught, {unviable} do not compile, {explained} survive for a reason, {} failed",
        chosen.len(),
        all.len(),
        wrong.len()
    );
    Ok(Summary { line, passed: caught + explained, failed: wrong.len() })
}

fn try_all(tree: &Path, targets: &str, names: &[&String]) -> Result<()> {
    let mut command = cargo_mutants(tree)?;
    command.args(["--in-place", "--no-shuffle", "--timeout=900", "--output"]).arg(tree);
    command.args(names.iter().map(|name| format!("--re=^{}$", regex::escape(name))));
    // The mutants that delete a field obey only this filter.
    let files: BTreeSet<&str> = names.iter().filter_map(|name| name.split(':').next()).collect();
    command.args(files.iter().map(|file| format!("--file={file}")));
    let runner = format!("--config=target.'cfg(unix)'.runner={RUNNER:?}");
    command.args([targets, "--locked", &runner].map(|argument| format!("--cargo-arg={argument}")));
    // The profile is that of a quick build, and a property test neither shrinks its case nor saves it for the next mutant.
    command.envs([
        ("CARGO_INCREMENTAL", "1"),
        ("CARGO_PROFILE_DEV_DEBUG", "false"),
        ("RUST_BACKTRACE", "0"),
        ("PROPTEST_RNG_SEED", "1"),
        ("PROPTEST_MAX_SHRINK_ITERS", "0"),
        ("PROPTEST_DISABLE_FAILURE_PERSISTENCE", "1"),
    ]);
    let status = command.env_remove("FENCEPOST_EFFORT").status()?;
    ensure!(status.code().is_some_and(|code| COMPLETE.contains(&code)), "cargo-mutants ended with {status}");
    Ok(())
}

fn cargo_mutants(tree: &Path) -> Result<Command> {
    let mut command = workspace::building(tools::rust("cargo-mutants", CARGO_MUTANTS)?);
    command.current_dir(tree).env("CARGO_TARGET_DIR", tree.join("target"));
    command.args(["mutants", "--colors=never"]).args(PACKAGES);
    Ok(command)
}

/// The mutants that need not be tried again. cargo-mutants lists them as it goes, but forgets them when it starts.
#[derive(Default)]
struct Results {
    caught: BTreeSet<String>,
    unviable: BTreeSet<String>,
}

impl Results {
    const OF_LAST_RUN: &str = "mutants.out";
    const OF_ALL_RUNS: &str = "mutants.all";

    fn open(tree: &Path, resumes: bool) -> Result<Self> {
        let mut results = Self::default();
        if resumes {
            results.read(&tree.join(Self::OF_ALL_RUNS));
        } else if tree.join(Self::OF_LAST_RUN).exists() {
            fs::remove_dir_all(tree.join(Self::OF_LAST_RUN))?;
        }
        results.collect(tree)?;
        Ok(results)
    }

    /// Adds the results of the last run, which may have been interrupted.
    fn collect(&mut self, tree: &Path) -> Result<()> {
        self.read(&tree.join(Self::OF_LAST_RUN));
        let directory = tree.join(Self::OF_ALL_RUNS);
        fs::create_dir_all(&directory)?;
        for (file, names) in [("caught.txt", &self.caught), ("unviable.txt", &self.unviable)] {
            let text: String = names.iter().map(|name| format!("{name}\n")).collect();
            fs::write(directory.join(file), text).with_context(|| file.to_owned())?;
        }
        Ok(())
    }

    fn read(&mut self, directory: &Path) {
        let names = |file| {
            let text = fs::read_to_string(directory.join(file)).unwrap_or_default();
            text.lines().map(String::from).collect::<Vec<_>>()
        };
        self.caught.extend(names("caught.txt").into_iter().chain(names("timeout.txt")));
        self.unviable.extend(names("unviable.txt"));
    }

    fn is_settled(&self, name: &str) -> bool {
        self.caught.contains(name) || self.unviable.contains(name)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    // Results outlive an interrupted run and the runs after it, until one does not resume.
    #[test]
    fn a_run_resumes_after_all_earlier_ones() {
        let tree = workspace::scratch("test-mutants").unwrap();
        let interrupted_after = |name: &str| {
            fs::create_dir_all(tree.join(Results::OF_LAST_RUN)).unwrap();
            fs::write(tree.join(Results::OF_LAST_RUN).join("caught.txt"), name).unwrap();
        };
        let settled = |resumes| Results::open(&tree, resumes).unwrap().caught.into_iter().collect::<String>();
        interrupted_after("a");
        assert_eq!(settled(true), "a");
        interrupted_after("b");
        assert_eq!([true, false, true].map(settled), ["ab", "", ""]);
    }
}
