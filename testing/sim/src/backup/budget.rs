//! Holds the uploads to a small multiple of what the source has written and the store has lost.

use super::Site;

/// Merges and renewals write a byte again.
const FACTOR: u64 = 4;
/// The metadata and the internal topics, which the witness does not see.
const ALLOWANCE_BYTES: u64 = 60_000;

/// Counts from a first point on, because a first copy that is killed begins again.
#[derive(Clone, Copy)]
pub(super) struct Budget {
    uploaded_before: u64,
    written_before: u64,
    /// What was allowed when it was last computed.
    allowed: u64,
}

impl Site {
    /// From now on, each step checks the uploads.
    pub(crate) fn begin_budget(&self) {
        let (uploaded_before, written_before) = (self.server.uploaded_bytes.get(), self.written_bytes());
        self.budget.set(Some(Budget { uploaded_before, written_before, allowed: 0 }));
    }

    pub(super) fn check_budget(&self) {
        let Some(mut budget) = self.budget.get() else { return };
        let uploaded = self.server.uploaded_bytes.get() - budget.uploaded_before;
        if uploaded <= budget.allowed {
            return;
        }
        let written = self.written_bytes() - budget.written_before;
        let lost: u64 = self.server.harmed.borrow().values().sum();
        budget.allowed = FACTOR * (written + lost) + ALLOWANCE_BYTES;
        assert!(
            uploaded <= budget.allowed,
            "the backup copies too much: {uploaded} bytes for {written} written and {lost} lost"
        );
        self.budget.set(Some(budget));
    }

    fn written_bytes(&self) -> u64 {
        let witness = self.witness.borrow();
        let batches = witness.0.values().flat_map(|log| log.committed.values());
        batches.map(|(batch, _)| batch.header().total_bytes() as u64).sum()
    }
}
