//! A worker: it copies its partitions in transactions, and retries each request until it has an answer, as Kafka's
//! producer does. After a fatal error it starts again, and the history shows whether there was a cause.

use std::collections::BTreeMap;
use std::rc::Rc;

use fencepost_client::requests::{add_partitions_code, code, fetch_committed, txn_offset_commit_code};
use fencepost_history::Source;
use fencepost_kit::Rng;
use fencepost_types::{ErrorCode, Offset, TopicPartition, TransactionResult};

use super::member::{Member, SESSION_MS};
use super::store::Store;
use super::{Habits, Pipeline, input};
use crate::cast::producer::{ENDLESS_MS, PRODUCE_TIMEOUT_MS, Producer};
use crate::cast::records::Terms;
use crate::cast::stage::{PARTITIONS, Stage};
use crate::client::SimClient;

/// For one partition. It sends no heartbeat meanwhile.
const READ_AHEAD_US: u64 = SESSION_MS as u64 * 1_000 / 10;

/// What a transaction consumes of one partition.
struct Consumed {
    /// The offsets of the records.
    offsets: Vec<i64>,
    next: i64,
}

/// By partition.
type Inputs = BTreeMap<i32, Consumed>;

/// Why a transaction does not go on.
enum Halt {
    /// It must be aborted. A batch that is not acknowledged leaves the next sequence unknown.
    Abort { knows_sequences: bool },
    /// The process dies.
    Crash,
    /// It has had a fatal error.
    Fatal,
}

pub(super) struct Worker {
    pipeline: Rc<Pipeline>,
    stage: Rc<Stage>,
    name: String,
    habits: Habits,
    member: Member,
    rng: Rng,
    producer: Producer,
    restarts: u64,
    /// One client for each role, so that an error from one broker does not tell the worker that another was deposed.
    to_leaders: SimClient,
    to_group_coordinator: SimClient,
    to_txn_coordinator: SimClient,
    /// Where it goes on in its partitions. A missing position is fetched from the group.
    positions: BTreeMap<i32, i64>,
    stores: [Store; PARTITIONS.len()],
}

impl Worker {
    pub(super) fn new(pipeline: &Rc<Pipeline>, name: &str, habits: Habits) -> Self {
        let (stage, member) = (&pipeline.stage, Member::new(pipeline, name, habits.protocol));
        let mut rng = stage.handle.fork_rng();
        // Below version 2 a late request can affect the next transaction.
        let client = || stage.client(name, habits.dialect.bumps_epoch());
        Self {
            pipeline: Rc::clone(pipeline),
            stage: Rc::clone(stage),
            name: name.to_owned(),
            habits,
            member,
            producer: Producer::new(stage, name, name, habits.dialect),
            restarts: 0,
            to_leaders: client(),
            to_group_coordinator: client(),
            // The longest patience outlasts any pause of a broker.
            to_txn_coordinator: client().with_patience(rng.pick(&[400, 5_000, 5_000])),
            rng,
            positions: BTreeMap::new(),
            stores: Default::default(),
        }
    }

    pub(super) async fn work(mut self) {
        self.stage.handle.note(&format!("{}: {:?}", self.name, self.habits));
        self.init().await;
        let pause_ms_max = self.rng.pick(&[60, 250]);
        while !self.pipeline.is_done() {
            if !self.member.poll().await || self.rng.one_in(4) {
                self.positions.clear();
            }
            for index in self.member.standby().to_vec() {
                self.producer.mark("keeps a standby");
                self.restore(index).await;
            }
            let inputs = self.consume().await;
            if !inputs.is_empty() {
                self.transact(&inputs).await;
            }
            if self.misbehaves(self.habits.leaves_one_in) {
                self.member.leave().await;
                self.positions.clear();
            }
            self.stage.handle.sleep(self.rng.range(10, pause_ms_max)).await;
        }
    }

    async fn consume(&mut self) -> Inputs {
        let mut inputs = Inputs::new();
        for index in self.member.owned().to_vec() {
            let Some(from) = self.position(index).await else { continue };
            let mut consumed = Consumed { offsets: Vec::new(), next: from };
            // A Fetch ends with its segment, which may have one batch. After the faults it reads ahead, as consumers do.
            let until_us = self.stage.handle.elapsed_us() + READ_AHEAD_US;
            while self.fetch(index, &mut consumed).await
                && self.stage.handle.is_at_peace()
                && self.stage.handle.elapsed_us() < until_us
            {}
            if consumed.next > from {
                inputs.insert(index, consumed);
            }
        }
        // An OffsetFetch may have ended the membership.
        inputs.retain(|index, _| self.member.owned().contains(index));
        inputs
    }

