//! The reports of the nightly run and of the release check, made from their results.

use std::fmt::Write;

use super::parts::{Job, PARTS, Part};
use super::results::{Outcome, Record, Results};
use crate::sources::Sources;

const NIGHTLY: &str = "\
# Nightly results

`cargo xtask nightly` runs the long tests that `cargo xtask ci` leaves out, and writes this page. Each row shows the latest run of one
part, so rows may come from different commits. `cargo xtask nightly --list` describes the parts.

The figures are the closing lines of the part's log. Dates are in UTC. `cargo xtask nightly PART --seed SEED` makes the same random
choices again.
";
const COLUMNS: &str = "
| Part | Result | Figures | Command | Duration | Date | Commit | Executable | Seed |
|---|---|---|---|---|---|---|---|---|
";
/// What the page of a release says if it was made without that check.
pub const WITHOUT_ADVISORIES: &str = "\n**The dependencies were not checked for security advisories.**\n";
const FIGURES_WORDS_MAX: usize = 60;

/// The latest result of each nightly part.
pub fn nightly(results: &Results) -> String {
    let rows = PARTS.iter().map(|part| (part, results.get(part.name)));
    let shown = rows.filter(|(part, record)| part.is_nightly() || record.is_some());
    format!(
        "{NIGHTLY}{COLUMNS}{}",
        shown.map(|(part, record)| row(part, record.as_ref())).collect::<String>()
    )
}

/// The results that count for `sources`, and what is known of the parts that a release leaves to the nightly run.
pub fn release(jobs: &[Job], results: &Results, sources: &Sources, is_without_advisories: bool) -> String {
    let mut page = format!(
        "# The checks of {}\n\n`cargo xtask release` has written this page for commit {}. {}\n\n\
         The column Executable has the beginning of the SHA-256 of the broker that a part was given. `ci` builds one of its own, with \
         debug assertions. A row with another commit or executable comes from sources that differ only in documents.\n",
        env!("CARGO_PKG_VERSION"),
        sources.name(),
        fingerprint(sources),
    );
    if is_without_advisories {
        page += WITHOUT_ADVISORIES;
    }
    page += COLUMNS;
    for job in jobs {
        let is_current = |record: &Record| match record.outcome {
            Outcome::Passed => record.covers(job, sources),
            Outcome::Failed | Outcome::TimedOut => record.sources.code == sources.code,
        };
        page += &row(job.part, results.get(job.part.name).filter(is_current).as_ref());
    }
    page += "\n## Left to the nightly run\n\n| Part | Last passed on this machine |\n|---|---|\n";
    let nightly = Results::named(super::NAME);
    for part in
        PARTS.iter().filter(|part| part.is_nightly() && jobs.iter().all(|job| job.part.name != part.name))
    {
        let passed = nightly.get(part.name).and_then(|record| record.last_passed);
        let _ =
            writeln!(page, "| {} | {} |", part.name, passed.map_or("never".into(), |sources| sources.name()));
    }
    page
}

/// The sentence by which the page of a release names its sources.
pub fn fingerprint(sources: &Sources) -> String {
    format!("Its code has the hash `{}`, and its documents `{}`.", sources.code, sources.documents)
}

/// An outcome in words.
pub fn word(outcome: Outcome) -> &'static str {
    match outcome {
        Outcome::Passed => "passed",
        Outcome::Failed => "FAILED",
        Outcome::TimedOut => "TIMED OUT",
    }
}

fn row(part: &Part, record: Option<&Record>) -> String {
    let Some(Record { outcome, figures, command, seconds, began, sources, executable, seed, .. }) = record
    else {
        return format!("| {} | not run | | | | | | | |\n", part.name);
    };
    let executable = executable.as_deref().unwrap_or_default();
    let (name, result, commit) = (part.name, word(*outcome), sources.name());
    format!(
        "| {name} | {result} | {figures} | `{command}` | {seconds} s | {began:.10} | {commit} | {executable:.12} | {seed} |\n"
    )
}

/// The summary at the end of a log as a table cell, without local paths.
pub fn figures(log: &str) -> String {
    let mut lines = log.lines().rev().filter(|line| !line.is_empty() && !line.starts_with([' ', '|']));
    let last = lines.next().unwrap_or_default();
    // Interop's summary only counts checks. The line before it has the figures of the last check.
    let text = match last.strip_prefix("interop: ").and_then(|rest| rest.split_once(": ")?.1.rsplit_once(';'))
    {
        Some((checks, _duration)) => format!("{checks}. Last: {}", lines.next().unwrap_or_default()),
        // The line before it gives the age of a local advisory database.
        None if last.starts_with("check: ") => {
            let note = lines.find(|line| line.starts_with("advisories: "));
            note.map_or(last.to_owned(), |note| format!("{last}; {note}"))
        }
        None => last.to_owned(),
    };
    let words = text.split_whitespace().map(|word| if word.matches('/').count() > 1 { "…" } else { word });
    words.take(FIGURES_WORDS_MAX).collect::<Vec<_>>().join(" ").replace('|', "\\|")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_release_shows_only_the_results_of_its_sources() {
        let results = Results::empty("test-page");
        let sources =
            |code: &str| Sources { commit: "0123456789".into(), code: code.into(), ..Sources::default() };
        let mut jobs = Vec::new();
        for (name, outcome, code) in [
            ("matrix", Outcome::Passed, "new"),
            ("api", Outcome::Failed, "new"),
            ("ci", Outcome::Passed, "old"),
        ] {
            let (command, began) = ("task".into(), "2026-01-02T03:04:05Z".into());
            let executable = (name == "matrix").then(|| "a".repeat(64));
            let record =
                Record { outcome, command, began, executable, sources: sources(code), ..Record::default() };
            results.put(name, record).unwrap();
            jobs.push(Job { part: super::super::parts::find(name).unwrap(), effort: 1.0 });
        }
        let page = release(&jobs, &results, &sources("new"), true);
        for line in [
            "| matrix | passed |  | `task` | 0 s | 2026-01-02 | 01234567 | aaaaaaaaaaaa | 0 |",
            "| api | FAILED |  | `task` | 0 s | 2026-01-02 | 01234567 |  | 0 |",
            "| ci | not run |",
            "not checked for security advisories",
            "| fuzz | ",
        ] {
            assert!(page.contains(line), "{line} is not in {page}");
        }
        assert!(
            nightly(&results).contains("| ci | passed |") && nightly(&results).contains("| fuzz | not run |")
        );
    }

    // Figures neither break the table nor name a local path.
    #[test]
    fn figures_fit_a_cell() {
        assert_eq!(figures("x\nsim: a|b in /srv/data\n"), "sim: a\\|b in …");
        let log = "OK 5 rounds\ninterop: crash against Fencepost: 3 of 3 checks passed; 8 s\n";
        assert_eq!(figures(log), "3 of 3 checks passed. Last: OK 5 rounds");
    }
}
