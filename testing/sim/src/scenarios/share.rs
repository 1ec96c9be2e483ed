//! Share groups that consume the bank's transfers, under its faults. In the end each group must have finished every record, and a
//! restart must bring none back.

pub(super) mod losses;

use std::rc::Rc;

use fencepost_client::requests::code;
use fencepost_config::{OFFSETS_TOPIC, SHARE_STATE_TOPIC};
use fencepost_history::Isolation;
use fencepost_history::share::ShareEvent;
use fencepost_kit::{Rng, requests};
use fencepost_types::{PartitionIndex, TopicPartition, Uuid};

use super::extras::Extras;
use super::{Summary, bank};
use crate::actors::{Actor, Handle};
use crate::cast::borrower::{Borrower, LOCK_MS};
use crate::cast::ending::finish;
use crate::cast::reader::Bench;
use crate::cast::resetter::Resetter;
use crate::cast::stage::{PARTITIONS, Stage};
use crate::cast::teller::{Habits, teller};
use crate::cast::writer::Writer;
use crate::client::SimClient;
use crate::cluster::{BROKERS, ClusterWorld, Promise, QUEUE, Setting, disturb};
use crate::faults::{Accident, Faults};
use crate::trace::Trace;
use crate::world::World;

/// Each group is named after its isolation level.
const GROUPS: [(&str, Isolation); 2] =
    [("read_committed", Isolation::ReadCommitted), ("read_uncommitted", Isolation::ReadUncommitted)];
/// The highest that a broker allows.
const DELIVERY_LIMIT: i16 = 25;
/// How long the faults of a single broker last.
const FAULTS_MS: u64 = 8_000;
/// The slowest sync with which all followers stay in sync.
const SYNC_MS_MAX: u64 = 10;

/// Whether an operator resets and deletes the groups while they work.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Resets {
    Never,
    Often,
}

/// Runs the scenario.
pub(super) fn run(seed: u64, trace: Trace, resets: Resets) -> Summary {
    let mut rng = Rng::new(seed);
    let chosen = settings(&mut rng);
    let settings = bank::settings(seed, &mut rng, &chosen);
    let faults = Faults::any(&mut rng, settings.durability);
    let worst = Accident::covered_by(settings.durability)[0];
    let world = World::new(rng.bits(), faults, settings, trace);
    let stage = Stage::new(Handle::new(&world));
    create_groups(&stage, rng.pick(&["", "dlq.queue"]));
    let mut all = cast(&stage, &mut rng, resets);
    all.extend(resetters(&stage, resets, true));
    let handle = stage.handle.clone();
    all.push(Box::pin(async move {
        handle.sleep(FAULTS_MS).await;
        handle.with_world(World::make_peace);
    }));
    run_watched(&stage, all, |all| stage.run(all));
    finish(&stage, &Bench::default(), &[], 0);
    drain(&stage, "finisher");
    world.borrow_mut().accident(worst);
    drain(&stage, "latecomer");
    world.borrow().verify();
    let outcomes = stage.outcomes();
    world.borrow_mut().summary(outcomes)
}

/// Runs the scenario on three brokers. The partitions and all three coordinators fail over independently.
pub(super) fn run_in_cluster(seed: u64, trace: Trace, resets: Resets) -> Summary {
    let mut rng = Rng::new(seed);
    let promise = rng.pick(&[Promise::AnyPowerCut, Promise::OnePowerCut, Promise::AnyKill]);
    let world = ClusterWorld::new(rng.fork(), promise, &settings(&mut rng), trace);
    let stage = Stage::new(Handle::Cluster(Rc::clone(&world)));
    let cluster = &world.cluster;
    create_internal_topics(&world);
    create_groups(&stage, "");
    let mut all = cast(&stage, &mut rng, resets);
    // The protocol cannot fence a request that is on the network for the whole of a deletion, so such runs hold none back.
    let may_delete = resets == Resets::Often && rng.one_in(2);
    all.extend(resetters(&stage, resets, may_delete));
    if may_delete {
        all.push(Box::pin(move_leaders(Rc::clone(&world), rng.fork())));
        run_watched(&stage, all, |all| stage.run(all));
    } else {
        all.push(Box::pin(disturb(Rc::clone(&world))));
        run_watched(&stage, all, |all| Extras::of(seed).run_beside(&world, &stage, all));
    }
    finish(&stage, &Bench::default(), &[], 0);
    drain(&stage, "finisher");
    // A new leader has only what the coordinator has stored.
    for (topic, partition) in
        [SHARE_STATE_TOPIC, QUEUE].into_iter().flat_map(|it| PARTITIONS.map(|at| (it, at)))
    {
        let leader = cluster.leader(topic, partition);
        if let Some(next) = cluster.isr(topic, partition).into_iter().find(|id| *id != leader) {
            cluster.move_leader(topic, partition, next);
        }
    }
    drain(&stage, "latecomer");
    cluster.check();
    world.summary(stage.outcomes())
}