    /// Returns whether there is more to read.
    async fn fetch(&mut self, index: i32, consumed: &mut Consumed) -> bool {
        let request = fetch_committed(&input(index), Offset(consumed.next), 0);
        let fetched = self.stage.fetch(&self.name, &mut self.to_leaders, &request, Some(1)).await;
        // The broker may have become a follower that is behind.
        self.to_leaders.forget_leaders();
        let Some(fetched) = fetched.ok().filter(|it| it.next > consumed.next) else { return false };
        consumed.offsets.extend(fetched.records.iter().map(|(offset, _)| *offset));
        consumed.next = fetched.next;
        fetched.next < fetched.last_stable_offset
    }

    /// The state is restored after the offset is stable, so that it includes the transaction of that offset.
    async fn position(&mut self, index: i32) -> Option<i64> {
        if !self.positions.contains_key(&index) {
            let offset = self.member.stable_offset(index).await?;
            if self.restore(index).await {
                self.positions.insert(index, offset);
            }
        }
        self.positions.get(&index).copied()
    }

    async fn restore(&mut self, index: i32) -> bool {
        let Some(changelog) = self.pipeline.application.changelog else { return true };
        self.stage.expect_topic(changelog, true);
        let (store, changelog) = (&mut self.stores[index as usize], TopicPartition::new(changelog, index));
        store.restore(&self.stage, &self.name, &mut self.to_leaders, &changelog).await
    }

    async fn transact(&mut self, inputs: &Inputs) {
        self.producer.begin();
        match self.copy(inputs).await {
            Ok(()) => {}
            Err(Halt::Abort { knows_sequences }) => {
                if self.end(TransactionResult::Abort).await.is_err() {
                    self.restart().await;
                } else if !knows_sequences && !self.habits.dialect.bumps_epoch() {
                    self.init().await;
                }
            }
            Err(Halt::Crash) => {
                let zombie = self.producer.clone();
                self.restart().await;
                if self.habits.leaves_zombies {
                    self.haunt(zombie).await;
                }
            }
            Err(Halt::Fatal) => self.restart().await,
        }
    }

    async fn copy(&mut self, inputs: &Inputs) -> Result<(), Halt> {
        let signature = self.member.signature();
        for (index, consumed) in inputs.iter().filter(|(_, it)| !it.offsets.is_empty()) {
            self.process(*index, &consumed.offsets).await?;
        }
        self.dawdle().await;
        let is_unchanged = self.beat_beside().await;
        self.send_offsets(inputs, signature).await?;
        if !is_unchanged {
            self.producer.mark("commits offsets across a rebalance");
        }
        if self.misbehaves(10) {
            return Err(Halt::Abort { knows_sequences: true });
        }
        self.dawdle().await;
        if self.misbehaves(20) {
            return Err(Halt::Crash);
        }
        self.end(TransactionResult::Commit).await?;
        for (index, consumed) in inputs {
            self.pipeline.note_committed(*index, consumed.next);
            self.positions.entry(*index).and_modify(|position| *position = consumed.next);
            self.stores[*index as usize].count += consumed.offsets.len() as u64;
        }
        Ok(())
    }

    /// Writes the outputs of one partition, and then its new count.
    async fn process(&mut self, index: i32, offsets: &[i64]) -> Result<(), Halt> {
        let (application, before) = (self.pipeline.application, self.stores[index as usize].count);
        let source = |(count, offset): (u64, &i64)| Source {
            group: application.group.to_owned(),
            partition: input(index).to_string(),
            offset: *offset,
            count: application.changelog.map(|_| count),
        };
        let sources: Vec<Source> = (before..).zip(offsets).map(source).collect();
        let records: Vec<_> = offsets.iter().map(|offset| (None, *offset)).collect();
        self.produce(TopicPartition::new(application.output, index), &records, &sources).await?;
        let Some(changelog) = application.changelog else { return Ok(()) };
        let count = (before + offsets.len() as u64) as i64;
        self.produce(TopicPartition::new(changelog, index), &[(Some(0), count)], &[]).await
    }

    async fn produce(
        &mut self,
        to: TopicPartition,
        records: &[(Option<i64>, i64)],
        sources: &[Source],
    ) -> Result<(), Halt> {
        let dialect = self.habits.dialect;
        if !dialect.bumps_epoch() {
            let request = self.producer.identity.add_partitions(std::slice::from_ref(&to));
            let answer =
                self.to_txn_coordinator.ask(dialect.add_versions().0, &request, add_partitions_code).await;
            self.accept("AddPartitionsToTxn", answer.code)?;
        }
        let batch = self.producer.batch(&to, records);
        let request = self.producer.identity.produce(&[batch], PRODUCE_TIMEOUT_MS);
        let terms = Terms { sources, ..self.producer.terms() };
        let answer =
            self.stage.produce(&mut self.to_leaders, dialect.versions().produce, &request, None, terms).await;
        self.accept("Produce", answer.expect("it is retried until it has an answer").code)
    }

