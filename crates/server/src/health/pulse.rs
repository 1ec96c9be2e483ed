//! Whether the loops make progress. A loop that waits for work is healthy; one that stays in a single step is not.

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

/// The value of `busy_since_ns` between two steps.
const IDLE: u64 = u64::MAX;

/// The activity of one loop, in real time.
pub(crate) struct Pulse {
    pub(crate) name: String,
    origin: Instant,
    busy_since_ns: AtomicU64,
    busy_ns: AtomicU64,
}

impl Pulse {
    pub(super) fn new(name: &str) -> Arc<Self> {
        let (busy_since_ns, busy_ns) = (AtomicU64::new(IDLE), AtomicU64::new(0));
        Arc::new(Self { name: name.to_owned(), origin: Instant::now(), busy_since_ns, busy_ns })
    }

    /// Runs one step of the loop.
    pub(crate) fn step<T>(&self, step: impl FnOnce() -> T) -> T {
        self.begin();
        let result = step();
        self.end();
        result
    }

    /// Begins a step. Returns false if the last one has not ended.
    pub(super) fn begin(&self) -> bool {
        self.busy_since_ns.compare_exchange(IDLE, self.now_ns(), Ordering::Relaxed, Ordering::Relaxed).is_ok()
    }

    pub(super) fn end(&self) {
        let since_ns = self.busy_since_ns.swap(IDLE, Ordering::Relaxed);
        self.busy_ns.fetch_add(self.now_ns().saturating_sub(since_ns), Ordering::Relaxed);
    }

    /// How long the current step has lasted; zero between two steps.
    pub(crate) fn in_step(&self) -> Duration {
        Duration::from_nanos(self.now_ns().saturating_sub(self.busy_since_ns.load(Ordering::Relaxed)))
    }

    /// The time in all steps that have ended.
    pub(crate) fn busy(&self) -> Duration {
        Duration::from_nanos(self.busy_ns.load(Ordering::Relaxed))
    }

    fn now_ns(&self) -> u64 {
        self.origin.elapsed().as_nanos() as u64
    }
}

/// The pulses of the engine's threads.
#[derive(Default)]
pub(crate) struct Pulses(Mutex<Vec<Arc<Pulse>>>);

impl Pulses {
    /// The pulse of a new thread.
    pub(crate) fn add(&self, name: &str) -> Arc<Pulse> {
        let pulse = Pulse::new(name);
        self.0.lock().expect("no holder of this lock panics").push(Arc::clone(&pulse));
        pulse
    }

    pub(crate) fn all(&self) -> Vec<Arc<Pulse>> {
        self.0.lock().expect("no holder of this lock panics").clone()
    }
}
