//! A worker: it copies its partitions in transactions, and retries each request until it has an answer, as Kafka's
//! producer does.

use std::collections::BTreeMap;
use std::ops::Range;
use std::rc::Rc;

use fencepost_client::requests::{
    ADD_PARTITIONS_VERSION, INIT_PRODUCER_ID_VERSION, Identity, Versions, add_partitions_code, code,
    produce_code, txn_offset_commit_code,
};
use fencepost_kit::Rng;
use fencepost_types::{
    ErrorCode, Offset, ProducerEpoch, ProducerId, Sequence, TopicPartition, TransactionResult,
    TransactionVersion,
};

use super::member::{Member, SESSION_MS};
use super::{GROUP, INPUT, OUTPUT, PARTITIONS, Pipeline, read};
use crate::client::SimClient;

/// Longer than a run, even by the brokers' differing clocks.
const TXN_TIMEOUT_MS: i32 = 900_000;
const PRODUCE_TIMEOUT_MS: i32 = 1_000;
const ADD_OFFSETS_VERSION: i16 = 4;

/// The input offsets that a transaction copies, by partition.
type Ranges = BTreeMap<i32, Range<i64>>;

/// The transaction has had an abortable error.
struct MustAbort;

pub(super) struct Worker {
    pipeline: Rc<Pipeline>,
    rng: Rng,
    member: Member,
    version: TransactionVersion,
    identity: Identity,
    /// One client for each role, so that an error from one broker does not tell the worker that another was deposed.
    to_leaders: SimClient,
    to_group_coordinator: SimClient,
    to_txn_coordinator: SimClient,
    sequences: [Sequence; PARTITIONS.len()],
    /// Where it goes on in its partitions. A missing position is fetched from the group.
    positions: BTreeMap<i32, i64>,
}

impl Worker {
    pub(super) fn new(
        pipeline: &Rc<Pipeline>,
        name: String,
        version: TransactionVersion,
        member: Member,
    ) -> Self {
        let mut rng = pipeline.handle.fork_rng();
        // Below version 2 a late request can affect the next transaction.
        let client = || SimClient::new(&pipeline.handle, &name, version.bumps_epoch());
        Self {
            pipeline: Rc::clone(pipeline),
            member,
            version,
            to_leaders: client(),
            to_group_coordinator: client(),
            // The longest patience outlasts any pause of a broker.
            to_txn_coordinator: client().with_patience(rng.pick(&[400, 5_000, 5_000])),
            identity: Identity::new(name),
            rng,
            sequences: Default::default(),
            positions: BTreeMap::new(),
        }
    }

    pub(super) async fn work(mut self) {
        self.init().await;
        let pause_ms_max = self.rng.pick(&[60, 250]);
        while !self.pipeline.is_done() {
            if !self.member.poll().await || self.rng.one_in(4) {
                self.positions.clear();
            }
            let ranges = self.consume().await;
            if !ranges.is_empty() {
                self.transact(&ranges).await;
            }
            self.pipeline.handle.sleep(self.rng.range(10, pause_ms_max)).await;
        }
    }

    async fn consume(&mut self) -> Ranges {
        let mut ranges = Ranges::new();
        for partition in self.member.owned().to_vec() {
            let position = match self.positions.get(&partition) {
                Some(position) => Some(*position),
                None => self.member.stable_offset(partition).await,
            };
            let Some(from) = position else { continue };
            self.positions.insert(partition, from);
            let name = TopicPartition::new(INPUT, partition);
            if let Some(next) = read(&mut self.to_leaders, &name, Offset(from), &mut Vec::new()).await {
                ranges.insert(partition, from..next.0);
            }
        }
        // An OffsetFetch may have ended the membership.
        ranges.retain(|partition, _| self.member.owned().contains(partition));
        ranges
    }

    async fn transact(&mut self, ranges: &Ranges) {
        self.note(&format!("copies {ranges:?}"));
        if self.produce(ranges).await.is_err() {
            self.end(TransactionResult::Abort).await;
            // The next sequence is unknown, and only version 2 has a new epoch by now.
            if !self.version.bumps_epoch() {
                self.init().await;
            }
            return;
        }
        self.dawdle().await;
        if self.send_offsets(ranges).await.is_err() || self.misbehaves(10) {
            return self.end(TransactionResult::Abort).await;
        }
        self.dawdle().await;
        if self.misbehaves(20) {
            return self.restart().await;
        }
        for (partition, range) in ranges {
            self.pipeline.update(*partition, |it| it.requested = it.requested.max(range.end));
        }
        self.end(TransactionResult::Commit).await;
        for (partition, range) in ranges {
            self.pipeline.update(*partition, |it| it.committed = it.committed.max(range.end));
            self.positions.insert(*partition, range.end);
        }
    }