    /// Sends heartbeats while the transaction is open. Returns whether the membership is as before.
    async fn beat_beside(&mut self) -> bool {
        let mut is_unchanged = true;
        if self.habits.heartbeats_in_txn > 0 {
            for _ in 0..self.rng.below(self.habits.heartbeats_in_txn + 1) {
                self.stage.handle.sleep(self.rng.below(100)).await;
                if self.member.waits_for_its_application() {
                    break;
                }
                is_unchanged &= self.member.poll().await;
            }
        }
        if !is_unchanged {
            self.positions.clear();
        }
        is_unchanged
    }

    /// Names the member as it was when it consumed, so that the group can fence it (KIP-447).
    async fn send_offsets(&mut self, inputs: &Inputs, (member_id, epoch): (String, i32)) -> Result<(), Halt> {
        let (dialect, group) = (self.habits.dialect, self.pipeline.application.group);
        if !dialect.bumps_epoch() {
            let request = self.producer.identity.add_offsets(group);
            let answer = self
                .to_txn_coordinator
                .ask(dialect.add_versions().1, &request, |it| code(it.error_code))
                .await;
            self.accept("AddOffsetsToTxn", answer.code)?;
        }
        let offsets: Vec<_> = inputs.iter().map(|(index, it)| (input(*index), Offset(it.next))).collect();
        let mut request = self.producer.offsets(group, &offsets);
        (request.member_id, request.generation_id_or_member_epoch) = (member_id, epoch);
        let version = dialect.versions().txn_offset_commit;
        let code = self.to_group_coordinator.ask(version, &request, txn_offset_commit_code).await.code;
        if self.member.is_dropped_by(code) {
            return Err(Halt::Abort { knows_sequences: true });
        }
        self.accept("TxnOffsetCommit", code)
    }

    async fn end(&mut self, result: TransactionResult) -> Result<(), Halt> {
        match self.producer.end(&mut self.to_txn_coordinator, result, None).await {
            Some(code) if !code.is_none() => {
                self.stage.record_fatal(&self.producer.name, "EndTxn", code);
                Err(Halt::Fatal)
            }
            _ => Ok(()),
        }
    }

    fn accept(&self, request: &str, code: ErrorCode) -> Result<(), Halt> {
        match self.producer.survives(request, code) {
            true if code.is_none() => Ok(()),
            true => Err(Halt::Abort { knows_sequences: false }),
            false => Err(Halt::Fatal),
        }
    }

    /// A new process fences the old one. Every other one has lost its state directory.
    async fn restart(&mut self) {
        self.restarts += 1;
        self.producer.mark("restarts");
        self.member.restart();
        self.positions.clear();
        if self.restarts % 2 == 1 {
            self.stores = Default::default();
        }
        let name = format!("{}.{}", self.name, self.restarts);
        self.producer = Producer::new(&self.stage, &name, &self.name, self.habits.dialect);
        self.init().await;
    }

    /// The old process was only paused. It writes one more record and commits, which the history must show to have no effect.
    async fn haunt(&mut self, mut zombie: Producer) {
        let mut client = self.stage.client(&zombie.name, false);
        if self.rng.one_in(2) {
            let output = TopicPartition::new(self.pipeline.application.output, self.rng.pick(&PARTITIONS));
            let batch = zombie.batch(&output, &[(None, -1)]);
            let request = zombie.identity.produce(&[batch], PRODUCE_TIMEOUT_MS);
            self.stage
                .produce(&mut client, zombie.dialect.versions().produce, &request, Some(3), zombie.terms())
                .await;
        }
        if zombie
            .end(&mut client, TransactionResult::Commit, Some(3))
            .await
            .is_some_and(|code| !code.is_none())
        {
            zombie.mark("is refused as a zombie");
        }
    }

    async fn init(&mut self) {
        let mut client = self.stage.client(&self.name, false).without_copies();
        loop {
            let code = self.producer.init(&mut client, ENDLESS_MS, false).await;
            if code.is_none() {
                return;
            }
            self.stage.record_fatal(&self.producer.name, "InitProducerId", code);
            self.producer.forget_epoch();
        }
    }

    /// Sometimes sleeps, possibly until the group has given its partitions to another worker.
    async fn dawdle(&mut self) {
        if self.misbehaves(self.habits.dawdles_one_in) {
            self.stage.handle.sleep(self.rng.below(2 * SESSION_MS as u64)).await;
        }
    }

    /// True once in `one_in` times, for as long as the faults last.
    fn misbehaves(&mut self, one_in: u64) -> bool {
        !self.stage.handle.is_at_peace() && self.rng.one_in(one_in)
    }
}
