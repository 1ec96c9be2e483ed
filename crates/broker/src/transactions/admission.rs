//! Decides which batch a partition takes, beyond the checks of its producer state (docs/design/producer-state.md §4).
//!
//! A sequence alone does not tell a retry from new records, or an overtaking batch from a first one. The batches that were refused
//! before it do, because clients retry in order.

use fencepost_partition::is_before;
use fencepost_types::{ErrorCode, Offset, Sequence};

/// Batches of one producer and partition that one connection has had refused since its last success.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Run {
    /// These base sequences got retriable errors in rising order. This broker's replica ended at `log_end` for the last.
    Awaited { first: Sequence, last: Sequence, log_end: Offset },
    /// This one had the sequence of an aborted batch.
    Reused(Sequence),
}

/// What the partition knows of a batch's producer.
#[derive(Clone, Copy)]
pub(crate) enum Past<'a> {
    /// Nothing that needs a rule here.
    Plain,
    /// It is transactional. For a sequence that is in an aborted batch, this gives an offset at or before the abort's marker.
    Transactional(&'a dyn Fn(Sequence) -> Option<Offset>),
    /// Nothing, and the batch begins above sequence 0.
    Unknown(Stranger),
}

/// What this broker has seen of a producer outside the partition's log.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Stranger {
    /// Whether the partition has never held a record.
    pub(crate) is_new: bool,
    /// Whether the producer is younger than any earlier topic of this name, or was fenced in it.
    pub(crate) has_outlived_nothing: bool,
    /// Whether the batch continues the producer's sequence in the deleted topic.
    pub(crate) continues: bool,
    /// Whether it got a retriable error on some connection, and no earlier batch has since.
    pub(crate) is_retry: bool,
    /// Whether an earlier batch got one.
    pub(crate) is_behind: bool,
}

/// What becomes of a batch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Admission {
    /// The log judges it. If that finds a gap in the sequence, the batch gets this error.
    Append(ErrorCode),
    /// The reason for its event, and the error.
    Refuse(&'static str, ErrorCode),
}

pub(crate) const ABORTED_SEQUENCE: &str = "aborted_sequence";
pub(crate) const APPEND: Admission = Admission::Append(ErrorCode::OutOfOrderSequenceNumber);
/// On this error most clients abort and take a new epoch.
pub(crate) const REUSED: Admission = Admission::Refuse(ABORTED_SEQUENCE, ErrorCode::UnknownProducerId);
/// librdkafka would wait for a retry of a gap until its transaction times out.
const BEHIND_REUSED: Admission = Admission::Append(ErrorCode::UnknownProducerId);
/// Every client retries this error.
const AFTER_RETRY: Admission = Admission::Refuse(ABORTED_SEQUENCE, ErrorCode::NotEnoughReplicas);
const IN_DOUBT: Admission = Admission::Refuse("unknown_producer", ErrorCode::NotEnoughReplicas);
const GAP: Admission = Admission::Refuse("sequence_gap", ErrorCode::OutOfOrderSequenceNumber);

/// Judges the batch that begins at `sequence`, after `run` on its connection.
pub(crate) fn admit(sequence: Sequence, run: Option<Run>, past: Past) -> Admission {
    match (past, run.filter(|run| run.is_before(sequence))) {
        (Past::Transactional(aborted_at), _) if aborted_at(sequence).is_some() => REUSED,
        // librdkafka would take its success for that of all earlier batches. One that was refused before the abort is not retried.
        (Past::Transactional(aborted_at), Some(Run::Awaited { first, log_end, .. }))
            if aborted_at(first).is_some_and(|marker| marker < log_end) =>
        {
            AFTER_RETRY
        }
        (Past::Transactional(_), Some(Run::Reused(_))) => BEHIND_REUSED,
        (Past::Unknown(it), _) if it.is_new && it.has_outlived_nothing => GAP,
        (Past::Unknown(it), _) if it.continues => APPEND,
        // The requests of a connection that a client has given up can arrive between their own retries.
        (Past::Unknown(it), _) if it.is_retry && run.is_none_or(|run| run.awaits(sequence)) => APPEND,
        (Past::Unknown(it), _) if it.is_new || it.is_behind => IN_DOUBT,
        // An unknown producer has expired here (KIP-360).
        (Past::Plain | Past::Transactional(_) | Past::Unknown(_), _) => APPEND,
    }
}

