//! Reads the coordinators' logs for the history of hanging transactions. One pass runs at a time, in small steps between the
//! chores, and serves all searches that were waiting when it began.

use std::collections::BTreeMap;
use std::sync::Arc;

use fencepost_coordinator::Record;
use fencepost_engine::{Cx, Lane, Lock, Replica};
use fencepost_records::{Batch, Batches};
use fencepost_transaction::{History, HistorySearch, TransactionRecord};
use fencepost_types::{Offset, PartitionIndex, ProducerId};

use super::TransactionCell;
use super::asks::Then;

/// Log bytes read in one step.
pub(crate) const STEP_BYTES: usize = 256 << 10;
/// Where an unreadable log is intact from.
pub(super) const NOTHING_INTACT: Offset = Offset(i64::MAX);

/// The next pass; `None` while none is running or scheduled. A leader has at most one search per open transaction.
#[derive(Clone, Default)]
pub(super) struct LogSearches(Arc<Lock<Option<Pass>>>);

#[derive(Default)]
struct Pass {
    /// The logs still to read, each with the offset to read up to.
    logs: BTreeMap<PartitionIndex, (Arc<Replica>, Offset)>,
    searches: BTreeMap<ProducerId, Vec<(HistorySearch, Then<History>)>>,
    /// The offset after the last record read from the first log.
    next: Offset,
    /// The offset after the last record that was missing or unreadable in it.
    intact_from: Offset,
}

impl LogSearches {
    pub(super) fn add(
        &self,
        cx: &Cx,
        cells: &[Arc<TransactionCell>],
        search: HistorySearch,
        then: Then<History>,
    ) {
        let log = |replica: &Arc<Replica>| {
            (replica.name.partition, (Arc::clone(replica), replica.log_end_offset()))
        };
        let logs: Vec<_> = cells.iter().map(|cell| log(&cell.replica)).collect();
        let mut waiting = self.0.lock();
        if waiting.is_none() {
            self.clone().schedule(cx, Pass::default());
        }
        let pass = waiting.get_or_insert_default();
        for (index, (replica, end)) in logs {
            let (_, furthest) = pass.logs.entry(index).or_insert((replica, end));
            *furthest = end.max(*furthest);
        }
        pass.searches.entry(search.producer_id).or_default().push((search, then));
    }

    fn schedule(self, cx: &Cx, mut pass: Pass) {
        cx.after(Lane::Chores, 0, move |cx| {
            if pass.step() {
                return self.schedule(cx, pass);
            }
            for (search, then) in pass.searches.into_values().flatten() {
                then(cx, search.history());
            }
            let mut waiting = self.0.lock();
            if let Some(next) = waiting.take().filter(|next| !next.searches.is_empty()) {
                *waiting = Some(Pass::default());
                self.clone().schedule(cx, next);
            }
        });
    }
}

impl Pass {
    /// Reads a piece of the first log, or ends that log. Returns false if no log was left.
    fn step(&mut self) -> bool {
        let Some((replica, end)) = self.logs.values().next().cloned() else { return false };
        if self.next < end {
            if self.read_piece(&replica, end).is_some() {
                return true;
            }
            self.intact_from = NOTHING_INTACT;
        }
        self.searches.values_mut().flatten().for_each(|(search, _)| search.end_log(self.intact_from));
        self.logs.pop_first();
        (self.next, self.intact_from) = (Offset(0), Offset(0));
        true
    }

    /// `None` if the log cannot be read any further.
    fn read_piece(&mut self, replica: &Replica, end: Offset) -> Option<()> {
        let from = self.next;
        let read = replica
            .as_leader(|state| state.log.read(from.max(state.log.log_start_offset()), STEP_BYTES, end, true));
        let slice = read.ok()?.ok().filter(|slice| slice.next_offset > from)?;
        for batch in Batches::new(slice.records) {
            self.read_batch(&batch.ok()?)?;
        }
        self.skip_to(slice.next_offset);
        Some(())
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
