//! The role of a replica, and what a change of role does to the requests that wait for it.

use std::sync::Arc;

use fencepost_partition::{Isr, PartitionState};
use fencepost_storage::Log;
use fencepost_types::{ErrorCode, LeaderEpoch, Nanos, Offset};

use super::{Replica, ReplicaState};
use crate::kernel::Cx;

/// One unbroken period in which a replica leads. It may span several leader epochs. Within a tenure the log is never
/// truncated, so an offset keeps its record.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Tenure(u64);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Role {
    Leader(Tenure),
    /// Another broker leads, or none does. `last` is the tenure that has ended.
    Follower {
        last: Tenure,
    },
    /// Deleted, damaged or closed. This is final, and requests get this code.
    Offline(ErrorCode),
}

impl Role {
    /// The role of a replica whose log has just been opened, or could not be.
    pub(super) fn first(log: &Log, is_leader: bool) -> Self {
        if log.is_unopened() {
            Self::Offline(ErrorCode::KafkaStorageError)
        } else if is_leader {
            Self::Leader(Tenure(0))
        } else {
            Self::Follower { last: Tenure(0) }
        }
    }

    pub(super) fn tenure(self) -> Result<Tenure, ErrorCode> {
        match self {
            Self::Leader(tenure) => Ok(tenure),
            Self::Follower { .. } => Err(ErrorCode::NotLeaderOrFollower),
            Self::Offline(code) => Err(code),
        }
    }

    /// Fails unless `tenure` still lasts.
    pub(super) fn check(self, tenure: Tenure) -> Result<(), ErrorCode> {
        if self.tenure()? == tenure { Ok(()) } else { Err(ErrorCode::NotLeaderOrFollower) }
    }
}

impl Replica {
    /// Leads `partition`. A follower begins a new tenure; a leader keeps its own, unless it has missed an epoch in which
    /// another broker may have led. An older epoch is ignored. The high watermark stays until the in-sync followers have fetched.
    ///
    /// Source: cluster §10.2.
    pub fn lead(self: &Arc<Self>, cx: &mut Cx, partition: &PartitionState) {
        self.visit(|state| {
            if partition.leader_epoch < state.leader_epoch {
                return;
            }
            if partition.leader_epoch == state.leader_epoch && state.tenure().is_ok() {
                state.leading.succession.shown_isr_size = partition.isr.len();
                state.leading.isr.update(cx.now.mono, partition);
                return self.review(cx, state);
            }
            if partition.leader_epoch.0 > state.leader_epoch.0.saturating_add(1) {
                state.end_tenure(cx);
            }
            state.leader_epoch = partition.leader_epoch;
            state.log.assign_leader_epoch(partition.leader_epoch);
            state.leading.isr = Isr::new(cx.now.mono, partition, state.log.log_end_offset());
            state.leading.succession.shown_isr_size = partition.isr.len();
            // Parked fetches may name the old epoch.
            state.fetches.wake_all(cx);
            let Role::Follower { last } = state.role else { return self.review(cx, state) };
            state.role = Role::Leader(Tenure(last.0 + 1));
            state.tenure_start = state.log.log_end_offset();
            state.leading.contacts.since = cx.now.mono;
            // A predecessor with a full disk would have left the ISR.
            state.next_handover.take_if(|_| partition.isr.len() == partition.replicas.len());
            // There may be records above the high watermark, synced or not.
            let durable_end = state.log.durable_end();
            self.advance_own_end(cx, state, durable_end);
            if durable_end < state.log.log_end_offset() {
                self.acknowledge_or_queue(cx, state, false);
            }
            self.track_all(cx, state);
        });
    }

    /// Stops leading as of `leader_epoch`. Every wait ends with `NOT_LEADER_OR_FOLLOWER`. An older epoch is ignored.
    pub fn follow(&self, cx: &mut Cx, leader_epoch: LeaderEpoch) {
        let mut state = self.state.lock();
        if leader_epoch < state.leader_epoch {
            return;
        }
        if std::mem::replace(&mut state.leader_epoch, leader_epoch) != leader_epoch {
            state.fetches.wake_all(cx);
        }
        if state.tenure().is_ok() {
            state.next_handover = self.next_handover(cx.now.mono);
        }
        state.end_tenure(cx);
    }

    /// Stops serving permanently. Waiting and later requests get `code`, unless the replica was offline already.
    pub fn take_offline(&self, cx: &mut Cx, code: ErrorCode) {
        self.visit(|state| state.take_offline(cx, code));
    }

    /// The current tenure. Errors: the code for clients if this replica is not the leader.
    pub fn tenure(&self) -> Result<Tenure, ErrorCode> {
        self.state.lock().role.tenure()
    }

    /// The leader epoch, while `tenure` lasts.
    pub(crate) fn leader_epoch_in(&self, tenure: Tenure) -> Result<LeaderEpoch, ErrorCode> {
        let state = self.state.lock();
        state.role.check(tenure).map(|()| state.leader_epoch)
    }

    /// Whether the replica is deleted, damaged or closed.
    pub fn is_offline(&self) -> bool {
        self.with(|_| ()).is_err()
    }

    /// Runs `act` under the lock on behalf of a client. Errors: this replica is not the leader.
    pub fn as_leader<T>(&self, act: impl FnOnce(&mut ReplicaState) -> T) -> Result<T, ErrorCode> {
        let mut state = self.state.lock();
        state.role.tenure().map(|_| act(&mut state))
    }

    /// Runs `act` under the lock, as leader or follower. Errors: the replica is offline.
    pub fn with<T>(&self, act: impl FnOnce(&mut ReplicaState) -> T) -> Result<T, ErrorCode> {
        let mut state = self.state.lock();
        match state.role {
            Role::Leader(_) | Role::Follower { .. } => Ok(act(&mut state)),
            Role::Offline(code) => Err(code),
        }
    }

    /// [`Self::with`] for maintenance: does nothing if the replica is offline.
    pub(super) fn visit(&self, act: impl FnOnce(&mut ReplicaState)) {
        let _offline = self.with(act);
    }
}

impl ReplicaState {
    /// See [`Replica::tenure`].
    pub fn tenure(&self) -> Result<Tenure, ErrorCode> {
        self.role.tenure()
    }

    /// Where the log ended when the latest tenure began.
    pub fn tenure_start(&self) -> Offset {
        self.tenure_start
    }

    /// When a leader's tenure began.
    pub fn leads_since(&self) -> Nanos {
        self.leading.contacts.since
    }

    pub(super) fn take_offline(&mut self, cx: &mut Cx, code: ErrorCode) {
        self.role = Role::Offline(code);
        self.fetches.note_offline(code);
        self.following.wake(cx);
        self.end_waits(cx, code);
    }

    fn end_tenure(&mut self, cx: &mut Cx) {
        if let Role::Leader(last) = self.role {
            self.role = Role::Follower { last };
            self.end_waits(cx, ErrorCode::NotLeaderOrFollower);
            self.log.producer_states_mut().cancel_verifications();
        }
    }

    fn end_waits(&mut self, cx: &mut Cx, code: ErrorCode) {
        self.waits.fail(cx, code);
        self.sync.wake_flushes(cx);
        self.leading.contacts.fail(cx, code);
        self.leading.end(cx);
        self.fetches.wake_all(cx);
        self.open_txns = Default::default();
    }
}
