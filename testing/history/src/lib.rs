//! Judges a history: what the clients of a Kafka cluster asked, and what they were told. It knows nothing of the broker.
//!
//! A history is a list of [`Entry`], or a file with one as JSON on each line. A client notes a request before it sends it,
//! and the outcome afterwards. A request without an outcome is unknown, so a client may be killed at any point.
//!
//! A history ends with [`Event::Peace`], a read_committed read of every partition from its start, and the other observations
//! that [`Event::Peace`] names. Whatever these do not show counts as lost or stuck.
//!
//! ```
//! use fencepost_history::{Kind, judge, parse};
//!
//! let history = parse(r#"
//! {"at_us":1,"client":"a","op":"send","partition":"t-0","value":"tea"}
//! {"at_us":2,"client":"a","op":"sent","partition":"t-0","value":"tea","outcome":"confirmed","offset":0}
//! {"at_us":3,"client":"test","op":"peace","within_ms":1000}
//! {"at_us":5,"client":"b","op":"ends","partition":"t-0","asked_us":4,"last_stable_offset":0,"high_watermark":0}
//! "#).unwrap();
//! assert_eq!(judge(&history)[0].kind, Kind::LostWrite);
//! ```

mod anomaly;
mod event;
mod facts;
mod fencing;
mod groups;
mod progress;
mod records;
mod remedies;
mod sentences;
pub mod share;
mod visibility;

pub use anomaly::{Anomaly, Kind};
pub use event::{Delivery, Entry, Event, Isolation, Outcome, Source};
use facts::Facts;
pub use remedies::Remedies;

/// Finds every anomaly, in the order of [`Kind`]. The entries of different clients may be in any order.
pub fn judge(history: &[Entry]) -> Vec<Anomaly> {
    judge_with_visibility(history, 0)
}

/// [`judge`] for brokers that confirm a commit only once it is visible, or after `within_ms`. If an [`Event::Ends`] stops at
/// a commit that had returned sooner, that is a [`Kind::Skipped`].
pub fn judge_with_visibility(history: &[Entry], within_ms: u64) -> Vec<Anomaly> {
    judge_with_remedies(history, within_ms, &Remedies::default())
}

/// [`judge_with_visibility`] for brokers that apply `remedies`.
pub fn judge_with_remedies(history: &[Entry], within_ms: u64, remedies: &Remedies) -> Vec<Anomaly> {
    let mut found = Vec::new();
    let facts = Facts::of(history, remedies, &mut found);
    if found.is_empty() {
        for check in [records::check, fencing::check, groups::check, progress::check] {
            check(&facts, &mut found);
        }
        visibility::check(&facts, within_ms.saturating_mul(1_000), &mut found);
    }
    found.sort_by_key(|anomaly| anomaly.kind);
    found
}

/// Reads JSON lines, and skips empty ones. Errors: the first line that is no entry.
pub fn parse(text: &str) -> Result<Vec<Entry>, String> {
    let lines = (1..).zip(text.lines()).filter(|(_, line)| !line.trim().is_empty());
    lines
        .map(|(number, line)| serde_json::from_str(line).map_err(|error| format!("line {number}: {error}")))
        .collect()
}

/// Writes what [`parse`] reads.
pub fn to_json_lines(history: &[Entry]) -> String {
    history.iter().map(|entry| serde_json::to_string(entry).expect("an entry has no map") + "\n").collect()
}
