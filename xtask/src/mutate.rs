//! `cargo xtask mutate`: applies each mutation in `testing/mutations` to a copy of the tree. Its tests must
//! fail with the mutation and pass without it.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use clap::Args;

use crate::process::{Guarded, wait};
use crate::summary::Summary;
use crate::workspace;

mod generated;
pub mod list;
mod survivors;

use list::{Mutation, Test};

/// The directory of the mutation lists.
const DIRECTORY: &str = "testing/mutations";
/// Time limit for one test, after its build.
const LIMIT: Duration = Duration::from_secs(600);

/// What to try.
#[derive(Args, Debug)]
pub struct Mutate {
    /// Only mutations whose title or file contains this.
    filter: Option<String>,
    /// Try only this percentage of the mutations, spread evenly over the lists.
    #[arg(long, default_value_t = 100)]
    percent: usize,
    /// Try only one of several equal shares, such as 1/4 or 4/4.
    #[arg(long, value_parser = shard, default_value = "1/1")]
    shard: (usize, usize),
    /// In place of the lists, try the mutants that cargo-mutants makes of the crates `transaction` and `partition`.
    #[arg(long)]
    generated: bool,
    /// Leave out the generated mutants that earlier runs have caught.
    #[arg(long, requires = "generated")]
    resume: bool,
}

impl Mutate {
    /// Keeps what the options select.
    fn choose<T>(&self, all: &mut Vec<T>, contains: impl Fn(&T, &str) -> bool) {
        all.retain(|one| self.filter.as_ref().is_none_or(|filter| contains(one, filter)));
        let mut is_chosen = (0..).map(|index| index * self.percent % 100 < self.percent);
        all.retain(|_| is_chosen.next() == Some(true));
        let (share, shares) = self.shard;
        let mut turns = (1..=shares).cycle();
        all.retain(|_| turns.next() == Some(share));
    }
}

fn shard(text: &str) -> Result<(usize, usize), &'static str> {
    let numbers =
        text.split_once('/').and_then(|(share, shares)| share.parse().ok().zip(shares.parse().ok()));
    numbers.filter(|(share, shares)| (1..=*shares).contains(share)).ok_or("expected K/N, with K from 1 to N")
}

/// How a test ended.
#[derive(Debug, PartialEq, Eq)]
enum Ended {
    Passed,
    Failed,
    /// Nothing was run: it does not build, or there is no such test.
    NotRun(String),
}

/// Applies and tests the mutations one by one.
pub fn run(options: &Mutate) -> Result<Summary> {
    if options.generated {
        let choose = |names: &mut Vec<String>| options.choose(names, |name, filter| name.contains(filter));
        return generated::run(&copy_of_the_tree("mutants")?, options.resume, choose);
    }
    let mut mutations = read_lists()?;
    options
        .choose(&mut mutations, |mutation, filter| mutation.title.contains(filter) || mutation.is_in(filter));
    ensure!(!mutations.is_empty(), "no mutation was selected");
    let tree = copy_of_the_tree("mutate")?;
    let mut wrong = Vec::new();
    let tests: BTreeSet<&Test> = mutations.iter().flat_map(|mutation| &mutation.tests).collect();
    for test in &tests {
        match run_test(&tree, test)? {
            Ended::Passed => {}
            other => wrong.push(format!("{test}: {other:?} without any mutation")),
        }
    }
    for mutation in &mutations {
        let undo = mutation.make(&tree)?;
        let survived = tests_that_pass(&tree, mutation);
        for (path, text) in undo {
            fs::write(tree.join(path), text)?;
        }
        let survived = survived?;
        println!("{}: {}", mutation.title, if survived.is_empty() { "noticed" } else { "NOT NOTICED" });
        wrong.extend(survived);
    }
    wrong.iter().for_each(|line| println!("{line}"));
    let (all, failed) = (mutations.len(), wrong.len());
    let line = format!("mutate: {all} mutations, {} tests, {failed} not caught", tests.len());
    Ok(Summary { line, passed: all.saturating_sub(failed), failed })
}

/// The tests that do not fail although the mutation is applied.
fn tests_that_pass(tree: &Path, mutation: &Mutation) -> Result<Vec<String>> {
    let mut survived = Vec::new();
    for test in &mutation.tests {
        match run_test(tree, test)? {
            Ended::Failed => {}
            other => survived.push(format!("{}: {test}: {other:?}", mutation.title)),
        }
    }
    Ok(survived)
}

fn read_lists() -> Result<Vec<Mutation>> {
    let mut mutations = Vec::new();
    let mut paths: Vec<PathBuf> = fs::read_dir(workspace::root().join(DIRECTORY))?
        .map(|entry| Ok(entry?.path()))
        .collect::<Result<_>>()?;
    paths.retain(|path| path.is_file());
    paths.sort();
    for path in paths {
        let text = fs::read_to_string(&path)?;
        mutations.extend(list::parse(&text).with_context(|| path.display().to_string())?);
    }
    Ok(mutations)
}

/// Copies the working tree into the build directory. Unchanged files keep their modification time, so they
/// are not rebuilt.
fn copy_of_the_tree(name: &str) -> Result<PathBuf> {
    let tree = workspace::target_dir().join("xtask").join(name);
    for file in workspace::files()? {
        let (from, to) = (workspace::root().join(&file.path), tree.join(&file.path));
        let content = fs::read(from)?;
        if fs::read(&to).is_ok_and(|old| old == content) {
            continue;
        }
        fs::create_dir_all(to.parent().context("a file lies in a directory")?)?;
        fs::write(to, content)?;
    }
    Ok(tree)
}

