//! `cargo xtask mutate`: applies each mutation in `testing/mutations` to a copy of the tree. Its tests must
//! fail with the mutation and pass without it.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, ensure};
use clap::Args;

use crate::sources::Sources;
use crate::summary::Summary;
use crate::{release, tools, workspace};

mod edit;
mod generated;
pub mod list;
mod programs;
mod survivors;
mod switch;

use edit::Edit;
use list::{Mutation, Test};
use programs::Program;

/// The directory of the mutation lists.
const DIRECTORY: &str = "testing/mutations";
/// A test that needs more processor time loops, and so has caught the mutation.
const PROCESSOR_SECONDS_MAX: u32 = 600;

/// What to try.
#[derive(Args, Debug)]
pub struct Mutate {
    /// Only mutations whose title or file contains this.
    filter: Option<String>,
    /// Try only the mutations whose code or tests are in files that have changed since the last release.
    #[arg(long, conflicts_with = "generated")]
    changed: bool,
    /// With --changed: compare with this commit instead of the last release.
    #[arg(long, value_name = "REV", requires = "changed")]
    since: Option<String>,
    /// Try only this percentage of the mutations, spread evenly over the lists.
    #[arg(long, default_value_t = 100)]
    percent: usize,
    /// Try only one of several equal shares, such as 1/4 or 4/4.
    #[arg(long, value_parser = shard, default_value = "1/1")]
    shard: (usize, usize),
    /// In place of the lists, try the mutants that cargo-mutants makes of the rules of transactions and the guards.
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
    /// Nothing was run: there is no such test, or it did not start.
    NotRun(String),
}

/// Tests the mutations one by one.
pub fn run(options: &Mutate) -> Result<Summary> {
    if options.generated {
        let choose = |names: &mut Vec<String>| options.choose(names, |name, filter| name.contains(filter));
        return generated::run(&copy_of_the_tree("mutants")?, options.resume, choose);
    }
    let mut mutations = read_lists()?;
    if options.changed {
        let changed = changed_files(options.since.clone())?;
        mutations.retain(|mutation| mutation.files().any(|file| changed.lines().any(|path| path == file)));
        if mutations.is_empty() {
            return Ok(Summary {
                line: "mutate: no file with a mutation has changed".into(),
                passed: 0,
                failed: 0,
            });
        }
    }
    options
        .choose(&mut mutations, |mutation, filter| mutation.title.contains(filter) || mutation.is_in(filter));
    ensure!(!mutations.is_empty(), "no mutation was selected");
    let tree = copy_of_the_tree("mutate")?;
    let edits: Vec<Vec<Edit>> = mutations.iter().map(|it| it.edits(&tree)).collect::<Result<_>>()?;
    let tests: BTreeSet<&Test> = mutations.iter().flat_map(|mutation| &mutation.tests).collect();
    // Always the same packages, so that every build has the same features.
    let packages: BTreeSet<String> =
        tests.iter().map(|test| format!("--package={}", test.package())).collect();
    let selection = |targets: BTreeSet<String>| packages.iter().cloned().chain(targets).collect::<Vec<_>>();

    let all_targets = selection(tests.iter().map(|test| test.selector()).collect());
    let (programs, switched) = switch::build(&tree, &edits, &all_targets)?;
    let mut wrong = Vec::new();
    for test in &tests {
        match run_test(&programs, test, None)? {
            Ended::Passed => {}
            other => wrong.push(format!("{test}: {other:?} without any mutation")),
        }
    }
    for &index in &switched {
        wrong.extend(tests_that_pass(&programs, &mutations[index], Some(index))?);
    }
    // These builds replace the programs above.
    for index in (0..mutations.len()).filter(|index| !switched.contains(index)) {
        let mutation = &mutations[index];
        let targets = selection(mutation.tests.iter().map(Test::selector).collect());
        match edit::during(&tree, &edits[index], || programs::build(&tree, &targets))? {
            Ok(programs) => wrong.extend(tests_that_pass(&programs, mutation, None)?),
            Err(errors) => wrong.push(format!("{}: it does not build\n{}", mutation.title, errors.text)),
        }
    }
    wrong.iter().for_each(|line| println!("{line}"));
    let (all, failed) = (mutations.len(), wrong.len());
    let line = format!("mutate: {all} mutations, {} tests, {failed} not caught", tests.len());
    Ok(Summary { line, passed: all.saturating_sub(failed), failed })
}

