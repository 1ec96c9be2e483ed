//! The transaction index: which transactions were aborted (producer-state §10, storage-formats §7.4).

use alloc::vec::Vec;

use fencepost_types::{Offset, ProducerId};

use crate::batch::CompletedTxn;
use crate::producer_states::ProducerStates;

/// Size of one entry of a `.txnindex` file.
pub const ABORTED_TXN_BYTES: usize = 34;
const VERSION: i16 = 0;

/// An aborted transaction, as stored in the `.txnindex` file of the segment that holds its marker.
///
/// Source: Kafka AbortedTxn.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct AbortedTxn {
    /// Its producer.
    pub producer_id: ProducerId,
    /// Base offset of its first batch.
    pub first_offset: Offset,
    /// Offset of its marker.
    pub last_offset: Offset,
    /// First offset of the earliest other transaction that was open when the marker was written, or the offset after
    /// the marker if there was none. This entry and earlier ones cover all aborted records below it.
    pub last_stable_offset: Offset,
}

/// The entry has an unknown version.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, thiserror::Error)]
#[error("a transaction index entry has version {0}")]
pub struct UnknownVersion(pub i16);

/// Why a `.txnindex` file cannot be trusted. In every case the caller rebuilds it from the log.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, thiserror::Error)]
pub enum AbortedIndexError {
    /// The file ends inside an entry. Kafka ignores the partial entry and loses that abort.
    #[error("the transaction index ends with {rest_bytes} bytes of an entry")]
    Torn {
        /// Bytes after the last whole entry.
        rest_bytes: usize,
    },
    /// An entry has an unknown version.
    #[error("{}", UnknownVersion(*.0))]
    UnknownVersion(i16),
    /// A marker is below the segment's base offset.
    #[error("the marker of {0:?} is before the segment")]
    BelowBase(AbortedTxn),
    /// A marker's offset is not greater than the previous marker's.
    #[error("the marker of {0:?} is not after the previous one")]
    OutOfOrder(AbortedTxn),
}

impl AbortedTxn {
    /// The entry's bytes.
    pub fn encode(&self) -> [u8; ABORTED_TXN_BYTES] {
        let mut bytes = [0; ABORTED_TXN_BYTES];
        bytes[..2].copy_from_slice(&VERSION.to_be_bytes());
        let numbers =
            [self.producer_id.0, self.first_offset.0, self.last_offset.0, self.last_stable_offset.0];
        for (field, number) in bytes[2..].as_chunks_mut().0.iter_mut().zip(numbers) {
            *field = number.to_be_bytes();
        }
        bytes
    }

    /// Reads one entry.
    pub fn decode(bytes: &[u8; ABORTED_TXN_BYTES]) -> Result<Self, UnknownVersion> {
        let version = i16::from_be_bytes([bytes[0], bytes[1]]);
        if version != VERSION {
            return Err(UnknownVersion(version));
        }
        let mut numbers = [0; 4];
        for (number, field) in numbers.iter_mut().zip(bytes[2..].as_chunks::<8>().0) {
            *number = i64::from_be_bytes(*field);
        }
        let [producer_id, first_offset, last_offset, last_stable_offset] = numbers;
        Ok(Self {
            producer_id: ProducerId(producer_id),
            first_offset: Offset(first_offset),
            last_offset: Offset(last_offset),
            last_stable_offset: Offset(last_stable_offset),
        })
    }
}

/// Reads the whole `.txnindex` file of the segment with `base_offset`.
///
/// Differs from Kafka: a torn last entry is an error. Kafka loses that abort, so the aborted data reads as committed
/// (docs/design/storage.md).
pub fn decode_aborted_index(bytes: &[u8], base_offset: Offset) -> Result<Vec<AbortedTxn>, AbortedIndexError> {
    let (whole, rest) = bytes.as_chunks::<ABORTED_TXN_BYTES>();
    if !rest.is_empty() {
        return Err(AbortedIndexError::Torn { rest_bytes: rest.len() });
    }
    let mut entries: Vec<AbortedTxn> = Vec::with_capacity(whole.len());
    for bytes in whole {
        let entry = AbortedTxn::decode(bytes).map_err(|error| AbortedIndexError::UnknownVersion(error.0))?;
        if entry.last_offset < base_offset {
            return Err(AbortedIndexError::BelowBase(entry));
        }
        if entries.last().is_some_and(|previous| previous.last_offset >= entry.last_offset) {
            return Err(AbortedIndexError::OutOfOrder(entry));
        }
        entries.push(entry);
    }
    Ok(entries)
}

/// The aborted transactions that overlap the offsets `from..upper_bound`, ordered by first offset. `entries` yields the
/// index entries of the fetched segment and all later ones, in order, and is consumed only as far as needed.
///
/// A transaction is indexed in the segment where it ends. The scan therefore continues until an entry's last stable
/// offset shows that no transaction below `upper_bound` was still open. An entry's first and last offsets cannot show
/// that (producer-state trap 27).
///
/// Differs from Kafka: Kafka returns the list in marker order, so a client that does not sort it delivers aborted
/// records.
///
/// Source: Kafka TransactionIndex.collectAbortedTxns, LocalLog.collectAbortedTransactions.
pub fn collect_aborted<E>(
    from: Offset,
    upper_bound: Offset,
    entries: impl IntoIterator<Item = Result<AbortedTxn, E>>,
) -> Result<Vec<AbortedTxn>, E> {
    let mut found = Vec::new();
    for entry in entries {
        let entry = entry?;
        if entry.last_offset >= from && entry.first_offset < upper_bound {
            found.push(entry);
        }
        if entry.last_stable_offset >= upper_bound {
            break;
        }
    }
    found.sort_by_key(|entry| (entry.first_offset, entry.last_offset));
    Ok(found)
}

impl ProducerStates {
    /// The transaction index's entry for a transaction that a marker has just ended; `None` if it was committed. Call
    /// this before the next batch is replayed.
    pub fn aborted_txn(&self, completed: &CompletedTxn) -> Option<AbortedTxn> {
        completed.is_aborted.then(|| AbortedTxn {
            producer_id: completed.producer_id,
            first_offset: completed.first_offset,
            last_offset: completed.last_offset,
            last_stable_offset: self.last_stable_offset_for(completed),
        })
    }
}

#[cfg(test)]
mod tests;
