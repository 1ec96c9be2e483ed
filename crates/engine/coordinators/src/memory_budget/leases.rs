//! Keeps room for the ids and groups that are at work.
//!
//! They give memory back with each transaction or rebalance, and need it again for the next. Another client could take it in
//! between. So each gets a lease on the size that it has had, from a reserve that nothing else may use. Those that came first
//! keep theirs.

use std::collections::BTreeMap;
use std::hash::{DefaultHasher, Hasher};
use std::ops::Range;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicU64, AtomicUsize};

use fencepost_lock::Lock;
use fencepost_types::Nanos;

/// Twice the longest transaction that Kafka allows by default.
const LEASE_MS: i64 = 30 * 60_000;
/// A larger group consists mostly of offsets, which it does not give back.
const LEASE_BYTES_MAX: usize = 512 << 10;
/// A quarter of the reserve is kept for leases up to this size.
const SMALL_BYTES_MAX: usize = 16 << 10;
const SWEEP_INTERVAL_MS: i64 = 10_000;
const STRIPES: usize = 32;

#[derive(Debug, Default)]
pub(super) struct Leases {
    /// By the hash of the name, which can be 32 KiB long. Names that collide share a lease.
    by_hash: [Stripe; STRIPES],
    /// The sum of [`Lease::bytes`].
    bytes: AtomicUsize,
    next_sweep: AtomicU64,
}

/// Each has its own cache line.
#[derive(Debug, Default)]
#[repr(align(128))]
struct Stripe(Lock<BTreeMap<u64, Lease>>);

#[derive(Clone, Copy, Debug)]
struct Lease {
    peak_bytes: usize,
    until: Nanos,
}

impl Lease {
    fn bytes(&self) -> usize {
        self.peak_bytes.min(LEASE_BYTES_MAX)
    }
}

impl Leases {
    /// Whether `name` only takes back what it has had.
    pub(super) fn cover(&self, name: &str, growth: &Range<usize>) -> bool {
        let hash = hash(name);
        self.stripe(hash).lock().get(&hash).is_some_and(|lease| {
            let is_near_peak = growth.start + lease.bytes() >= lease.peak_bytes;
            growth.end <= if is_near_peak { lease.peak_bytes } else { lease.bytes() }
        })
    }

    /// Renews the lease of `name`, and raises it to `bytes` if the reserve has room.
    pub(super) fn renew(&self, now: Nanos, name: &str, bytes: usize, reserve_bytes: usize) {
        self.sweep(now);
        let (hash, until) = (hash(name), now.plus_ms(LEASE_MS));
        let mut leases = self.stripe(hash).lock();
        let mut leased_bytes = 0;
        if let Some(lease) = leases.get_mut(&hash) {
            lease.until = until;
            if bytes <= lease.peak_bytes {
                return;
            }
            leased_bytes = lease.bytes();
        }
        let raised = Lease { peak_bytes: bytes, until };
        let sum_max = if bytes > SMALL_BYTES_MAX { reserve_bytes / 4 * 3 } else { reserve_bytes };
        let add = |sum| Some(sum + raised.bytes() - leased_bytes).filter(|sum| *sum <= sum_max);
        if bytes > 0 && self.bytes.try_update(Relaxed, Relaxed, add).is_ok() {
            leases.insert(hash, raised);
        }
    }

    fn stripe(&self, hash: u64) -> &Lock<BTreeMap<u64, Lease>> {
        &self.by_hash[(hash % STRIPES as u64) as usize].0
    }

    fn sweep(&self, now: Nanos) {
        if now.0 < self.next_sweep.load(Relaxed) {
            return;
        }
        self.next_sweep.store(now.plus_ms(SWEEP_INTERVAL_MS).0, Relaxed);
        for Stripe(leases) in &self.by_hash {
            let freed = leases.lock().extract_if(.., |_, it| it.until <= now).map(|(_, it)| it.bytes()).sum();
            self.bytes.fetch_sub(freed, Relaxed);
        }
    }
}

fn hash(name: &str) -> u64 {
    let mut hasher = DefaultHasher::new();
    hasher.write(name.as_bytes());
    hasher.finish()
}

#[cfg(test)]
mod tests {
    use super::*;

    const MIB: usize = 1 << 20;

    #[test]
    fn a_large_lease_covers_both_ends_of_its_size() {
        let leases = Leases::default();
        leases.renew(Nanos(0), "a", 2 * MIB, MIB);
        let growths = [300..900, 2 * MIB - 900..2 * MIB, 300..MIB, 2 * MIB..2 * MIB + 1];
        assert_eq!(growths.map(|it| leases.cover("a", &it)), [true, true, false, false]);
    }

    #[test]
    fn large_leases_leave_room_and_idle_ones_end() {
        let leases = Leases::default();
        let lease = |now_ms, name, bytes| {
            leases.renew(Nanos(0).plus_ms(now_ms), name, bytes, MIB);
            leases.cover(name, &(0..bytes))
        };
        assert!(lease(0, "a", MIB / 2) && !lease(0, "b", MIB / 2) && lease(1, "small", 900));
        assert!(lease(LEASE_MS, "b", MIB / 2));
        assert_eq!(["a", "small"].map(|name| leases.cover(name, &(0..900))), [false, true]);
    }
}
