//! A producer whose coordinator may forget its transactions. It starts a new instance after any error, and notes what it has asked
//! for each record.
//!
//! A coordinator that has forgotten epochs can send a marker that the leader must reject. As in Kafka, the transactional id then
//! gets only CONCURRENT_TRANSACTIONS unless the broker heals, so the producer takes another.

use std::collections::BTreeSet;
use std::rc::Rc;

use fencepost_client::requests::{INIT_PRODUCER_ID_VERSION, add_partitions_code, code, produce_code};
use fencepost_kit::Rng;
use fencepost_types::{ErrorCode, TopicPartition, TransactionResult};

use super::producer::{Dialect, ENDLESS_MS, PRODUCE_TIMEOUT_MS, Producer};
use super::stage::{PARTITIONS, Stage};
use crate::client::{Answer, PATIENCE_MS_MAX, SimClient};

pub(crate) const TOPIC: &str = "events";
/// These outlast a failover of the coordinator, and a leader's search for an outcome.
const INIT_TRIES: u32 = 800;
/// After these it starts a new instance.
const TRIES: u32 = 100;

pub(crate) struct Survivor {
    stage: Rc<Stage>,
    producer: Producer,
    client: SimClient,
    rng: Rng,
    has_instance: bool,
    /// How many transactional ids it has given up.
    pub(crate) stuck_ids: u32,
    /// Each record's value is its number.
    written: i64,
    /// The records of its open transaction.
    open: Vec<i64>,
    pub(crate) commits_asked: BTreeSet<i64>,
    pub(crate) commits_confirmed: BTreeSet<i64>,
}

impl Survivor {
    pub(crate) fn new(stage: &Rc<Stage>, name: &str, dialect: Dialect) -> Self {
        Self {
            stage: Rc::clone(stage),
            producer: Producer::new(stage, name, name, dialect),
            client: stage.client(name, false).without_copies().with_patience(PATIENCE_MS_MAX),
            rng: stage.handle.fork_rng(),
            has_instance: false,
            stuck_ids: 0,
            written: 0,
            open: Vec::new(),
            commits_asked: BTreeSet::new(),
            commits_confirmed: BTreeSet::new(),
        }
    }

    /// Writes a record, ends its transaction, or dies.
    pub(crate) async fn step(&mut self) {
        while !self.has_instance {
            self.start_instance().await;
        }
        let code = match self.rng.below(10) {
            0 => None,
            1..4 if !self.open.is_empty() => self.end(TransactionResult::Commit).await,
            4..6 if !self.open.is_empty() => self.end(TransactionResult::Abort).await,
            _ => self.write().await,
        };
        self.has_instance = code == Some(ErrorCode::None);
    }

    async fn start_instance(&mut self) {
        let Producer { name, dialect, .. } = &self.producer;
        let mut next = Producer::new(&self.stage, name, &format!("{name}-{}", self.stuck_ids), *dialect);
        let request = next.identity.init_producer_id(ENDLESS_MS);
        match self
            .client
            .try_ask(INIT_PRODUCER_ID_VERSION, &request, |it| code(it.error_code), INIT_TRIES)
            .await
        {
            Some(Answer { response, code, .. }) => {
                assert!(code.is_none(), "fatal error: InitProducerId is answered {code}");
                next.adopt(response.producer_id, response.producer_epoch);
                (self.producer, self.open, self.has_instance) = (next, Vec::new(), true);
            }
            None => self.stuck_ids += 1,
        }
    }

    async fn write(&mut self) -> Option<ErrorCode> {
        let partition = TopicPartition::new(TOPIC, self.rng.pick(&PARTITIONS));
        let dialect = self.producer.dialect;
        if self.open.is_empty() {
            self.producer.begin();
        }
        if !dialect.bumps_epoch() {
            let request = self.producer.identity.add_partitions(std::slice::from_ref(&partition));
            let code = self
                .client
                .try_ask(dialect.add_versions().0, &request, add_partitions_code, TRIES)
                .await?
                .code;
            if !code.is_none() {
                return Some(code);
            }
        }
        self.written += 1;
        self.open.push(self.written);
        let batch = self.producer.batch(&partition, &[(None, self.written)]);
        let request = self.producer.identity.produce(&[batch], PRODUCE_TIMEOUT_MS);
        Some(self.client.try_ask(dialect.versions().produce, &request, produce_code, TRIES).await?.code)
    }

    async fn end(&mut self, result: TransactionResult) -> Option<ErrorCode> {
        let records = std::mem::take(&mut self.open);
        let code = self.producer.end(&mut self.client, result, Some(TRIES)).await;
        if result.is_commit() {
            self.commits_asked.extend(&records);
            self.commits_confirmed.extend(records.iter().filter(|_| code == Some(ErrorCode::None)));
        }
        code
    }
}