fn create_internal_topics(world: &ClusterWorld) {
    let cluster = &world.cluster;
    world.create_internal_topics();
    cluster.client(BROKERS[0]).call(6, &requests::find_share_coordinator("any", Uuid::ZERO, 0));
    cluster.run_until(|| cluster.image().topic_by_name(SHARE_STATE_TOPIC).is_some());
    world.watch.borrow_mut().add(cluster, SHARE_STATE_TOPIC, false);
}

/// Moves the three roles from broker to broker, in place of all other faults.
async fn move_leaders(world: Rc<ClusterWorld>, mut rng: Rng) {
    let cluster = &world.cluster;
    let end_ms = cluster.elapsed_ms() + FAULTS_MS as i64;
    cluster.limit_syncs(SYNC_MS_MAX);
    while cluster.elapsed_ms() < end_ms {
        world.sleep(rng.below(2_000)).await;
        let (topic, partition) =
            rng.pick(&[(QUEUE, 0), (SHARE_STATE_TOPIC, 0), (SHARE_STATE_TOPIC, 1), (OFFSETS_TOPIC, 0)]);
        let mut replicas = BROKERS;
        replicas.rotate_left(rng.up_to(2));
        cluster.reassign(topic, partition, &replicas);
        cluster.elect_preferred(topic, partition);
    }
    world.is_at_peace.set(true);
}

fn settings(rng: &mut Rng) -> Vec<Setting> {
    vec![
        ("group.share.min.record.lock.duration.ms", "1000"),
        ("group.share.record.lock.duration.ms", "1000"),
        ("group.share.max.delivery.count.limit", "25"),
        ("group.share.partition.max.record.locks", "100"),
        ("group.share.min.session.timeout.ms", "100"),
        ("group.share.session.timeout.ms", "2000"),
        ("group.share.min.heartbeat.interval.ms", "100"),
        ("group.share.heartbeat.interval.ms", "200"),
        ("group.share.assignment.interval.ms", "100"),
        ("group.share.initialize.retry.interval.ms", "500"),
        ("errors.deadletterqueue.auto.create.topics.enable", "true"),
        ("share.coordinator.state.topic.num.partitions", "2"),
        ("share.coordinator.write.timeout.ms", "500"),
        ("share.coordinator.snapshot.update.records.per.snapshot", rng.pick(&["0", "5", "500"])),
        ("share.coordinator.cold.partition.snapshot.interval.ms", rng.pick(&["200", "300000"])),
        ("share.coordinator.state.topic.prune.interval.ms", rng.pick(&["100", "1000", "300000"])),
    ]
}

fn create_groups(stage: &Rc<Stage>, dead_letter_topic: &str) {
    stage.create_topic(QUEUE, &[]);
    for (group, isolation) in GROUPS {
        let request = requests::set_group_configs(
            group,
            &[
                ("share.auto.offset.reset", "earliest"),
                ("share.isolation.level", group),
                ("share.delivery.count.limit", &DELIVERY_LIMIT.to_string()),
                ("errors.deadletterqueue.topic.name", dead_letter_topic),
            ],
        );
        let handle = stage.handle.clone();
        stage.handle.run(vec![Box::pin(async move {
            let mut client = SimClient::new(&handle, "admin", false);
            let code = client.ask(1, &request, |it| code(it.responses[0].error_code)).await.code;
            assert!(code.is_none(), "IncrementalAlterConfigs: {code}");
            // Every broker must have the settings before it can be cut off.
            handle.sleep(200).await;
        })]);
        for partition in PARTITIONS {
            let follow = ShareEvent::Follow {
                group: group.to_owned(),
                partition: TopicPartition::new(QUEUE, partition).to_string(),
                isolation,
                // By the fastest broker's clock.
                lock_ms: LOCK_MS * 9 / 10,
                delivery_limit: DELIVERY_LIMIT,
            };
            stage.record_share("admin", follow);
        }
    }
}

