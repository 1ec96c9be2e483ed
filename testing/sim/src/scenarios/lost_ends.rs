//! Unclean elections take the end of the coordinator's log, while the leader of the records keeps all of them.
//!
//! A coordinator can then give records the outcome of another transaction, as Kafka's does. The leader must add nothing to that.
//! A marker of its own commits only what the producer has asked to commit. It aborts no confirmed commit.

use std::rc::Rc;

use fencepost_config::TRANSACTION_STATE_TOPIC;
use fencepost_kit::Rng;
use fencepost_protocol::messages::ListTransactionsRequest;
use fencepost_protocol::messages::list_transactions_request::EventFilter;
use fencepost_records::EndTxnMarker;

use crate::actors::Handle;
use crate::cast::producer::Dialect;
use crate::cast::stage::Stage;
use crate::cast::survivor::{Survivor, TOPIC};
use crate::cluster::{COMPACTED, ClusterWorld, Promise};
use crate::trace::{Summary, Trace};

const COORDINATORS: [i32; 2] = [1, 2];
const LEADER: i32 = 3;
const POLL_MS: u64 = 50;
/// Long enough for the leader's review of open records.
const REVIEW_MS: u64 = 2_500;

/// Runs the scenario.
pub(super) fn run(seed: u64, trace: Trace) -> Summary {
    let mut rng = Rng::new(seed);
    let mode = rng.pick(&["report", "heal"]);
    let world = ClusterWorld::new(
        rng.fork(),
        Promise::Convergence,
        &[("fencepost.hanging.transactions", mode)],
        trace,
    );
    let stage = Stage::new(Handle::Cluster(Rc::clone(&world)));
    let single_copy = ("min.insync.replicas", "1");
    world.cluster.create_topic(TOPIC, &[&[LEADER], &[LEADER]], &[single_copy]);
    let configs = [single_copy, COMPACTED, world.election_rule()];
    world.cluster.create_topic(TRANSACTION_STATE_TOPIC, &[&COORDINATORS], &configs);
    world.watch.borrow_mut().expects_hanging = true;
    let mut producer = Survivor::new(&stage, "till", rng.pick(&[Dialect::V1, Dialect::V1, Dialect::V2]));
    for _ in 0..rng.range(1, 4) {
        let heir = rng.pick(&COORDINATORS);
        let pause_ms = rng.pick(&[0, REVIEW_MS]);
        let [before, lost, after] = [8, 4, 8].map(|most| rng.range(1, most));
        finish(&world, async {
            work(&mut producer, before).await;
            lose_log_end(&world, heir, work(&mut producer, lost)).await;
            world.sleep(pause_ms).await;
            work(&mut producer, after).await;
        });
    }
    finish(&world, world.sleep(REVIEW_MS));
    judge(&world, &stage.handle, &producer);
    world.summary(stage.outcomes())
}

fn finish<'a>(world: &ClusterWorld, work: impl Future<Output = ()> + 'a) {
    world.run(vec![Box::pin(work)]);
}

async fn work(producer: &mut Survivor, steps: u64) {
    for _ in 0..steps {
        producer.step().await;
    }
}

/// `heir` misses what `meanwhile` writes to the coordinator's log, and is then its only replica.
async fn lose_log_end(world: &ClusterWorld, heir: i32, meanwhile: impl Future<Output = ()>) {
    let (cluster, other) = (&world.cluster, COORDINATORS[usize::from(heir == COORDINATORS[0])]);
    let until = async |holds: &dyn Fn() -> bool| {
        while !holds() {
            world.sleep(POLL_MS).await;
        }
    };
    let start =
        |id| cluster.launch(id).unwrap_or_else(|error| panic!("broker {id} failed to recover: {error}"));
    let kill = async |id| {
        world.note(&format!("fault: broker {id} is killed"));
        cluster.kill(id);
        until(&|| cluster.is_fenced(id)).await;
    };
    until(&|| cluster.isr(TRANSACTION_STATE_TOPIC, 0).len() == COORDINATORS.len()).await;
    kill(heir).await;
    meanwhile.await;
    kill(other).await;
    start(heir);
    until(&|| cluster.leader(TRANSACTION_STATE_TOPIC, 0) == heir).await;
    start(other);
}

/// Checks the records that each marker of the leader has ended.
fn judge(world: &ClusterWorld, handle: &Handle, producer: &Survivor) {
    let counts = world.cluster.node(LEADER).broker().event_counts();
    let is_named = counts.iter().any(|it| it.kind.name() == "marker.rejected" && it.emitted > 0);
    assert!(producer.stuck_ids == 0 || is_named, "a transactional id is stuck without a rejected marker");
    let names = vec!["txn.healed".to_owned()];
    let filter = EventFilter { names, transactional_id: None, producer_id: -1, limit: 0 };
    let request = ListTransactionsRequest { event_filter: Some(filter), ..Default::default() };
    let log = world.cluster.client(LEADER).call(2, &request).event_log.expect("the leader has events");
    for event in log.events {
        let number = |name| event.fields.iter().find(|it| it.name == name).map(|it| it.number);
        // A transaction can also be completed without a marker.
        let (Some(partition), Some(first_offset)) = (number("partition"), number("first_offset")) else {
            continue;
        };
        let batches = world.cluster.batches(LEADER, TOPIC, partition as i32);
        let mut records = Vec::new();
        for batch in batches.iter().filter(|batch| batch.header().base_offset.0 >= first_offset) {
            let Some(marker) = EndTxnMarker::from_batch(batch).expect("the marker is valid") else {
                let values =
                    batch.records().into_iter().flatten().flatten().filter_map(|record| record.value);
                records
                    .extend(values.map(|it| i64::from_be_bytes(it[..].try_into().expect("it is a number"))));
                continue;
            };
            handle.mark("leader", &format!("writes its own {:?} marker", marker.result));
            let is_guess = match marker.result.is_commit() {
                true => records.iter().any(|it| !producer.commits_asked.contains(it)),
                false => records.iter().any(|it| producer.commits_confirmed.contains(it)),
            };
            assert!(
                !is_guess,
                "a guess: {:?} of {records:?} at {first_offset} of {TOPIC}-{partition}",
                marker.result
            );
            break;
        }
    }
}
