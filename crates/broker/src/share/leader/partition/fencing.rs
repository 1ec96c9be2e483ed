//! Makes sure that a loaded share partition is still the current one.
//!
//! A deposed leader that has not heard of its successor could deliver what was accepted there. The successor's load fences it at the
//! share coordinator, so any read or write that succeeds confirms the fetches that began before it. A fetch that brings
//! acknowledgements needs no call of its own.

use std::sync::Arc;
use std::sync::atomic::Ordering::SeqCst;

use fencepost_engine::Cx;
use fencepost_share::{RecordState, StoredState};
use fencepost_types::{ErrorCode, Nanos, Offset};

use super::{HostedPartition, Phase, State, is_fenced};

/// A confirmation that takes longer does not hold up a fetch's other partitions.
pub(crate) const SLOW_CONFIRMATION_MS: i64 = 250;

#[derive(Default)]
pub(super) struct Confirmation {
    /// The fetches with lower tickets may acquire.
    pub(super) tickets_end: u64,
    awaited_since: Option<Nanos>,
    is_reading: bool,
}

impl Confirmation {
    /// A call has succeeded that began at this [`HostedPartition::tickets_end`].
    pub(super) fn note_success(&mut self, tickets_end: u64) {
        (self.tickets_end, self.awaited_since) = (self.tickets_end.max(tickets_end), None);
    }

    /// Notes that a fetch needs one, and returns whether it is overdue.
    pub(super) fn note_need(&mut self, now: Nanos) -> bool {
        now >= self.awaited_since.get_or_insert(now).plus_ms(SLOW_CONFIRMATION_MS)
    }
}

impl HostedPartition {
    /// The tickets that a call confirms if it begins now. A standalone node has no successor.
    pub(super) fn tickets_end(&self) -> u64 {
        if self.leader.cluster.is_standalone() { u64::MAX } else { self.leader.fetches_begun.load(SeqCst) }
    }

    /// Unloads it if its offsets were reset or deleted since the load. At the end of the log there is no write to notice that.
    pub(in crate::share::leader) fn verify(self: &Arc<Self>, cx: &mut Cx) {
        self.confirm(cx, &mut self.state.lock());
    }

    pub(super) fn confirm(self: &Arc<Self>, cx: &mut Cx, state: &mut State) {
        let Phase::Loaded(records) = &state.phase else { return };
        if records.is_writing()
            || state.is_pausing
            || std::mem::replace(&mut state.confirmation.is_reading, true)
        {
            return;
        }
        let (partition, state_epoch, tickets_end) =
            (Arc::clone(self), records.state_epoch(), self.tickets_end());
        // All of this is stored, as no write is due. A group that is deleted and created again can repeat its state epoch.
        let finished = records.start_offset().plus(records.count(RecordState::is_finished));
        self.leader.persister.read(cx, self.key.clone(), self.leader_epoch, move |cx, stored| {
            partition.update(cx, |cx, state| {
                state.confirmation.is_reading = false;
                match stored {
                    Ok(it) if it.state_epoch == state_epoch && progress(&it) >= finished => {
                        state.confirmation.note_success(tickets_end);
                    }
                    Err(code) if !is_fenced(code) => partition.pause(cx, state, code),
                    Ok(_) | Err(_) => partition.unload(cx, state, ErrorCode::NotLeaderOrFollower),
                }
            });
        });
    }
}

/// The start offset plus the finished offsets above it.
fn progress(stored: &StoredState) -> Offset {
    let finished = stored.batches.iter().filter(|batch| batch.state.is_finished());
    stored.start_offset.plus(finished.map(|batch| batch.last_offset.0 - batch.first_offset.0 + 1).sum())
}
