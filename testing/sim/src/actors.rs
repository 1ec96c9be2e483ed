//! Actors are futures that wait for responses or timers. They run one at a time on the world's thread.

use std::cell::RefCell;
use std::future::Future;
use std::pin::Pin;
use std::rc::Rc;
use std::task::{Context, Poll, Waker};

use bytes::Bytes;
use fencepost_history::Entry;
use fencepost_kit::Rng;
use fencepost_types::Millis;

use crate::cluster::ClusterWorld;
use crate::network::{Arrival, SimConnection, listener};
use crate::trace::{Notebook, Trace};
use crate::world::{Event, MS, World};

/// A run that takes more simulated time than this counts as hung.
const RUN_MS_MAX: u64 = 3_600_000;

/// A running actor.
pub type Actor = Pin<Box<dyn Future<Output = ()>>>;

/// A handle on the world that actors share.
#[derive(Clone)]
pub enum Handle {
    /// One standalone broker.
    Alone(Rc<RefCell<World>>),
    /// Three brokers.
    Cluster(Rc<ClusterWorld>),
}

impl Handle {
    /// A handle on `world`.
    pub fn new(world: &Rc<RefCell<World>>) -> Self {
        Self::Alone(Rc::clone(world))
    }

    /// Connects to the current broker process. With `bears_late`, the network may deliver a duplicate of a
    /// request much later.
    pub fn connect(&self, bears_late: bool) -> SimConnection {
        self.alone().borrow_mut().connect(bears_late, listener())
    }

    /// Sends a frame and waits up to `patience_ms` for the response. `None` if there is none; the connection
    /// may then be dead.
    pub async fn exchange(
        &self,
        connection: &SimConnection,
        frame: Bytes,
        label: &Rc<str>,
        patience_ms: u64,
    ) -> Option<Bytes> {
        let arrival = Rc::new(RefCell::new(Arrival::Waiting));
        {
            let mut world = self.alone().borrow_mut();
            world.send(connection, frame, label, &arrival);
            world.plan(patience_ms * MS, Event::Arrive { arrival: Rc::clone(&arrival), with: None });
        }
        std::future::poll_fn(|_| match &mut *arrival.borrow_mut() {
            Arrival::Waiting => Poll::Pending,
            Arrival::Came(with) => Poll::Ready(with.take()),
        })
        .await
    }

    /// Lets time pass.
    pub async fn sleep(&self, ms: u64) {
        if let Self::Cluster(world) = self {
            return world.sleep(ms).await;
        }
        let until = {
            let mut world = self.alone().borrow_mut();
            world.plan(ms * MS, Event::Wake);
            world.now + ms * MS
        };
        let ready = || if self.alone().borrow().now >= until { Poll::Ready(()) } else { Poll::Pending };
        std::future::poll_fn(|_| ready()).await;
    }

    /// Wall time.
    pub fn wall(&self) -> Millis {
        match self {
            Self::Alone(world) => world.borrow().wall(),
            Self::Cluster(world) => world.cluster.wall(),
        }
    }

    /// Milliseconds since the start.
    pub fn elapsed_ms(&self) -> u64 {
        match self {
            Self::Alone(world) => world.borrow().now / MS,
            Self::Cluster(world) => world.cluster.elapsed_ms() as u64,
        }
    }

    /// Microseconds since the start.
    pub(crate) fn elapsed_us(&self) -> u64 {
        match self {
            Self::Alone(world) => world.borrow().now / 1_000,
            Self::Cluster(_) => self.elapsed_ms() * 1_000,
        }
    }

    /// Whether the faults have ended.
    pub(crate) fn is_at_peace(&self) -> bool {
        match self {
            Self::Alone(world) => world.borrow().is_at_peace,
            Self::Cluster(world) => world.is_at_peace.get(),
        }
    }

    /// Whether the network now delivers some requests twice.
    pub(crate) fn repeats_requests(&self) -> bool {
        !self.is_cluster() && self.with_world(|world| world.faults().repeat_request > 0)
    }

