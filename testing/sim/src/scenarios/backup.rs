//! One or two backups that are killed again and again, between a faulty source and a faulty store (invariants 19 to 25).
//!
//! In two runs of seven, the source loses acknowledged records in power cuts or unclean elections. Neither transactions nor groups
//! survive that, so those runs have only plain producers.

use std::future::poll_fn;
use std::pin::pin;
use std::rc::Rc;
use std::task::Poll;

use fencepost_backup::{Options, verify};
use fencepost_config::{OFFSETS_TOPIC, ResourceType, TRANSACTION_STATE_TOPIC};
use fencepost_kit::Rng;

use super::bank::{ACCOUNTS, habits, settings};
use super::load;
use crate::actors::{Actor, Handle, join_all};
use crate::backup::{Site, StoreFaults};
use crate::cast::clerk::{Chore, Clerk, MIDDLE, RELAYED};
use crate::cast::ending::finish;
use crate::cast::operator::{Duty, Operator, SCRATCH};
use crate::cast::pipeline::{self, COPIERS, COUNTERS, FEEDER, INPUT, Pipeline, Protocol};
use crate::cast::producer::Dialect;
use crate::cast::reader::Bench;
use crate::cast::stage::Stage;
use crate::cast::teller::{Habits, TRANSFERS_MAX, teller};
use crate::cast::writer::Writer;
use crate::cluster::{COMPACTED, ClusterWorld, GROUP_SETTINGS, Promise, Setting, disturb, pause_brokers};
use crate::faults::{Accident, Faults};
use crate::trace::{Summary, Trace};
use crate::world::World;

/// Compacted topics: one with transactions, and one with tombstones.
pub(super) const BALANCES: &str = "balances";
pub(super) const TABLE: &str = "table";
/// Topics with retention and DeleteRecords: one with transactions, and one without.
pub(super) const RECEIPTS: &str = "receipts";
pub(super) const NOTES: &str = "notes";
pub(super) const TINY_SEGMENTS: Setting = ("internal.segment.bytes", "500");
const DAY_MS: &str = "86400000";
/// How long the faults of a single broker last.
const FAULTS_MS: u64 = 3_000;
const PATIENCE_MS: i64 = 300;

/// With `loads`, the points are loaded into the source while the faults last.
pub(super) fn run(seed: u64, trace: Trace, loads: bool) -> Summary {
    let mut rng = Rng::new(seed);
    let is_lossy = promise_of(seed, loads) == Promise::Convergence;
    let mut chosen = [&GROUP_SETTINGS[..], &cleaning(rng.pick(&["1000", DAY_MS]))].concat();
    chosen.push(("log.roll.ms", rng.pick(&["300", DAY_MS])));
    chosen.extend(is_lossy.then_some(("fencepost.durability", "page-cache")));
    let settings = settings(seed, &mut rng, &chosen);
    let mut faults = Faults::any(&mut rng, settings.durability);
    // A round needs dozens of requests to one process, so the usual rates would allow no point.
    for rate in [
        &mut faults.lose_request,
        &mut faults.lose_answer,
        &mut faults.accident_every_steps,
        &mut faults.accident_after_answer,
    ] {
        *rate *= 20;
    }
    let world = World::new(rng.bits(), faults, settings, trace);
    let stage = Stage::new(Handle::new(&world));

    let (mut actors, handle) = (workload(&stage, &mut rng, is_lossy), stage.handle.clone());
    if is_lossy {
        actors.extend(stage.cast("power-cuts", cut_power(handle.clone(), rng.fork())));
    }
    actors.push(Box::pin(async move {
        handle.sleep(FAULTS_MS).await;
        handle.with_world(World::make_peace);
    }));
    if loads {
        load::beside(&stage, &mut rng, actors)
    } else {
        back_up(&stage, &mut rng, actors, is_lossy)
    }
    let outcomes = stage.outcomes();
    world.borrow_mut().summary(outcomes)
}

pub(super) fn run_in_cluster(seed: u64, trace: Trace, loads: bool) -> Summary {
    let (mut rng, promise) = (Rng::new(seed), promise_of(seed, loads));
    let is_lossy = promise == Promise::Convergence;
    let is_calm = !is_lossy && seed.is_multiple_of(3);
    // The other runs step the clocks, and a backup bears only steps below half of this time.
    let mut chosen = cleaning(if is_calm { "4000" } else { DAY_MS });
    chosen.push(("group.streams.num.standby.replicas", "0"));
    let world = ClusterWorld::new(rng.fork(), promise, &chosen, trace);
    world.is_calm.set(is_calm);
    // A point needs every partition online and every broker in agreement.
    world.respite_ms_max.set(2_000);
    world.create_internal_topics();
    if is_lossy {
        // These faults can take the disk of any partition's last in-sync replica, and no operator comes.
        let (key, value) = world.election_rule();
        for topic in [OFFSETS_TOPIC, TRANSACTION_STATE_TOPIC] {
            world.cluster.set_config(ResourceType::TOPIC.0, topic, key, value);
        }
    }
    let stage = Stage::new(Handle::Cluster(Rc::clone(&world)));

    let mut actors = workload(&stage, &mut rng, is_lossy);
    actors.push(Box::pin(disturb(Rc::clone(&world))));
    if rng.one_in(3) {
        actors.extend(stage.cast("long-pauses", pause_brokers(Rc::clone(&world), rng.fork())));
    }
    if loads {
        load::beside(&stage, &mut rng, actors)
    } else {
        back_up(&stage, &mut rng, actors, is_lossy)
    }
    world.summary(stage.outcomes())
}

