//! When this broker has last heard from the others. Reading it waits for no fetcher and no replica, which may be waiting for a disk.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::sync::{Arc, Weak};

use fencepost_engine::Lock;
use fencepost_types::{BrokerId, Nanos};

#[derive(Default)]
pub(crate) struct PeerTraffic {
    fetched_at: AtomicU64,
    watched_at: AtomicU64,
    /// One entry for each fetcher, with its leader.
    fetchers: Lock<Vec<(BrokerId, Weak<Unanswered>)>>,
}

/// Since when a fetcher has been sending requests without getting any response.
pub(crate) struct Unanswered(AtomicU64);

impl PeerTraffic {
    /// A follower's Fetch has arrived.
    pub(crate) fn note_fetch(&self, now: Nanos) {
        self.fetched_at.store(now.0, Relaxed);
    }

    /// A request of another broker's watch has arrived.
    pub(crate) fn note_watch(&self, now: Nanos) {
        self.watched_at.store(now.0, Relaxed);
    }

    pub(crate) fn fetched_at(&self) -> Nanos {
        Nanos(self.fetched_at.load(Relaxed))
    }

    /// When another broker has last reached this one in either way.
    pub(crate) fn reached_at(&self) -> Nanos {
        self.fetched_at().max(Nanos(self.watched_at.load(Relaxed)))
    }

    /// Counts a fetcher for as long as it keeps the result.
    pub(crate) fn add_fetcher(&self, leader: BrokerId) -> Arc<Unanswered> {
        let (unanswered, mut fetchers) =
            (Arc::new(Unanswered(AtomicU64::new(u64::MAX))), self.fetchers.lock());
        fetchers.retain(|(_, fetcher)| fetcher.strong_count() > 0);
        fetchers.push((leader, Arc::downgrade(&unanswered)));
        unanswered
    }

    /// For how long each leader that this broker follows has left all of its fetchers without a response.
    pub(crate) fn unanswered_ms(&self, now: Nanos) -> BTreeMap<BrokerId, i64> {
        let mut waits = BTreeMap::new();
        for (leader, fetcher) in self.fetchers.lock().iter() {
            let Some(since) = fetcher.upgrade() else { continue };
            let shortest_ms = waits.entry(*leader).or_insert(i64::MAX);
            *shortest_ms = ms_since(now, Nanos(since.0.load(Relaxed))).min(*shortest_ms);
        }
        waits
    }
}

impl Unanswered {
    pub(crate) fn note_request(&self, now: Nanos) {
        self.0.fetch_min(now.0, Relaxed);
    }

    pub(crate) fn note_response(&self) {
        self.0.store(u64::MAX, Relaxed);
    }
}

/// The milliseconds from `earlier` to `now`; 0 if it is not earlier.
pub(crate) fn ms_since(now: Nanos, earlier: Nanos) -> i64 {
    (now.0.saturating_sub(earlier.0) / 1_000_000) as i64
}