    /// Adds to the history what a client does or sees now.
    pub(crate) fn record(&self, client: &str, event: fencepost_history::Event) {
        let entry = Entry { at_us: self.elapsed_us(), client: client.to_owned(), event };
        self.with_trace(|trace| trace.record(entry));
    }

    /// Counts an outcome or a path of an actor, under its role.
    pub(crate) fn mark(&self, actor: &str, what: &str) {
        self.notebook().mark(&format!("{}: {what}", role(actor)));
    }

    pub(crate) fn notebook(&self) -> Rc<Notebook> {
        self.with_trace(|trace| trace.notebook())
    }

    pub(crate) fn with_trace<T>(&self, act: impl FnOnce(&mut Trace) -> T) -> T {
        match self {
            Self::Alone(world) => act(&mut world.borrow_mut().trace),
            Self::Cluster(world) => act(&mut world.trace.borrow_mut()),
        }
    }

    /// Runs the world until every actor has finished.
    pub(crate) fn run(&self, actors: Vec<Actor>) {
        match self {
            Self::Alone(world) => run(world, actors),
            Self::Cluster(world) => world.run(actors),
        }
    }

    /// Forks an independent random generator.
    pub fn fork_rng(&self) -> Rng {
        match self {
            Self::Alone(world) => world.borrow_mut().rng.fork(),
            Self::Cluster(world) => world.rng.borrow_mut().fork(),
        }
    }

    /// Writes a line into the trace.
    pub fn note(&self, line: &str) {
        match self {
            Self::Alone(world) => world.borrow_mut().note(line),
            Self::Cluster(world) => world.note(line),
        }
    }

    /// Runs `act` with mutable access to the world of a standalone broker.
    pub fn with_world<T>(&self, act: impl FnOnce(&mut World) -> T) -> T {
        act(&mut self.alone().borrow_mut())
    }

    /// Whether there are several brokers. A client may then reach one that is behind the others.
    pub fn is_cluster(&self) -> bool {
        matches!(self, Self::Cluster(_))
    }

    /// Whether a running broker of a cluster has not heard of `topic` yet.
    pub(crate) fn is_topic_unknown_somewhere(&self, topic: &str) -> bool {
        let Self::Cluster(world) = self else { return false };
        let cluster = &world.cluster;
        let mut running = cluster.ids().into_iter().filter(|id| cluster.is_running(*id));
        running.any(|id| cluster.node(id).broker().image().topic_by_name(topic).is_none())
    }

    fn alone(&self) -> &RefCell<World> {
        let Self::Alone(world) = self else { panic!("this needs a standalone broker") };
        world
    }
}

/// Starts the futures in their order, and waits for all. The world wakes nobody, so each is polled after every event.
pub(crate) async fn join_all<T>(futures: impl Iterator<Item = impl Future<Output = T>>) -> Vec<T> {
    let mut all: Vec<_> = futures.map(|future| (Box::pin(future), None)).collect();
    std::future::poll_fn(|context| {
        for (future, output) in all.iter_mut().filter(|(_, output)| output.is_none()) {
            if let Poll::Ready(ready) = future.as_mut().poll(context) {
                *output = Some(ready);
            }
        }
        if all.iter().all(|(_, output)| output.is_some()) { Poll::Ready(()) } else { Poll::Pending }
    })
    .await;
    all.into_iter().filter_map(|(_, output)| output).collect()
}

/// What kind of actor it is: `teller` for `teller-2`.
pub(crate) fn role(actor: &str) -> &str {
    actor.split('-').next().unwrap_or(actor)
}

/// Runs the world until every actor has finished. Panics if the run hangs.
pub fn run(world: &Rc<RefCell<World>>, mut actors: Vec<Actor>) {
    let mut context = Context::from_waker(Waker::noop());
    let end = world.borrow().now + RUN_MS_MAX * MS;
    loop {
        actors.retain_mut(|actor| actor.as_mut().poll(&mut context).is_pending());
        if actors.is_empty() {
            return;
        }
        assert!(world.borrow_mut().step(), "deadlock: actors are waiting, but no event is scheduled");
        assert!(world.borrow().now < end, "hangs: {} actors have not ended", actors.len());
    }
}
