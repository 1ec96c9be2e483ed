//! A shard in numbers, for metrics.

use alloc::vec::Vec;

use fencepost_types::{Millis, TopicPartition};

use crate::shard::TransactionShard;
use crate::state::TransactionState;

/// A shard in numbers.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Tally {
    /// The number of transactional ids, in the order of [`TransactionState::ALL`].
    pub by_state: [usize; TransactionState::ALL.len()],
    /// When the oldest transaction that is not complete started.
    pub oldest_start: Option<Millis>,
    /// When the oldest transaction that is decided and not complete was decided.
    pub oldest_decision: Option<Millis>,
    /// A partition for each marker that a decided transaction lacks.
    pub lacking_markers: Vec<TopicPartition>,
}

impl TransactionShard {
    /// Counts from the indexes. Only completing transactions are visited.
    pub fn tally(&self) -> Tally {
        let completing = || self.index.completing().filter_map(|id| self.entries.get_key_value(id));
        Tally {
            by_state: self.index.by_state,
            oldest_start: self.index.oldest_start(),
            oldest_decision: completing().map(|(_, entry)| entry.txn.last_update).min(),
            lacking_markers: completing()
                .flat_map(|(id, entry)| self.partitions_lacking(id, entry))
                .collect(),
        }
    }
}
