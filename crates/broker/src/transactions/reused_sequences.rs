//! Keeps the records of a new transaction from passing for a retry of an aborted batch.
//!
//! Below transaction version 2 an abort keeps the epoch. librdkafka then drops the batches that await a retry, and gives their
//! sequences to its next records, although the batches may be in the log. A success would confirm records that were never written.
//!
//! Differs from Kafka: it returns that success, or a fatal OUT_OF_ORDER_SEQUENCE_NUMBER if the batch has another length.

use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};
use std::sync::OnceLock;

use fencepost_engine::Lock;
use fencepost_partition::{CachedBatch, ProducerEntry, is_before};
use fencepost_storage::Log;
use fencepost_types::{ErrorCode, Offset, ProducerEpoch, Sequence, TopicPartition};

use crate::presence::Producer;
use crate::recent::Recent;

/// A connection remembers the refusals of at least this many partitions.
const PARTITIONS_KEPT: usize = 512;

type Sequences = Recent<u64, Option<Sequence>, PARTITIONS_KEPT>;

/// For each producer and partition, the base sequence of the last transactional batch on one connection, if it got a retriable error.
#[derive(Default)]
pub(crate) struct AwaitedRetries(OnceLock<Box<Lock<Sequences>>>);

impl AwaitedRetries {
    pub(crate) fn note(&self, partition: &TopicPartition, producer: Producer, sequence: Sequence) {
        self.0.get_or_init(Box::default).lock().insert(key(partition, producer), Some(sequence));
    }

    /// Returns the sequence and forgets it, because the next batch has come.
    #[inline]
    pub(crate) fn take(&self, partition: &TopicPartition, producer: Producer) -> Option<Sequence> {
        let mut sequences = self.0.get()?.lock();
        let key = key(partition, producer);
        let sequence = sequences.get(&key)??;
        sequences.insert(key, None);
        Some(sequence)
    }
}

fn key(partition: &TopicPartition, producer: Producer) -> u64 {
    BuildHasherDefault::<DefaultHasher>::default().hash_one((partition, producer))
}

/// Checks a transactional batch that begins at `sequence`. `awaited` comes from [`AwaitedRetries::take`].
///
/// Errors: `UNKNOWN_PRODUCER_ID`, on which clients abort and take a new epoch, if an aborted batch has this sequence.
/// `NOT_ENOUGH_REPLICAS` if such a batch was just ahead and will be retried, because librdkafka takes the success of a batch for
/// that of all earlier ones.
pub(crate) fn check_reuse(
    log: &Log,
    (producer_id, epoch): Producer,
    sequence: Sequence,
    awaited: Option<Sequence>,
) -> Result<(), ErrorCode> {
    let Some(entry) = log.producer_states().producer(producer_id) else { return Ok(()) };
    // Only a delayed copy can match a committed batch, and nobody awaits its response. So an unknown outcome counts as an abort.
    let is_committed = |offset: Offset| {
        offset >= log.log_start_offset()
            && log
                .try_aborted_transactions_in(offset, offset.next())
                .is_ok_and(|aborted| aborted.iter().all(|it| it.producer_id != producer_id))
    };
    let is_aborted =
        |sequence| ended_batch(entry, epoch, sequence).is_some_and(|offset| !is_committed(offset));
    if is_aborted(sequence) {
        return Err(ErrorCode::UnknownProducerId);
    }
    if awaited.is_some_and(is_aborted) {
        return Err(ErrorCode::NotEnoughReplicas);
    }
    Ok(())
}

/// The last offset of the batch in the window that has `sequence`, if its transaction has ended.
fn ended_batch(entry: &ProducerEntry, epoch: ProducerEpoch, sequence: Sequence) -> Option<Offset> {
    if entry.producer_epoch != epoch {
        return None;
    }
    let has_sequence = |batch: &&CachedBatch| {
        let first = batch.first_sequence();
        (sequence == first || is_before(first, sequence)) && is_before(sequence, batch.last_sequence.next())
    };
    let offset = entry.batches.iter().find(has_sequence)?.last_offset;
    debug_assert!(Some(offset) <= entry.last_data_offset(), "the window is in the order of the log");
    entry.current_txn_first_offset.is_none_or(|open_from| offset < open_from).then_some(offset)
}

#[cfg(test)]
mod tests {
    use fencepost_types::{CoordinatorEpoch, Millis};

    use super::*;

    #[test]
    fn only_sequences_of_ended_transactions_are_found_also_across_the_wrap() {
        let batch = |last_sequence, last_offset| CachedBatch {
            last_sequence: Sequence(last_sequence),
            last_offset: Offset(last_offset),
            offset_delta: 1,
            timestamp: Millis(0),
        };
        let mut entry = ProducerEntry {
            producer_epoch: ProducerEpoch(3),
            coordinator_epoch: CoordinatorEpoch(0),
            last_timestamp: Millis(0),
            current_txn_first_offset: Some(Offset(20)),
            batches: vec![batch(0, 11), batch(2, 21)],
            appended_at: None,
        };
        let found = |entry: &ProducerEntry, epoch| {
            [i32::MAX - 1, i32::MAX, 0, 1, 2, 3]
                .map(|sequence| ended_batch(entry, ProducerEpoch(epoch), Sequence(sequence)).map(|it| it.0))
        };
        assert_eq!(found(&entry, 3), [None, Some(11), Some(11), None, None, None]);
        entry.current_txn_first_offset = None;
        assert_eq!(found(&entry, 3), [None, Some(11), Some(11), Some(21), Some(21), None]);
        assert_eq!(found(&entry, 4), [None; 6]);
    }
}
