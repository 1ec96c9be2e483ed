//! `cargo xtask mutate --generated`: cargo-mutants on the rules of transactions and on the [`guards`]. Each mutant must
//! fail a test of its own crate, or have a reason in `testing/mutations/generated/survivors.txt`.
//!
//! One build with a switch settles most of them. The rest are tried each in a build of its own.

mod guards;

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;
use std::process::Command;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};

use serde_json::Value;

use super::edit::{self, Edit};
use super::programs::{self, Program};
use super::survivors::{self, Mutant, Reasons};
use super::switch;
use crate::summary::Summary;
use crate::{tools, workspace};

const CARGO_MUTANTS: &str = "27.1.0";
const PACKAGES: [&str; 2] = ["--package=fencepost-transaction", "--package=fencepost-partition"];
/// A mutant whose tests need more processor time loops.
const PROCESSOR_SECONDS_MAX: u32 = 30;
/// A slower test is never tried first.
const QUICK: Duration = Duration::from_millis(200);
/// The exit codes of cargo-mutants after it has tried every mutant: all caught, some missed, some timed out.
const COMPLETE: [i32; 3] = [0, 2, 3];

/// Tries the mutants that `choose` leaves, in `tree`. With `resumes`, those that an earlier run has caught are left out.
pub fn run(tree: &Path, resumes: bool, choose: impl FnOnce(&mut Vec<String>)) -> Result<Summary> {
    let reasons = Reasons::parse(&fs::read_to_string(workspace::root().join(survivors::FILE))?)?;
    let mut listed = list(cargo_mutants(tree)?.args(PACKAGES))?;
    listed.extend(guards::mutants(tree)?);
    let mut chosen: Vec<String> = listed.iter().map(|mutant| text(&mutant["name"]).to_owned()).collect();
    let all: Vec<Mutant> = chosen.iter().map(|name| Mutant::find(tree, name)).collect::<Result<_>>()?;
    let unused = reasons.unused(&all);
    choose(&mut chosen);
    ensure!(!chosen.is_empty(), "no mutant was selected");

    let mut results = Results::open(tree, resumes)?;
    let is_open = |name: &str| chosen.iter().any(|it| it == name) && !results.is_settled(name);
    let open = listed.iter().filter(|mutant| is_open(text(&mutant["name"])));
    let (of_guards, open): (Vec<&Value>, Vec<&Value>) =
        open.partition(|mutant| guards::tests_of(mutant).is_some());
    if !of_guards.is_empty() {
        guards::try_all(tree, &of_guards, &mut results)?;
    }
    if !open.is_empty() {
        try_switched(tree, &open, &mut results)?;
    }
    let names = open.iter().map(|mutant| text(&mutant["name"]));
    let left: Vec<&str> = names.filter(|name| !results.is_settled(name)).collect();
    if !left.is_empty() {
        try_all(tree, &left)?;
        results.collect(tree)?;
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

fn list(cargo_mutants: &mut Command) -> Result<Vec<Value>> {
    Ok(serde_json::from_str(&tools::run(cargo_mutants.args(["--list", "--json"]))?)?)
}

fn text(value: &Value) -> &str {
    value.as_str().unwrap_or_default()
}

/// Notes those of the listed mutants that fail a test in the build with a switch.
fn try_switched(tree: &Path, mutants: &[&Value], results: &mut Results) -> Result<()> {
    let edits: Vec<Vec<Edit>> =
        mutants.iter().map(|mutant| Ok(vec![edit_of(tree, mutant)?])).collect::<Result<_>>()?;
    let selection: Vec<String> = PACKAGES.into_iter().chain(["--tests"]).map(String::from).collect();
    let (programs, switched) = switch::build(tree, &edits, &selection)?;
    let run = |program: &Program, test: &str, mutant: Option<usize>| {
        program.run(&["--exact", test], switch::variable(mutant), PROCESSOR_SECONDS_MAX)
    };
    let mut tests = Vec::new();
    for program in &programs {
        for test in program.tests()? {
            let began = Instant::now();
            let (has_passed, said) = run(program, &test, None)?;
            ensure!(has_passed, "{test} fails without any mutant:\n{said}");
            tests.push((began.elapsed(), program, test));
        }
    }
    // The quick tests come first, and before them those that caught the last mutants, which are neighbors of the next.
    tests.sort_by_key(|(duration, ..)| *duration);
    for &index in &switched {
        let (directory, _) = edits[index][0].path.split_once("/src/").context("a mutant is in a library")?;
        for place in 0..tests.len() {
            let (duration, program, test) = &tests[place];
            if program.directory.ends_with(directory) && !run(program, test, Some(index))?.0 {
                if *duration < QUICK {
                    tests[..=place].rotate_right(1);
                }
                results.caught.insert(text(&mutants[index]["name"]).to_owned());
                results.collect(tree)?;
                break;
            }
        }
        let name = text(&mutants[index]["name"]);
        println!("{name}: {}", if results.is_settled(name) { "noticed" } else { "not noticed" });
    }
    Ok(())
}

fn edit_of(tree: &Path, mutant: &Value) -> Result<Edit> {
    let path = text(&mutant["file"]).to_owned();
    let source = edit::read(tree, &path)?;
    // Lines and characters count from 1.
    let offset = |place: &Value| {
        let [line, column] =
            ["line", "column"].map(|name| usize::try_from(place[name].as_u64()?).ok()?.checked_sub(1));
        let start: usize = source.split_inclusive('\n').take(line?).map(str::len).sum();
        Some(start + source[start..].char_indices().nth(column?)?.0)
    };
    let (start, end) = offset(&mutant["span"]["start"])
        .zip(offset(&mutant["span"]["end"]))
        .with_context(|| format!("no span in {mutant}"))?;
    Ok(Edit { path, range: start..end, to: text(&mutant["replacement"]).to_owned() })
}

fn try_all(tree: &Path, names: &[&str]) -> Result<()> {
    let mut command = cargo_mutants(tree)?;
    command.args(PACKAGES).args(["--in-place", "--no-shuffle", "--timeout=900", "--output"]).arg(tree);
    command.args(names.iter().map(|name| format!("--re=^{}$", regex::escape(name))));
    // The mutants that delete a field obey only this filter.
    let files: BTreeSet<&str> = names.iter().filter_map(|name| name.split(':').next()).collect();
    command.args(files.iter().map(|file| format!("--file={file}")));
    let runner = format!("--config=target.'cfg(unix)'.runner={:?}", programs::limited(PROCESSOR_SECONDS_MAX));
    command.args(["--tests", "--locked", &runner].map(|argument| format!("--cargo-arg={argument}")));
    command.envs(programs::ENVIRONMENT);
    let status = command.env_remove("FENCEPOST_EFFORT").status()?;
    ensure!(status.code().is_some_and(|code| COMPLETE.contains(&code)), "cargo-mutants ended with {status}");
    Ok(())
}

fn cargo_mutants(tree: &Path) -> Result<Command> {
    let mut command = workspace::building(tools::rust("cargo-mutants", CARGO_MUTANTS)?);
    command.current_dir(tree).env("CARGO_TARGET_DIR", tree.join("target"));
    command.args(["mutants", "--colors=never"]);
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
