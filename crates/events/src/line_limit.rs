//! How many log lines one kind of event may write.

use alloc::vec::Vec;

use fencepost_types::Nanos;

/// The length of a window.
const WINDOW_MS: i64 = 10_000;
/// The most lines about one subject in a window.
const LINES_PER_SUBJECT_MAX: usize = 10;
/// The most lines in a window.
const LINES_MAX: usize = 100;

/// The rate limit of one kind of event, per subject and in all.
#[derive(Debug, Default)]
pub struct LineLimit {
    window_end: Nanos,
    /// The hash of the subject of each line in this window.
    lines: Vec<u64>,
    suppressed: u64,
    reported: u64,
}

impl LineLimit {
    /// Whether a line about the subject with this hash may be logged. If so, returns the number of lines that were
    /// suppressed since the last one.
    pub fn allow(&mut self, now: Nanos, subject_hash: u64) -> Option<u64> {
        if now >= self.window_end {
            self.window_end = now.plus_ms(WINDOW_MS);
            self.lines.clear();
        }
        if self.lines.len() >= LINES_MAX
            || self.lines.iter().filter(|hash| **hash == subject_hash).count() >= LINES_PER_SUBJECT_MAX
        {
            self.suppressed += 1;
            return None;
        }
        self.lines.push(subject_hash);
        Some(self.suppressed - core::mem::replace(&mut self.reported, self.suppressed))
    }

    /// The number of lines that were ever suppressed.
    pub fn suppressed(&self) -> u64 {
        self.suppressed
    }
}
