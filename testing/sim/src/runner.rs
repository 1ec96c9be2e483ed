//! Runs seeds and identifies the one that fails.

use std::cell::Cell;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::Path;

use crate::scenarios::{Scenario, Summary};
use crate::trace::Trace;

/// One run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Run {
    /// The scenario.
    pub scenario: Scenario,
    /// The seed.
    pub seed: u64,
}

thread_local! {
    static PLAYING: Cell<Option<Run>> = const { Cell::new(None) };
}

impl Run {
    /// The command that replays this run with a trace.
    pub fn command(self) -> String {
        format!("cargo xtask sim --seed {} --scenario {} --trace", self.seed, self.scenario.name())
    }

    /// Runs once. Panics if a check fails.
    pub fn play(self, prints: bool) -> Summary {
        PLAYING.set(Some(self));
        let summary = self.scenario.run(self.seed, Trace::new(prints));
        PLAYING.set(None);
        summary
    }

    /// Runs twice. Panics if a check fails or the two runs differ (S1).
    pub fn play_twice(self) -> Summary {
        let first = self.play(false);
        let second = self.play(false);
        PLAYING.set(Some(self));
        assert_eq!(first, second, "S1: the same seed gave a different trace");
        PLAYING.set(None);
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

/// This thread's current run.
pub fn playing() -> Option<Run> {
    PLAYING.get()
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
