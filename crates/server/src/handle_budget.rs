//! The file handles that connections and open files share. There is one budget, because the limit is that of the process.
//!
//! `HandleLimits` says what lies outside it: the least that the logs need, and the reserve through which brokers get in.

use std::sync::atomic::AtomicUsize;
use std::sync::atomic::Ordering::Relaxed;

static LIMIT: AtomicUsize = AtomicUsize::new(usize::MAX);
static TAKEN: AtomicUsize = AtomicUsize::new(0);

/// Handles that return to the budget when this is dropped.
pub(crate) struct Taken(usize);

impl Taken {
    /// This always succeeds. A caller that can do without asks [`has_room`] first.
    pub(crate) fn new(count: usize) -> Self {
        take(count);
        Self(count)
    }
}

impl Drop for Taken {
    fn drop(&mut self) {
        give_back(self.0);
    }
}

pub(crate) fn set_limit(handles: usize) {
    LIMIT.store(handles, Relaxed);
}

pub(crate) fn take(count: usize) {
    TAKEN.fetch_add(count, Relaxed);
}

pub(crate) fn give_back(count: usize) {
    TAKEN.fetch_sub(count, Relaxed);
}

/// Whether one more client fits.
pub(crate) fn has_room() -> bool {
    TAKEN.load(Relaxed) < LIMIT.load(Relaxed)
}

/// Whether the connections between brokers have taken more than was left, so that clients must make room.
pub(crate) fn is_overdrawn() -> bool {
    TAKEN.load(Relaxed) > LIMIT.load(Relaxed)
}

/// Whether open files must not take more. They leave the last sixteenth to new clients.
pub(crate) fn is_low() -> bool {
    let limit = LIMIT.load(Relaxed);
    TAKEN.load(Relaxed) >= limit - limit / 16
}
