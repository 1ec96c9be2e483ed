//! Finds the markers below transaction version 2 that may have been delayed since an earlier transaction (producer-state §7.5).
//!
//! A coordinator that gets no response sends a marker again, on another connection or to another leader. The first copy can still
//! arrive during the producer's next transaction, and none of its fields differs from that transaction's own marker. But a
//! coordinator has one request in flight on a connection, so it sent the copy after the connection's previous request had arrived.
//! If nothing can have written a marker of the producer since then, the marker is the one that is due. Otherwise it is *doubtful*,
//! and gets an error that every coordinator retries. Nothing retries a delayed copy.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering::SeqCst};

use fencepost_runtime::Replica;
use fencepost_storage::MarkerAppend;
use fencepost_types::{Nanos, ProducerId, TransactionVersion};

use super::stripes::Stripes;

/// Each stripe has the times of at least this many recent producers, and at most twice as many.
const PRODUCERS_MIN: usize = 256;

/// When the latest WriteTxnMarkers or ApiVersions arrived on a connection.
#[derive(Default)]
pub struct LastMarkerRequest(AtomicU64);

impl LastMarkerRequest {
    /// Notes a request, and returns when the one before it arrived. That is 0 for the first.
    pub fn replace(&self, now: Nanos) -> Nanos {
        Nanos(self.0.swap(now.0, SeqCst))
    }
}

/// When this broker last took a marker below version 2 of each producer from another broker.
#[derive(Default)]
pub(super) struct LastMarkers(Stripes<Times>);

impl LastMarkers {
    /// Whether the producer's transaction in `replica` may have ended since `sent_after`: by a marker from another connection, or
    /// under another leader.
    pub(super) fn is_doubtful(&self, replica: &Replica, marker: MarkerAppend, sent_after: Nanos) -> bool {
        is_below_version_2(marker) && {
            let last = self.0.of_producer(marker.producer_id).lock().latest_of(marker.producer_id);
            replica.as_leader(|state| state.leads_since()).is_ok_and(|since| since.max(last) > sent_after)
        }
    }

    /// Notes a marker that is about to be appended.
    pub(super) fn note(&self, marker: MarkerAppend, now: Nanos) {
        if is_below_version_2(marker) {
            self.0.of_producer(marker.producer_id).lock().note(marker.producer_id, now);
        }
    }
}

fn is_below_version_2(marker: MarkerAppend) -> bool {
    marker.transaction_version < Some(TransactionVersion::V2.level() as i8)
}

/// A time for each recent producer, in two generations.
#[derive(Default)]
struct Times {
    recent: BTreeMap<ProducerId, Nanos>,
    before: BTreeMap<ProducerId, Nanos>,
    /// The latest time that was dropped. It stands in for those of all other producers.
    dropped: Nanos,
}

impl Times {
    fn latest_of(&self, id: ProducerId) -> Nanos {
        self.recent.get(&id).or(self.before.get(&id)).copied().unwrap_or(self.dropped)
    }

    fn note(&mut self, id: ProducerId, now: Nanos) {
        let time = self.latest_of(id).max(now);
        if self.recent.len() >= PRODUCERS_MIN && !self.recent.contains_key(&id) {
            let dropped = std::mem::replace(&mut self.before, std::mem::take(&mut self.recent));
            self.dropped = dropped.into_values().fold(self.dropped, Nanos::max);
        }
        self.recent.insert(id, time);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A time that is too early would let a late marker in, and one that keeps rising would refuse every retry.
    #[test]
    fn a_dropped_producer_gets_a_later_time_than_its_own_but_no_recent_one() {
        let (mut times, count) = (Times::default(), 5 * PRODUCERS_MIN as u64);
        (1..=count).for_each(|at| times.note(ProducerId(at as i64), Nanos(at)));
        assert!(times.recent.len() + times.before.len() <= 2 * PRODUCERS_MIN);
        for at in 1..=count {
            let latest = times.latest_of(ProducerId(at as i64)).0;
            assert!((at..=at.max(count - PRODUCERS_MIN as u64)).contains(&latest), "{at} has {latest}");
        }
    }
}
