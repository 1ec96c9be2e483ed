//! Whether another replica can take a live leader's place without a loss.
//!
//! A successor has the records below the high watermark. So a leader is *irreplaceable* while records above it may be
//! acknowledged, or while it may have removed its last successor from the ISR without the metadata showing that. A handover and
//! an irreplaceable leader exclude each other: whichever comes second has to wait.

use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering::SeqCst};

use fencepost_storage::StorageError;
use fencepost_types::Offset;

use super::role::Tenure;
use super::{Replica, ReplicaState};
use crate::kernel::Cx;

/// Above 0 it counts a broker's irreplaceable leaders, and below 0 its handovers. A hung disk can block any lock, but not this.
#[derive(Default)]
pub(super) struct Gate(Arc<AtomicI64>);

/// One count of a [`Gate`].
struct Ticket(Arc<AtomicI64>, i64);

const IRREPLACEABLE: i64 = 1;
const HANDOVER: i64 = -1;

/// While it exists, no leader of the broker becomes irreplaceable.
pub struct HandoverPermit {
    _ticket: Ticket,
}

#[derive(Default)]
pub(super) struct Succession {
    /// The end of what this leader has acknowledged without its followers.
    early_end: Offset,
    /// Where damage keeps the followers from reading on.
    unreadable_from: Option<Offset>,
    /// The size of the ISR in the metadata.
    pub(super) shown_isr_size: usize,
    /// Set if this replica alone is to hand over, because its disk is full or its log damaged.
    pub(super) making_way: Option<MakingWay>,
    ticket: Option<Ticket>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum MakingWay {
    AwaitsFollowers,
    /// The controller may have been told, so there is no way back while the partition has a successor.
    Ready,
}

impl Gate {
    pub(super) fn permit_handover(&self) -> Option<HandoverPermit> {
        self.enter(HANDOVER).map(|_ticket| HandoverPermit { _ticket })
    }

    fn enter(&self, side: i64) -> Option<Ticket> {
        let entered =
            self.0.try_update(SeqCst, SeqCst, |count| (count.signum() != -side).then_some(count + side));
        entered.ok().map(|_| Ticket(Arc::clone(&self.0), side))
    }
}

impl Drop for Ticket {
    fn drop(&mut self) {
        let count = self.0.fetch_sub(self.1, SeqCst);
        assert_eq!(count.signum(), self.1, "a handover has overlapped with an irreplaceable leader");
    }
}

impl Replica {
    /// Whether the records below `end` may be acknowledged before the followers have them. Otherwise a handover is under way.
    pub fn acknowledge_early(&self, tenure: Tenure, end: Offset) -> bool {
        let state = &mut *self.state.lock();
        let is_allowed = state.tenure() == Ok(tenure)
            && (end <= state.log.high_watermark()
                || (state.leading.succession.making_way.is_none() && self.hold_gate(state)));
        if is_allowed {
            state.leading.succession.early_end = state.leading.succession.early_end.max(end);
        }
        is_allowed
    }

    /// Whether this leader should hand over now, for a full disk or a damaged log. It first waits for its followers.
    pub fn makes_way(&self, has_successor: bool) -> bool {
        let state = &mut *self.state.lock();
        state.leading.succession.making_way.take_if(|_| !has_successor);
        let is_due = state.leading.succession.making_way.is_some() || self.is_full();
        has_successor && is_due && state.tenure().is_ok() && self.make_way(state)
    }

    /// Takes a damaged replica offline, unless it leads and the followers still need its log. It then begins to make way.
    pub(super) fn give_up(&self, cx: &mut Cx, problem: &str) {
        let mut state = self.state.lock();
        let is_new = state.leading.succession.making_way.is_none();
        if state.isr().size() == 1 || self.make_way(&mut state) {
            drop(state);
            self.mark_damaged(cx, problem);
        } else if is_new {
            tracing::error!(partition = %self.name, problem, "a log is damaged, but leads until its followers have all acknowledged records");
        }
    }

    /// Whether the ISR may shrink. [`Self::review_succession`] must follow.
    pub(super) fn may_shrink(&self, state: &mut ReplicaState) -> bool {
        state.leading.succession.making_way != Some(MakingWay::Ready)
            && (self.keeps_successors(state) || self.hold_gate(state))
    }

    pub(super) fn review_succession(&self, cx: &mut Cx, state: &mut ReplicaState) {
        // The previous leader may have acknowledged all that this one has inherited.
        let acknowledged_end = state.leading.succession.early_end.max(state.tenure_start);
        let may_lose_successor = state.is_shrinking() && !self.keeps_successors(state);
        if state.has_followers() && (acknowledged_end > state.log.high_watermark() || may_lose_successor) {
            self.hold_gate(state);
        } else {
            state.leading.succession.ticket = None;
        }
        if state.leading.succession.making_way == Some(MakingWay::AwaitsFollowers) && self.make_way(state) {
            self.tell_directory_watcher(cx);
        }
    }

    /// Returns whether it is ready. It goes by the followers' positions, because the high watermark stands still below the minimum ISR.
    fn make_way(&self, state: &mut ReplicaState) -> bool {
        let Succession { early_end, unreadable_from, .. } = state.leading.succession;
        let early_end = unreadable_from.map_or(early_end, |from| from.min(early_end));
        let mut successors = state.isr().followers().iter().filter(|it| state.isr().is_maximal(it));
        let is_replicated = early_end <= state.log.high_watermark()
            || successors.all(|it| it.position.log_end_offset >= early_end);
        let is_ready = is_replicated && state.isr().size() > 1 && !state.is_shrinking();
        state.leading.succession.making_way =
            Some(if is_ready { MakingWay::Ready } else { MakingWay::AwaitsFollowers });
        is_ready
    }

    /// Whether the last follower that leaves the ISR stays an eligible leader (KIP-966).
    fn keeps_successors(&self, state: &ReplicaState) -> bool {
        state.config.replication.min_isr > 1
            && self.set.isr_host().is_some_and(|host| host.has_eligible_leaders())
    }

    fn hold_gate(&self, state: &mut ReplicaState) -> bool {
        let ticket = &mut state.leading.succession.ticket;
        *ticket = ticket.take().or_else(|| self.set.gate.enter(IRREPLACEABLE));
        ticket.is_some()
    }
}

impl ReplicaState {
    /// A read from `offset` has failed. No follower gets past damage above the high watermark, so waiting for one saves nothing.
    pub fn note_unreadable(&mut self, offset: Offset, error: &StorageError) {
        if offset >= self.log.high_watermark() && matches!(error, StorageError::Corrupt { .. }) {
            self.leading.succession.unreadable_from = Some(offset);
        }
    }

    fn is_shrinking(&self) -> bool {
        self.isr().pending().is_some_and(|it| it.is_shrink)
            || self.isr().size() < self.leading.succession.shown_isr_size
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_side_enters_only_after_all_of_the_other_have_left() {
        for side in [IRREPLACEABLE, HANDOVER] {
            let gate = Gate::default();
            for ticket in [gate.enter(side).unwrap(), gate.enter(side).unwrap()] {
                assert!(gate.enter(-side).is_none());
                drop(ticket);
            }
            assert!(gate.enter(-side).is_some());
        }
    }
}
