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

type Runs = Recent<u64, Option<Run>, PARTITIONS_KEPT>;

/// For each producer and partition, the transactional batches on one connection that got a retriable error since the last success,
/// or else the one that has reused a sequence.
#[derive(Default)]
pub(crate) struct AwaitedRetries(OnceLock<Box<Lock<Runs>>>);

/// The base sequences of batches that came in rising order. Clients retry in order, so any other batch begins a new run.
#[derive(Clone, Copy)]
struct Run {
    first: Sequence,
    last: Sequence,
    /// Whether it is one batch that was refused for good.
    is_reuse: bool,
}

impl AwaitedRetries {
    pub(crate) fn note(&self, partition: &TopicPartition, producer: Producer, sequence: Sequence) {
        let first = self.ahead_of(partition, producer, sequence).unwrap_or(sequence);
        self.put(partition, producer, Run { first, last: sequence, is_reuse: false });
    }

    pub(crate) fn note_reuse(&self, partition: &TopicPartition, producer: Producer, sequence: Sequence) {
        self.put(partition, producer, Run { first: sequence, last: sequence, is_reuse: true });
    }

    /// The error for a batch that its log has refused with `code`. The gap behind a reused sequence gets the same error as that
    /// sequence, because librdkafka would wait for a retry of this batch until its transaction times out.
    pub(crate) fn error_for(
        &self,
        partition: &TopicPartition,
        producer: Producer,
        sequence: Sequence,
        code: ErrorCode,
    ) -> ErrorCode {
        let is_behind_reuse = code == ErrorCode::OutOfOrderSequenceNumber
            && self.run_before(partition, producer, sequence).is_some_and(|run| run.is_reuse);
        if is_behind_reuse { ErrorCode::UnknownProducerId } else { code }
    }

    /// The first refused batch that was sent ahead of the one at `sequence`.
    #[inline]
    pub(crate) fn ahead_of(
        &self,
        partition: &TopicPartition,
        producer: Producer,
        sequence: Sequence,
    ) -> Option<Sequence> {
        self.run_before(partition, producer, sequence).filter(|run| !run.is_reuse).map(|run| run.first)
    }

    #[inline]
    pub(crate) fn note_success(&self, partition: &TopicPartition, producer: Producer) {
        let Some(mut runs) = self.0.get().map(|runs| runs.lock()) else { return };
        let key = key(partition, producer);
        if runs.get(&key).flatten().is_some() {
            runs.insert(key, None);
        }
    }

    fn put(&self, partition: &TopicPartition, producer: Producer, run: Run) {
        self.0.get_or_init(Box::default).lock().insert(key(partition, producer), Some(run));
    }

    #[inline]
    fn run_before(&self, partition: &TopicPartition, producer: Producer, sequence: Sequence) -> Option<Run> {
        let run = self.0.get()?.lock().get(&key(partition, producer))??;
        is_before(run.last, sequence).then_some(run)
    }
}

fn key(partition: &TopicPartition, producer: Producer) -> u64 {
    BuildHasherDefault::<DefaultHasher>::default().hash_one((partition, producer))
}

/// Checks a transactional batch that begins at `sequence`. `awaited` comes from [`AwaitedRetries::ahead_of`].
///
/// Errors: `UNKNOWN_PRODUCER_ID`, on which most clients abort and take a new epoch, if an aborted batch has this sequence.
/// `NOT_ENOUGH_REPLICAS` if such a batch was ahead and will be retried, because librdkafka takes the success of a batch for
/// that of all earlier ones.
pub(crate) fn check_reuse(
    log: &Log,
    (producer_id, epoch): Producer,
    sequence: Sequence,
    awaited: Option<Sequence>,
) -> Result<(), ErrorCode> {
    let Some(entry) = log.producer_states().producer(producer_id) else { return Ok(()) };
    // An unknown outcome counts as an abort. If the batch was committed, this one is a delayed copy,
    // and its client no longer waits for the response.
    // In a closed segment, compaction or retention may have removed the record of the abort.
    let is_committed = |offset: Offset| {
        offset >= log.active_segment_base()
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
