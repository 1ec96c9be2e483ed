//! A thread that sleeps until a lane's next deadline. A tokio task would be less punctual: its worker may be
//! blocked in a disk write, and tokio's timers have a resolution of one millisecond.

use std::sync::{Arc, Condvar, Mutex};
use std::time::Duration;

use fencepost_broker::{Broker, Lane};
use fencepost_types::Nanos;

use crate::clock::Clock;
use crate::health::Pulse;
use crate::meters::Histogram;

/// Later than every deadline.
const NEVER: Nanos = Nanos(u64::MAX);

/// Wakes the thread of one lane.
pub(crate) struct Timer {
    signal: Mutex<Signal>,
    changed: Condvar,
    lateness: Histogram,
}

struct Signal {
    /// The planned wake-up time. [`NEVER`] while the thread is awake or sleeps indefinitely.
    looks_at: Nanos,
    look_again: bool,
    stopping: bool,
}

impl Default for Timer {
    fn default() -> Self {
        let signal = Signal { looks_at: NEVER, look_again: false, stopping: false };
        Self { signal: Mutex::new(signal), changed: Condvar::new(), lateness: Histogram::default() }
    }
}

impl Timer {
    /// Reports that the earliest deadline is now `at`. Wakes the thread only if that is before its planned
    /// wake-up. This saves a wake-up per transaction when a producer runs them back to back, since each
    /// timeout is later than the previous one.
    pub(crate) fn look_again(&self, at: Nanos) {
        let mut signal = self.signal.lock().expect("no holder of this lock panics");
        if signal.looks_at <= at || signal.look_again {
            return;
        }
        signal.look_again = true;
        drop(signal);
        self.changed.notify_one();
    }

    /// Ends the thread.
    pub(crate) fn stop(&self) {
        self.signal.lock().expect("no holder of this lock panics").stopping = true;
        self.changed.notify_one();
    }

    /// The time from a deadline until all work due at that time was processed.
    pub(crate) fn lateness(&self) -> &Histogram {
        &self.lateness
    }

    /// Sleeps until the lane's next deadline and returns it. Returns `None` if the timer is stopped.
    fn sleep(&self, next: impl Fn() -> Option<Nanos>, clock: &Clock) -> Option<Nanos> {
        let mut signal = self.signal.lock().expect("no holder of this lock panics");
        loop {
            if signal.stopping {
                return None;
            }
            (signal.looks_at, signal.look_again) = (NEVER, false);
            drop(signal);
            // Called without our lock: a thread that changes the deadline queue holds the queue's lock.
            let at = next();
            let left = at.map(|at| clock.until(at));
            if left.is_some_and(|left| left.is_zero()) {
                return at;
            }
            signal = self.signal.lock().expect("no holder of this lock panics");
            if signal.look_again || signal.stopping {
                continue;
            }
            signal.looks_at = at.unwrap_or(NEVER);
            signal = match left {
                None => self.changed.wait(signal).expect("no holder of this lock panics"),
                Some(left) => {
                    self.changed.wait_timeout(signal, left).expect("no holder of this lock panics").0
                }
            };
        }
    }
}

/// Runs the work of `lane` as it becomes due, until the timer is stopped.
pub(crate) fn run_timer(broker: &Arc<Broker>, timer: &Timer, lane: Lane, clock: &Clock, pulse: &Pulse) {
    while let Some(at) = timer.sleep(|| broker.next_deadline_of(lane), clock) {
        let _steady = clock.steady();
        pulse.step(|| broker.tick_lane(lane, clock.now()));
        let late_ns = clock.now().mono.0.saturating_sub(at.0);
        timer.lateness.record_time(Duration::from_nanos(late_ns));
    }
}

#[cfg(test)]
mod tests;
