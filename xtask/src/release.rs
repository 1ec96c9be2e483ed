//! `cargo xtask release`: builds the shipped executable once, and runs the parts that guard users on it.
//!
//! It works on a copy of the tree, so that work can go on. The same command continues an interrupted run.

mod record;
mod selection;

use std::collections::BTreeSet;
use std::num::NonZeroUsize;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use clap::Args;

use crate::nightly::parts::{CI, Job};
use crate::nightly::results::{Outcome, Record, Results};
use crate::nightly::runner::{self, Runner};
use crate::nightly::{self, page};
use crate::sources::{OPEN_FAILURES, Sources};
use crate::summary::{Counts, Summary};
use crate::{check, reports, seed, tools, workspace};
pub use record::last_release;
use selection::{ADVISORIES, BUILD};

const NAME: &str = "release";

/// How to run.
#[derive(Args, Debug)]
pub struct Release {
    /// Run only these of the parts for now (see --list).
    names: Vec<String>,
    /// Run most other nightly parts instead, in a short form. A release does not need this. A failure stops no other part.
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

/// Runs the parts that have not passed on these sources. If all have, and no other part has an open failure, it records the release.
pub fn run(options: &Release) -> Result<Summary> {
    let jobs = selected(options)?;
    if options.list {
        return Ok(nightly::list(NAME, &jobs));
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
    let open = || if given.is_some() { Results::private(name) } else { Results::shared(name) };
    let results = open()?;
    adopt_ci(&Results::private(CI)?, &jobs, &results, &sources)?;
    let caveat = caveat(options)?;
    let text = || page::release(&jobs, &results, &sources, &caveat);
    let due = due(&jobs, &named, &results, &sources);
    let build = selection::named(&[BUILD.into()])?.pop().filter(|_| given.is_none());
    let (first, then) = stages(build, &due, options.rest);
    let blocking = failing_outside(&jobs, &results, options);
    if !blocking.is_empty() {
        println!("release: these parts have an open failure, and must pass too: {}", blocking.join(" "));
    }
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

    // A nightly run may have found a failure meanwhile.
    let results = open()?;
    if given.is_none() && !results.open_failures().is_empty() {
        println!("release: the open failures are in {OPEN_FAILURES}");
    }
    let summary = summary(&jobs, &ended, &results, &sources);
    let summary = blocked(summary, &failing_outside(&jobs, &results, options));
    if summary.failed == 0 && given.is_none() && !options.rest {
        record::write(&executable, &sources, &text())?;
    }
    Ok(summary)
}

/// Lets a later release check count a run of `ci` that has passed on `sources`, unless they have changed meanwhile.
pub fn note_ci(sources: Sources, passed: usize, took: Duration) -> Result<()> {
    let now = Sources::current()?;
    ensure!(now.code == sources.code && now.pages == sources.pages, "the tree has changed during the run");
    let record = Record {
        command: CI.into(),
        counts: Some(Counts { passed, failed: 0 }),
        seconds: took.as_secs(),
        began: runner::now()?,
        sources,
        ..Record::new(CI, Outcome::Passed)
    };
    // The note stays below the build directory, because `ci` must not change a committed file.
    Results::private(CI)?.put(record)
}

/// Counts the run that [`note_ci`] has noted. A failure of `ci` in the release check must be repeated there.
fn adopt_ci(notes: &Results, jobs: &[Job], results: &Results, sources: &Sources) -> Result<()> {
    let is_news = |job: &Job| notes.has_passed(job, sources) && !results.has_passed(job, sources);
    match notes.valid_pass(CI) {
        Some(pass) if jobs.iter().any(is_news) && !results.is_failing(CI) => results.put(pass),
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
    let jobs = if options.rest { selection::rest()? } else { selection::check()? };
    Ok(jobs.into_iter().filter(|job| !is_left_out(job.part.name)).collect())
}

/// The jobs to run after the build.
fn due(jobs: &[Job], named: &[Job], results: &Results, sources: &Sources) -> Vec<Job> {
    let always = jobs.iter().filter(|job| job.part.name == ADVISORIES);
    let wanted = if named.is_empty() { jobs } else { named };
    let is_due =
        |job: &&Job| !matches!(job.part.name, BUILD | ADVISORIES) && !results.has_passed(job, sources);
    let due: Vec<Job> = always.chain(wanted.iter().filter(is_due)).copied().collect();
    let runs_anyway = |job: &&Job| {
        job.part.repeats_pages
            && !results.is_failing(job.part.name)
            && due.iter().any(|whole| job.part.within == Some(whole.part.name))
    };
    due.iter().filter(|job| !runs_anyway(job)).copied().collect()
}

/// Divides the work into the build with the jobs beside it, and the jobs that wait for the executable.
///
/// The build uses one core for most of its time. So the first jobs of the rest run beside it if they start no broker, and if none
/// of them does, there is no build.
fn stages(build: Option<Job>, due: &[Job], is_rest: bool) -> (Vec<Job>, &[Job]) {
    let (beside, then) =
        due.split_at(due.iter().take_while(|job| is_rest && !job.part.starts_broker()).count());
    let build = build.filter(|_| !(is_rest && then.is_empty()));
    (build.iter().chain(beside).copied().collect(), then)
}

/// The parts that block a release although the check does not run them.
///
/// The advisories fail wherever their database is out of reach, which is what `--without-advisories` is for.
fn failing_outside(jobs: &[Job], results: &Results, options: &Release) -> Vec<String> {
    let is_excused = |part: &str| options.rest || (part == ADVISORIES && options.without_advisories);
    let is_outside = |part: &String| jobs.iter().all(|job| job.part.name != part) && !is_excused(part);
    let parts = results.open_failures().into_iter().map(|failure| failure.part);
    BTreeSet::from_iter(parts.filter(is_outside)).into_iter().collect()
}

fn blocked(mut summary: Summary, failing: &[String]) -> Summary {
    if !failing.is_empty() {
        summary.line += &format!(". Open failures block it: run `cargo xtask release {}`", failing.join(" "));
        summary.failed += failing.len();
    }
    summary
}

/// A part that has not run counts as failed, and so does one whose failure could not be stored.
fn summary(jobs: &[Job], ended: &[(&str, bool)], results: &Results, sources: &Sources) -> Summary {
    let failed: Vec<&str> =
        ended.iter().filter(|(_, has_passed)| !has_passed).map(|(name, _)| *name).collect();
    let has_passed = |job: &&Job| match job.part.name {
        name @ (BUILD | ADVISORIES) => ended.contains(&(name, true)) && !results.is_failing(name),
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

    fn options(flags: &[&str]) -> Release {
        let crate::Task::Release(options) = crate::Task::parse_from([&["xtask", NAME], flags].concat())
        else {
            panic!()
        };
        options
    }

    fn jobs(flags: &[&str]) -> Vec<Job> {
        selected(&options(flags)).unwrap()
    }

    fn names(jobs: &[Job]) -> String {
        jobs.iter().map(|job| job.part.name).collect::<Vec<_>>().join(" ")
    }

    fn pass(results: &Results, job: &Job, sources: &Sources) {
        let record = Record::new(job.part.name, Outcome::Passed);
        results.put(Record { size: job.size(), sources: sources.clone(), ..record }).unwrap();
    }

    /// The results of a first run in which every part has passed.
    fn all_passed(test: &str, sources: &Sources) -> Results {
        let results = Results::empty(test);
        for job in due(&jobs(&[]), &[], &results, sources) {
            pass(&results, &job, sources);
        }
        results
    }

    fn with_page(page: &str) -> Sources {
        Sources { pages: [(page.into(), "corrected".into())].into(), ..Sources::default() }
    }

    #[test]
    fn a_document_repeats_only_the_parts_that_read_it() {
        let results = all_passed("test-release-due", &Sources::default());
        let again = |sources| names(&due(&jobs(&[]), &[], &results, &sources));
        assert_eq!(again(Sources { commit: "later".into(), ..Sources::default() }), ADVISORIES);
        for (page, expected) in [
            ("CHANGELOG.md", ""),
            ("README.md", " docs"),
            ("docs/design/storage.md", " covers"),
            ("docs/cluster.md", " covers docs page-tests released-docs packages"),
            ("examples/debezium.md", " backup-page"),
        ] {
            assert_eq!(again(with_page(page)), format!("advisories links{expected}"), "{page}");
        }
    }

    #[test]
    fn a_change_of_the_code_repeats_every_test_once() {
        let results = all_passed("test-release-code", &Sources::default());
        let mut expected = jobs(&[]);
        expected.retain(|job| job.part.name != BUILD && !job.part.repeats_pages);
        let sources = Sources { code: "other".into(), ..Sources::default() };
        assert_eq!(names(&due(&jobs(&[]), &[], &results, &sources)), names(&expected));
    }

    #[test]
    fn a_failure_in_the_tests_of_a_page_needs_their_own_pass() {
        let results = all_passed("test-release-page-failure", &Sources::default());
        results.put(Record::new("links", Outcome::Failed)).unwrap();
        for code in ["", "other"] {
            let sources = Sources { code: code.into(), ..Sources::default() };
            assert!(names(&due(&jobs(&[]), &[], &results, &sources)).contains("links"), "{code}");
        }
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
        for (due, is_rest, expected) in [
            ("model flink fuzz", true, ["dist model", "flink fuzz"]),
            ("model fuzz", true, ["model fuzz", ""]),
            ("model", false, ["dist", "model"]),
            ("", false, ["dist", ""]),
        ] {
            let due = selection::named(&Vec::from_iter(due.split_whitespace().map(String::from))).unwrap();
            let (first, then) = stages(Some(jobs(&[])[0]), &due, is_rest);
            assert_eq!([names(&first), names(then)], expected);
        }
    }

    #[test]
    fn the_advisories_are_left_out_only_on_request() {
        let has_advisories = |flags| jobs(flags).iter().any(|job| job.part.name == ADVISORIES);
        assert_eq!([&[][..], &["--without-advisories"]].map(has_advisories), [true, false]);
    }

    #[test]
    fn another_part_blocks_a_release_only_with_an_open_failure() {
        let sources = Sources::default();
        let results = all_passed("test-release-blocked", &sources);
        let failed = |flags| {
            let summary = summary(&jobs(flags), &[(BUILD, true), (ADVISORIES, true)], &results, &sources);
            blocked(summary, &failing_outside(&jobs(flags), &results, &options(flags))).failed
        };
        assert_eq!(failed(&[]), 0);
        for part in ["fuzz", "arm64", "mutate-changed", "a part that is gone", ADVISORIES] {
            results.put(Record::new(part, Outcome::Failed)).unwrap();
            assert_eq!(
                [&[][..], &["--without-advisories"]].map(failed),
                [1, usize::from(part != ADVISORIES)]
            );
            results.put(Record::new(part, Outcome::Passed)).unwrap();
            assert_eq!(failed(&[]), 0);
        }
    }

    #[test]
    fn a_run_of_ci_after_a_correction_counts_for_the_tests_of_the_page() {
        let results = all_passed("test-release-corrected", &Sources::default());
        let (notes, sources) = (Results::empty("test-release-corrected-notes"), with_page("docs/runbook.md"));
        notes.put(Record { sources: sources.clone(), ..Record::new(CI, Outcome::Passed) }).unwrap();
        adopt_ci(&notes, &jobs(&[]), &results, &sources).unwrap();
        assert_eq!(names(&due(&jobs(&[]), &[], &results, &sources)), "advisories released-docs packages");
    }

    #[test]
    fn a_noted_run_of_ci_counts_but_closes_no_failure() {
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