/// There are seven, so that every tenth or hundredth seed gets them all too.
fn promise_of(seed: u64, loads: bool) -> Promise {
    use Promise::{AnyKill, AnyPowerCut, Convergence, OnePowerCut};
    // Brokers that lose acknowledged records lose loaded ones too.
    let lossy = if loads { AnyKill } else { Convergence };
    [AnyKill, OnePowerCut, AnyPowerCut, lossy, OnePowerCut, lossy, AnyPowerCut][(seed % 7) as usize]
}

pub(super) fn cleaning(delete_retention_ms: &'static str) -> Vec<Setting> {
    vec![
        ("log.cleaner.delete.retention.ms", delete_retention_ms),
        ("log.cleaner.backoff.ms", "100"),
        ("log.cleaner.min.cleanable.ratio", "0"),
        ("log.initial.task.delay.ms", "0"),
        ("log.retention.check.interval.ms", "200"),
    ]
}

/// Creates the topics. Each part but the first is absent from many runs.
fn workload(stage: &Rc<Stage>, rng: &mut Rng, is_lossy: bool) -> Vec<Actor> {
    let clerk = |name, chore| stage.cast(name, Clerk::new(stage, name).work(chore));
    let mut actors = if is_lossy { Vec::new() } else { transactions(stage, rng) };
    if is_lossy || has_part(stage, rng) {
        stage.create_topic_aside(NOTES, &[TINY_SEGMENTS, ("retention.bytes", "1500")]);
        actors.push(clerk("clerk-notes", rng.pick(&[Chore::Edit(NOTES), Chore::EditAndPurge(NOTES)])));
    }
    if !is_lossy && has_part(stage, rng) {
        stage.create_topic_aside(TABLE, &[COMPACTED, TINY_SEGMENTS]);
        actors.push(clerk("clerk-table", Chore::Edit(TABLE)));
    }
    if !is_lossy && has_part(stage, rng) {
        stage.create_topic_aside(MIDDLE, &[]);
        stage.create_topic_aside(RELAYED, &[]);
        actors.push(clerk("clerk-relay", Chore::Relay));
    }
    if rng.one_in(3) {
        actors.extend([
            Operator::cast(stage, Duty::RecreateTopic),
            clerk("clerk-scratch", Chore::Edit(SCRATCH)),
        ]);
    }
    actors.into_iter().flatten().collect()
}

/// On three brokers, each further topic costs much more.
fn has_part(stage: &Stage, rng: &mut Rng) -> bool {
    rng.one_in(if stage.handle.is_cluster() { 5 } else { 2 })
}

fn transactions(stage: &Rc<Stage>, rng: &mut Rng) -> Vec<Option<Actor>> {
    let dialects = [Dialect::V2, Dialect::V1];
    // A new replica learns of a producer only from the records that are left, and the clocks are minutes apart.
    let retention =
        if stage.handle.is_cluster() { ("retention.bytes", "4000") } else { ("retention.ms", "300") };
    let (other, policy) = rng.pick(&[(BALANCES, COMPACTED), (RECEIPTS, retention)]);
    stage.create_topic(ACCOUNTS, &[]);
    stage.create_topic(other, &[policy, TINY_SEGMENTS]);
    let mut actors =
        Vec::from_iter((other == RECEIPTS).then(|| Operator::cast(stage, Duty::DeleteRecords(other))));
    for (number, topic) in (0..rng.range(2, 4)).zip([ACCOUNTS, other].into_iter().cycle()) {
        let usual = habits(rng, number);
        let habits = Habits {
            topic,
            dialect: rng.pick(&dialects),
            group: usual.group.filter(|_| topic == ACCOUNTS),
            keys: 5,
            transfers: TRANSFERS_MAX - 1,
            dawdle_ms: 300,
            pause_ms_max: rng.pick(&[40, 200]),
            stops_at_peace: true,
            ..usual
        };
        actors.push(teller(stage, habits));
    }
    if has_part(stage, rng) {
        let (application, protocol) = rng.pick(&[
            (COPIERS, Protocol::Classic),
            (COPIERS, Protocol::Consumer),
            (COUNTERS, Protocol::Streams),
        ]);
        stage.create_topic(INPUT, &[]);
        stage.create_topic(application.output, &[]);
        application.changelog.iter().for_each(|topic| stage.create_topic(topic, &[COMPACTED, TINY_SEGMENTS]));
        actors.push(stage.cast(FEEDER, Writer::new(stage, FEEDER, None).plain(INPUT, 1)));
        let pipeline = Pipeline::new(stage, application, false);
        actors.extend(
            (0..)
                .zip(dialects)
                .map(|(number, it)| pipeline.worker(number, pipeline::Habits::new(protocol, it))),
        );
    }
    actors
}

