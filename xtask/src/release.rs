//! `cargo xtask release`: builds the shipped executable once, and runs the parts that guard users on it.
//!
//! It works on a copy of the tree, so that work can go on. The same command continues an interrupted run, also on another
//! machine, because the results are committed.

mod record;
mod selection;

use std::num::NonZeroUsize;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use clap::Args;

use crate::nightly::parts::{CI, Job};
use crate::nightly::results::{Outcome, Record, Results, VERSION};
use crate::nightly::runner::{self, Runner};
use crate::nightly::{self, page};
use crate::sources::{RESULTS, Sources};
use crate::summary::{Counts, Summary};
use crate::{check, reports, seed, tools, workspace};
use selection::{ADVISORIES, BUILD};

const NAME: &str = "release";

/// How to run.
#[derive(Args, Debug)]
pub struct Release {
    /// Run only these of the parts for now (see --list).
    names: Vec<String>,
    /// Run the other nightly parts instead, in a short form, unless they have passed on this version. A failure stops no other part.
    #[arg(long)]
    rest: bool,
    /// Print one line per part and run nothing.
    #[arg(long)]
    list: bool,
    /// Seed of all random choices; by default that of a part's open failure, or else a new one.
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

/// Runs the parts that have not passed on these sources. If all have, and each other nightly part has a valid pass, it records the release.
pub fn run(options: &Release) -> Result<Summary> {
    let jobs = selected(options)?;
    let rest = selection::rest()?;
    if options.list {
        return Ok(nightly::list(NAME, if options.rest { &rest } else { &jobs }));
    }
    let named = selection::named(&options.names)?;
    let deadline = options.minutes.map(|minutes| Instant::now() + Duration::from_mins(minutes));
    let _running = workspace::lock(NAME)?;
    let tree = workspace::target_dir().join("xtask/release");
    let given = options.executable.as_ref().map(|path| workspace::root().join(path));
    let (name, sources) = match &given {
        Some(path) => ("release-executable", Sources::copy_to(&tree)?.with_executable(path)?),
        None => (NAME, Sources::copy_to(&tree)?),
    };
    let results = if given.is_some() { Results::named(name)? } else { Results::committed(name)? };
    adopt_ci(&Results::named(CI)?, &jobs, &results, &sources)?;
    let caveat = caveat(options)?;
    let text = || page::release(&jobs, &rest, &results, &sources, &caveat);
    let due = match options.rest {
        true => due_on_this_version(if named.is_empty() { &rest } else { &named }, &results),
        false => due(&jobs, &named, &results, &sources),
    };
    let (first, then) = stages(&jobs, &due, options.rest);
    println!("release: {}, {} parts to run", sources.name(), first.len() + then.len());

    let mut runner = Runner {
        xtask: &build_xtask(&tree)?,
        tree: &tree,
        sources: &sources,
        executable: given.clone(),
        results: &results,
        seed: options.seed,
        lanes: options.jobs.get(),
        deadline,
        keeps_going: options.keep_going || options.rest,
        report: &|| reports::write(name, &text()).map(drop),
    };
    let executable = given.clone().unwrap_or_else(|| tree.join("target/dist/fencepost"));
    let mut ended = runner.run(&first);
    // Otherwise the file could be that of other sources.
    if given.is_some() || ended.contains(&(BUILD, true)) {
        runner.executable = Some(executable.clone());
        ended.extend(runner.run(then));
    }
    println!("release: the report is {}", reports::write(name, &text())?.display());

    if given.is_none() {
        println!("release: commit {RESULTS}, so that another machine can continue");
    }
    if options.rest {
        return Ok(summary_of_rest(&rest, &results));
    }
    let mut summary = summary(&jobs, &ended, &results, &sources);
    if given.is_none() {
        require_passes(&mut summary, &rest, &results);
    }
    if summary.failed == 0 && given.is_none() {
        record::write(&tree, &executable, &sources, &text())?;
    }
    Ok(summary)
}

/// Lets a later release check count a run of `ci` that has passed on `sources`, unless they have changed meanwhile.
pub fn note_ci(sources: Sources, passed: usize, took: Duration) -> Result<()> {
    let now = Sources::current()?;
    ensure!(
        now.code == sources.code && now.documents == sources.documents,
        "the tree has changed during the run"
    );
    let record = Record {
        command: CI.into(),
        counts: Some(Counts { passed, failed: 0 }),
        seconds: took.as_secs(),
        began: runner::now()?,
        sources,
        ..Record::new(CI, Outcome::Passed)
    };
    // The note stays below the build directory, because `ci` must not change a committed file.
    Results::named(CI)?.put(record)
}

/// Counts the run that [`note_ci`] has noted. A failure of `ci` in the release check must be settled there.
fn adopt_ci(notes: &Results, jobs: &[Job], results: &Results, sources: &Sources) -> Result<()> {
    let is_news = |job: &Job| notes.has_passed(job, sources) && !results.has_passed(job, sources);
    match notes.last_pass(CI) {
        Some(pass) if jobs.iter().any(is_news) && results.open_failure(CI).is_none() => results.put(pass),
        _ => Ok(()),
    }
}

/// What the page must say about the check for advisories.
fn caveat(options: &Release) -> Result<String> {
    if options.without_advisories {
        return Ok(page::WITHOUT_ADVISORIES.into());
    }
    let Some((_, date)) = check::dependencies::local_advisories()? else { return Ok(String::new()) };
    Ok(format!("\nThe advisories come from a local database, last changed on {date}.\n"))
}

fn selected(options: &Release) -> Result<Vec<Job>> {
    let is_left_out = |name| {
        (name == ADVISORIES && options.without_advisories) || (name == BUILD && options.executable.is_some())
    };
    Ok(selection::check()?.into_iter().filter(|job| !is_left_out(job.part.name)).collect())
}

/// The jobs to run after the build.
fn due(jobs: &[Job], named: &[Job], results: &Results, sources: &Sources) -> Vec<Job> {
    let always = jobs.iter().filter(|job| job.part.name == ADVISORIES);
    let wanted = if named.is_empty() { jobs } else { named };
    let is_due =
        |job: &&Job| !matches!(job.part.name, BUILD | ADVISORIES) && !results.has_passed(job, sources);
    always.chain(wanted.iter().filter(is_due)).copied().collect()
}

/// Divides the work into the build with the jobs beside it, and the jobs that wait for the executable.
///
/// The build uses one core for most of its time. So the first jobs of the rest run beside it if they start no broker, and if none
/// of them does, there is no build.
fn stages<'a>(jobs: &[Job], due: &'a [Job], is_rest: bool) -> (Vec<Job>, &'a [Job]) {
    let (beside, then) =
        due.split_at(due.iter().take_while(|job| is_rest && !job.part.starts_broker()).count());
    let build = jobs.iter().filter(|job| job.part.name == BUILD && !(is_rest && then.is_empty()));
    (build.chain(beside).copied().collect(), then)
}