impl Run {
    /// The run after a retriable error for `sequence`. A batch that does not follow `earlier` begins a new one.
    pub(crate) fn extended(earlier: Option<Self>, sequence: Sequence, log_end: Offset) -> Self {
        let first = match earlier.filter(|run| run.is_before(sequence)) {
            Some(Self::Awaited { first, .. }) => first,
            Some(Self::Reused(_)) | None => sequence,
        };
        Self::Awaited { first, last: sequence, log_end }
    }

    fn is_before(self, sequence: Sequence) -> bool {
        let (Self::Awaited { last, .. } | Self::Reused(last)) = self;
        is_before(last, sequence)
    }

    fn awaits(self, sequence: Sequence) -> bool {
        matches!(self, Self::Awaited { first, .. } if !is_before(sequence, first))
            && !self.is_before(sequence)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn awaited(first: i32, last: i32, log_end: i64) -> Option<Run> {
        Some(Run::Awaited { first: Sequence(first), last: Sequence(last), log_end: Offset(log_end) })
    }

    /// The sequences 2 and 3 were aborted by the marker at offset 10.
    #[test]
    fn a_transactional_batch() {
        let aborted_at = |sequence: Sequence| (2..4).contains(&sequence.0).then_some(Offset(10));
        let reused = Some(Run::Reused(Sequence(3)));
        for (sequence, run, expected) in [
            (4, None, APPEND),
            (3, None, REUSED),
            (3, awaited(2, 2, 11), REUSED),
            (4, awaited(2, 3, 11), AFTER_RETRY),
            (4, awaited(2, 3, 10), APPEND),
            (4, awaited(2, 3, 9), APPEND),
            (4, awaited(2, 4, 11), APPEND),
            (5, awaited(4, 4, 11), APPEND),
            (5, reused, BEHIND_REUSED),
            (1, reused, APPEND),
        ] {
            assert_eq!(
                admit(Sequence(sequence), run, Past::Transactional(&aborted_at)),
                expected,
                "{sequence} {run:?}"
            );
            assert_eq!(admit(Sequence(sequence), run, Past::Plain), APPEND);
        }
    }

    #[test]
    fn a_batch_of_an_unknown_producer() {
        let (used, new) = (Stranger::default(), Stranger { is_new: true, ..Stranger::default() });
        let retry = Stranger { is_retry: true, ..new };
        for (stranger, run, expected) in [
            (used, None, APPEND),
            (Stranger { has_outlived_nothing: true, ..used }, None, APPEND),
            (Stranger { is_behind: true, ..used }, None, IN_DOUBT),
            (new, None, IN_DOUBT),
            (Stranger { has_outlived_nothing: true, continues: true, ..retry }, None, GAP),
            (Stranger { continues: true, ..new }, None, APPEND),
            (retry, None, APPEND),
            (retry, awaited(5, 5, 0), APPEND),
            (retry, awaited(4, 6, 0), APPEND),
            (retry, awaited(3, 4, 0), IN_DOUBT),
            (retry, awaited(6, 7, 0), IN_DOUBT),
        ] {
            assert_eq!(admit(Sequence(5), run, Past::Unknown(stranger)), expected, "{stranger:?} {run:?}");
        }
    }

    #[test]
    fn only_a_later_batch_extends_a_run() {
        let runs = [None, awaited(2, 3, 7), awaited(2, 4, 7), Some(Run::Reused(Sequence(3)))];
        let extended = runs.map(|run| Some(Run::extended(run, Sequence(4), Offset(9))));
        assert_eq!(extended, [4, 2, 4, 4].map(|first| awaited(first, 4, 9)));
    }
}
