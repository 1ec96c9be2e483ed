//! Batches that come from a leader. They are checked without the log, and so without its lock.

use bytes::Bytes;
use fencepost_partition::BatchFacts;
use fencepost_records::{Batch, BatchError, BatchHeader};
use fencepost_types::{LeaderEpoch, Offset};

use crate::file_name::OFFSET_MAX;
use crate::old_message::{self, MAGIC_AT, OLD_HEAD_BYTES};
use crate::scan::{batch_facts, facts_of};

/// The most offsets of one batch. No leader accepts a batch with that many records.
pub(crate) const BATCH_OFFSETS_MAX: i32 = 1 << 30;

/// Whole batches with valid checksums, whose offsets increase and whose leader epochs do not decrease.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct FetchedBatches {
    bytes: Bytes,
    fault: Option<BatchFault>,
}

/// Why a leader's batch cannot be appended.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum BatchFault {
    /// Its length, format or checksum is wrong.
    #[error(transparent)]
    Malformed(#[from] BatchError),
    /// The batch with this base offset overlaps the previous one, or has impossible offsets.
    #[error("the batch at offset {0} does not follow the previous one")]
    Offsets(Offset),
    /// The batch with this base offset has a lower leader epoch than the previous one.
    #[error("the batch at offset {0} has an older leader epoch than the previous one")]
    OlderEpoch(Offset),
}

impl FetchedBatches {
    /// Keeps the batches of `records` up to the first that is invalid, incomplete, or of an epoch above `epoch_max`. The last
    /// two are no faults: a leader ends a response at any byte, and may lose its leadership while it sends from its file.
    ///
    /// Source: cluster §11.2, KAFKA-18723.
    pub fn check(records: Bytes, epoch_max: LeaderEpoch) -> Self {
        let (mut valid_bytes, mut fault) = (0, None);
        let (mut end, mut epoch) = (Offset(0), LeaderEpoch::NONE);
        for batch in entries(records.clone()) {
            let checked = batch.map_err(BatchFault::from).and_then(|batch| {
                batch.verify_crc()?;
                check_order(&batch, end, epoch).map(|()| *batch.header())
            });
            fault = checked.err();
            let Some(header) = checked.ok().filter(|header| header.leader_epoch <= epoch_max) else { break };
            valid_bytes += header.total_bytes();
            (end, epoch) = (header.next_offset(), header.leader_epoch);
        }
        Self { bytes: records.slice(..valid_bytes), fault }
    }

    /// The valid batches.
    pub fn bytes(&self) -> &Bytes {
        &self.bytes
    }

    /// What is wrong with the batch after them.
    pub fn fault(&self) -> Option<BatchFault> {
        self.fault
    }
}

/// A batch, or a message of format 0 or 1.
pub(crate) enum Entry {
    Batch(Batch),
    Old(BatchHeader, Bytes),
}

impl Entry {
    pub(crate) fn header(&self) -> &BatchHeader {
        match self {
            Self::Batch(batch) => batch.header(),
            Self::Old(header, _) => header,
        }
    }

    pub(crate) fn facts(&self) -> BatchFacts {
        match self {
            Self::Batch(batch) => facts_of(batch),
            Self::Old(header, _) => batch_facts(header, None),
        }
    }

    fn verify_crc(&self) -> Result<(), BatchError> {
        match self {
            Self::Batch(batch) => batch.verify_crc(),
            Self::Old(header, message) => match old_message::checksum(message) {
                computed if computed == header.crc => Ok(()),
                computed => Err(BatchError::Crc { stored: header.crc, computed }),
            },
        }
    }
}

/// The whole entries with which `rest` begins. The caller must stop at an error.
pub(crate) fn entries(mut rest: Bytes) -> impl Iterator<Item = Result<Entry, BatchError>> {
    std::iter::from_fn(move || {
        if let Some(header) = old_message::header(&rest) {
            let total = header.total_bytes();
            return (total <= rest.len()).then(|| Ok(Entry::Old(header, rest.split_to(total))));
        }
        if rest.len() < OLD_HEAD_BYTES && matches!(rest.get(MAGIC_AT), Some(0 | 1)) {
            return None;
        }
        Batch::split_first(&mut rest).map(|batch| batch.map(Entry::Batch)).transpose()
    })
}

/// Checks that `batch` may follow one of `epoch` that ends at `end`. Compaction leaves gaps.
pub(crate) fn check_order(batch: &Entry, end: Offset, epoch: LeaderEpoch) -> Result<(), BatchFault> {
    let header = batch.header();
    let is_possible =
        (0..BATCH_OFFSETS_MAX).contains(&header.last_offset_delta) && header.last_offset().0 < OFFSET_MAX;
    if header.base_offset < end || !is_possible {
        return Err(BatchFault::Offsets(header.base_offset));
    }
    if header.leader_epoch < epoch { Err(BatchFault::OlderEpoch(header.base_offset)) } else { Ok(()) }
}
