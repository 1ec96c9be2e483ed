//! `cargo xtask release`: builds the shipped executable once, and runs the parts that guard users on it.
//!
//! It works on a copy of the tree, so that work can go on. The same command continues an interrupted run.

mod record;

use std::num::NonZeroUsize;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use clap::Args;

use crate::nightly::parts::{self, Job};
use crate::nightly::results::{Outcome, Record, Results};
use crate::nightly::runner::{self, Runner};
use crate::nightly::{self, page};
use crate::sources::Sources;
use crate::summary::Summary;
use crate::{reports, seed, tools, workspace};

const NAME: &str = "release";
/// The part that builds the executable. It always runs, and takes seconds if nothing has changed.
const BUILD: &str = "dist";
/// It always runs too, because the database changes.
const ADVISORIES: &str = "advisories";

/// The parts and their efforts, in order of harm: lost or repeated records, then clients that stop working, then cost.
const SELECTION: &[(&str, f64)] = &[
    (BUILD, 1.0),
    (ADVISORIES, 1.0),
    ("ci", 1.0),
    ("power", 0.1),
    ("sim", 0.1),
    ("restarts", 0.3),
    ("crash", 0.1),
    ("full-disk", 1.0),
    ("damage", 0.05),
    ("swap", 0.1),
    ("backup-full", 0.5),
    ("machines", 0.05),
    ("cluster-full", 0.1),
    ("share-kills", 0.1),
    ("mutate-changed", 1.0),
    ("api", 1.0),
    ("released-docs", 1.0),
    ("conformance", 1.0),
    ("conformance-secure", 1.0),
    ("matrix", 1.0),
    ("streams", 0.1),
    ("connect", 0.3),
    ("flink", 0.3),
    ("spring", 0.3),
    ("quick-kafka-tests", 1.0),
    ("packages", 1.0),
    ("systemd-short", 1.0),
    ("kubernetes-short", 1.0),
    ("chart-short", 1.0),
    ("exactly-once-full", 0.1),
    ("bench-counts", 1.0),
];

/// How to run.
#[derive(Args, Debug)]
pub struct Release {
    /// Run only these of the parts for now (see --list).
    names: Vec<String>,
    /// Print one line per part and run nothing.
    #[arg(long)]
    list: bool,
    /// Seed of all random choices; a new one by default.
    #[arg(long, value_parser = seed::parser())]
    seed: Option<u32>,
    /// Start no further part after this many minutes.
    #[arg(long)]
    minutes: Option<u64>,
    /// Start further parts after one has failed.
    #[arg(long)]
    keep_going: bool,
    /// How many parts that mostly wait run at once. Parts that measure time always run alone.
    #[arg(long, default_value = "1")]
    jobs: NonZeroUsize,
    /// Leave out the advisories, on a machine that cannot reach their database. The record says so.
    #[arg(long)]
    without_advisories: bool,
    /// Check this broker instead of building one. That records no release.
    #[arg(long)]
    executable: Option<PathBuf>,
}

/// Runs the parts that have not passed on these sources. Succeeds only if all have, and then records the release.
pub fn run(options: &Release) -> Result<Summary> {
    let jobs = selection(options)?;
    if options.list {
        return Ok(nightly::list(NAME, &jobs));
    }
    for name in &options.names {
        ensure!(
            jobs.iter().any(|job| job.part.name == name),
            "{name} is no part of the release check; see --list"
        );
    }
    let deadline = options.minutes.map(|minutes| Instant::now() + Duration::from_mins(minutes));
    let _running = workspace::lock(NAME)?;
    let tree = workspace::target_dir().join("xtask/release");
    let given = options.executable.as_ref().map(|path| workspace::root().join(path));
    let (name, sources) = match &given {
        Some(path) => ("release-executable", Sources::copy_to(&tree)?.with_executable(path)?),
        None => (NAME, Sources::copy_to(&tree)?),
    };
    let results = Results::named(name);
    let text = || page::release(&jobs, &results, &sources, options.without_advisories);
    let (build, due) = due(&jobs, &options.names, &results, &sources);
    let seed = options.seed.unwrap_or_else(seed::draw);
    println!(
        "release: {}, --seed {seed}, {} of {} parts to run",
        sources.name(),
        build.len() + due.len(),
        jobs.len()
    );

    let mut runner = Runner {
        xtask: &build_xtask(&tree)?,
        tree: &tree,
        sources: &sources,
        executable: given.clone(),
        results: &results,
        seed,
        lanes: options.jobs.get(),
        deadline,
        keeps_going: options.keep_going,
        report: &|| reports::write(name, &text()).map(drop),
    };
    let executable = given.clone().unwrap_or_else(|| tree.join("target/dist/fencepost"));
    let mut ended = runner.run(&build);
    // Otherwise the file could be that of other sources.
    if ended.len() == build.len() && ended.iter().all(|(_, has_passed)| *has_passed) {
        runner.executable = Some(executable.clone());
        ended.extend(runner.run(&due));
    }
    println!("release: the report is {}", reports::write(name, &text())?.display());

    let summary = summary(&jobs, &ended, &results, &sources);
    if summary.failed == 0 && given.is_none() {
        record::write(&tree, &executable, &sources, &text())?;
    }
    Ok(summary)
}

/// Lets a later release check count a run of `ci` that has passed on `sources`, unless they have changed meanwhile.
pub fn note_ci(sources: Sources, line: &str, took: Duration) -> Result<()> {
    let now = Sources::current()?;
    ensure!(
        now.code == sources.code && now.documents == sources.documents,
        "the tree has changed during the run"
    );
    let (command, figures, seconds, began) = ("ci".into(), line.into(), took.as_secs(), runner::now()?);
    let record =
        Record { outcome: Outcome::Passed, command, figures, seconds, began, sources, ..Record::default() };
    Results::named(NAME).put("ci", record)
}

