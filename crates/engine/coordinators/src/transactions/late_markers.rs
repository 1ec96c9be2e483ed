//! Finds the markers below transaction version 2 that may have been delayed since an earlier transaction (producer-state §7.5).
//!
//! A coordinator that gets no response sends a marker again, on another connection or to another leader. The first copy can still
//! arrive during the producer's next transaction, and none of its fields differs from that transaction's own marker. But a
//! coordinator has one request in flight on a connection, so it sent the copy after the connection's previous request had arrived.
//! If nothing can have written a marker of the producer since then, the marker is the one that is due. Otherwise it is *doubtful*,
//! and gets an error that every coordinator retries. Nothing retries a delayed copy.

use std::sync::atomic::{AtomicU64, Ordering::SeqCst};

use fencepost_runtime::Replica;
use fencepost_storage::MarkerAppend;
use fencepost_types::{Nanos, ProducerId, TransactionVersion};

/// Producers that share a slot only make each other's markers doubtful more often.
const SLOTS: usize = 4_096;

/// When the latest request with markers arrived on a connection.
#[derive(Default)]
pub struct LastMarkerRequest(AtomicU64);

impl LastMarkerRequest {
    /// Notes a request, and returns when the one before it arrived. That is 0 for the first.
    pub fn replace(&self, now: Nanos) -> Nanos {
        Nanos(self.0.swap(now.0, SeqCst))
    }
}

/// When this broker last took a marker of each producer from another broker's coordinator.
pub(super) struct LastMarkers(Box<[AtomicU64]>);

impl Default for LastMarkers {
    fn default() -> Self {
        Self((0..SLOTS).map(|_| AtomicU64::new(0)).collect())
    }
}

impl LastMarkers {
    /// Whether the producer's transaction in `replica` may have ended since `sent_after`: by a marker from another connection, or
    /// under another leader.
    pub(super) fn is_doubtful(&self, replica: &Replica, marker: MarkerAppend, sent_after: Nanos) -> bool {
        let last = Nanos(self.slot(marker.producer_id).load(SeqCst));
        marker.transaction_version < Some(TransactionVersion::V2.level() as i8)
            && replica.as_leader(|state| state.leads_since()).is_ok_and(|since| since.max(last) > sent_after)
    }

    /// Notes a marker that is about to be appended.
    pub(super) fn note(&self, producer_id: ProducerId, now: Nanos) {
        self.slot(producer_id).fetch_max(now.0, SeqCst);
    }

    fn slot(&self, producer_id: ProducerId) -> &AtomicU64 {
        &self.0[producer_id.0.unsigned_abs() as usize % SLOTS]
    }
}
