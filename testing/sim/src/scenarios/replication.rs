//! Two partitions on three brokers, under every fault of [`crate::cluster`].
//!
//! Each partition has an idempotent producer with `acks=all`, which retries each batch until it is acknowledged and now and
//! then deletes old records; a producer with `acks=1`, whose batches make the logs diverge; and a reader. In addition to
//! the checks after every step:
//! - an acknowledged batch is committed at the offset in its response (invariant 9);
//! - the idempotent producer's batches are committed once each, in order;
//! - a reader gets only committed batches, so nothing that was read ever vanishes;
//! - no two producers get the same id;
//! - without unclean elections, the history has no anomaly.

use std::rc::Rc;

use fencepost_client::requests::produce_code;
use fencepost_kit::{Rng, plain_batch, requests};
use fencepost_metadata::image::LOST;
use fencepost_records::Batch;
use fencepost_storage::Disk;
use fencepost_types::{ErrorCode, TopicPartition};

use crate::actors::{Actor, Handle};
use crate::cast::ending::finish;
use crate::cast::reader::{Bench, roamer};
use crate::cast::stage::{PARTITIONS, Stage};
use crate::cast::writer::Writer;
use crate::client::SimClient;
use crate::cluster::{ClusterWorld, Promise, disturb};
use crate::scenarios::Summary;
use crate::scenarios::extras::Extras;
use crate::trace::Trace;

pub(super) const EVENTS: &str = "events";
/// A topic that is deleted and created again and again.
const SCRATCH: &str = "scratch";
const PRODUCE_VERSION: i16 = 12;

/// Runs the scenario.
pub fn run(seed: u64, trace: Trace) -> Summary {
    use Promise::{AnyKill, AnyPowerCut, Convergence, OnePowerCut};
    let mut rng = Rng::new(seed);
    let promise = rng.pick(&[AnyPowerCut, AnyPowerCut, OnePowerCut, OnePowerCut, AnyKill, Convergence]);
    let world = ClusterWorld::new(rng, promise, &[], trace);
    let handle = Handle::Cluster(Rc::clone(&world));
    let stage = Stage::new(handle.clone());
    stage.create_topic(EVENTS, &[]);
    let mut extras = Extras::of(seed);
    // Transactions do not survive unclean elections.
    extras.has_pipeline &= promise != Convergence;
    if extras.has_pipeline {
        world.create_internal_topics();
    }
    let mut actors: Vec<Actor> = vec![Box::pin(disturb(Rc::clone(&world)))];
    for index in PARTITIONS {
        let partition = TopicPartition::new(EVENTS, index);
        actors
            .extend(Writer::new(&stage, &format!("idempotent-{index}"), None).idempotent(partition.clone()));
        actors.extend(Writer::new(&stage, &format!("hasty-{index}"), None).hasty(partition.clone()));
        actors.extend(roamer(&stage, &format!("reader-{index}"), partition));
    }
    if handle.fork_rng().one_in(3) {
        world.cluster.create_topic(SCRATCH, &[&[1, 2, 3]], &[world.election_rule()]);
        actors.extend(stage.cast("operator-topics", recreate_topic(Rc::clone(&world), handle.clone())));
    }
    extras.run_beside(&world, &stage, actors);
    if promise == Convergence {
        world.run(vec![Box::pin(Rc::clone(&world).converge())]);
    } else {
        finish(&stage, &Bench::default(), &[], 0);
    }
    for index in PARTITIONS {
        check_sequences(world.watch.borrow().committed(&TopicPartition::new(EVENTS, index)));
    }
    let count = |mark| handle.notebook().count(mark);
    let retried = count("idempotent: acknowledged after a retry");
    world.summary((count("idempotent: acknowledged") + retried, retried, 0))
}

/// A broker that has missed a deletion must not keep the old records under the same name.
async fn recreate_topic(world: Rc<ClusterWorld>, handle: Handle) {
    let (cluster, mut rng) = (&world.cluster, handle.fork_rng());
    // Each new topic counts its leader epochs from 0, so no client is kept.
    let client = || SimClient::new(&handle, SCRATCH, false);
    let write = || requests::produce(None, -1, vec![(SCRATCH, 0, plain_batch(cluster.wall(), &["x"]))]);
    // A topic that begins with one replica in sync does not survive the loss of that disk (docs/design/cluster.md).
    let active_min = if world.promise == Promise::OnePowerCut { 2 } else { 1 };
    let active = || cluster.image().brokers().values().filter(|broker| broker.is_eligible()).count();
    while !world.is_at_peace.get() {
        if rng.one_in(5) && !cluster.is_quorum_stalled() && active() >= active_min {
            cluster.delete_topic(SCRATCH);
            cluster.create_topic(SCRATCH, &[&[3, 1, 2]], &[world.election_rule()]);
        }
        client().try_ask(PRODUCE_VERSION, &write(), produce_code, 1).await;
        world.sleep(rng.below(200)).await;
    }
    Rc::clone(&world).converge().await;
    while cluster.isr(SCRATCH, 0) != cluster.ids() {
        // If that disk failed before the replica had files, the broker cannot know that none were lost, and waits for the operator.
        let partition = cluster.partition(SCRATCH, 0);
        let candidates = [&partition.isr, &partition.eligible_leader_replicas, &partition.last_known_elr];
        let is_only = |id| candidates.into_iter().flatten().eq([id]);
        let awaits_operator = partition.replicas.iter().any(|id| {
            is_only(id)
                && partition.directory(*id) == Some(LOST)
                && cluster.disks(id.0).iter().all(|disk| disk.list(&format!("{SCRATCH}-0")).is_err())
        });
        if awaits_operator {
            cluster.delete_topic(SCRATCH);
            cluster.create_topic(SCRATCH, &[&[3, 1, 2]], &[world.election_rule()]);
        }
        world.sleep(50).await;
    }
    assert_eq!(client().ask(PRODUCE_VERSION, &write(), produce_code).await.code, ErrorCode::None);
    world.sleep(500).await;
    cluster.assert_replicas_equal(SCRATCH, 0);
}

fn check_sequences(committed: &[Batch]) {
    let mut next = 0;
    for batch in committed.iter().filter(|batch| batch.header().producer_id.0 >= 0) {
        assert_eq!(
            batch.header().base_sequence.0,
            next,
            "a duplicate or a gap at offset {}",
            batch.base_offset()
        );
        next += (batch.last_offset().0 - batch.base_offset().0) as i32 + 1;
    }
}
