//! Makes sure that a loaded share partition is still the current one.
//!
//! A deposed leader that has not heard of its successor could deliver what was accepted there. The successor's load fences it at the
//! share coordinator, so any read or write that succeeds confirms the fetches that began before it. A fetch that brings
//! acknowledgements needs no call of its own.
//!
//! A group that is deleted and created again can repeat its state epoch, so the share coordinator would take the old group's writes.
//! In each new [`Era`], a write therefore follows a read which shows that the stored state is still the leader's.

use std::sync::Arc;
use std::sync::atomic::Ordering::SeqCst;

use fencepost_engine::Cx;
use fencepost_share::StoredState;
use fencepost_types::{ErrorCode, Nanos, Offset};

use super::{HostedPartition, Phase, State, is_fenced};
use crate::share::state::Era;

/// A confirmation that takes longer does not hold up a fetch's other partitions.
pub(crate) const SLOW_CONFIRMATION_MS: i64 = 250;

#[derive(Default)]
pub(super) struct Confirmation {
    /// The fetches with lower tickets may acquire.
    pub(super) tickets_end: u64,
    awaited_since: Option<Nanos>,
    is_reading: bool,
    /// The stored state has at least this [`progress`].
    progress: Offset,
    /// When the last successful read began.
    read_in: Option<Era>,
}

impl Confirmation {
    /// A call has succeeded that began at this [`HostedPartition::tickets_end`].
    fn note_success(&mut self, tickets_end: u64) {
        (self.tickets_end, self.awaited_since) = (self.tickets_end.max(tickets_end), None);
    }

    pub(super) fn note_load(&mut self, tickets_end: u64, era: Era, stored: &StoredState) {
        self.note_write(tickets_end, progress(stored));
        self.read_in = Some(era);
    }

    pub(super) fn note_write(&mut self, tickets_end: u64, progress: Offset) {
        self.note_success(tickets_end);
        self.progress = progress;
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
        let partition = Arc::clone(self);
        self.compare(cx, state, move |cx, compared| {
            partition.update(cx, |cx, state| {
                state.confirmation.is_reading = false;
                match compared {
                    Ok(()) => {}
                    Err(code) if is_fenced(code) => {
                        partition.unload(cx, state, ErrorCode::NotLeaderOrFollower)
                    }
                    Err(code) => partition.pause(cx, state, code),
                }
            });
        });
    }

    /// Calls `then` once it is known whether the stored state is still that of the group which was loaded.
    pub(super) fn when_current(
        self: &Arc<Self>,
        cx: &mut Cx,
        then: impl FnOnce(&mut Cx, Result<(), ErrorCode>) + Send + 'static,
    ) {
        let state = self.state.lock();
        if state.confirmation.read_in != Some(self.leader.persister.era(cx)) {
            return self.compare(cx, &state, then);
        }
        drop(state);
        then(cx, Ok(()));
    }

    /// Reads the stored state. Errors: also `FENCED_STATE_EPOCH` if this leader's writes cannot have led to it.
    fn compare(
        self: &Arc<Self>,
        cx: &mut Cx,
        state: &State,
        then: impl FnOnce(&mut Cx, Result<(), ErrorCode>) + Send + 'static,
    ) {
        let (partition, progress_min) = (Arc::clone(self), state.confirmation.progress);
        let (tickets_end, era) = (self.tickets_end(), self.leader.persister.era(cx));
        self.leader.persister.read(cx, self.key.clone(), self.leader_epoch, move |cx, stored| {
            let compared = stored.and_then(|stored| {
                let state = &mut *partition.state.lock();
                let is_own = state.phase.records().is_ok_and(|records| {
                    stored.state_epoch == records.state_epoch()
                        && stored.start_offset <= records.start_offset()
                        && progress(&stored) >= progress_min
                });
                if !is_own {
                    return Err(ErrorCode::FencedStateEpoch);
                }
                state.confirmation.note_success(tickets_end);
                state.confirmation.read_in = Some(era);
                Ok(())
            });
            then(cx, compared);
        });
    }
}

/// The start offset plus the finished offsets above it.
fn progress(stored: &StoredState) -> Offset {
    stored.start_offset.plus(stored.complete_count())
}
