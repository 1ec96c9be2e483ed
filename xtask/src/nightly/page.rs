//! The nightly report: the latest result of each part. The page is also the only place where results are stored.

use std::fmt;
use std::time::Duration;

use super::parts::{PARTS, Part};

const HEAD: &str = "\
# Nightly results

`cargo xtask nightly` runs the long tests that `cargo xtask ci` leaves out, and writes this page. Each row shows the latest run of one
part, so rows may come from different commits. `cargo xtask nightly --list` describes the parts.

Effort 1 is the full size; a lower effort means fewer rounds, seeds or cases. Parts marked \"fixed\" always run in full. The figures are
the closing lines of the part's log. Dates are in UTC. `cargo xtask nightly PART --seed SEED` makes the same random choices again.

| Part | Result | Figures | Effort | Duration | Date | Commit | Seed |
|---|---|---|---|---|---|---|---|
";
const FIGURES_WORDS_MAX: usize = 60;

/// One run of one part.
pub struct Row<'a> {
    /// The part that ran.
    pub part: &'a Part,
    /// Whether it passed; `None` if it ran out of time.
    pub passed: Option<bool>,
    /// From [`figures`].
    pub figures: String,
    /// The effort factor of the run.
    pub effort: f64,
    /// Wall-clock time.
    pub duration: Duration,
    /// The day it started.
    pub date: String,
    /// The commit that it tested.
    pub commit: String,
    /// The seed of the run.
    pub seed: u32,
}

impl fmt::Display for Row<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Row { part, passed, figures, effort, duration, date, commit, seed } = self;
        let result = match passed {
            Some(true) => "passed",
            Some(false) => "**failed**",
            None => "**timed out**",
        };
        let effort = part.size(*effort).map_or("fixed".into(), |size| format!("{effort} (`{size}`)"));
        let (name, seconds) = (part.name, duration.as_secs());
        write!(f, "| {name} | {result} | {figures} | {effort} | {seconds} s | {date} | {commit} | {seed} |")
    }
}

/// The page with one row replaced. Other rows are kept, and a part without a row is shown as never run.
pub fn updated(page: &str, row: &Row<'_>) -> String {
    let known = format!("{row}\n{page}");
    let line = |part: &Part| match row_of(&known, part) {
        Some(line) => format!("{line}\n"),
        None if part.within.is_some() => String::new(),
        None => format!("| {} | never run | | | | | | |\n", part.name),
    };
    HEAD.to_owned() + &PARTS.iter().map(line).collect::<String>()
}

/// Whether the page says that `part` has passed at `commit`, with at least this effort.
pub fn has_passed(page: &str, part: &Part, commit: &str, effort: f64) -> bool {
    let cells: Vec<&str> = row_of(page, part).unwrap_or_default().split(" | ").collect();
    let [_name, "passed", .., shown_effort, _duration, _date, tested, _seed] = cells[..] else {
        return false;
    };
    let number = shown_effort.split(' ').next().and_then(|number| number.parse::<f64>().ok());
    tested == commit && (part.size(effort).is_none() || number.is_some_and(|number| number >= effort))
}

fn row_of<'a>(page: &'a str, part: &Part) -> Option<&'a str> {
    page.lines().find(|line| line.starts_with(&format!("| {} |", part.name)))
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

    fn row(name: &str, passed: Option<bool>, commit: &str) -> Row<'static> {
        let part = PARTS.iter().find(|part| part.name == name).unwrap();
        let (figures, date, commit) = ("7 of 7".into(), "2026-01-02".into(), commit.into());
        Row { part, passed, figures, effort: 0.5, duration: Duration::from_secs(9), date, commit, seed: 4 }
    }

    // A run replaces its own row and no other.
    #[test]
    fn a_partial_run_keeps_the_other_rows() {
        let runs =
            [row("sim", Some(true), "aaa"), row("matrix", None, "bbb"), row("sim", Some(false), "ccc")];
        let page = runs.iter().fold(String::new(), |page, row| updated(&page, row));
        assert!(
            page.contains(
                "| sim | **failed** | 7 of 7 | 0.5 (`--seeds 10000`) | 9 s | 2026-01-02 | ccc | 4 |"
            )
        );
        assert!(page.contains("| matrix | **timed out** | 7 of 7 | fixed | 9 s | 2026-01-02 | bbb | 4 |"));
        assert!(!page.contains("aaa"));
        assert_eq!(
            page.matches("never run").count(),
            PARTS.iter().filter(|part| part.within.is_none()).count() - 2
        );
    }

    // A resumed run repeats whatever has failed, never ran, ran at another commit or was smaller.
    #[test]
    fn only_an_equal_pass_is_believed() {
        let rows = [
            row("sim", Some(true), "aaa"),
            row("matrix", Some(true), "aaa"),
            row("fuzz", Some(false), "aaa"),
            row("crash", None, "aaa"),
        ];
        let page = rows.iter().fold(String::new(), |page, row| updated(&page, row));
        let passed = |commit, effort| {
            let believed = PARTS.iter().filter(|part| has_passed(&page, part, commit, effort));
            believed.map(|part| part.name).collect::<Vec<_>>()
        };
        assert_eq!([0.1, 0.5].map(|effort| passed("aaa", effort)), [["matrix", "sim"]; 2]);
        assert_eq!(passed("aaa", 1.0), ["matrix"]);
        assert!(passed("aaa, modified 1", 0.5).is_empty());
    }

    // Figures neither break the table nor name a local path.
    #[test]
    fn figures_fit_a_cell() {
        assert_eq!(figures("x\nsim: a|b in /srv/data\n"), "sim: a\\|b in …");
        let log = "OK 5 rounds\ninterop: crash against Fencepost: 3 of 3 checks passed; 8 s\n";
        assert_eq!(figures(log), "3 of 3 checks passed. Last: OK 5 rounds");
    }
}
