//! Transaction timeouts, measured on the monotonic clock.
//!
//! The log stores a wall-clock start time, but the wall clock can jump. It is therefore read only once, during loading,
//! to find how old each open transaction is. All other elapsed time comes from the monotonic clock, so a wall-clock
//! jump neither aborts a transaction early nor keeps one open longer. Only a jump between a transaction's start and a
//! restart is mistaken for elapsed time. Even then the transaction stays open for at most one full timeout after the
//! load.
//!
//! Differs from Kafka: each of Kafka's scans compares the wall clock with the persisted start.

use alloc::collections::{BTreeMap, BTreeSet};

use fencepost_types::Nanos;

use crate::state::{TransactionState, TransactionalId, TxnMetadata};

/// The deadlines of open transactions. Two-phase-commit transactions have none.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(crate) struct Timeouts {
    by_id: BTreeMap<TransactionalId, Nanos>,
    /// The same entries, ordered by deadline.
    in_order: BTreeSet<(Nanos, TransactionalId)>,
}

impl Timeouts {
    pub(crate) fn set(&mut self, id: &TransactionalId, due: Nanos) {
        self.remove(id);
        self.by_id.insert(id.clone(), due);
        self.in_order.insert((due, id.clone()));
    }

    pub(crate) fn remove(&mut self, id: &TransactionalId) {
        if let Some((id, due)) = self.by_id.remove_entry(id) {
            self.in_order.remove(&(due, id));
        }
    }

    /// The first deadline.
    pub(crate) fn next(&self) -> Option<Nanos> {
        self.in_order.first().map(|(due, _)| *due)
    }

    /// Transactions that are beyond their timeout, the oldest deadline first.
    pub(crate) fn due(&self, now: Nanos) -> impl Iterator<Item = &TransactionalId> {
        self.in_order.iter().take_while(move |(due, _)| *due <= now).map(|(_, id)| id)
    }

    pub(crate) fn check<'a>(&self, txn_of: impl Fn(&str) -> Option<&'a TxnMetadata>) {
        let Self { by_id, in_order } = self;
        assert_eq!(by_id.len(), in_order.len(), "X7: the deadline indexes differ in size");
        for (due, id) in in_order {
            assert_eq!(by_id.get(id), Some(due), "X7: {id}");
            let txn = txn_of(id).unwrap_or_else(|| panic!("X7: a deadline of {id}, which is gone"));
            assert_eq!(txn.state, TransactionState::Ongoing, "X7: a deadline of {id}: {txn:?}");
            assert!(!txn.is_two_phase_commit(), "X7: {id} never times out");
        }
    }
}

/// Whether `after` is `before` with more partitions, so that its timeout keeps running.
pub(crate) fn is_same_open_transaction(before: &TxnMetadata, after: &TxnMetadata) -> bool {
    before.state == TransactionState::Ongoing
        && after.state == TransactionState::Ongoing
        && before.start == after.start
        && before.timeout_ms == after.timeout_ms
}

#[cfg(test)]
mod tests;
