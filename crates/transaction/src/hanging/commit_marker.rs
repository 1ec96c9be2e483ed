//! Whether a partition got the marker of a version 2 commit, found in the partition's own log.
//!
//! The marker fences its epoch only until the producer's entry expires. A batch that is sent again after that is open with the
//! epoch of a finished commit, and so are records whose marker was lost. Only the batches before them tell the two apart.

use core::ops::Range;

use fencepost_types::{Offset, ProducerEpoch, ProducerId, TransactionResult};

use super::history::{CommitMarker, History};

/// Completes a [`History`] from the batches before the open records, read in order from any offset.
#[derive(Clone, Debug)]
pub struct MarkerSearch {
    history: History,
    producer_id: ProducerId,
    epoch: ProducerEpoch,
    /// The offset after the last batch read.
    next: Offset,
    /// Whether the marker may be in offsets that were skipped.
    has_gap: bool,
    /// Whether the producer has written records of an older epoch since the last gap.
    has_older_records: bool,
    /// Whether the epoch had been used or passed before the open records.
    was_reached: bool,
    is_written: bool,
}

impl MarkerSearch {
    /// A search for open records of `epoch`; `None` if `history` has no commit of version 2.
    pub fn new(history: History, producer_id: ProducerId, epoch: ProducerEpoch) -> Option<Self> {
        history.version_2_commit_at.map(|_| Self {
            history,
            producer_id,
            epoch,
            next: Offset(0),
            has_gap: false,
            has_older_records: false,
            was_reached: false,
            is_written: false,
        })
    }

    /// Reads the next batch, of any producer. `marker` is its result if it is a marker.
    pub fn read(
        &mut self,
        offsets: Range<Offset>,
        (producer_id, epoch): (ProducerId, ProducerEpoch),
        marker: Option<TransactionResult>,
    ) {
        if offsets.start != self.next {
            (self.has_gap, self.has_older_records) = (true, false);
        }
        self.next = offsets.end;
        if producer_id != self.producer_id {
            return;
        }
        match marker {
            None if epoch < self.epoch => self.has_older_records = true,
            Some(TransactionResult::Commit) if epoch > self.epoch => self.is_written = true,
            // An earlier transaction ends here, so the marker cannot be further back.
            Some(TransactionResult::Commit) => self.has_gap &= !self.has_older_records,
            Some(TransactionResult::Abort) if epoch <= self.epoch => {}
            Some(TransactionResult::Abort) | None => self.was_reached = true,
        }
    }

    /// The result, for open records that begin at `first_offset`. What was not read before it counts as a gap.
    pub fn history(&self, first_offset: Offset) -> History {
        let marker = if self.is_written {
            CommitMarker::Written
        } else if self.was_reached || self.has_gap || self.next != first_offset {
            CommitMarker::Unknown
        } else {
            CommitMarker::Lost
        };
        History { marker, ..self.history }
    }
}