fn selection(options: &Release) -> Result<Vec<Job>> {
    let is_left_out = |name| {
        (name == ADVISORIES && options.without_advisories) || (name == BUILD && options.executable.is_some())
    };
    let chosen = SELECTION.iter().filter(|(name, _)| !is_left_out(*name));
    chosen.map(|(name, effort)| Ok(Job { part: parts::find(name)?, effort: *effort })).collect()
}

/// The build, and the other jobs to run now.
fn due(jobs: &[Job], names: &[String], results: &Results, sources: &Sources) -> (Vec<Job>, Vec<Job>) {
    let (build, mut others): (Vec<Job>, Vec<Job>) = jobs.iter().partition(|job| job.part.name == BUILD);
    let is_named = |job: &Job| names.is_empty() || names.iter().any(|name| name == job.part.name);
    others.retain(|job| job.part.name == ADVISORIES || (is_named(job) && !results.has_passed(job, sources)));
    (build, others)
}

/// A part that has not run counts as failed, and so does one whose failure could not be stored.
fn summary(jobs: &[Job], ended: &[(&str, bool)], results: &Results, sources: &Sources) -> Summary {
    let failed: Vec<&str> =
        ended.iter().filter(|(_, has_passed)| !has_passed).map(|(name, _)| *name).collect();
    let has_passed = |job: &&Job| match job.part.name {
        name @ (BUILD | ADVISORIES) => ended.contains(&(name, true)),
        name => !failed.contains(&name) && results.has_passed(job, sources),
    };
    let passed = jobs.iter().filter(has_passed).count();
    let line = match (&failed[..], jobs.len() - passed) {
        (_, 0) => format!("release: all {passed} parts have passed"),
        ([], left) => format!("release: {passed} passed, {left} still to run; the same command continues"),
        (_, left) => format!(
            "release: {passed} passed, {} still to run, failed: {}",
            left - failed.len(),
            failed.join(" ")
        ),
    };
    Summary { line, passed, failed: jobs.len() - passed }
}

/// The copy has a build directory of its own, because cargo could take the code of one tree for that of the other.
fn build_xtask(tree: &Path) -> Result<PathBuf> {
    let mut cargo = workspace::cargo();
    cargo.current_dir(tree).env_remove("CARGO_TARGET_DIR");
    tools::run(cargo.args(["build", "--quiet", "--locked", "--package", "xtask"]))?;
    // The part `ci` builds it again with other features, while other parts would be started from it.
    let kept = tree.join("target/xtask-of-release");
    std::fs::copy(tree.join("target/debug/xtask"), &kept).context("copying xtask")?;
    tools::run(tools::command(&kept).current_dir(tree).env_remove("CARGO_TARGET_DIR").arg("setup"))?;
    Ok(kept)
}

#[cfg(test)]
mod tests {
    use clap::Parser;

    use super::*;

    fn jobs(flags: &[&str]) -> Vec<Job> {
        let crate::Task::Release(options) = crate::Task::parse_from([&["xtask", NAME], flags].concat())
        else {
            panic!()
        };
        selection(&options).unwrap()
    }

    fn all_passed(test: &str, sources: &Sources) -> Results {
        let results = Results::empty(test);
        for job in jobs(&[]) {
            let record = Record {
                outcome: Outcome::Passed,
                size: job.size(),
                sources: sources.clone(),
                ..Record::default()
            };
            results.put(job.part.name, record).unwrap();
        }
        results
    }

    #[test]
    fn a_document_discards_only_the_results_that_it_can_affect() {
        let (jobs, before) = (jobs(&[]), Sources::default());
        let results = all_passed("test-release-due", &before);
        let again = |sources| {
            due(&jobs, &[], &results, &sources).1.iter().map(|job| job.part.name).collect::<Vec<_>>()
        };
        assert_eq!(again(Sources { commit: "later".into(), ..before.clone() }), [ADVISORIES]);
        let after_a_document = again(Sources { documents: "other".into(), ..before.clone() });
        assert_eq!(
            after_a_document,
            [
                ADVISORIES,
                "ci",
                "backup-full",
                "released-docs",
                "conformance",
                "matrix",
                "packages",
                "systemd-short",
                "chart-short"
            ]
        );
        assert_eq!(again(Sources { code: "other".into(), ..before }).len(), jobs.len() - 1);
    }

    #[test]
    fn it_succeeds_only_if_every_part_has_passed() {
        let (jobs, sources) = (jobs(&[]), Sources::default());
        let results = all_passed("test-release-summary", &sources);
        let always = [(BUILD, true), (ADVISORIES, true)];
        let failed = |ended| summary(&jobs, ended, &results, &sources).failed;
        assert_eq!([&always[..], &always[..1], &[(BUILD, true), (ADVISORIES, false)]].map(failed), [0, 1, 1]);
        results.put("power", Record::default()).unwrap();
        let cut_short = summary(&jobs, &always, &results, &sources);
        assert!(cut_short.failed == 1 && cut_short.line.contains("1 still to run"), "{cut_short:?}");
    }

    #[test]
    fn the_advisories_are_left_out_only_on_request() {
        let has_advisories = |flags| jobs(flags).iter().any(|job| job.part.name == ADVISORIES);
        assert_eq!([&[][..], &["--without-advisories"]].map(has_advisories), [true, false]);
    }
}
