//! Runs seeds and identifies the one that fails.

use std::cell::RefCell;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::Path;
use std::rc::Rc;

use crate::cut::Cut;
use crate::scenarios::{Scenario, Summary};
use crate::trace::{Notebook, Trace};

/// One run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Run {
    /// The scenario.
    pub scenario: Scenario,
    /// The seed.
    pub seed: u64,
}

thread_local! {
    static PLAYING: RefCell<Option<(Run, Rc<Notebook>)>> = const { RefCell::new(None) };
}

impl Run {
    /// The command that replays this run with a trace.
    pub fn command(self) -> String {
        format!("cargo xtask sim {} --trace", self.arguments(&Cut::default()).join(" "))
    }

    /// The arguments that select a cut of this run.
    pub fn arguments(self, cut: &Cut) -> Vec<String> {
        let own = ["--seed", &self.seed.to_string(), "--scenario", self.scenario.name()].map(str::to_owned);
        own.into_iter().chain(cut.arguments()).collect()
    }

    /// Runs once. Panics if a check fails.
    pub fn play(self, prints: bool) -> Summary {
        self.play_with(Trace::new(prints))
    }

    /// [`Self::play`] with a trace, which may cut the run down.
    pub fn play_with(self, trace: Trace) -> Summary {
        PLAYING.set(Some((self, trace.notebook())));
        self.scenario.run(self.seed, trace)
    }

    /// Runs twice. Panics if a check fails or the two runs differ (S1).
    pub fn play_twice(self) -> Summary {
        let first = self.play(false);
        let second = self.play(false);
        assert_eq!(first, second, "S1: the same seed gave a different trace");
        first
    }

    /// Whether the run passes. With `panic = "abort"` a failure ends the process instead.
    pub fn passes(self) -> bool {
        catch_unwind(AssertUnwindSafe(|| self.play_twice())).is_ok()
    }

    /// [`Self::passes`] without the second run.
    pub fn passes_once(self) -> bool {
        catch_unwind(AssertUnwindSafe(|| self.play(false))).is_ok()
    }
}

/// This thread's latest run.
pub fn playing() -> Option<Run> {
    PLAYING.with_borrow(|playing| playing.as_ref().map(|(run, _)| *run))
}

/// The notebook of that run.
pub fn notebook() -> Option<Rc<Notebook>> {
    PLAYING.with_borrow(|playing| playing.as_ref().map(|(_, notebook)| Rc::clone(notebook)))
}

/// What stays the same in a failure's message when the run is cut down: its first words, without numbers.
pub fn kind_of_failure(message: &str) -> String {
    message.split([':', '\n']).next().unwrap_or_default().replace(|it: char| it.is_ascii_digit(), "")
}

/// Reads the saved regression runs from the files in `directory`. Each line has a scenario and a seed, and
/// `#` starts a comment. Errors: an unreadable file or a malformed line.
pub fn saved(directory: &Path) -> Result<Vec<Run>, String> {
    let unreadable = |error: std::io::Error| format!("{}: {error}", directory.display());
    let mut files = Vec::new();
    // allow(disk): the seeds are files of the repository, not of the simulated world.
    for entry in std::fs::read_dir(directory).map_err(unreadable)? {
        files.push(entry.map_err(unreadable)?.path());
    }
    files.retain(|path| path.extension().is_some_and(|extension| extension == "txt"));
    files.sort();
    let mut runs = Vec::new();
    for path in files {
        // allow(disk): as above.
        let text = std::fs::read_to_string(&path).map_err(unreadable)?;
        for line in text.lines() {
            let words = line.split('#').next().unwrap_or_default();
            if !words.trim().is_empty() {
                let run = parse(words)
                    .ok_or_else(|| format!("{}: expected a scenario and a seed: {line}", path.display()))?;
                runs.push(run);
            }
        }
    }
    Ok(runs)
}

fn parse(words: &str) -> Option<Run> {
    let (scenario, seed) = words.trim().split_once(' ')?;
    Some(Run { scenario: Scenario::from_name(scenario)?, seed: seed.trim().parse().ok()? })
}
