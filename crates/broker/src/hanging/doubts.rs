//! The records that have got the outcome of a later transaction, because their own could not be proven.

use std::collections::VecDeque;
use std::fmt::{self, Display, Formatter};

use fencepost_engine::{Lock, OpenTxn};
use fencepost_types::{Nanos, Offset, ProducerId, TopicPartition};

/// For how long `doctor` and the metrics show a doubt, and how many they show. The broker's log has all of them.
const SHOWN_MS: i64 = 24 * 60 * 60 * 1_000;
const SHOWN_MAX: usize = 100;

/// Records of one producer that may have the wrong outcome.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct OffsetsInDoubt {
    /// Where they are.
    pub partition: TopicPartition,
    /// Their producer. Other producers' records between these offsets are not affected.
    pub producer_id: ProducerId,
    /// The offset of the first.
    pub first_offset: Offset,
    /// The offset of the last.
    pub last_offset: Offset,
}

/// The latest doubts, oldest first, each with the time until which it is shown. The lock is a leaf.
#[derive(Default)]
pub(crate) struct Doubts(Lock<VecDeque<(Nanos, OffsetsInDoubt)>>);

impl Doubts {
    pub(super) fn add(&self, now: Nanos, partition: TopicPartition, open: OpenTxn) {
        let OpenTxn { producer_id, first_offset, last_offset, .. } = open;
        let doubt = OffsetsInDoubt { partition, producer_id, first_offset, last_offset };
        let mut doubts = self.0.lock();
        doubts.retain(|(_, known)| *known != doubt);
        if doubts.len() == SHOWN_MAX {
            doubts.pop_front();
        }
        doubts.push_back((now.plus_ms(SHOWN_MS), doubt));
    }

    pub(crate) fn recent(&self, now: Nanos) -> Vec<OffsetsInDoubt> {
        self.0.lock().iter().filter(|(until, _)| now < *until).map(|(_, doubt)| doubt.clone()).collect()
    }
}

impl Display for OffsetsInDoubt {
    fn fmt(&self, formatter: &mut Formatter<'_>) -> fmt::Result {
        let Self { partition, producer_id, first_offset, last_offset } = self;
        write!(
            formatter,
            "offsets {first_offset} to {last_offset} of {partition} are in doubt: the records of producer id \
             {producer_id} there had no marker, and got the outcome of its next transaction"
        )
    }
}
