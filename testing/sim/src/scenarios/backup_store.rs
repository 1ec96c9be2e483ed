//! Two running backups and a `take`, between a healthy source and a store that lies, refuses, fills up and loses objects.

use std::rc::Rc;

use fencepost_backup::Options;
use fencepost_kit::Rng;

use super::backup::{TABLE, TINY_SEGMENTS, cleaning, supervise};
use super::bank::settings;
use crate::actors::{Actor, Handle, join_all};
use crate::backup::{Ailment, Site, StoreFaults};
use crate::cast::clerk::{Chore, Clerk};
use crate::cast::stage::{PARTITIONS, Stage};
use crate::cluster::COMPACTED;
use crate::faults::Faults;
use crate::trace::{Summary, Trace};
use crate::world::World;

/// A topic that keeps all records. It has far more at first than it gets later, so a second copy breaks the budget.
const ARCHIVE: &str = "archive";
const FIRST_BATCHES: usize = 100;
const FIRST_BATCH_BYTES: usize = 10_000;
const LATER_BATCH_BYTES: usize = 2_000;

pub(super) fn run(seed: u64, trace: Trace) -> Summary {
    let mut rng = Rng::new(seed);
    let settings = settings(seed, &mut rng, &cleaning("86400000"));
    let world = World::new(rng.bits(), Faults::NONE, settings, trace);
    let stage = Stage::new(Handle::new(&world));
    stage.create_topic_aside(ARCHIVE, &[]);
    stage.create_topic_aside(TABLE, &[COMPACTED, TINY_SEGMENTS]);

    let faults = StoreFaults {
        latency_ms_max: rng.pick(&[1, 5]),
        slow: rng.pick(&[0, 1_000]) * u64::from(stage.keeps("slow-store")),
        failing: rng.pick(&[0, 1_000]) * u64::from(stage.keeps("failing-store")),
    };
    let mut options = Options::new(rng.pick(&[None, Some(0), Some(700), Some(3_000), Some(3_600_000)]));
    options.pack_bytes_max = 50_000;
    options.small_packs_max = rng.pick(&[4, 64]);
    options.scrub_bytes_per_second = rng.pick(&[0, 1 << 30]);
    options.repair_bytes_per_second = rng.pick(&[20_000, 1 << 30]);
    options.repair_ms = rng.pick(&[0, 200]);
    options.loss_pause_ms = rng.pick(&[500, 2_000]);
    stage.handle.note(&format!("{faults:?}, {options:?}"));
    let site = Site::new(&stage.handle, faults);
    site.keep_ms.set(Some(options.keep_ms.unwrap_or(i64::MAX)));

    let (mut clerk, first) = (Clerk::new(&stage, "clerk-archive"), (Rc::clone(&site), options.clone()));
    stage.run(vec![Box::pin(Rc::clone(&site).attend(async move {
        for index in PARTITIONS.into_iter().cycle().take(FIRST_BATCHES) {
            clerk.write_bulk(ARCHIVE, index, FIRST_BATCH_BYTES).await;
        }
        while first.0.launch(first.1.clone()).take(0, 0).await.is_err() {}
        first.0.begin_budget();
    }))]);

    options.known_cluster_id = Some(site.cluster_id());
    let mut actors = cast(&stage, &site, &options, &mut rng);
    actors.push(Box::pin(afflict(Rc::clone(&site), stage.keeps("damaged-store"), rng.fork())));
    let last = Rc::clone(&site);
    stage.run(vec![Box::pin(Rc::clone(&site).attend(async move {
        join_all(actors.into_iter()).await;
        last.take_whole(options).await;
    }))]);
    site.audit();
    site.audit_newest();
    let outcomes = stage.outcomes();
    world.borrow_mut().summary(outcomes)
}

fn cast(stage: &Rc<Stage>, site: &Rc<Site>, options: &Options, rng: &mut Rng) -> Vec<Actor> {
    let (handle, mut clerk) = (stage.handle.clone(), Clerk::new(stage, "clerk-later"));
    let archive = async move {
        for index in PARTITIONS.into_iter().cycle().take_while(|_| !handle.is_at_peace()) {
            clerk.write_bulk(ARCHIVE, index, LATER_BATCH_BYTES).await;
            handle.sleep(150).await;
        }
    };
    let mut actors = vec![
        stage.cast("clerk-later", archive),
        stage.cast("clerk-table", Clerk::new(stage, "clerk-table").work(Chore::Edit(TABLE))),
    ];
    let mut running = options.clone();
    running.standby_ms = rng.pick(&[500, 2_500]);
    for name in ["backup-0", "backup-1"] {
        actors.push(stage.cast(name, supervise(Rc::clone(site), running.clone(), rng.fork())));
    }
    let (site, options, mut rng) = (Rc::clone(site), options.clone(), rng.fork());
    actors.push(stage.cast("backup-take", async move {
        while !site.handle.is_at_peace() {
            site.handle.sleep(rng.below(6_000)).await;
            _ = site.launch(options.clone()).take(1_000, 0).await;
        }
    }));
    actors.into_iter().flatten().collect()
}

/// Ailments come singly and in pairs, and objects are lost before and during them. Then the faults end.
async fn afflict(site: Rc<Site>, loses: bool, mut rng: Rng) {
    for _ in 0..rng.range(1, 4) {
        site.handle.sleep(500 + rng.below(1_500)).await;
        site.ail(&Vec::from_iter((0..=rng.below(2)).map(|_| Ailment::any(&mut rng))));
        if loses && rng.one_in(3) {
            site.harm_an_object(&mut rng);
        }
        site.handle.sleep(1_000 + rng.below(3_000)).await;
        site.ail(&[]);
    }
    site.handle.sleep(rng.below(3_000)).await;
    site.handle.with_world(World::make_peace);
}
