//! Several brokers and their quorum in one thread. The brokers are unmodified, and exchange real frames in memory.
//!
//! ```text
//! broker ─► Network ─► wires: cut, delay, hold, script ─┬─► another broker
//!                                                       └─► the quorum: the embedded controller and its log
//! ```
//!
//! It is a discrete-event simulation: [`Cluster::step`] does the one thing that is due first. Unless a [`Jitter`] is set,
//! frames, syncs and heavy work take no time.

mod admin;
mod bandwidth;
mod nodes;
mod order;
mod quorum;
mod script;
mod watches;
mod wires;

use std::cell::{Cell, RefCell};
use std::rc::Rc;
use std::sync::Arc;

use fencepost_types::Millis;

use super::{Client, START, World};
use crate::{Rng, TestEdge, TestStore};
use nodes::{Chore, Node};
use quorum::Quorum;
use script::Script;
pub use script::{Seen, Verdict};
pub use wires::Line;
use wires::Wires;

/// The cluster's id.
pub const CLUSTER_ID: &str = "ZmVuY2Vwb3N0LWtpdC0wMQ";
/// The ids of the controllers. The first is active at the beginning.
pub const CONTROLLERS: [i32; 3] = [100, 101, 102];
/// As one end of a link: any controller.
pub const QUORUM: i32 = -1;
/// As one end of a link: the clients that use [`Cluster::post`].
pub const CLIENTS: i32 = 0;
/// The longest that [`Cluster::run_until`] waits.
const WAIT_MS_MAX: i64 = 600_000;
/// This many steps at one instant count as a livelock.
const STEPS_AT_ONCE_MAX: u64 = 50_000;

/// Brokers 1 to n, the quorum, and the network between them. Nothing happens between two calls from the test.
pub struct Cluster {
    nodes: Vec<Node>,
    quorum: RefCell<Quorum>,
    wires: RefCell<Wires>,
    script: RefCell<Script>,
    jitter: RefCell<Option<Jitter>>,
    /// Draws how long a piece of background work waits for a thread.
    background_delay_ms: RefCell<Option<Box<dyn FnMut() -> i64>>>,
    now_ms: Cell<i64>,
    steps_at_once: Cell<u64>,
}

/// Random delays. With them, what is due at the same time happens in random order.
#[derive(Clone, Debug)]
pub struct Jitter {
    /// The source of all choices.
    pub rng: Rng,
    /// The longest way of a frame, in addition to its link's delay.
    pub latency_ms_max: u64,
    /// The longest sync, and the longest wait for a worker thread.
    pub sync_ms_max: u64,
    /// Whether a broker's request may still arrive after its timeout or the broker's end, as it may without jitter.
    pub has_late_requests: bool,
}

#[derive(Clone, Copy, Debug)]
enum Step {
    Node(i32, Chore),
    /// The call at this position moves on.
    Call(usize),
    /// A broker learns that another refuses connections.
    Refusal {
        from: i32,
        to: i32,
    },
    Quorum,
}

impl Cluster {
    /// A cluster of `brokers` that are ready for clients.
    pub fn new(brokers: i32) -> Rc<Self> {
        Self::with(brokers, &[])
    }

    /// [`Self::new`] with additional settings for every node.
    pub fn with(brokers: i32, settings: &[(&str, &str)]) -> Rc<Self> {
        let cluster = Self::stopped(brokers, settings);
        cluster.start_all(&cluster.ids());
        cluster
    }

    /// A running quorum, and brokers that are not started yet. The feature levels are those of Kafka 4.4.
    pub fn stopped(brokers: i32, settings: &[(&str, &str)]) -> Rc<Self> {
        Self::at_levels(brokers, settings, &["metadata.version=33", "eligible.leader.replicas.version=1"])
    }

    /// [`Self::stopped`] with the levels of `fencepost format`, except for those given as `NAME=LEVEL`.
    pub fn at_levels(brokers: i32, settings: &[(&str, &str)], levels: &[&str]) -> Rc<Self> {
        let store = TestStore::new(Arc::new(TestEdge::new(Rng::new(0))));
        let cluster = Rc::new_cyclic(|cluster| Self {
            nodes: (1..=brokers).map(|id| Node::new(cluster, id, brokers, settings, &store)).collect(),
            quorum: RefCell::new(Quorum::new(settings, levels)),
            wires: RefCell::default(),
            script: RefCell::default(),
            jitter: RefCell::default(),
            background_delay_ms: RefCell::default(),
            now_ms: Cell::new(0),
            steps_at_once: Cell::new(0),
        });
        // With eligible leader replicas, the controller's value overrides the brokers' files.
        if let Some((key, value)) = settings.iter().rfind(|(key, _)| *key == "min.insync.replicas") {
            cluster.set_config(fencepost_config::ResourceType::BROKER.0, "", key, value);
        }
        cluster
    }

    /// The ids of all brokers.
    pub fn ids(&self) -> Vec<i32> {
        self.nodes.iter().map(|node| node.id).collect()
    }

