//! Producers without transactions.

use std::rc::Rc;

use fencepost_client::requests::{INIT_PRODUCER_ID_VERSION, code};
use fencepost_history::Delivery;
use fencepost_kit::{Rng, batch, plain_batch, requests};
use fencepost_protocol::messages::InitProducerIdRequest;
use fencepost_records::{BatchBuilder, RecordHeader};
use fencepost_types::{ErrorCode, LeaderEpoch, Millis, Offset, TopicPartition};

use super::operator::delete_records;
use super::records::Terms;
use super::stage::{PARTITIONS, Stage};
use crate::actors::{Actor, Handle};
use crate::client::SimClient;
use crate::cluster::{HANDOVER, PEER_FENCE, Promise};

const PRODUCE_VERSION: i16 = 12;
/// A broker remembers this many batches of a producer.
const IN_FLIGHT_MAX: u64 = 5;

/// When a writer sends its next few records.
#[derive(Clone, Copy)]
pub(crate) enum Pace {
    Steady,
    /// After pauses that are long enough for a handover.
    Bursts,
    /// As soon as a broker has asked for a fence, which is too late for that broker to change its mind.
    AtFences,
}

pub(crate) struct Writer {
    stage: Rc<Stage>,
    name: String,
    client: SimClient,
    rng: Rng,
    /// The timestamp of its last plain batch. It tells their records apart, so no two are equal.
    last_time: Millis,
}

impl Writer {
    /// Without a generator, it forks the world's.
    pub(crate) fn new(stage: &Rc<Stage>, name: &str, rng: Option<Rng>) -> Self {
        let client = stage.client(name, true);
        let rng = rng.unwrap_or_else(|| stage.handle.fork_rng());
        Self { stage: Rc::clone(stage), name: name.to_owned(), client, rng, last_time: Millis(0) }
    }

    /// Retries each batch until it is acknowledged, and now and then deletes old records. It must be the only idempotent
    /// producer of its partition. Its last batch is written after the faults have ended.
    pub(crate) fn idempotent(self, partition: TopicPartition) -> Option<Actor> {
        Rc::clone(&self.stage).cast(&self.name.clone(), self.produce_exactly_once(partition))
    }

    /// An idempotent producer with several requests in flight.
    pub(crate) fn pipelining(mut self, to: TopicPartition) -> Option<Actor> {
        Rc::clone(&self.stage).cast(&self.name.clone(), async move {
            let (producer, stage) = (self.new_producer().await, self.stage);
            let (mut sequences, mut steps) = (0.., stage.steps(u64::MAX));
            while !stage.handle.is_at_peace() && steps.next().is_some() {
                let request = |sequence| {
                    let records = batch(producer, sequence, false, stage.handle.wall(), &["x"]);
                    requests::produce(None, -1, vec![(&to.topic, to.partition.0, records)])
                };
                let count = 1 + self.rng.below(IN_FLIGHT_MAX) as usize;
                let requests: Vec<_> = sequences.by_ref().take(count).map(request).collect();
                let terms = Terms { client: &self.name, ..Terms::default() };
                let code = stage.produce_all(&mut self.client, PRODUCE_VERSION, &requests, None, terms).await;
                assert!(code == Some(ErrorCode::None), "fatal error: Produce to {to} is answered {code:?}");
                stage.handle.sleep(self.rng.below(150)).await;
            }
        })
    }

    /// Writes with `acks=1`, which makes the logs of a cluster diverge.
    pub(crate) fn hasty(mut self, partition: TopicPartition) -> Option<Actor> {
        Rc::clone(&self.stage).cast(&self.name.clone(), async move {
            let (pause_ms_max, mut steps) = (self.rng.pick(&[100, 400, 3_000]), self.stage.steps(u64::MAX));
            while !self.stage.handle.is_at_peace() && steps.next().is_some() {
                let value = self.rng.bits().to_string();
                self.produce_plainly(&partition, &[&value], Delivery::BestEffort, 1).await;
                self.stage.handle.sleep(self.rng.below(pause_ms_max)).await;
            }
        })
    }

    /// Writes with `acks=1`. Some of its records fill a limited link for seconds.
    pub(crate) fn bulky(mut self, to: TopicPartition, pace: Pace) -> Option<Actor> {
        Rc::clone(&self.stage).cast(&self.name.clone(), async move {
            let stage = Rc::clone(&self.stage);
            let notebook = stage.handle.notebook();
            let fences = || notebook.count(HANDOVER) + notebook.count(PEER_FENCE);
            let padding_bytes_max = self.rng.pick(&[0, 1_000, 6_000]);
            while !stage.handle.is_at_peace() {
                for _ in 0..self.rng.range(1, 5) {
                    let padding_bytes = self.rng.up_to(padding_bytes_max);
                    self.produce_padded(&to, padding_bytes).await;
                }
                let before = fences();
                match pace {
                    Pace::Steady => stage.handle.sleep(self.rng.below(800)).await,
                    Pace::Bursts => stage.handle.sleep(self.rng.below(4_000)).await,
                    Pace::AtFences => stage.until(|| fences() > before || stage.handle.is_at_peace()).await,
                }
            }
        })
    }

