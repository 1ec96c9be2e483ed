//! What the checks find.

use std::fmt::{Display, Formatter, Result};

use crate::Entry;

/// A broken guarantee. A cause tends to come before its consequences in this list.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Kind {
    /// The history breaks the rules of its format, and was not judged.
    Malformed,
    /// A reader got a record that was never sent, or whose send failed.
    Phantom,
    /// An instance committed after its successor had initialized.
    ZombieCommit,
    /// A read_committed reader got a record of a transaction that was aborted or still open.
    AbortedRead,
    /// A confirmed record is not there in the end.
    LostWrite,
    /// A transaction with an unknown outcome has taken effect in part.
    TornTransaction,
    /// A record of an idempotent producer has two offsets.
    Duplicate,
    /// An offset has two records.
    ChangedOffset,
    /// A read passed over a record, or stopped before one that had to be visible.
    Skipped,
    /// Records were read or stored in the wrong order.
    Reordered,
    /// A group's stable offset is out of date, or was never committed.
    WrongGroupOffset,
    /// A group's output is not one record for each input below its offset.
    WrongOutput,
    /// A last stable offset or a high watermark decreased, or the first was above the second.
    WentBack,
    /// A client that did nothing wrong got a fatal error.
    FatalError,
    /// After the faults, a transaction, a last stable offset, a reader or a group did not get to its end in time.
    Stuck,
}

impl Display for Kind {
    fn fmt(&self, f: &mut Formatter<'_>) -> Result {
        f.write_str(match self {
            Self::Malformed => "malformed history",
            Self::Phantom => "phantom record",
            Self::ZombieCommit => "zombie commit",
            Self::AbortedRead => "aborted read",
            Self::LostWrite => "lost write",
            Self::TornTransaction => "torn transaction",
            Self::Duplicate => "duplicate",
            Self::ChangedOffset => "changed offset",
            Self::Skipped => "skipped record",
            Self::Reordered => "reordered records",
            Self::WrongGroupOffset => "wrong group offset",
            Self::WrongOutput => "wrong output",
            Self::WentBack => "end went back",
            Self::FatalError => "fatal error",
            Self::Stuck => "stuck",
        })
    }
}

/// One finding.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Anomaly {
    /// Which guarantee is broken.
    pub kind: Kind,
    /// How.
    pub sentence: String,
    /// The entries that show it, oldest first.
    pub evidence: Vec<Entry>,
}

impl Anomaly {
    pub(crate) fn new<'a>(
        kind: Kind,
        sentence: String,
        evidence: impl IntoIterator<Item = &'a Entry>,
    ) -> Self {
        let mut evidence: Vec<&Entry> = evidence.into_iter().collect();
        evidence.sort_by_key(|entry| (entry.at_us, std::ptr::from_ref(*entry)));
        evidence.dedup();
        Self { kind, sentence, evidence: evidence.into_iter().cloned().collect() }
    }
}

impl Display for Anomaly {
    fn fmt(&self, f: &mut Formatter<'_>) -> Result {
        write!(f, "{}: {}", self.kind, self.sentence)?;
        self.evidence.iter().try_for_each(|entry| write!(f, "\n{entry}"))
    }
}
