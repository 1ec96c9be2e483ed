//! Unclean elections take records that a share group has finished. It must get the new records at their offsets, and none of the
//! others again.
//!
//! The faults are staged, because the leader promises that only if the state survives and is loaded in the tenure of the loss.

use std::rc::Rc;

use fencepost_history::Delivery;
use fencepost_history::share::ShareEvent;
use fencepost_kit::Rng;
use fencepost_types::TopicPartition;

use super::{GROUPS, SYNC_MS_MAX, create_groups, create_internal_topics, run_watched, settings};
use crate::actors::{Actor, Handle, join_all};
use crate::cast::borrower::Borrower;
use crate::cast::stage::{PARTITIONS, Stage};
use crate::cast::writer::Writer;
use crate::cluster::{BROKERS, ClusterWorld, Promise, QUEUE};
use crate::trace::{Summary, Trace};

/// The group that is owed every acknowledged record.
const GROUP: &str = GROUPS[1].0;
const POLL_MS: u64 = 50;

/// Runs the scenario.
pub(in crate::scenarios) fn run(seed: u64, trace: Trace) -> Summary {
    let mut rng = Rng::new(seed);
    let world = ClusterWorld::new(rng.fork(), Promise::Convergence, &settings(&mut rng), trace);
    let stage = Stage::new(Handle::Cluster(Rc::clone(&world)));
    world.cluster.limit_syncs(SYNC_MS_MAX);
    create_internal_topics(&world);
    create_groups(&stage, "");
    let mut all: Vec<Actor> = Vec::new();
    for number in 0..rng.range(1, 5) {
        let name = format!("borrower-{number}");
        all.extend(stage.cast(&name, Borrower::new(&stage, &name, GROUP, rng.pick(&[0, 0, 1])).work()));
    }
    let writer = Writer::new(&stage, "plain", None);
    let director = Director { world: Rc::clone(&world), stage: Rc::clone(&stage), writer, rng };
    all.push(Box::pin(director.work()));
    run_watched(&stage, all, |all| stage.run(all));
    super::drain(&stage, "finisher");
    world.run(vec![Box::pin(Rc::clone(&world).converge())]);
    world.summary(stage.outcomes())
}

/// It also writes the records, so that none is under way during a loss.
struct Director {
    world: Rc<ClusterWorld>,
    stage: Rc<Stage>,
    writer: Writer,
    rng: Rng,
}

impl Director {
    async fn work(mut self) {
        for round in 0..self.rng.range(1, 4) {
            self.write().await;
            self.lose_records().await;
            self.write().await;
            Rc::clone(&self.world).converge().await;
            let drain = |partition| {
                Borrower::new(&self.stage, &format!("loader-{round}-{partition}"), GROUP, partition).drain()
            };
            join_all(PARTITIONS.into_iter().map(drain)).await;
        }
        self.world.is_at_peace.set(true);
    }

    /// One broker misses some records, and is then the only one left.
    async fn lose_records(&mut self) {
        let (world, heir) = (Rc::clone(&self.world), self.rng.pick(&BROKERS));
        let (cluster, others) = (&world.cluster, BROKERS.into_iter().filter(|id| *id != heir));
        let start =
            |id| cluster.launch(id).unwrap_or_else(|error| panic!("broker {id} failed to recover: {error}"));
        world.note(&format!("fault: broker {heir} is killed"));
        cluster.kill(heir);
        self.until(|| cluster.is_fenced(heir)).await;
        self.write().await;
        world.note("fault: the other brokers are killed");
        others.clone().for_each(|id| cluster.kill(id));
        self.until(|| others.clone().all(|id| cluster.is_fenced(id))).await;
        start(heir);
        self.until(|| {
            cluster.is_ready(heir) && PARTITIONS.iter().all(|index| cluster.leader(QUEUE, *index) == heir)
        })
        .await;
        for name in PARTITIONS.map(|index| TopicPartition::new(QUEUE, index)) {
            let end_offset =
                cluster.node(heir).broker().replica(&name).map_or(0, |replica| replica.log_end_offset().0);
            self.stage.record_share(
                "simulator",
                ShareEvent::Truncation { partition: name.to_string(), end_offset },
            );
        }
        others.for_each(start);
    }

    async fn write(&mut self) {
        for _ in 0..self.rng.range(1, 25) {
            let partition = TopicPartition::new(QUEUE, self.rng.pick(&[0, 0, 1]));
            let values = vec!["x"; self.rng.pick(&[1, 3])];
            self.writer.produce_plainly(&partition, &values, Delivery::AtLeastOnce, 20).await;
            self.world.sleep(self.rng.below(150)).await;
        }
    }

    async fn until(&self, holds: impl Fn() -> bool) {
        while !holds() {
            self.world.sleep(POLL_MS).await;
        }
    }
}