    /// Writes with `acks=all` to each partition of a topic, with up to `tries` attempts. It must be the only one of its topic.
    pub(crate) async fn plain(mut self, topic: &str, tries: u32) {
        let mut steps = self.stage.steps(u64::MAX);
        while !self.stage.handle.is_at_peace() && steps.next().is_some() {
            let partition = TopicPartition::new(topic, self.rng.pick(&PARTITIONS));
            let values = vec!["x"; self.rng.pick(&[1, 3])];
            self.produce_plainly(&partition, &values, Delivery::AtLeastOnce, tries).await;
            self.stage.handle.sleep(self.rng.below(250)).await;
        }
    }

    pub(crate) async fn produce_plainly(
        &mut self,
        to: &TopicPartition,
        values: &[&str],
        delivery: Delivery,
        tries: u32,
    ) {
        self.last_time = self.stage.handle.wall().max(self.last_time.plus(1));
        let acks = if delivery == Delivery::BestEffort { 1 } else { -1 };
        let request = requests::produce(
            None,
            acks,
            vec![(&to.topic, to.partition.0, plain_batch(self.last_time, values))],
        );
        let terms = Terms { client: &self.name, delivery, ..Terms::default() };
        let answer =
            self.stage.produce(&mut self.client, PRODUCE_VERSION, &request, Some(tries), terms).await;
        if let Some(answer) = answer {
            assert!(
                answer.code.is_none(),
                "fatal error: Produce of {} is answered {}",
                self.name,
                answer.code
            );
        }
    }

    /// Sends one record with `acks=1`. The padding is in a header, which the history leaves out.
    async fn produce_padded(&mut self, to: &TopicPartition, padding_bytes: usize) {
        let padding = RecordHeader { key: "padding".into(), value: Some(vec![0; padding_bytes].into()) };
        let mut builder = BatchBuilder::new(Offset(0), LeaderEpoch::NONE);
        builder.append(
            self.stage.handle.wall(),
            None,
            Some(self.rng.bits().to_string().as_bytes()),
            &[padding],
        );
        let records = builder.build().expect("it has a record").into_bytes();
        let request = requests::produce(None, 1, vec![(&to.topic, to.partition.0, records)]);
        let terms = Terms { client: &self.name, delivery: Delivery::BestEffort, ..Terms::default() };
        if let Some(answer) =
            self.stage.produce(&mut self.client, PRODUCE_VERSION, &request, Some(1), terms).await
        {
            assert!(answer.code.is_none(), "fatal error: Produce to {to} is answered {}", answer.code);
        }
    }

    async fn produce_exactly_once(mut self, to: TopicPartition) {
        let (mut producer, mut sequence, mut is_last) = (self.new_producer().await, 0, false);
        let (pause_ms_max, deletes_one_in) = (self.rng.pick(&[30, 150]), self.rng.pick(&[0, 0, 10]));
        let may_lose =
            matches!(&self.stage.handle, Handle::Cluster(world) if world.promise == Promise::Convergence);
        let mut steps = self.stage.steps(u64::MAX);
        while !is_last && steps.next().is_some() {
            is_last = self.stage.handle.is_at_peace();
            let value = format!("{}:{sequence}", producer.0);
            let values = vec![value.as_str(); self.rng.pick(&[1, 1, 3])];
            let records = batch(producer, sequence, false, self.stage.handle.wall(), &values);
            let request = requests::produce(None, -1, vec![(&to.topic, to.partition.0, records)]);
            let terms = Terms { client: &self.name, ..Terms::default() };
            let answer = self.stage.produce(&mut self.client, PRODUCE_VERSION, &request, None, terms).await;
            let answer = answer.expect("it is retried until it has an answer");
            if answer.code == ErrorCode::OutOfOrderSequenceNumber && may_lose {
                (producer, sequence) = (self.new_producer().await, 0);
                continue;
            }
            assert!(
                answer.code.is_none(),
                "fatal error: Produce of {value} to {to} is answered {}",
                answer.code
            );
            sequence += values.len() as i32;
            self.stage.handle.mark(
                &self.name,
                if answer.is_certain { "acknowledged" } else { "acknowledged after a retry" },
            );
            if self.rng.one_in(deletes_one_in) && !may_lose {
                // The newest batch stays, so that a new replica learns the producer's sequence.
                let offset = answer.response.responses[0].partition_responses[0].base_offset;
                let before = (offset - self.rng.below(5) as i64).max(0);
                delete_records(&self.stage, &self.name, &mut self.client, &to, before).await;
            }
            if self.rng.one_in(30) {
                self.new_producer().await;
            }
            self.stage.handle.sleep(self.rng.below(pause_ms_max)).await;
        }
    }

    async fn new_producer(&mut self) -> (i64, i16) {
        let request = InitProducerIdRequest { transactional_id: None, ..requests::init("", i32::MAX) };
        let answer = self.client.ask(INIT_PRODUCER_ID_VERSION, &request, |it| code(it.error_code)).await;
        assert!(answer.code.is_none(), "fatal error: InitProducerId is answered {}", answer.code);
        let id = answer.response.producer_id;
        assert!(self.stage.producer_ids.borrow_mut().insert(id), "two producers have one id: {id}");
        (id, answer.response.producer_epoch)
    }
}
