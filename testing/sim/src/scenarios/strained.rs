//! Three brokers that stay alive and keep their controllers, while their disks are slow and the links between
//! them are bad. No acknowledged record may be lost, except one with `acks=1` in an operator's election (invariant 24).

mod ledger;

use std::cell::RefCell;
use std::rc::Rc;
use std::task::Poll;

use fencepost_config::ResourceType;
use fencepost_kit::Rng;
use fencepost_types::TopicPartition;

use super::bank::{ACCOUNTS, auditor, habits};
use super::replication::EVENTS;
use crate::actors::{Actor, Handle};
use crate::cast::ending::finish;
use crate::cast::reader::Bench;
use crate::cast::stage::{PARTITIONS, Stage};
use crate::cast::teller::{Habits, TRANSFERS_MAX, teller};
use crate::cast::writer::{Pace, Writer};
use crate::cluster::{BROKERS, ClusterWorld, Promise, Setting, strain};
use crate::trace::{Summary, Trace};
use ledger::Ledger;

const TOPICS: [&str; 2] = [ACCOUNTS, EVENTS];
const UNCLEAN: Setting = ("unclean.leader.election.enable", "true");
const SYNC_MS_MAX: u64 = 5;
/// The longest time between two commands of the operator.
const OPERATOR_PAUSE_MS_MAX: u64 = 3_000;

pub(super) fn run(seed: u64, trace: Trace) -> Summary {
    let mut rng = Rng::new(seed);
    let notebook = trace.notebook();
    let hands_over = !rng.one_in(3) && notebook.cut.keeps("handover");
    // An unclean topic or a steady writer with `acks=1` forbids most handovers, so many runs have neither.
    let has_unclean_topics = rng.one_in(3) && notebook.cut.keeps("unclean-topics");
    let is_unclean_by_default = rng.one_in(4) && has_unclean_topics;
    let mut settings = vec![
        ("fencepost.cluster.handover", if hands_over { "true" } else { "false" }),
        ("broker.session.timeout.ms", "900"),
        ("replica.fetch.wait.max.ms", "100"),
        ("replica.socket.timeout.ms", "3000"),
        ("replica.lag.time.max.ms", rng.pick(&["300", "800", "3000", "3000"])),
    ];
    settings.extend(is_unclean_by_default.then_some(UNCLEAN));
    let promise = rng.pick(&[Promise::AnyPowerCut, Promise::AnyKill]);
    let world = ClusterWorld::new(rng.fork(), promise, &settings, trace);
    world.note(&format!("fault: the brokers have {settings:?}"));
    world.cluster.limit_syncs(SYNC_MS_MAX);
    world.create_internal_topics();
    let stage = Stage::new(Handle::Cluster(Rc::clone(&world)));
    for topic in TOPICS {
        let is_unclean = !rng.one_in(3) && has_unclean_topics && !is_unclean_by_default;
        create_topic(&world, topic, is_unclean, &mut rng);
        stage.expect_topic(topic, false);
    }

    let bench = Bench::default();
    let ledger = Rc::new(RefCell::new(Ledger::new(&world, partitions())));
    let mut actors = writers(&stage, &mut rng);
    actors.extend(auditor(&stage, &bench));
    actors.push(Box::pin(strain(Rc::clone(&world), rng.fork())));
    if !rng.one_in(3) {
        actors.extend(stage.cast("operator", operate(Rc::clone(&world), Rc::clone(&ledger), rng.fork())));
    }
    stage.run(vec![observed(&ledger, actors)]);
    stage.run(vec![observed(&ledger, vec![Box::pin(Rc::clone(&world).converge())])]);
    ledger.borrow().judge();
    finish(&stage, &bench, &[], 0);
    ledger.borrow().judge();
    world.summary(stage.outcomes())
}

