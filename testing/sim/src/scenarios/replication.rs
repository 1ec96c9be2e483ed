//! Two partitions on three brokers, under every fault of [`crate::cluster`].
//!
//! Each partition has an idempotent producer with `acks=all`, which retries each batch until it is acknowledged and now and
//! then deletes old records; a producer with `acks=1`, whose batches make the logs diverge; and a reader. In addition to
//! the checks after every step:
//! - an acknowledged batch is committed at the offset in its response (invariant 9);
//! - the idempotent producer's batches are committed once each, in order;
//! - a reader gets only committed batches, so nothing that was read ever vanishes;
//! - no two producers get the same id.

use std::cell::RefCell;
use std::collections::BTreeSet;
use std::rc::Rc;

use fencepost_client::requests::{FETCH_VERSION, INIT_PRODUCER_ID_VERSION, code, produce_code};
use fencepost_kit::{Rng, batch, plain_batch, requests};
use fencepost_protocol::messages::delete_records_request::{Partitions, Topics};
use fencepost_protocol::messages::{DeleteRecordsRequest, InitProducerIdRequest};
use fencepost_records::{Batch, Batches};
use fencepost_types::{ErrorCode, Offset, TopicPartition};

use crate::actors::{Actor, Handle};
use crate::client::SimClient;
use crate::cluster::{ClusterWorld, Promise, disturb};
use crate::scenarios::Summary;
use crate::scenarios::extras::Extras;
use crate::trace::Trace;

const TOPIC: &str = "events";
/// A topic that is deleted and created again and again.
const SCRATCH: &str = "scratch";
const PRODUCE_VERSION: i16 = 12;
const DELETE_RECORDS_VERSION: i16 = 2;

#[derive(Default)]
struct Tally {
    producer_ids: BTreeSet<i64>,
    acknowledged: u64,
    /// Batches whose first attempts had no certain outcome.
    retried: u64,
}

/// A client of one partition.
struct User {
    world: Rc<ClusterWorld>,
    tally: Rc<RefCell<Tally>>,
    client: SimClient,
    rng: Rng,
    partition: TopicPartition,
}

/// Runs the scenario.
pub fn run(seed: u64, trace: Trace) -> Summary {
    use Promise::{AnyKill, AnyPowerCut, Convergence, OnePowerCut};
    let mut rng = Rng::new(seed);
    let promise = rng.pick(&[AnyPowerCut, AnyPowerCut, OnePowerCut, OnePowerCut, AnyKill, Convergence]);
    let world = ClusterWorld::new(rng, promise, trace);
    world.create_topic(TOPIC);
    let mut extras = Extras::of(seed);
    // Transactions do not survive unclean elections.
    extras.has_pipeline &= promise != Convergence;
    if extras.has_pipeline {
        world.create_internal_topics();
    }
    let (handle, tally) = (Handle::Cluster(Rc::clone(&world)), Rc::<RefCell<Tally>>::default());
    let mut actors: Vec<Actor> = vec![Box::pin(disturb(Rc::clone(&world)))];
    for index in 0..2 {
        let user = |role| User {
            world: Rc::clone(&world),
            tally: Rc::clone(&tally),
            client: SimClient::new(&handle, format!("{role}-{index}"), true),
            rng: handle.fork_rng(),
            partition: TopicPartition::new(TOPIC, index),
        };
        actors.push(Box::pin(user("idempotent").produce_exactly_once()));
        actors.push(Box::pin(user("hasty").produce_hastily()));
        actors.push(Box::pin(user("reader").read()));
    }
    if handle.fork_rng().one_in(3) {
        world.cluster.create_topic(SCRATCH, &[&[1, 2, 3]], &[world.election_rule()]);
        actors.push(Box::pin(recreate_topic(Rc::clone(&world), handle)));
    }
    extras.run_beside(&world, actors);
    world.run(vec![Box::pin(Rc::clone(&world).converge())]);
    for index in 0..2 {
        check_sequences(world.watch.borrow().committed(&TopicPartition::new(TOPIC, index)));
    }
    let tally = tally.borrow();
    world.summary((tally.acknowledged, tally.retried, 0))
}