    async fn produce(&mut self, ranges: &Ranges) -> Result<(), MustAbort> {
        for (partition, range) in ranges {
            let name = TopicPartition::new(OUTPUT, *partition);
            if !self.version.bumps_epoch() {
                let request = self.identity.add_partitions(std::slice::from_ref(&name));
                let answer =
                    self.to_txn_coordinator.ask(ADD_PARTITIONS_VERSION, &request, add_partitions_code).await;
                self.expect_none("AddPartitionsToTxn", answer.code);
            }
            let values: Vec<_> = range.clone().map(i64::to_be_bytes).collect();
            let records: Vec<_> = values.iter().map(|value| (None, Some(&value[..]))).collect();
            let sequence = self.sequences[*partition as usize];
            let batch = self.identity.batch(sequence, self.pipeline.handle.wall(), &records);
            let request = self.identity.produce(&[(name, batch)], PRODUCE_TIMEOUT_MS);
            let answer =
                self.to_leaders.ask(Versions::of(self.version).produce, &request, produce_code).await;
            if answer.code == ErrorCode::TransactionAbortable {
                return Err(MustAbort);
            }
            self.expect_none("Produce", answer.code);
            self.sequences[*partition as usize] = Sequence(sequence.0 + records.len() as i32);
        }
        Ok(())
    }

    async fn send_offsets(&mut self, ranges: &Ranges) -> Result<(), MustAbort> {
        if !self.version.bumps_epoch() {
            let request = self.identity.add_offsets(GROUP);
            let answer =
                self.to_txn_coordinator.ask(ADD_OFFSETS_VERSION, &request, |it| code(it.error_code)).await;
            self.expect_none("AddOffsetsToTxn", answer.code);
        }
        let offsets: Vec<_> = ranges
            .iter()
            .map(|(partition, range)| (TopicPartition::new(INPUT, *partition), Offset(range.end)))
            .collect();
        let mut request = self.identity.txn_offset_commit(GROUP, &offsets);
        self.member.sign(&mut request);
        let version = Versions::of(self.version).txn_offset_commit;
        let code = self.to_group_coordinator.ask(version, &request, txn_offset_commit_code).await.code;
        if code == ErrorCode::TransactionAbortable || !self.member.accepts("TxnOffsetCommit", code) {
            return Err(MustAbort);
        }
        Ok(())
    }

    async fn end(&mut self, result: TransactionResult) {
        let request = self.identity.end_txn(result);
        let version = Versions::of(self.version).end_txn;
        let answer = self.to_txn_coordinator.ask(version, &request, |it| code(it.error_code)).await;
        self.expect_none("EndTxn", answer.code);
        self.note(&format!("{result:?}"));
        if self.version.bumps_epoch() {
            self.become_producer(answer.response.producer_id, answer.response.producer_epoch);
        }
    }

    /// The process dies in the middle of a transaction, and its successor fences it.
    async fn restart(&mut self) {
        self.note("restarts");
        self.member.restart();
        self.positions.clear();
        self.identity = Identity::new(self.identity.transactional_id.clone());
        self.init().await;
    }

    async fn init(&mut self) {
        // A late InitProducerId cannot be told from that of a successor, and would rightly fence the worker.
        let mut client = SimClient::new(&self.pipeline.handle, &self.identity.transactional_id, false);
        let request = self.identity.init_producer_id(TXN_TIMEOUT_MS);
        let answer = client.ask(INIT_PRODUCER_ID_VERSION, &request, |it| code(it.error_code)).await;
        self.expect_none("InitProducerId", answer.code);
        self.become_producer(answer.response.producer_id, answer.response.producer_epoch);
    }

    fn become_producer(&mut self, producer_id: i64, producer_epoch: i16) {
        self.identity.producer_id = ProducerId(producer_id);
        self.identity.producer_epoch = ProducerEpoch(producer_epoch);
        self.sequences = Default::default();
    }

    /// Sometimes sleeps, possibly until the group has given its partitions to another worker.
    async fn dawdle(&mut self) {
        if self.misbehaves(16) {
            self.pipeline.handle.sleep(self.rng.below(2 * SESSION_MS as u64)).await;
        }
    }

    /// True once in `one_in` times, for as long as the faults last.
    fn misbehaves(&mut self, one_in: u64) -> bool {
        !self.pipeline.world.is_at_peace.get() && self.rng.one_in(one_in)
    }

    /// Invariant 16.
    fn expect_none(&self, request: &str, code: ErrorCode) {
        assert!(code.is_none(), "a fatal error: {request} of {:?} is answered {code}", self.identity);
    }

    fn note(&self, what: &str) {
        self.pipeline.world.note(&format!("{}: {what}", self.identity.transactional_id));
    }
}
