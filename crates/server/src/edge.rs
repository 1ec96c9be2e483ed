//! The threads that drive the engine: one timer per deadline lane, the sync threads and the workers.

use std::fs::File;
use std::io::Read;
use std::sync::{Arc, Condvar, Mutex};
use std::thread::JoinHandle;
use std::time::Instant;

use fencepost_broker::events::Event;
use fencepost_broker::{Broker, BrokerState, Edge, Lane, Recovering, Work};
use fencepost_types::Nanos;
use tokio::sync::Notify;

use crate::clock::Clock;
use crate::harness::Hooks;
use crate::health::{Health, Phase, Pulse};
use crate::meters::Meters;
use crate::timer::{Timer, run_timer};
use crate::workers::{Does, Workers};

/// Number of sync threads. Each syncs a different partition, so that fsyncs overlap.
const SYNC_THREADS: usize = 2;
/// Random bytes are read from the system in pieces of this size.
const RANDOM_POOL_BYTES: usize = 512;

/// Wakes the timers, the syncers and the workers on behalf of the engine.
pub(crate) struct RealEdge {
    pub(crate) health: Health,
    pub(crate) hooks: Option<Arc<dyn Hooks>>,
    pub(crate) meters: Option<Arc<Meters>>,
    started: Instant,
    prompt: Timer,
    chores: Timer,
    sync: Mutex<SyncSignal>,
    sync_wanted: Condvar,
    workers: Workers,
    random: Mutex<RandomPool>,
    failure: Mutex<Option<String>>,
    failed: Notify,
    state_changed: Notify,
}

#[derive(Default)]
struct SyncSignal {
    wanted: bool,
    stopping: bool,
}

struct RandomPool {
    source: File,
    bytes: [u8; RANDOM_POOL_BYTES],
    used: usize,
}

impl RealEdge {
    pub(crate) fn new(
        health: Health,
        hooks: Option<Arc<dyn Hooks>>,
        meters: Option<Arc<Meters>>,
    ) -> std::io::Result<Self> {
        let source = File::open("/dev/urandom")?;
        let pool = RandomPool { source, bytes: [0; RANDOM_POOL_BYTES], used: RANDOM_POOL_BYTES };
        Ok(Self {
            health,
            hooks,
            meters,
            started: Instant::now(),
            prompt: Timer::default(),
            chores: Timer::default(),
            sync: Mutex::new(SyncSignal::default()),
            sync_wanted: Condvar::new(),
            workers: Workers::default(),
            random: Mutex::new(pool),
            failure: Mutex::new(None),
            failed: Notify::new(),
            state_changed: Notify::new(),
        })
    }

    /// Resolves when the engine reports a fatal error.
    pub(crate) async fn failure(&self) -> String {
        loop {
            let failed = self.failed.notified();
            if let Some(sentence) = self.failure_so_far() {
                return sentence;
            }
            failed.await;
        }
    }

    /// The fatal error, if there has been one.
    pub(crate) fn failure_so_far(&self) -> Option<String> {
        self.failure.lock().expect("no holder of this lock panics").clone()
    }

    /// Resolves when `broker` is in `state`.
    pub(crate) async fn state(&self, broker: &Broker, state: BrokerState) {
        loop {
            let changed = self.state_changed.notified();
            if broker.state() == state {
                return;
            }
            changed.await;
        }
    }

    /// The timer of a lane.
    pub(crate) fn timer(&self, lane: Lane) -> &Timer {
        match lane {
            Lane::Prompt => &self.prompt,
            Lane::Chores => &self.chores,
        }
    }

    /// [`Broker::sync_next`], unless the harness holds the round back.
    fn sync_next(&self, broker: &Broker, clock: &Clock) -> bool {
        let _steady = clock.steady();
        let Some(round) = broker.begin_sync() else { return false };
        let round = if let Some(hooks) = &self.hooks { hooks.sync(round) } else { Some(round) };
        if let Some(round) = round {
            let (begun, synced) = (Instant::now(), round.run());
            self.meters.iter().for_each(|meters| meters.sync_times.record_time(begun.elapsed()));
            broker.end_sync(clock.now(), round, synced);
        }
        true
    }

    fn stop_syncers(&self) {
        self.sync.lock().expect("no holder of this lock panics").stopping = true;
        self.sync_wanted.notify_all();
    }

    /// Waits until a sync is wanted; `false` when the syncers are to stop.
    fn wait_for_sync(&self) -> bool {
        let mut signal = self.sync.lock().expect("no holder of this lock panics");
        while !signal.wanted && !signal.stopping {
            signal = self.sync_wanted.wait(signal).expect("no holder of this lock panics");
        }
        signal.wanted = false;
        !signal.stopping
    }
}