/// A pass of the rest outlasts a change of the code, or else each fix would cost hours.
fn due_on_this_version(rest: &[Job], results: &Results) -> Vec<Job> {
    let is_due = |job: &&Job| results.valid_pass(job.part.name).is_none_or(|pass| pass.version != VERSION);
    rest.iter().filter(is_due).copied().collect()
}

fn summary_of_rest(rest: &[Job], results: &Results) -> Summary {
    let names = due_on_this_version(rest, results).into_iter().map(|job| job.part.name);
    let (failed, left): (Vec<_>, Vec<_>) = names.partition(|name| results.open_failure(name).is_some());
    let passed = rest.len() - failed.len() - left.len();
    let line = format!(
        "release --rest: {passed} passed, {} still to run, {} failed {}",
        left.len(),
        failed.len(),
        failed.join(" ")
    );
    Summary { line, passed, failed: rest.len() - passed }
}

/// Fails the release for each part of the rest that has never passed, or that has an open failure.
fn require_passes(summary: &mut Summary, rest: &[Job], results: &Results) {
    let lacking = rest.iter().filter(|job| results.valid_pass(job.part.name).is_none()).count();
    if lacking > 0 {
        summary.line =
            format!("{}. {lacking} other parts lack a pass: run `cargo xtask release --rest`", summary.line);
        summary.failed += lacking;
    }
}

