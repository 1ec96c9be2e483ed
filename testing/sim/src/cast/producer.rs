//! What every transactional producer keeps: its id, epoch and sequences, and its part of the history.

use std::collections::BTreeMap;
use std::rc::Rc;

use bytes::Bytes;
use fencepost_client::requests::{
    ADD_PARTITIONS_VERSION, INIT_PRODUCER_ID_VERSION, Identity, Versions, code,
};
use fencepost_history::{Event, Outcome};
use fencepost_protocol::messages::{EndTxnResponse, TxnOffsetCommitRequest};
use fencepost_types::{
    ErrorCode, Offset, ProducerEpoch, ProducerId, Sequence, TopicPartition, TransactionResult,
    TransactionVersion,
};

use super::records::Terms;
use super::stage::Stage;
use crate::client::{Answer, SimClient};

/// How long a Produce may wait in the broker.
pub(super) const PRODUCE_TIMEOUT_MS: i32 = 1_000;
/// Longer than a run, even by the brokers' differing clocks.
pub(crate) const ENDLESS_MS: i32 = 900_000;

/// The age of a client, which decides the versions of its requests.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Dialect {
    /// Transaction version 0, with the requests of Kafka 0.11. It cannot bump its epoch or name its group member.
    V0,
    /// Transaction version 1, with the newest requests before KIP-890.
    V1,
    /// Transaction version 2.
    V2,
    /// Version 2 with two-phase commit (KIP-939).
    TwoPhase,
}

impl Dialect {
    pub(super) fn bumps_epoch(self) -> bool {
        matches!(self, Self::V2 | Self::TwoPhase)
    }

    pub(super) fn versions(self) -> Versions {
        match self {
            Self::V0 => Versions { produce: 3, txn_offset_commit: 0, end_txn: 0 },
            Self::V1 => Versions::of(TransactionVersion::V1),
            Self::V2 | Self::TwoPhase => Versions::of(TransactionVersion::V2),
        }
    }

    /// The versions of AddPartitionsToTxn and AddOffsetsToTxn.
    pub(super) fn add_versions(self) -> (i16, i16) {
        if self == Self::V0 { (0, 0) } else { (ADD_PARTITIONS_VERSION, 4) }
    }
}

/// One instance of a producer.
#[derive(Clone)]
pub(super) struct Producer {
    stage: Rc<Stage>,
    /// Its name in the history.
    pub(super) name: String,
    pub(super) dialect: Dialect,
    pub(super) identity: Identity,
    sequences: BTreeMap<TopicPartition, i32>,
    /// The name of its latest transaction.
    txn: String,
    txns: u64,
    /// The partition of its latest batch.
    written: Option<TopicPartition>,
}

impl Producer {
    pub(super) fn new(stage: &Rc<Stage>, name: &str, transactional_id: &str, dialect: Dialect) -> Self {
        let (stage, name, identity) = (Rc::clone(stage), name.to_owned(), Identity::new(transactional_id));
        Self {
            stage,
            name,
            dialect,
            identity,
            sequences: BTreeMap::new(),
            txn: String::new(),
            txns: 0,
            written: None,
        }
    }

    /// Sends InitProducerId until it has an answer: as a new instance, unless it has a producer id. With `has_copies`, the
    /// network may repeat the request, which can fence the producer at any time.
    pub(super) async fn init(
        &mut self,
        client: &mut SimClient,
        timeout_ms: i32,
        has_copies: bool,
    ) -> ErrorCode {
        let mut request = self.identity.init_producer_id(timeout_ms);
        request.enable2_pc = self.dialect == Dialect::TwoPhase;
        let version = match self.dialect {
            Dialect::V0 => 0,
            Dialect::V1 | Dialect::V2 => INIT_PRODUCER_ID_VERSION,
            Dialect::TwoPhase => 6,
        };
        let timeout_ms = match self.dialect {
            _ if has_copies => 0,
            Dialect::TwoPhase => u64::MAX,
            // A new coordinator's clock may be ahead by more than the timeout.
            _ if self.stage.handle.is_cluster() && timeout_ms < ENDLESS_MS => 0,
            _ => timeout_ms as u64,
        };
        let transactional_id = self.identity.transactional_id.clone();
        self.stage.transactional_ids.borrow_mut().insert(transactional_id.clone());
        self.record(Event::Init { transactional_id, timeout_ms });
        let answer = client.ask(version, &request, |it| code(it.error_code)).await;
        if answer.code.is_none() {
            self.record(Event::Initialized);
            self.adopt(answer.response.producer_id, answer.response.producer_epoch);
        }
        answer.code
    }