    /// One broker with its disk, edge and clock. Only the cluster may start it, stop it and advance its time.
    pub fn node(&self, id: i32) -> Rc<World> {
        Rc::clone(&self.at(id).world)
    }

    /// A client on a new connection to a broker. No link affects it.
    pub fn client(&self, id: i32) -> Client {
        self.node(id).client_via(nodes::listener(id))
    }

    /// Milliseconds since the cluster was made.
    pub fn elapsed_ms(&self) -> i64 {
        self.now_ms.get()
    }

    /// The true time. A broker's clock may differ.
    pub fn wall(&self) -> Millis {
        START.wall.plus(self.elapsed_ms())
    }

    /// Makes everything take a random time from now on.
    pub fn set_jitter(&self, jitter: Jitter) {
        self.jitter.replace(Some(jitter));
    }

    /// From now on, the jitter makes no sync longer than `sync_ms_max`.
    pub fn limit_syncs(&self, sync_ms_max: u64) {
        if let Some(jitter) = &mut *self.jitter.borrow_mut() {
            jitter.sync_ms_max = jitter.sync_ms_max.min(sync_ms_max);
        }
    }

    /// From now on, each piece of work that no client has caused, such as a coordinator's load, waits for `delay_ms()`.
    /// Other work overtakes it.
    pub fn delay_background_work(&self, delay_ms: impl FnMut() -> i64 + 'static) {
        self.background_delay_ms.replace(Some(Box::new(delay_ms)));
    }

    /// Does everything that is due now.
    pub fn settle(&self) {
        self.advance_ms(0);
    }

    /// Lets time pass, and does everything that becomes due.
    pub fn advance_ms(&self, span_ms: i64) {
        let end_ms = self.elapsed_ms() + span_ms;
        while self.step(end_ms) {}
    }

    /// Runs until `done`, which is tested after every step, and returns the milliseconds that have passed.
    #[track_caller]
    pub fn run_until(&self, mut done: impl FnMut() -> bool) -> i64 {
        let begin_ms = self.elapsed_ms();
        self.reap();
        while !done() {
            let stops = || self.nodes.iter().map(|node| node.world.stops()).collect::<Vec<_>>();
            assert!(self.step(begin_ms + WAIT_MS_MAX), "the condition never holds; stops: {:?}", stops());
        }
        self.elapsed_ms() - begin_ms
    }

    /// Does the next thing that is due by `end_ms`. If there is none, moves the time there and returns false.
    pub fn step(&self, end_ms: i64) -> bool {
        self.reap();
        self.collect();
        let (mut at_ms, mut due) = (end_ms, Vec::new());
        let mut offer = |when_ms: i64, step: Step| {
            let when_ms = when_ms.max(self.elapsed_ms());
            if when_ms < at_ms {
                at_ms = when_ms;
                due.clear();
            }
            if when_ms == at_ms {
                due.push(step);
            }
        };
        self.nodes.iter().for_each(|node| self.offer_chores(node, &mut offer));
        self.offer_calls(&mut offer);
        self.offer_watches(&mut offer);
        if let Some(span_ms) = self.quorum.borrow().next_tick_in_ms() {
            offer(self.elapsed_ms() + span_ms, Step::Quorum);
        }
        self.move_time_to(at_ms);
        let Some(last) = due.len().checked_sub(1) else { return false };
        self.steps_at_once.set(self.steps_at_once.get() + 1);
        assert!(self.steps_at_once.get() < STEPS_AT_ONCE_MAX, "livelock: {due:?}, {}", self.last_call());
        match due[self.draw(|_| last as u64) as usize] {
            Step::Node(id, chore) => self.do_chore(self.at(id), chore),
            Step::Call(position) => self.move_call(position),
            Step::Refusal { from, to } => self.report_refusal(from, to),
            Step::Quorum => self.quorum.borrow_mut().tick(),
        }
        self.reap();
        true
    }

    /// [`World::check`] for every broker that is ready.
    pub fn check(&self) {
        self.nodes.iter().filter(|node| self.is_ready(node.id)).for_each(|node| node.world.check());
    }

    fn move_time_to(&self, at_ms: i64) {
        let span_ms = at_ms - self.elapsed_ms();
        if span_ms > 0 {
            self.now_ms.set(at_ms);
            self.steps_at_once.set(0);
            self.nodes.iter().for_each(|node| node.pass_time(span_ms));
            self.quorum.borrow().pass_time(span_ms);
            self.carry_frames(span_ms);
        }
    }

    /// A number from 0 to `max`; 0 without jitter.
    fn draw(&self, max: impl Fn(&Jitter) -> u64) -> i64 {
        self.jitter.borrow_mut().as_mut().map_or(0, |jitter| {
            let max = max(jitter);
            jitter.rng.below(max + 1) as i64
        })
    }

    fn at(&self, id: i32) -> &Node {
        self.find(id).unwrap_or_else(|| panic!("there is no broker {id}"))
    }

    fn find(&self, id: i32) -> Option<&Node> {
        self.nodes.get(usize::try_from(id - 1).ok()?)
    }
}
