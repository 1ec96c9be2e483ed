//! A mutex whose callers need not handle poisoning.

use std::sync::{Mutex, MutexGuard};

/// A [`Mutex`] for a process that aborts on a panic, so that no lock is ever poisoned.
#[derive(Debug, Default)]
pub struct Lock<T>(Mutex<T>);

impl<T> Lock<T> {
    /// Guards `value`.
    pub const fn new(value: T) -> Self {
        Self(Mutex::new(value))
    }

    /// Blocks until the lock is free. Tests unwind after a panic, and their destructors still get the lock.
    pub fn lock(&self) -> MutexGuard<'_, T> {
        self.0.lock().unwrap_or_else(std::sync::PoisonError::into_inner)
    }
}
