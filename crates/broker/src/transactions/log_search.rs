//! Reads the coordinators' logs for the history of hanging transactions. One pass runs at a time, in small steps between the
//! chores, and serves all searches that were waiting when it began.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use fencepost_coordinator::Record;
use fencepost_engine::{Cx, Lane, Lock, Replica};
use fencepost_records::{Batch, Batches};
use fencepost_transaction::{History, HistorySearch, TransactionRecord};
use fencepost_types::{ErrorCode, Offset, PartitionIndex, ProducerId};

use super::TransactionCell;
use super::asks::Then;

/// Log bytes read in one step.
pub(crate) const STEP_BYTES: usize = 256 << 10;
/// Where an unreadable log is intact from.
const NOTHING_INTACT: Offset = Offset(i64::MAX);

/// A partition of `__transaction_state`, up to an end that is no older than the search.
pub(super) trait CoordinatorLog: Send + Sync {
    fn index(&self) -> PartitionIndex;

    /// The batches from `from` on, of which the last may be cut off; empty if they cannot be read, and `None` at the end.
    /// Errors: the log cannot be reached now.
    fn read(self: Arc<Self>, cx: &mut Cx, from: Offset, then: Then<Result<Option<Bytes>, ErrorCode>>);
}

/// The committed part of the log of a shard in this process. A successor may decide otherwise about the rest.
pub(super) struct OwnLog {
    replica: Arc<Replica>,
    end: Offset,
}

impl OwnLog {
    pub(super) fn of(cell: &TransactionCell) -> Arc<dyn CoordinatorLog> {
        Arc::new(Self { replica: Arc::clone(&cell.replica), end: cell.replica.high_watermark() })
    }
}

impl CoordinatorLog for OwnLog {
    fn index(&self) -> PartitionIndex {
        self.replica.name.partition
    }

    fn read(self: Arc<Self>, cx: &mut Cx, from: Offset, then: Then<Result<Option<Bytes>, ErrorCode>>) {
        if from >= self.end {
            return then(cx, Ok(None));
        }
        let read = self.replica.as_leader(|state| {
            state.log.read(from.max(state.log.log_start_offset()), STEP_BYTES, self.end, true)
        });
        then(cx, read.map(|slice| Some(slice.map(|slice| slice.records).unwrap_or_default())));
    }
}

/// The next pass; `None` while none is running or scheduled. A leader has at most one search per open transaction.
#[derive(Clone, Default)]
pub(super) struct LogSearches(Arc<Lock<Option<Pass>>>);

#[derive(Default)]
struct Pass {
    /// The logs still to read.
    logs: BTreeMap<PartitionIndex, Arc<dyn CoordinatorLog>>,
    searches: BTreeMap<ProducerId, Vec<(HistorySearch, Then<Result<History, ErrorCode>>)>>,
    /// The offset after the last record read from the first log.
    next: Offset,
    /// The offset after the last record that was missing or unreadable in it.
    intact_from: Offset,
}

impl LogSearches {
    pub(super) fn add(
        &self,
        cx: &Cx,
        logs: Vec<Arc<dyn CoordinatorLog>>,
        search: HistorySearch,
        then: Then<Result<History, ErrorCode>>,
    ) {
        let mut waiting = self.0.lock();
        if waiting.is_none() {
            self.clone().schedule(cx, Pass::default());
        }
        let pass = waiting.get_or_insert_default();
        pass.logs.extend(logs.into_iter().map(|log| (log.index(), log)));
        pass.searches.entry(search.producer_id).or_default().push((search, then));
    }

    fn schedule(self, cx: &Cx, pass: Pass) {
        cx.after(Lane::Chores, 0, move |cx| self.step(cx, pass));
    }

    /// Reads a piece of the first log.
    fn step(self, cx: &mut Cx, mut pass: Pass) {
        let Some(log) = pass.logs.values().next().cloned() else { return self.finish(cx, pass, Ok(())) };
        let from = pass.next;
        let read = move |cx: &mut Cx, piece| match piece {
            Ok(piece) => {
                pass.take(piece);
                self.schedule(cx, pass);
            }
            Err(code) => self.finish(cx, pass, Err(code)),
        };
        log.read(cx, from, Box::new(read));
    }

    fn finish(self, cx: &mut Cx, pass: Pass, result: Result<(), ErrorCode>) {
        for (search, then) in pass.searches.into_values().flatten() {
            then(cx, result.map(|()| search.history()));
        }
        let mut waiting = self.0.lock();
        if let Some(next) = waiting.take().filter(|next| !next.searches.is_empty()) {
            *waiting = Some(Pass::default());
            self.clone().schedule(cx, next);
        }
    }
}

impl Pass {
    /// Takes in a piece of the first log, or ends that log.
    fn take(&mut self, piece: Option<Bytes>) {
        if let Some(batches) = piece {
            if self.read_piece(batches).is_some() {
                return;
            }
            self.intact_from = NOTHING_INTACT;
        }
        self.searches.values_mut().flatten().for_each(|(search, _)| search.end_log(self.intact_from));
        self.logs.pop_first();
        (self.next, self.intact_from) = (Offset(0), Offset(0));
    }

    /// `None` if the log cannot be read any further. A batch that is not whole begins the next piece.
    fn read_piece(&mut self, batches: Bytes) -> Option<()> {
        let from = self.next;
        for batch in Batches::new(batches).map_while(Result::ok) {
            self.read_batch(&batch)?;
            self.skip_to(batch.header().next_offset());
        }
        (self.next > from).then_some(())
    }

    fn read_batch(&mut self, batch: &Batch) -> Option<()> {
        batch.verify_crc().ok()?;
        for record in batch.records().ok()? {
            let record = record.ok()?;
            let offset = batch.base_offset().plus(record.offset_delta.into());
            if !batch.header().is_control() {
                // An unreadable record counts as missing.
                let Ok(Some(decoded)) = TransactionRecord::decode(record.key.as_ref(), record.value.as_ref())
                else {
                    continue;
                };
                if let Some(value) = &decoded.value
                    && let Some(searches) = self.searches.get_mut(&value.txn.producer_id)
                {
                    searches.iter_mut().for_each(|(search, _)| search.read(offset, value));
                }
            }
            self.skip_to(offset);
            self.next = offset.next();
        }
        Some(())
    }

    fn skip_to(&mut self, offset: Offset) {
        if offset > self.next {
            (self.next, self.intact_from) = (offset, offset);
        }
    }
}