fn run_test(tree: &Path, test: &Test) -> Result<Ended> {
    let cargo = || {
        let mut command = workspace::cargo();
        // Use a separate target directory, or cargo could reuse mutated artifacts for the real tree.
        command.current_dir(tree).env("CARGO_TARGET_DIR", tree.join("target"));
        command.args(["test", "--locked", "--package", &test.package()]).args(test.target());
        command
    };
    // The build has no time limit, because a slow one must not count as a test that hangs. The run reports its errors.
    cargo().arg("--no-run").output()?;
    let mut command = cargo();
    command.args(["--", "--exact", &test.path()]);
    // Redirect both streams to one file, so that no pipe can fill up.
    let output = tree.join("target-output.txt");
    let file = fs::File::create(&output)?;
    command.stdin(Stdio::null()).stdout(file.try_clone()?).stderr(file);
    let mut child = Guarded(command.spawn()?);
    let Ok(status) = wait(&mut child, LIMIT) else {
        // A test that hangs has caught the mutation.
        return Ok(Ended::Failed);
    };
    let said = fs::read_to_string(&output)?;
    Ok(judge(status.success(), &said, test.title()))
}

/// Interprets cargo's output. A transcript counts as failed only if its own title is reported.
fn judge(success: bool, said: &str, title: Option<&str>) -> Ended {
    let is_other = title.is_some_and(|title| !success && !said.contains(&format!("== {title}\n")));
    if is_other {
        Ended::NotRun("other transcripts differ".to_owned())
    } else if success && said.contains("test result: ok. 1 passed") {
        Ended::Passed
    } else if !success && said.contains("running 1 test") {
        Ended::Failed
    } else {
        Ended::NotRun(said.lines().filter(|line| line.contains("error")).take(5).collect())
    }
}

impl Mutation {
    /// Applies the mutation and returns the original files.
    fn make(&self, tree: &Path) -> Result<Vec<(String, String)>> {
        let mut undo: Vec<(String, String)> = Vec::new();
        for change in &self.changes {
            let path = tree.join(&change.path);
            let text = fs::read_to_string(&path).with_context(|| change.path.clone())?;
            let count = text.matches(&change.from).count();
            if count != 1 {
                bail!("{}: found {count} times in {}: {}", self.title, change.path, change.from);
            }
            fs::write(&path, text.replacen(&change.from, &change.to, 1))?;
            if undo.iter().all(|(path, _)| *path != change.path) {
                undo.push((change.path.clone(), text));
            }
        }
        ensure!(!undo.is_empty(), "{} changes nothing", self.title);
        Ok(undo)
    }

    fn is_in(&self, part: &str) -> bool {
        self.changes.iter().any(|change| change.path.contains(part))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    // A change of the code that breaks a list is noticed now, not at night.
    #[test]
    fn every_mutation_applies_and_names_tests_that_exist() {
        let tree = workspace::scratch("test-mutations").unwrap();
        let read = |path: &str| fs::read_to_string(workspace::root().join(path)).unwrap_or_default();
        let mut wrong = Vec::new();
        for mutation in read_lists().unwrap() {
            for change in &mutation.changes {
                fs::create_dir_all(tree.join(&change.path).parent().unwrap()).unwrap();
                fs::write(tree.join(&change.path), read(&change.path)).unwrap();
            }
            wrong.extend(mutation.make(&tree).err().map(|error| error.to_string()));
            for test in &mutation.tests {
                let head = test.title().map_or(format!("fn {}(", test.name), |title| format!("== {title}\n"));
                wrong.extend(
                    (!read(&test.file).contains(&head)).then(|| format!("{}: no {test}", mutation.title)),
                );
            }
        }
        assert!(wrong.is_empty(), "{}", wrong.join("\n"));
    }

    #[test]
    fn shards_share_out_what_is_selected() {
        let chosen = |arguments: &str| {
            let crate::Task::Mutate(options) =
                clap::Parser::parse_from(format!("xtask mutate {arguments}").split(' '))
            else {
                panic!("another task");
            };
            let mut all = vec!["a1", "a2", "b1", "a3", "a4", "a5"];
            options.choose(&mut all, |name, filter| name.contains(filter));
            all.concat()
        };
        assert_eq!(
            ["a --shard 1/2", "a --shard 2/2", "--percent 50"].map(chosen),
            ["a1a3a5", "a2a4", "a1b1a4"]
        );
        assert!(["0/2", "3/2", "2"].iter().all(|text| shard(text).is_err()));
    }

    // Passed, failed, and the ways in which nothing was tested.
    #[test]
    fn ends_are_told_apart() {
        let judge_test = |success, said| judge(success, said, None);
        assert_eq!(judge_test(true, "running 1 test\ntest result: ok. 1 passed; 0 failed"), Ended::Passed);
        assert_eq!(
            judge_test(false, "running 1 test\ntest result: FAILED. 0 passed; 1 failed"),
            Ended::Failed
        );
        assert_eq!(judge_test(false, "running 1 test\nprocess abort signal"), Ended::Failed);
        assert_eq!(judge_test(true, "test result: ok. 0 passed"), Ended::NotRun(String::new()));
        let no_build = Ended::NotRun("error[E0308]: no".to_owned());
        assert_eq!(judge_test(false, "error[E0308]: no"), no_build);
        let said = "running 1 test\nx.script:\n== a\n";
        assert_eq!(judge(false, said, Some("a")), Ended::Failed);
        assert!(matches!(judge(false, said, Some("b")), Ended::NotRun(_)));
    }
}
