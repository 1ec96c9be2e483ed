//! How many log lines one kind of event may write.

use alloc::vec::Vec;

use fencepost_types::Nanos;

use crate::kind::Kind;

/// The length of a window.
const WINDOW_MS: i64 = 10_000;
/// The most lines about one subject in a window.
const LINES_PER_SUBJECT_MAX: usize = 10;
/// The most lines in a window.
const LINES_MAX: usize = 100;
/// The same for the kinds of which one outage causes many, and whose lines are the only lasting record.
const INCIDENT_LINES_MAX: usize = 1_000;

/// The most lines of `kind` in a window: about one subject, and in all.
fn limits(kind: Kind) -> (usize, usize) {
    use Kind::*;
    if matches!(kind, TxnHangingDetected | TxnHangingUnproven | TxnHealed | AdminAbort) {
        // One transaction has an event for each of its partitions.
        (INCIDENT_LINES_MAX, INCIDENT_LINES_MAX)
    } else if matches!(kind, TxnTimeoutAbort | ProducerEpochBumped | ProducerFenced | AdminFence) {
        (LINES_PER_SUBJECT_MAX, INCIDENT_LINES_MAX)
    } else {
        (LINES_PER_SUBJECT_MAX, LINES_MAX)
    }
}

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
    pub fn allow(&mut self, now: Nanos, kind: Kind, subject_hash: u64) -> Option<u64> {
        let (per_subject, in_all) = limits(kind);
        if now >= self.window_end {
            self.window_end = now.plus_ms(WINDOW_MS);
            self.lines.clear();
        }
        if self.lines.len() >= in_all
            || self.lines.iter().filter(|hash| **hash == subject_hash).count() >= per_subject
        {
            self.suppressed += 1;
            return None;
        }
        self.lines.push(subject_hash);
        Some(self.suppressed - core::mem::replace(&mut self.reported, self.suppressed))
    }

    /// When the current window ends. A subject that was refused stays refused until then.
    pub fn window_end(&self) -> Nanos {
        self.window_end
    }

    /// Whether every subject is refused until the window ends.
    pub fn is_full(&self, kind: Kind) -> bool {
        self.lines.len() >= limits(kind).1
    }

    /// Counts lines that the caller has suppressed without asking.
    pub fn add_suppressed(&mut self, count: u64) {
        self.suppressed += count;
    }

    /// The number of lines that were ever suppressed.
    pub fn suppressed(&self) -> u64 {
        self.suppressed
    }
}