fn cast(stage: &Rc<Stage>, rng: &mut Rng, resets: Resets) -> Vec<Actor> {
    let mut all = Vec::new();
    for number in 0..rng.range(1, 4) {
        let habits = bank::habits(rng, number);
        all.extend(teller(stage, Habits { topic: QUEUE, group: None, stops_at_peace: true, ..habits }));
    }
    if !rng.one_in(3) {
        all.extend(Writer::new(stage, "idempotent", None).pipelining(TopicPartition::new(QUEUE, 0)));
    }
    for number in 0..rng.range(2, 7) {
        let name = format!("borrower-{number}");
        // Most compete for one share partition.
        let borrower = Borrower::new(stage, &name, GROUPS[rng.pick(&[0, 0, 1])].0, rng.pick(&[0, 0, 1]));
        let handle = stage.handle.clone();
        all.extend(stage.cast(&name, async move {
            match resets {
                Resets::Never => borrower.work().await,
                Resets::Often => borrower.without_membership(queue_id(&handle).await).work().await,
            }
        }));
    }
    all
}

fn resetters(stage: &Rc<Stage>, resets: Resets, may_delete: bool) -> Vec<Actor> {
    let groups = GROUPS.into_iter().filter(|_| resets == Resets::Often);
    let cast =
        |(group, _)| stage.cast(&format!("resetter-{group}"), Resetter::new(stage, group).work(may_delete));
    groups.filter_map(cast).collect()
}

/// Waits for a broker that is down.
async fn queue_id(handle: &Handle) -> Uuid {
    loop {
        let id = match handle {
            Handle::Alone(world) => {
                world.borrow().broker().and_then(|broker| Some(broker.image().topic_by_name(QUEUE)?.id))
            }
            Handle::Cluster(world) => world.cluster.image().topic_by_name(QUEUE).map(|topic| topic.id),
        };
        match id {
            Some(id) => return id,
            None => handle.sleep(100).await,
        }
    }
}

/// Has each group accept whatever it can get, and judges the history.
fn drain(stage: &Rc<Stage>, role: &str) {
    let mut all: Vec<Actor> = Vec::new();
    for (group, _) in GROUPS {
        for partition in PARTITIONS {
            all.push(Box::pin(
                Borrower::new(stage, &format!("{role}-{}", all.len()), group, partition).drain(),
            ));
        }
    }
    run_watched(stage, all, |all| stage.handle.run(all));
    stage.judge_shares();
}

/// Has `run` run the actors, and tells the history whenever the leaders change, because the locks are only in their memory.
fn run_watched(stage: &Rc<Stage>, actors: Vec<Actor>, run: impl FnOnce(Vec<Actor>)) {
    let stage = Rc::clone(stage);
    let mut work = Box::pin(crate::actors::join_all(actors.into_iter()));
    let mut known: [Vec<u64>; 2] = Default::default();
    let mut since_us = 0;
    run(vec![Box::pin(std::future::poll_fn(move |context| {
        let progress = work.as_mut().poll(context);
        // A deposed leader lends beside its successor until it finds out.
        if known.iter().all(|terms| terms.len() < 2) {
            since_us = stage.handle.elapsed_us();
        }
        let current = PARTITIONS.map(|partition| terms(&stage.handle, partition));
        if current != known || progress.is_ready() {
            known = current;
            stage.record_share("simulator", ShareEvent::Unlock { since_us, holder: None });
        }
        progress.map(drop)
    }))]);
}

/// A number for the term of each broker that believes it leads the partition.
fn terms(handle: &Handle, partition: i32) -> Vec<u64> {
    let cluster = match handle {
        Handle::Alone(world) => return vec![world.borrow().generation],
        Handle::Cluster(world) => &world.cluster,
    };
    let term = |id: i32| {
        let image = cluster.node(id).broker().image();
        let led = image.partition(QUEUE, PartitionIndex(partition)).filter(|it| it.leader.0 == id)?;
        Some(led.leader_epoch.0 as u64)
    };
    BROKERS.into_iter().filter(|id| cluster.is_running(*id)).filter_map(term).collect()
}
