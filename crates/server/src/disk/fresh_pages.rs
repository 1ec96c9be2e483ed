//! Which bytes of a file are still the pages that this process has written. Only those are served without a check.
//!
//! A page in the cache proves nothing, because it may have come back from the device. The kernel loads pages in four ways:
//!
//! | It loads a page for | So |
//! |---|---|
//! | a read of ours, with all that it reads ahead | a miss ends the freshness of the whole file |
//! | an append to a page that has been evicted | a write after a pause first reads the byte before it |
//! | a hit on a page that an earlier read-ahead has marked | in a file that may have such pages, bytes are fresh only for a moment |
//! | another program | no byte is fresh for long |

use std::ops::Range;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{PoisonError, RwLock};
use std::time::{Duration, Instant};

use fencepost_broker::Lock;

/// Bytes stay fresh for at most this long, and for at least half of it.
const FRESH_FOR: Duration = Duration::from_secs(300);
/// The same in a file that has been read from the device, or that existed before.
const FRESH_AFTER_A_LOAD_FOR: Duration = Duration::from_secs(2);
/// No page is written, synced and evicted sooner than this.
const PAUSE_MIN: Duration = Duration::from_millis(10);

/// The fresh bytes of one open file.
#[derive(Debug)]
pub(super) struct FreshPages {
    /// Counts the reads that may have loaded pages.
    misses: AtomicU64,
    /// Each read shares it until its miss is counted, so that nobody trusts the pages that it has loaded meanwhile.
    reads: RwLock<()>,
    run: Lock<Option<Run>>,
}

/// The newest writes, which have followed each other without a gap or a miss.
#[derive(Clone, Copy, Debug)]
struct Run {
    /// Two positions, older first, from which on all bytes were written at that time or later.
    starts: [(u64, Instant); 2],
    end: u64,
    last_write: Instant,
    misses: u64,
}

impl Run {
    fn fresh_for(&self) -> Duration {
        if self.misses == 0 { FRESH_FOR } else { FRESH_AFTER_A_LOAD_FOR }
    }
}

impl FreshPages {
    /// Those of a file that is empty if `is_new`.
    pub(super) fn new(is_new: bool) -> Self {
        Self { misses: AtomicU64::new((!is_new).into()), reads: RwLock::default(), run: Lock::default() }
    }

    /// Runs `read`, which must not wait, and which returns whether all its pages were in the cache.
    pub(super) fn read(&self, read: impl FnOnce() -> bool) -> bool {
        let _reading = self.reads.read().unwrap_or_else(PoisonError::into_inner);
        let is_hit = read();
        if !is_hit {
            self.misses.fetch_add(1, Ordering::SeqCst);
        }
        is_hit
    }

    /// Whether any bytes may be fresh. Otherwise a read need not find out whether it misses.
    pub(super) fn has_any(&self, now: Instant) -> bool {
        self.current().is_some_and(|run| now < run.starts[1].1 + run.fresh_for())
    }

    /// Whether the page before a write at `position` has fresh bytes, and has had the time to be evicted.
    pub(super) fn follows_pause(&self, position: u64, now: Instant) -> bool {
        self.current().is_some_and(|run| run.end == position && now >= run.last_write + PAUSE_MIN)
    }

    /// Takes in a write that has begun at `now`.
    pub(super) fn note_write(&self, positions: Range<u64>, now: Instant) {
        let (run, misses) = (&mut *self.run.lock(), self.misses.load(Ordering::SeqCst));
        let start = (positions.start, now);
        let starts = match run.filter(|run| run.end == positions.start && run.misses == misses) {
            Some(run) if now < run.starts[1].1 + run.fresh_for() / 2 => run.starts,
            Some(run) => [run.starts[1], start],
            None => [start; 2],
        };
        *run = Some(Run { starts, end: positions.end, last_write: now, misses });
    }

    /// Whether no read so far can have got any of `positions` from the device.
    pub(super) fn contains(&self, positions: &Range<u64>, now: Instant) -> bool {
        drop(self.reads.write());
        self.current().is_some_and(|run| {
            let is_within =
                |(start, at): &(u64, Instant)| *start <= positions.start && now < *at + run.fresh_for();
            positions.end <= run.end && run.starts.iter().any(is_within)
        })
    }

    fn current(&self) -> Option<Run> {
        self.run.lock().filter(|run| run.misses == self.misses.load(Ordering::SeqCst))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Only the newest run of writes is fresh, and each part of it only for its time.
    #[test]
    fn writes_are_fresh_for_a_while() {
        let (pages, now) = (FreshPages::new(true), Instant::now());
        assert!(!pages.contains(&(0..1), now));
        pages.note_write(0..10, now);
        pages.note_write(10..20, now + FRESH_FOR / 2);
        assert!(pages.contains(&(0..20), now + FRESH_FOR / 2) && !pages.contains(&(0..21), now));
        assert!(!pages.contains(&(9..20), now + FRESH_FOR) && pages.contains(&(10..20), now + FRESH_FOR));
        pages.note_write(15..18, now + FRESH_FOR);
        assert_eq!(
            [14..18, 15..18, 15..20].map(|it| pages.contains(&it, now + FRESH_FOR)),
            [false, true, false]
        );
    }

    /// A miss may have read ahead over any page, and later hits may read further ahead.
    #[test]
    fn a_miss_ends_the_freshness_and_shortens_the_next() {
        let (pages, now) = (FreshPages::new(true), Instant::now());
        pages.note_write(0..10, now);
        assert!(pages.read(|| true) && pages.contains(&(0..10), now));
        assert!(!pages.read(|| false) && !pages.contains(&(9..10), now));
        pages.note_write(10..20, now);
        assert!(!pages.contains(&(9..20), now) && pages.contains(&(10..20), now));
        assert!(!pages.contains(&(10..20), now + FRESH_AFTER_A_LOAD_FOR));
    }
}
