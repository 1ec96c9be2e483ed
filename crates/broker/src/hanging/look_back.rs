//! Reads the batches before a hanging transaction for a [`MarkerSearch`], in small steps between the chores.

use std::sync::Arc;

use fencepost_engine::{Cx, Lane, OpenTxn, Replica};
use fencepost_records::{Batches, EndTxnMarker};
use fencepost_transaction::{History, MarkerSearch};
use fencepost_types::Offset;

use crate::transactions::asks::Then;
use crate::transactions::log_search::STEP_BYTES;

/// How far before the transaction a search begins.
const OFFSETS_MAX: i64 = 100_000;
/// A search gives up once it has read this much.
const BYTES_MAX: usize = 256 << 20;

/// Adds to `history` what the partition's log shows, if the outcome of `open` depends on that.
pub(super) fn look_back(
    cx: &mut Cx,
    replica: Arc<Replica>,
    open: OpenTxn,
    history: History,
    then: Then<History>,
) {
    let search = MarkerSearch::new(history, open.producer_id, open.producer_epoch);
    let Some(search) = search.filter(|_| open.first_epoch == open.producer_epoch) else {
        return then(cx, history);
    };
    let (next, end) = (Offset(open.first_offset.0.saturating_sub(OFFSETS_MAX)), open.first_offset);
    LookBack { replica, search, next, end, bytes: 0 }.schedule(cx, then);
}

struct LookBack {
    replica: Arc<Replica>,
    search: MarkerSearch,
    next: Offset,
    end: Offset,
    bytes: usize,
}

impl LookBack {
    fn schedule(mut self, cx: &Cx, then: Then<History>) {
        cx.after(Lane::Chores, 0, move |cx| match self.read_piece() {
            Some(()) if self.next < self.end && self.bytes < BYTES_MAX => self.schedule(cx, then),
            Some(()) | None => then(cx, self.search.history(self.end)),
        });
    }

    /// `None` if the log cannot be read any further.
    fn read_piece(&mut self) -> Option<()> {
        let read = self.replica.as_leader(|state| {
            state.log.read(self.next.max(state.log.local_log_start_offset()), STEP_BYTES, self.end, true)
        });
        let slice = read.ok()?.ok().filter(|slice| slice.next_offset > self.next)?;
        (self.next, self.bytes) = (slice.next_offset, self.bytes + slice.records.len());
        for batch in Batches::new(slice.records) {
            let batch = batch.ok()?;
            batch.verify_crc().ok()?;
            let (header, marker) = (batch.header(), EndTxnMarker::from_batch(&batch).ok()?);
            let producer = (header.producer_id, header.producer_epoch);
            self.search.read(header.base_offset..header.next_offset(), producer, marker.map(|it| it.result));
        }
        Some(())
    }
}