impl Edge for RealEdge {
    fn deadline_changed(&self, at: Nanos) {
        self.prompt.look_again(at);
    }

    fn chores_changed(&self, at: Nanos) {
        self.chores.look_again(at);
    }

    fn sync_needed(&self) {
        self.sync.lock().expect("no holder of this lock panics").wanted = true;
        self.sync_wanted.notify_one();
    }

    fn work(&self, work: Work) {
        self.workers.push(work);
    }

    fn recovering(&self, what: Recovering<'_>, done: usize, total: usize) {
        self.health.recovering(what, done, total);
    }

    fn state_changed(&self) {
        self.state_changed.notify_waiters();
    }

    fn event(&self, event: &Event) {
        self.meters.iter().for_each(|meters| meters.event(event));
    }

    fn stopwatch(&self) -> Nanos {
        Nanos(self.started.elapsed().as_nanos() as u64)
    }

    fn random(&self) -> u128 {
        let mut pool = self.random.lock().expect("no holder of this lock panics");
        if pool.used + 16 > RANDOM_POOL_BYTES {
            let RandomPool { source, bytes, used } = &mut *pool;
            source.read_exact(bytes).expect("the system's random source can always be read");
            *used = 0;
        }
        let at = pool.used;
        pool.used += 16;
        let mut bits = [0; 16];
        bits.copy_from_slice(&pool.bytes[at..at + 16]);
        u128::from_be_bytes(bits)
    }

    fn stop(&self, sentence: &str) {
        self.health.enter(Phase::Failed);
        self.failure.lock().expect("no holder of this lock panics").get_or_insert_with(|| {
            self.hooks.iter().for_each(|hooks| hooks.failed(sentence));
            sentence.to_owned()
        });
        self.failed.notify_waiters();
    }
}

/// The running threads. Dropping this makes them end.
pub(crate) struct Threads {
    edge: Arc<RealEdge>,
    clock: Clock,
    running: Vec<JoinHandle<()>>,
}

impl Threads {
    /// Starts the timers, the syncers and the workers.
    pub(crate) fn start(broker: &Arc<Broker>, edge: &Arc<RealEdge>, clock: &Clock) -> std::io::Result<Self> {
        let mut threads = Self { edge: Arc::clone(edge), clock: clock.clone(), running: Vec::new() };
        for number in 0..SYNC_THREADS {
            let broker = Arc::clone(broker);
            threads.spawn(&format!("sync-{number}"), move |edge, clock, pulse| {
                while edge.wait_for_sync() {
                    while pulse.step(|| edge.sync_next(&broker, clock)) {}
                }
            })?;
        }
        for (lane, name) in [(Lane::Prompt, "timer"), (Lane::Chores, "chores")] {
            let broker = Arc::clone(broker);
            threads.spawn(name, move |edge, clock, pulse| {
                run_timer(&broker, edge.timer(lane), lane, clock, pulse)
            })?;
        }
        for number in 0..Workers::count() {
            let does = if number == 0 { Does::Short } else { Does::Any };
            threads.spawn(&format!("worker-{number}"), move |edge, clock, pulse| {
                edge.workers.run(does, clock, pulse)
            })?;
        }
        Ok(threads)
    }

    /// Stops the threads and waits for them: a tick in progress must finish before the broker shuts down. Does not sync pending
    /// writes.
    pub(crate) fn stop(mut self) {
        self.signal_stop();
        self.join();
    }

    fn spawn(
        &mut self,
        name: &str,
        run: impl FnOnce(&RealEdge, &Clock, &Pulse) + Send + 'static,
    ) -> std::io::Result<()> {
        let (edge, clock, pulse) =
            (Arc::clone(&self.edge), self.clock.clone(), self.edge.health.pulses().add(name));
        self.running.push(std::thread::Builder::new().name(name.to_owned()).spawn(move || {
            edge.hooks.iter().for_each(|hooks| hooks.thread_started());
            run(&edge, &clock, &pulse);
        })?);
        Ok(())
    }

    fn signal_stop(&self) {
        Lane::ALL.into_iter().for_each(|lane| self.edge.timer(lane).stop());
        self.edge.stop_syncers();
        self.edge.workers.stop();
    }

    fn join(&mut self) {
        // A thread that panicked has already aborted the process.
        self.running.drain(..).for_each(|thread| drop(thread.join()));
    }
}

impl Drop for Threads {
    fn drop(&mut self) {
        self.signal_stop();
        // A process that exits after a fatal error must not wait for a thread that is stuck on the disk.
        if self.edge.hooks.is_some() {
            self.join();
        }
    }
}