/// The tests that do not fail although the mutation is applied, or turned on by `switch`.
fn tests_that_pass(programs: &[Program], mutation: &Mutation, switch: Option<usize>) -> Result<Vec<String>> {
    let mut survived = Vec::new();
    for test in &mutation.tests {
        match run_test(programs, test, switch)? {
            Ended::Failed => {}
            other => survived.push(format!("{}: {test}: {other:?}", mutation.title)),
        }
    }
    println!("{}: {}", mutation.title, if survived.is_empty() { "noticed" } else { "NOT NOTICED" });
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

/// Copies the working tree into the build directory.
fn copy_of_the_tree(name: &str) -> Result<PathBuf> {
    let tree = workspace::target_dir().join("xtask").join(name);
    Sources::copy_to(&tree).map(|_| tree)
}

/// The files that differ from a commit, by default from the last release.
fn changed_files(since: Option<String>) -> Result<String> {
    let commit = since.map_or_else(release::last_release, Ok)?;
    tools::run(tools::command("git").args(["diff", "--name-only", &commit, "--"]))
}

fn run_test(programs: &[Program], test: &Test, switch: Option<usize>) -> Result<Ended> {
    let is_its =
        |it: &&Program| it.directory.ends_with(test.directory()) && it.target.as_deref() == test.target();
    let program = programs.iter().find(is_its).with_context(|| format!("no program has {test}"))?;
    let (has_passed, said) =
        program.run(&["--exact", &test.path()], switch::variable(switch), PROCESSOR_SECONDS_MAX)?;
    Ok(judge(has_passed, &said, test.title()))
}

/// Interprets a program's output. A transcript counts as failed only if its own title is reported.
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
    /// Finds the lines that it changes.
    fn edits(&self, tree: &Path) -> Result<Vec<Edit>> {
        let mut edits: Vec<Edit> = Vec::new();
        for change in &self.changes {
            let text = edit::read(tree, &change.path)?;
            let starts: Vec<usize> = text.match_indices(&change.from).map(|(start, _)| start).collect();
            let count = starts.len();
            ensure!(count == 1, "{}: found {count} times in {}: {}", self.title, change.path, change.from);
            let range = starts[0]..starts[0] + change.from.len();
            let overlaps = |it: &Edit| {
                it.path == change.path && it.range.start < range.end && range.start < it.range.end
            };
            ensure!(!edits.iter().any(overlaps), "{}: changed twice: {}", self.title, change.from);
            edits.push(Edit { path: change.path.clone(), range, to: change.to.clone() });
        }
        ensure!(!edits.is_empty(), "{} changes nothing", self.title);
        Ok(edits)
    }

    fn files(&self) -> impl Iterator<Item = &str> {
        self.changes.iter().map(|change| &*change.path).chain(self.tests.iter().map(|test| &*test.file))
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
        let read = |path: &str| fs::read_to_string(workspace::root().join(path)).unwrap_or_default();
        let mut wrong = Vec::new();
        for mutation in read_lists().unwrap() {
            wrong.extend(mutation.edits(workspace::root()).err().map(|error| error.to_string()));
            for test in &mutation.tests {
                let manifest = read(&format!("{}/Cargo.toml", test.directory()));
                assert!(manifest.contains(&format!("name = \"{}\"", test.package())), "{test}");
                let head =
                    test.title().map_or(format!("fn {}(", test.function()), |title| format!("== {title}\n"));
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
