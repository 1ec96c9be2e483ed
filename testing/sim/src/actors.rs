//! Actors are futures that wait for responses or timers. They run one at a time on the world's thread.

use std::cell::RefCell;
use std::future::Future;
use std::pin::Pin;
use std::rc::Rc;
use std::task::{Context, Poll, Waker};

use bytes::Bytes;
use fencepost_kit::Rng;
use fencepost_types::Millis;

use crate::network::{Arrival, SimConnection};
use crate::world::{Event, MS, World};

/// A run that takes more simulated time than this counts as hung.
const RUN_MS_MAX: u64 = 3_600_000;

/// A running actor.
pub type Actor = Pin<Box<dyn Future<Output = ()>>>;

/// A handle on the world that actors share.
#[derive(Clone)]
pub struct Handle(Rc<RefCell<World>>);

impl Handle {
    /// A handle on `world`.
    pub fn new(world: &Rc<RefCell<World>>) -> Self {
        Self(Rc::clone(world))
    }

    /// Connects to the current broker process. With `bears_late`, the network may deliver a duplicate of a
    /// request much later.
    pub fn connect(&self, bears_late: bool) -> SimConnection {
        self.0.borrow_mut().connect(bears_late)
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
            let mut world = self.0.borrow_mut();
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
        let until = {
            let mut world = self.0.borrow_mut();
            world.plan(ms * MS, Event::Wake);
            world.now + ms * MS
        };
        let ready = || if self.0.borrow().now >= until { Poll::Ready(()) } else { Poll::Pending };
        std::future::poll_fn(|_| ready()).await;
    }

    /// Wall time.
    pub fn wall(&self) -> Millis {
        self.0.borrow().wall()
    }

    /// Milliseconds since the start.
    pub fn elapsed_ms(&self) -> u64 {
        self.0.borrow().now / MS
    }

    /// Forks an independent random generator.
    pub fn fork_rng(&self) -> Rng {
        self.0.borrow_mut().rng.fork()
    }

    /// Writes a line into the trace.
    pub fn note(&self, line: &str) {
        self.0.borrow_mut().note(line);
    }

    /// Runs `act` with mutable access to the world.
    pub fn with_world<T>(&self, act: impl FnOnce(&mut World) -> T) -> T {
        act(&mut self.0.borrow_mut())
    }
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
