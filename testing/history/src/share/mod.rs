//! Judges what the consumers of share groups saw, against the history of the producers.
//!
//! | Finding | [`Kind`](crate::Kind) |
//! |---|---|
//! | A record was neither accepted nor rejected in the end, nor seen at its delivery limit | `Skipped` |
//! | It was delivered after a confirmed accept or reject, or had two holders at once | `Duplicate` |
//! | A read_committed group got it from an aborted or open transaction | `AbortedRead` |
//! | It was never sent, or not to that offset | `Phantom`, `ChangedOffset` |
//!
//! After a reset, the records from its offset on are owed again, and earlier ones must not come. A record that the log has lost is
//! not owed, but the next one at its offset is.

mod checks;
mod event;
mod loans;
mod setbacks;

pub use event::{Acknowledgement, ShareEntry, ShareEvent};

use crate::facts::Facts;
use crate::{Anomaly, Entry, Remedies};

/// Finds the anomalies of `shared`. Those of `history` itself are left to [`crate::judge`].
pub fn judge(history: &[Entry], shared: &[ShareEntry]) -> Vec<Anomaly> {
    let mut found = Vec::new();
    let queues = loans::queues_of(shared, &mut found);
    if found.is_empty() && !queues.is_empty() {
        let facts = Facts::of(history, &Remedies::default(), &mut Vec::new());
        queues.iter().for_each(|queue| checks::check(&facts, queue, &mut found));
    }
    found.sort_by_key(|anomaly| anomaly.kind);
    found
}

/// [`crate::parse`] for lines of both kinds.
pub fn parse(text: &str) -> Result<(Vec<Entry>, Vec<ShareEntry>), String> {
    #[derive(serde::Deserialize)]
    struct Line {
        op: String,
    }
    let (mut history, mut shared) = (Vec::new(), Vec::new());
    let mut add = |line| {
        if serde_json::from_str::<Line>(line)?.op.starts_with("share_") {
            serde_json::from_str(line).map(|entry| shared.push(entry))
        } else {
            serde_json::from_str(line).map(|entry| history.push(entry))
        }
    };
    for (number, line) in (1..).zip(text.lines()).filter(|(_, line)| !line.trim().is_empty()) {
        add(line).map_err(|error| format!("line {number}: {error}"))?;
    }
    Ok((history, shared))
}