    /// Makes the next InitProducerId that of a new instance.
    pub(super) fn forget_epoch(&mut self) {
        self.identity = Identity::new(&self.identity.transactional_id);
    }

    pub(super) fn begin(&mut self) {
        self.txn = format!("{}/{}", self.name, self.txns);
        self.txns += 1;
        self.record(Event::Begin { txn: self.txn.clone() });
    }

    /// The next batch for a partition. If it is not acknowledged, the producer needs a new epoch.
    pub(super) fn batch(
        &mut self,
        partition: &TopicPartition,
        records: &[(Option<i64>, i64)],
    ) -> (TopicPartition, Bytes) {
        let bytes: Vec<_> =
            records.iter().map(|(key, value)| (key.map(i64::to_be_bytes), value.to_be_bytes())).collect();
        let records: Vec<_> =
            bytes.iter().map(|(key, value)| (key.as_ref().map(|it| &it[..]), Some(&value[..]))).collect();
        let next = self.sequences.entry(partition.clone()).or_default();
        let batch = self.identity.batch(Sequence(*next), self.stage.handle.wall(), &records);
        *next += records.len() as i32;
        self.written = Some(partition.clone());
        (partition.clone(), batch)
    }

    pub(super) fn terms(&self) -> Terms<'_> {
        Terms { client: &self.name, txn: Some(&self.txn), ..Terms::default() }
    }

    /// The request that commits offsets in the transaction. The history takes it as sent.
    pub(super) fn offsets(
        &self,
        group: &str,
        offsets: &[(TopicPartition, Offset)],
    ) -> TxnOffsetCommitRequest {
        for (partition, offset) in offsets {
            self.stage.offsets.borrow_mut().insert((group.to_owned(), partition.clone()));
            let (txn, group, partition) = (self.txn.clone(), group.to_owned(), partition.to_string());
            self.record(Event::Offsets { txn, group, partition, offset: offset.0 });
        }
        self.identity.txn_offset_commit(group, offsets)
    }

    /// Sends EndTxn up to `tries` times, or until it has an answer. Returns its code.
    pub(super) async fn end(
        &mut self,
        client: &mut SimClient,
        result: TransactionResult,
        tries: Option<u32>,
    ) -> Option<ErrorCode> {
        if result.is_commit() {
            self.record(Event::Commit { txn: self.txn.clone() });
        }
        let (version, request) = (self.dialect.versions().end_txn, self.identity.end_txn(result));
        let answer: Option<Answer<EndTxnResponse>> =
            client.ask_within(version, &request, |it| code(it.error_code), tries).await;
        let outcome = match &answer {
            Some(answer) if answer.code.is_none() && result.is_commit() => Outcome::Confirmed,
            Some(answer) if answer.code.is_none() || (answer.is_certain && result.is_commit()) => {
                Outcome::Failed
            }
            _ => Outcome::Unknown,
        };
        self.record(Event::End { txn: self.txn.clone(), outcome });
        self.mark(&format!("{:?} {result:?} {outcome:?}", self.dialect));
        let answer = answer?;
        if answer.code.is_none() && self.dialect.bumps_epoch() {
            self.adopt(answer.response.producer_id, answer.response.producer_epoch);
        }
        // The history then shows whether the commit was visible. Most transactions follow each other without this pause.
        if let Some(partition) =
            self.written.take().filter(|_| outcome == Outcome::Confirmed && self.txns % 3 == 1)
        {
            // In a history, equal times are concurrent.
            self.stage.handle.sleep(1).await;
            self.stage.ends(&self.name, client, &partition).await;
        }
        Some(answer.code)
    }

    /// Whether the producer can go on after an error, once it has aborted. Any other is noted as fatal.
    pub(super) fn survives(&self, request: &str, code: ErrorCode) -> bool {
        let survives = matches!(code, ErrorCode::None | ErrorCode::TransactionAbortable);
        if !survives {
            self.stage.record_fatal(&self.name, request, code);
        }
        survives
    }

    pub(super) fn mark(&self, what: &str) {
        self.stage.handle.mark(&self.name, what);
    }

    pub(super) fn adopt(&mut self, producer_id: i64, producer_epoch: i16) {
        let old = (self.identity.producer_id, self.identity.producer_epoch);
        let new = (ProducerId(producer_id), ProducerEpoch(producer_epoch));
        assert!(new.0.0 >= 0 && new.1.0 >= 0, "a producer without identity: {new:?}");
        if old.0 != ProducerId::NONE && old.0 != new.0 {
            self.mark("gets a new producer id");
        }
        (self.identity.producer_id, self.identity.producer_epoch) = new;
        if old != new {
            self.sequences.clear();
        }
    }

    fn record(&self, event: Event) {
        self.stage.handle.record(&self.name, event);
    }
}