/// A broker that has missed a deletion must not keep the old records under the same name.
async fn recreate_topic(world: Rc<ClusterWorld>, handle: Handle) {
    let (cluster, mut rng) = (&world.cluster, handle.fork_rng());
    // Each new topic counts its leader epochs from 0, so no client is kept.
    let client = || SimClient::new(&handle, SCRATCH, false);
    let write = || requests::produce(None, -1, vec![(SCRATCH, 0, plain_batch(cluster.wall(), &["x"]))]);
    // A topic that begins with one replica in sync does not survive the loss of that disk (decision 65).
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

impl User {
    /// Its last batch is written after the faults have ended.
    async fn produce_exactly_once(mut self) {
        let (mut producer, mut sequence, mut is_last) = (self.new_producer().await, 0, false);
        let (pause_ms_max, deletes_one_in) = (self.rng.pick(&[30, 150]), self.rng.pick(&[0, 0, 10]));
        while !is_last {
            is_last = self.world.is_at_peace.get();
            let value = format!("{}:{sequence}", producer.0);
            let values = vec![value.as_str(); self.rng.pick(&[1, 1, 3])];
            let records = batch(producer, sequence, false, self.world.cluster.wall(), &values);
            let request =
                requests::produce(None, -1, vec![(TOPIC, self.partition.partition.0, records.clone())]);
            let answer = self.client.ask(PRODUCE_VERSION, &request, produce_code).await;
            if answer.code == ErrorCode::OutOfOrderSequenceNumber && self.may_lose() {
                (producer, sequence) = (self.new_producer().await, 0);
                continue;
            }
            assert_eq!(answer.code, ErrorCode::None, "Produce of {value} to {}", self.partition);
            let offset = answer.response.responses[0].partition_responses[0].base_offset;
            self.check_committed(
                "acknowledged",
                Offset(offset),
                &Batch::parse(records).expect("it was built here"),
            );
            sequence += values.len() as i32;
            self.tally.borrow_mut().acknowledged += 1;
            self.tally.borrow_mut().retried += u64::from(!answer.is_certain);
            if self.rng.one_in(deletes_one_in) && !self.may_lose() {
                // The newest batch stays, so that a new replica learns the producer's sequence.
                let offset = (offset - self.rng.below(5) as i64).max(0);
                self.delete_before(offset).await;
            }
            if self.rng.one_in(30) {
                self.new_producer().await;
            }
            self.world.sleep(self.rng.below(pause_ms_max)).await;
        }
    }

    async fn new_producer(&mut self) -> (i64, i16) {
        let request = InitProducerIdRequest { transactional_id: None, ..requests::init("", i32::MAX) };
        let answer = self.client.ask(INIT_PRODUCER_ID_VERSION, &request, |it| code(it.error_code)).await;
        assert_eq!(answer.code, ErrorCode::None, "InitProducerId");
        let id = answer.response.producer_id;
        assert!(self.tally.borrow_mut().producer_ids.insert(id), "two producers have the id {id}");
        (id, answer.response.producer_epoch)
    }

    async fn delete_before(&mut self, offset: i64) {
        let partitions = vec![Partitions { partition_index: self.partition.partition.0, offset }];
        let request = DeleteRecordsRequest {
            topics: vec![Topics { name: TOPIC.to_owned(), partitions }],
            timeout_ms: 50,
        };
        self.client.call(DELETE_RECORDS_VERSION, &request).await;
    }

    async fn produce_hastily(mut self) {
        let pause_ms_max = self.rng.pick(&[100, 400, 3_000]);
        while !self.world.is_at_peace.get() {
            let records = plain_batch(self.world.cluster.wall(), &[&self.rng.bits().to_string()]);
            let request = requests::produce(None, 1, vec![(TOPIC, self.partition.partition.0, records)]);
            let answer = self.client.try_ask(PRODUCE_VERSION, &request, produce_code, 1).await;
            assert_eq!(answer.map_or(ErrorCode::None, |it| it.code), ErrorCode::None, "Produce with acks=1");
            self.world.sleep(self.rng.below(pause_ms_max)).await;
        }
    }

    /// It stays with a broker that has become a follower, and after an error starts over at a random offset.
    async fn read(mut self) {
        let mut offset = 0;
        while !self.world.is_at_peace.get() {
            let request = requests::long_poll(
                TOPIC,
                self.partition.partition.0,
                offset,
                requests::READ_UNCOMMITTED,
                80,
            );
            let answer = self
                .client
                .try_ask(FETCH_VERSION, &request, |it| code(it.responses[0].partitions[0].error_code), 1)
                .await;
            if let Some(mut answer) = answer.filter(|it| it.code.is_none()) {
                let records = answer.response.responses[0].partitions[0].records.take().unwrap_or_default();
                for batch in Batches::new(records.into_bytes()) {
                    let batch = batch.expect("a response has whole batches");
                    self.check_committed("read", batch.base_offset(), &batch);
                    offset = batch.last_offset().next().0;
                }
            } else {
                let end = self
                    .world
                    .watch
                    .borrow()
                    .committed(&self.partition)
                    .last()
                    .map_or(0, |it| it.last_offset().0);
                offset = (end - self.rng.below(20) as i64).max(0);
            }
            self.world.sleep(self.rng.below(200)).await;
        }
    }

    fn check_committed(&self, how: &str, offset: Offset, batch: &Batch) {
        let committed = self.world.watch.borrow().committed_at(&self.partition, offset).map(Batch::payload);
        let is_kept = committed == Some(batch.payload());
        assert!(
            is_kept || self.may_lose(),
            "{} was {how} at {offset}, but {committed:?} is committed there",
            self.partition
        );
    }

    fn may_lose(&self) -> bool {
        self.world.promise == Promise::Convergence
    }
}