/// Runs the backups beside `actors`. Then it judges the source, which the holds must not have harmed, and the store.
fn back_up(stage: &Rc<Stage>, rng: &mut Rng, mut actors: Vec<Actor>, is_lossy: bool) {
    let faults = StoreFaults {
        latency_ms_max: rng.pick(&[1, 1, 5]),
        slow: rng.pick(&[0, 1_000, 300]) * u64::from(stage.keeps("slow-store")),
        failing: rng.pick(&[0, 300, 80]) * u64::from(stage.keeps("failing-store")),
    };
    let mut options = Options::new(rng.pick(&[None, Some(0), Some(300), Some(1_500)]));
    options.pack_bytes_max =
        rng.pick(&[4_000, 30_000, 100_000]) * if stage.handle.is_cluster() { 3 } else { 1 };
    options.small_packs_max = rng.pick(&[1, 4]);
    options.renewed_bytes_min = rng.pick(&[300, 3_000]);
    options.chores_ms = rng.pick(&[0, 100]);
    options.save_every_ms = rng.pick(&[0, 50, 10_000]);
    stage.handle.note(&format!("{faults:?}, {options:?}"));

    let site = Site::new(&stage.handle, faults);
    for number in 0..rng.pick(&[1, 1, 2]) {
        actors.extend(
            stage.cast(&format!("backup-{number}"), supervise(Rc::clone(&site), options.clone(), rng.fork())),
        );
    }
    actors.extend(stage.cast("verifier", keep_verifying(Rc::clone(&site), rng.fork())));
    let mut last = site.launch(options.clone());
    stage.run(vec![Box::pin(Rc::clone(&site).attend(async move {
        join_all(actors.into_iter()).await;
        last.take_in_peace().await;
    }))]);
    if !is_lossy {
        finish(stage, &Bench::default(), &[], 0);
    }
    site.audit();
    if stage.keeps("damaged-store") {
        site.audit_damage(rng);
        let (healed, mut rng) = (Rc::clone(&site), rng.fork());
        stage.run(vec![Box::pin(
            Rc::clone(&site).attend(async move { healed.heal(options, &mut rng).await }),
        )]);
        site.audit_newest();
    }
}

/// Starts a backup, and kills it wherever it waits, until the faults end.
pub(super) async fn supervise(site: Rc<Site>, options: Options, mut rng: Rng) {
    let (handle, life_ms_max) = (&site.handle, rng.pick(&[1_000, 4_000, 20_000]));
    let (pause_ms_max, idle_ms) = (rng.pick(&[100, 100, 300, 1_200]), rng.pick(&[0, 500]));
    while !handle.is_at_peace() {
        let (mut process, mut death) =
            (site.launch(options.clone()), pin!(handle.sleep(rng.below(life_ms_max))));
        let mut life = pin!(async {
            while !handle.is_at_peace() {
                _ = process.take(PATIENCE_MS, idle_ms).await;
                process.rest(1 + rng.below(pause_ms_max)).await;
            }
        });
        poll_fn(|context| {
            if death.as_mut().poll(context).is_pending() {
                return life.as_mut().poll(context);
            }
            handle.note("fault: a backup is killed");
            handle.mark("backup", "is killed");
            Poll::Ready(())
        })
        .await;
    }
}

/// What the writers prune meanwhile must not look like damage.
async fn keep_verifying(site: Rc<Site>, mut rng: Rng) {
    while !site.handle.is_at_peace() {
        site.handle.sleep(rng.below(1_500)).await;
        if let Ok(verified) = verify(&site.store()).await {
            assert!(verified.damage.is_empty(), "verify finds damage beside a writer: {:?}", verified.damage);
        }
    }
}

async fn cut_power(handle: Handle, mut rng: Rng) {
    while !handle.is_at_peace() {
        handle.with_world(|world| {
            if world.broker().is_some() {
                world.accident(Accident::MachineCrash);
            }
        });
        handle.sleep(rng.below(1_200)).await;
    }
}
