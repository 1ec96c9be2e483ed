//! Races between threads, each tried under a few hundred schedules that shuttle draws from a fixed seed.
//! The threads are simulated, and every `Lock` is a point at which another may run.

use std::cell::RefCell;
use std::rc::Rc;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use fencepost_engine::{Gather, Kernel, Lane, Schedule, set_schedule};
use fencepost_kit::requests::{READ_UNCOMMITTED, long_poll, produce};
use fencepost_kit::{Producer, TestEdge, World, plain_batch, scaled};
use fencepost_types::{Millis, Nanos, Now};
use shuttle::scheduler::PctScheduler;

const SEED: u64 = 1;
const SCHEDULES: u64 = 200;
/// A schedule changes the priorities of the threads one time less than this.
const DEPTH: usize = 3;
const STACK_BYTES: usize = 1 << 20;
const NOW: Now = Now { wall: Millis(1), mono: Nanos(1) };

struct Shuttle;

impl Schedule for Shuttle {
    fn before_lock(&self, _: usize, _: &'static str, is_retry: bool) {
        if std::thread::panicking() {
            return;
        }
        if is_retry { shuttle::thread::yield_now() } else { shuttle::thread::sleep(Duration::ZERO) }
    }

    fn thread(&self) -> usize {
        shuttle::current::me().into()
    }
}

/// Runs `round` under each schedule. All rounds share what it owns, because a new broker costs more than a round.
fn explore(round: impl Fn() + 'static) {
    thread_local!(static ROUND: RefCell<Option<Box<dyn Fn()>>> = const { RefCell::new(None) });
    ROUND.set(Some(Box::new(round)));
    let mut config = shuttle::Config::new();
    config.stack_size = STACK_BYTES;
    config.failure_persistence = shuttle::FailurePersistence::None;
    let scheduler = PctScheduler::new_from_seed(SEED, DEPTH, scaled(SCHEDULES) as usize);
    shuttle::Runner::new(scheduler, config).run(|| ROUND.with_borrow(|round| round.as_ref().unwrap()()));
    ROUND.set(None);
}

/// Runs `first` and `second` as two threads.
fn race<A: 'static, B: 'static>(
    first: impl FnOnce() -> A + 'static,
    second: impl FnOnce() -> B + 'static,
) -> (A, B) {
    // Unlike shuttle's threads, its local tasks may use the kit's clients.
    let first = shuttle::future::spawn_local(async { under_shuttle(first) }); // allow(async): never suspends
    let second = shuttle::future::spawn_local(async { under_shuttle(second) }); // allow(async): never suspends
    let results = (shuttle::future::block_on(first).unwrap(), shuttle::future::block_on(second).unwrap());
    set_schedule(None);
    results
}

fn under_shuttle<T>(act: impl FnOnce() -> T) -> T {
    set_schedule(Some(&Shuttle));
    act()
}

/// Runs the syncs without the checks of `World::settle`, whose cost grows with the logs.
fn sync_all(world: &World) {
    while world.sync_one() {}
}

type Gathered = Arc<Mutex<Vec<Vec<u32>>>>;

fn gather_two(kernel: &Arc<Kernel>) -> (Arc<Gather<u32>>, Gathered) {
    let gathered = Gathered::default();
    let seen = Arc::clone(&gathered);
    (kernel.enter(NOW, |cx| Gather::new(cx, 2, move |_, values| seen.lock().unwrap().push(values))), gathered)
}

/// A gather whose last value arrives while its timeout is being set leaves no deadline behind.
#[test]
fn a_gather_ends_while_its_timeout_is_set() {
    explore(|| {
        let kernel = Kernel::new(Arc::new(TestEdge::default()));
        let (gather, gathered) = gather_two(&kernel);
        let (setter, putter) = ((Arc::clone(&kernel), Arc::clone(&gather)), Arc::clone(&kernel));
        race(
            move || setter.0.enter(NOW, |cx| setter.1.fill_after(cx, 5, |_| 0)),
            move || putter.enter(NOW, |cx| (0..2).for_each(|at| gather.put(cx, at, 7))),
        );
        assert_eq!(*gathered.lock().unwrap(), [[7, 7]]);
        assert_eq!((kernel.deadline_count(Lane::Prompt), kernel.next_deadline(Lane::Prompt)), (0, None));
    });
}