/// A part that has not run counts as failed, and so does one whose failure could not be stored.
fn summary(jobs: &[Job], ended: &[(&str, bool)], results: &Results, sources: &Sources) -> Summary {
    let failed: Vec<&str> =
        ended.iter().filter(|(_, has_passed)| !has_passed).map(|(name, _)| *name).collect();
    let has_passed = |job: &&Job| match job.part.name {
        name @ (BUILD | ADVISORIES) => ended.contains(&(name, true)) && results.open_failure(name).is_none(),
        name => !failed.contains(&name) && results.has_passed(job, sources),
    };
    let passed = jobs.iter().filter(has_passed).count();
    let left = jobs.iter().filter(|job| !has_passed(job) && !failed.contains(&job.part.name)).count();
    let line = match (&failed[..], left) {
        ([], 0) => format!("release: all {passed} parts have passed"),
        ([], left) => format!("release: {passed} passed, {left} still to run; the same command continues"),
        (_, left) => format!("release: {passed} passed, {left} still to run, failed: {}", failed.join(" ")),
    };
    Summary { line, passed, failed: left + failed.len() }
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
        selected(&options).unwrap()
    }

    fn all_passed(test: &str, sources: &Sources) -> Results {
        let results = Results::empty(test);
        for job in jobs(&[]) {
            let record = Record {
                size: job.size(),
                sources: sources.clone(),
                ..Record::new(job.part.name, Outcome::Passed)
            };
            results.put(record).unwrap();
        }
        results
    }

    #[test]
    fn a_document_discards_only_the_results_that_it_can_affect() {
        let (jobs, before) = (jobs(&[]), Sources::default());
        let results = all_passed("test-release-due", &before);
        let again =
            |sources| due(&jobs, &[], &results, &sources).iter().map(|job| job.part.name).collect::<Vec<_>>();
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
        let with_another = [always[0], always[1], ("flink", false)];
        assert_eq!(summary(&jobs, &with_another, &results, &sources).failed, 1);
        results.put(Record::new("power", Outcome::Failed)).unwrap();
        let cut_short = summary(&jobs, &always, &results, &sources);
        assert!(cut_short.failed == 1 && cut_short.line.contains("1 still to run"), "{cut_short:?}");
    }

    #[test]
    fn only_the_rest_can_do_without_the_build() {
        let names = |jobs: &[Job]| jobs.iter().map(|job| job.part.name).collect::<Vec<_>>().join(" ");
        for (due, is_rest, expected) in [
            ("model flink fuzz", true, ["dist model", "flink fuzz"]),
            ("model fuzz", true, ["model fuzz", ""]),
            ("model", false, ["dist", "model"]),
            ("", false, ["dist", ""]),
        ] {
            let due = selection::named(&Vec::from_iter(due.split_whitespace().map(String::from))).unwrap();
            let (first, then) = stages(&jobs(&[]), &due, is_rest);
            assert_eq!([names(&first), names(then)], expected);
        }
    }

    #[test]
    fn the_advisories_are_left_out_only_on_request() {
        let has_advisories = |flags| jobs(flags).iter().any(|job| job.part.name == ADVISORIES);
        assert_eq!([&[][..], &["--without-advisories"]].map(has_advisories), [true, false]);
    }

    #[test]
    fn the_rest_is_due_on_each_version_and_blocks_a_release_without_a_valid_pass() {
        let results = Results::empty("test-release-rest");
        let rest = selection::named(&["fuzz".into()]).unwrap();
        let due_and_blocking = || {
            let mut summary = Summary { line: String::new(), passed: 1, failed: 0 };
            require_passes(&mut summary, &rest, &results);
            (summary_of_rest(&rest, &results).failed, summary.failed)
        };
        assert_eq!(due_and_blocking(), (1, 1));
        results.put(Record { version: "0.0.1".into(), ..Record::new("fuzz", Outcome::Passed) }).unwrap();
        assert_eq!(due_and_blocking(), (1, 0));
        results.put(Record::new("fuzz", Outcome::Failed)).unwrap();
        assert_eq!(due_and_blocking(), (1, 1));
        results.put(Record::new("fuzz", Outcome::Passed)).unwrap();
        assert_eq!(due_and_blocking(), (0, 0));
    }

    #[test]
    fn a_noted_run_of_ci_counts_but_settles_no_failure() {
        let notes = Results::empty("test-release-notes");
        notes.put(Record::new(CI, Outcome::Passed)).unwrap();
        let results = Results::empty("test-release-adopt");
        for counts in [true, false] {
            adopt_ci(&notes, &jobs(&[]), &results, &Sources::default()).unwrap();
            assert_eq!(results.valid_pass(CI).is_some(), counts);
            results.put(Record::new(CI, Outcome::Failed)).unwrap();
        }
    }
}
