//! Tells whether the batch that takes a refused sequence repeats the refused records.
//!
//! Java splits a batch that is too large, and its first piece begins with the same record. franz-go drops the batch, and gives
//! the sequence to its next record. The sequences in the log are the same in both cases.

use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};
use std::sync::OnceLock;

use bytes::Bytes;
use fencepost_engine::Lock;
use fencepost_partition::is_before;
use fencepost_records::Batch;
use fencepost_types::{ErrorCode, Sequence, TopicPartition};

use crate::presence::Producer;
use crate::transactions::refused_writes::is_final;

/// The most batches that are remembered of one connection. The oldest makes room.
const BATCHES_MAX: usize = 16;

/// For each producer and partition, the first batch on one connection that was refused for good.
#[derive(Default)]
pub(crate) struct RefusedBatches(OnceLock<Box<Lock<Vec<Refused>>>>);

struct Refused {
    partition: TopicPartition,
    producer: Producer,
    base_sequence: Sequence,
    /// See [`first_digest`].
    first: Option<u64>,
}

impl RefusedBatches {
    #[inline]
    pub(crate) fn has_had_any(&self) -> bool {
        self.0.get().is_some()
    }

    /// Takes in a transactional batch and its result. Returns whether it puts another record in the place of a refused one.
    /// It may decompress the batch, so it belongs in the append step, which gives heavy records to a worker.
    pub(crate) fn follow(&self, partition: &TopicPartition, records: &Bytes, code: ErrorCode) -> bool {
        let Ok(Some(batch)) = Batch::split_first(&mut records.clone()) else { return false };
        let header = batch.header();
        let (producer, base_sequence) = ((header.producer_id, header.producer_epoch), header.base_sequence);
        let earlier = self.take(partition, producer);
        let is_replaced = earlier
            .as_ref()
            .is_some_and(|it| it.base_sequence == base_sequence && differs(it.first, first_digest(&batch)));
        // The batches that were in flight behind a refused one are refused too, and its sequence is still free.
        let still_first = earlier.filter(|it| !code.is_none() && is_before(it.base_sequence, base_sequence));
        let new =
            || Refused { partition: partition.clone(), producer, base_sequence, first: first_digest(&batch) };
        if let Some(refused) = still_first.or_else(|| is_final(code).then(new)) {
            let mut all = self.0.get_or_init(Box::default).lock();
            all.truncate(BATCHES_MAX - 1);
            all.insert(0, refused);
        }
        is_replaced
    }

    fn take(&self, partition: &TopicPartition, producer: Producer) -> Option<Refused> {
        let mut all = self.0.get()?.lock();
        let at = all.iter().position(|it| it.producer == producer && it.partition == *partition)?;
        Some(all.remove(at))
    }
}

/// A hash of the first record's key and value; `None` if the batch is malformed or exceeds the limit of [`Batch::records`].
/// The timestamp is left out, because an application that sends a record again may give it a new one.
fn first_digest(batch: &Batch) -> Option<u64> {
    let record = batch.records().ok()?.next()?.ok()?;
    Some(BuildHasherDefault::<DefaultHasher>::default().hash_one((record.key, record.value)))
}

/// Unknown content may be the same.
fn differs(refused: Option<u64>, next: Option<u64>) -> bool {
    refused.zip(next).is_some_and(|(refused, next)| refused != next)
}