fn create_topic(world: &ClusterWorld, name: &str, is_unclean: bool, rng: &mut Rng) {
    let factor = rng.pick(&[1, 2, 2, 3, 3]);
    let min_isr = rng.pick(&[1, 2]).min(factor);
    let replicas = PARTITIONS.map(|_| draw_replicas(factor, rng));
    let min_isr_text = min_isr.to_string();
    let mut configs = vec![("min.insync.replicas", min_isr_text.as_str())];
    configs.extend(is_unclean.then_some(UNCLEAN));
    world.note(&format!("fault: {name} is on {replicas:?} with {configs:?}"));
    configs.push(("leader.replication.throttled.replicas", "*"));
    configs.push(("follower.replication.throttled.replicas", "*"));
    world.cluster.create_topic(name, &replicas.each_ref().map(Vec::as_slice), &configs);
    world.watch.borrow_mut().add_with_copies(&world.cluster, name, true, min_isr);
}

fn draw_replicas(count: usize, rng: &mut Rng) -> Vec<i32> {
    let mut left = BROKERS.to_vec();
    (0..count).map(|_| left.remove(rng.up_to(left.len() - 1))).collect()
}

fn writers(stage: &Rc<Stage>, rng: &mut Rng) -> Vec<Actor> {
    let plain = Writer::new(stage, "plain", Some(rng.fork()));
    let mut actors = Vec::from_iter(stage.cast("plain", plain.plain(EVENTS, 3)));
    for number in 0..rng.range(1, 3) {
        let drawn = habits(rng, number);
        let transfers = TRANSFERS_MAX - 1;
        actors.extend(teller(stage, Habits { transfers, stops_at_peace: true, pause_ms_max: 200, ..drawn }));
    }
    let pace = rng.pick(&[Pace::Steady, Pace::Bursts, Pace::AtFences]);
    for (number, name) in partitions().enumerate().skip(rng.pick(&[0, 0, 2, 3, 4])) {
        actors.extend(Writer::new(stage, &format!("hasty-{number}"), Some(rng.fork())).bulky(name, pace));
    }
    actors
}

fn partitions() -> impl Iterator<Item = TopicPartition> {
    TOPICS.into_iter().flat_map(|topic| PARTITIONS.map(|index| TopicPartition::new(topic, index)))
}

/// Moves partitions under a throttle, which ends with the faults. In some runs it also elects preferred leaders.
async fn operate(world: Rc<ClusterWorld>, ledger: Rc<RefCell<Ledger>>, mut rng: Rng) {
    let cluster = &world.cluster;
    let key = rng.pick(&["leader.replication.throttled.rate", "follower.replication.throttled.rate"]);
    let throttle = |rate| {
        for id in BROKERS {
            cluster.set_config(ResourceType::BROKER.0, &id.to_string(), key, rate);
        }
    };
    throttle(rng.pick(&["200", "2000", "20000"]));
    let elects_one_in = rng.pick(&[0, 1, 2]);
    while !world.is_at_peace.get() {
        world.sleep(rng.below(OPERATOR_PAUSE_MS_MAX)).await;
        let name = TopicPartition::new(rng.pick(&TOPICS), rng.pick(&PARTITIONS));
        let partition = cluster.partition(&name.topic, name.partition.0);
        if partition.is_reassigning() {
            world.trace.borrow().notebook().mark("operator: finds a move in progress");
        } else {
            let replicas = draw_replicas(partition.replicas.len(), &mut rng);
            world.note(&format!("fault: {name} is reassigned to {replicas:?}"));
            assert_eq!(cluster.reassign(&name.topic, name.partition.0, &replicas), 0);
        }
        if rng.one_in(elects_one_in) {
            ledger.borrow_mut().elect_preferred(&name);
        }
    }
    throttle("1000000000");
}

/// Runs the actors as one, and lets the ledger look after every step.
fn observed(ledger: &Rc<RefCell<Ledger>>, mut actors: Vec<Actor>) -> Actor {
    let ledger = Rc::clone(ledger);
    Box::pin(std::future::poll_fn(move |context| {
        ledger.borrow_mut().look();
        actors.retain_mut(|actor| actor.as_mut().poll(context).is_pending());
        if actors.is_empty() { Poll::Ready(()) } else { Poll::Pending }
    }))
}