/// Values and the timeout race, and the gather ends once.
#[test]
fn a_gather_ends_once() {
    explore(|| {
        let kernel = Kernel::new(Arc::new(TestEdge::default()));
        let (gather, gathered) = gather_two(&kernel);
        kernel.enter(NOW, |cx| gather.fill_after(cx, 0, |_| 0));
        let timer = Arc::clone(&kernel);
        race(
            move || timer.tick(Lane::Prompt, NOW),
            move || kernel.enter(NOW, |cx| (0..2).for_each(|at| gather.put(cx, at, 7))),
        );
        let gathered = gathered.lock().unwrap();
        assert!([[[0, 0]], [[7, 0]], [[7, 7]]].iter().any(|one| *gathered == one), "{gathered:?}");
    });
}

/// A Produce that is parked while another thread completes the previous transaction does not wait for its timeout.
#[test]
fn a_parked_request_sees_the_completion() {
    let world = World::new();
    world.create_topic("t", 1);
    let producer = Rc::new(Producer::start(world.client(), "x"));
    producer.produce(12, "t", 0, &["a"]);
    explore(move || {
        let ended = producer.send_end(5, true);
        world.sync_until(|| ended.is_done());
        producer.ended(&ended.response());
        let (sender, syncer) = (Rc::clone(&producer), Rc::clone(&world));
        let (next, ()) = race(
            move || sender.client.send(12, &sender.produce_request("t", 0, &["b"])),
            move || sync_all(&syncer),
        );
        sync_all(&world);
        assert_eq!(next.response().responses[0].partition_responses[0].error_code, 0);
    });
}

/// A Fetch that begins to wait while another thread appends gets the record at once, and leaves no deadline behind.
#[test]
fn a_parked_fetch_sees_the_append() {
    let world = World::page_cache();
    world.create_topic("t", 1);
    let idle_deadline = world.broker().next_deadline();
    explore(move || {
        let (consumer, producer) = (world.client(), world.client());
        let fetch = long_poll("t", 0, world.log_ends("t")[0], READ_UNCOMMITTED, 1);
        let write = produce(None, -1, vec![("t", 0, plain_batch(world.now().wall, &["a"]))]);
        let (fetched, _) = race(move || consumer.send(12, &fetch), move || producer.send(12, &write));
        let records = fetched.response().responses[0].partitions[0].records.clone();
        assert!(records.is_some_and(|records| !records.is_empty()));
        assert_eq!(world.broker().next_deadline(), idle_deadline);
    });
}

/// B4: batches that arrive while a sync thread passes the connection's turn are appended in their order.
#[test]
fn a_connection_keeps_its_order() {
    let world = World::new();
    world.create_topic("t", 1);
    let producer = Rc::new(Producer::start(world.client(), "x"));
    explore(move || {
        let end_offset = world.log_ends("t")[0];
        let send = |producer: &Producer| producer.client.send(12, &producer.produce_request("t", 0, &["a"]));
        // This one keeps the turn until its partition has been added to the transaction.
        let first = send(&producer);
        let (reader, syncer) = (Rc::clone(&producer), Rc::clone(&world));
        let ([second, third], ()) = race(move || [send(&reader), send(&reader)], move || sync_all(&syncer));
        sync_all(&world);
        let offsets = [first, second, third]
            .map(|call| call.response().responses[0].partition_responses[0].base_offset);
        assert_eq!(offsets, [end_offset, end_offset + 1, end_offset + 2]);
        let ended = producer.send_end(5, true);
        sync_all(&world);
        producer.ended(&ended.response());
    });
}
