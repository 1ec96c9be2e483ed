//! The reports of the nightly run and of the release check, made from their results.

use super::parts::{Job, PARTS};
use super::results::{Outcome, Record, Results, VERSION};
use crate::sources::Sources;

const NIGHTLY: &str = "\
# Nightly results

`cargo xtask nightly` runs the long tests that `cargo xtask ci` leaves out, and writes this page. Each row shows the latest run of one
part, so rows may come from different commits. `cargo xtask nightly --list` describes the parts.

The column Tests counts a part's tests, seeds, mutations or steps. Dates are in UTC. `cargo xtask nightly PART --seed SEED` makes the same random
choices again.
";
const COLUMNS: &str = "
| Part | Result | Tests | Command | Duration | Date | Version | Commit | Executable | Seed |
|---|---|---|---|---|---|---|---|---|---|
";
/// What the page of a release says if it was made without that check.
pub const WITHOUT_ADVISORIES: &str = "\n**The dependencies were not checked for security advisories.**\n";

/// The latest result of each nightly part.
pub fn nightly(results: &Results) -> String {
    let rows = PARTS.iter().map(|part| (part, results.get(part.name)));
    let shown = rows.filter(|(part, record)| part.is_nightly() || record.is_some());
    let table: String = shown.map(|(part, record)| row(part.name, record.as_ref(), "not run")).collect();
    format!("{NIGHTLY}{COLUMNS}{table}{}", failures(results))
}

/// The results of `jobs` that count for `sources`, and the failed attempts.
pub fn release(jobs: &[Job], results: &Results, sources: &Sources, caveat: &str) -> String {
    let mut page = format!(
        "# The checks of {VERSION}\n\n`cargo xtask release` has written this table for commit {}.\n\n\
         The column Executable has the beginning of the SHA-256 of the broker that a part was given. `ci` builds one of its own, with \
         debug assertions. A row with another commit or executable comes from sources that differ only in documents that the part \
         does not read. The column Tests counts a part's tests, seeds, mutations or steps.\n{caveat}{COLUMNS}",
        sources.name(),
    );
    for job in jobs {
        let name = job.part.name;
        let failure = || results.get(name).filter(|record| record.outcome != Outcome::Passed);
        page += &match results.pass_for(job, sources) {
            Some(whole) if whole.part != name => row(name, None, &format!("passed in {}", whole.part)),
            pass => row(name, pass.or_else(failure).as_ref(), "not run"),
        };
    }
    page + &failures(results)
}

/// An outcome in words.
pub fn word(outcome: Outcome) -> &'static str {
    match outcome {
        Outcome::Passed => "passed",
        Outcome::Failed => "FAILED",
        Outcome::TimedOut => "TIMED OUT",
    }
}

/// The counts of a record in words.
pub fn tests(record: &Record) -> String {
    record
        .counts
        .map(|counts| format!("{} passed, {} failed", counts.passed, counts.failed))
        .unwrap_or_default()
}

fn failures(results: &Results) -> String {
    let rows: String = results.failures().iter().map(|record| row(&record.part, Some(record), "")).collect();
    let head = if rows.is_empty() { "\nNo attempt has failed on this version.\n" } else { COLUMNS };
    format!("\n## Failed attempts\n{head}{rows}")
}

fn row(name: &str, record: Option<&Record>, if_missing: &str) -> String {
    let Some(record) = record else { return format!("| {name} | {if_missing} | | | | | | | | |\n") };
    let Record { command, seconds, began, version, seed, .. } = record;
    format!(
        "| {name} | {} | {} | `{command}` | {seconds} s | {began:.10} | {version} | {} | {:.12} | {seed} |\n",
        word(record.outcome),
        tests(record),
        record.sources.name(),
        record.executable.as_deref().unwrap_or_default(),
    )
}

#[cfg(test)]
mod tests {
    use super::super::parts;
    use super::*;

    #[test]
    fn a_release_shows_the_results_of_its_sources_and_the_failed_attempts() {
        let results = Results::empty("test-page");
        let sources =
            |code: &str| Sources { commit: "0123456789".into(), code: code.into(), ..Sources::default() };
        for (name, outcome, code) in [
            ("matrix", Outcome::Failed, "old"),
            ("matrix", Outcome::Passed, "new"),
            ("ci", Outcome::Passed, "new"),
            ("model", Outcome::Passed, "old"),
        ] {
            let record = Record {
                command: "task".into(),
                began: "2026-01-02T03:04:05Z".into(),
                executable: Some("a".repeat(64)),
                sources: sources(code),
                seed: 7,
                ..Record::new(name, outcome)
            };
            results.put(record).unwrap();
        }
        let jobs = ["matrix", "links", "model"].map(|name| Job::new(parts::find(name).unwrap(), 1.0));
        let page = release(&jobs, &results, &sources("new"), WITHOUT_ADVISORIES);
        for line in [
            "| matrix | passed |",
            &format!(
                "| matrix | FAILED |  | `task` | 0 s | 2026-01-02 | {VERSION} | 01234567 | aaaaaaaaaaaa | 7 |"
            ),
            "| links | passed in ci |",
            "not checked for security advisories",
            "| model | not run |",
        ] {
            assert!(page.contains(line), "{line} is not in {page}");
        }
        assert!(
            nightly(&results).contains("| ci | passed |") && nightly(&results).contains("| fuzz | not run |")
        );
    }
}
