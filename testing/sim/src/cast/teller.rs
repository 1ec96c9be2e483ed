//! A transactional producer that makes one transfer per transaction: an amount in one partition, its negative in the other, and
//! sometimes a group's offset. It commits, aborts or abandons, gives up on requests, and returns as a zombie.

use std::rc::Rc;

use fencepost_client::requests::{Identity, add_partitions_code, code, produce_code, txn_offset_commit_code};
use fencepost_kit::Rng;
use fencepost_protocol::Request;
use fencepost_protocol::messages::ProduceRequest;
use fencepost_types::{ErrorCode, Offset, ProducerId, TopicPartition, TransactionResult};

use super::operator::SCRATCH;
use super::producer::{Dialect, PRODUCE_TIMEOUT_MS, Producer};
use super::stage::{PARTITIONS, Stage};
use crate::actors::Actor;
use crate::client::{PATIENCE_MS_MAX, SimClient};

/// Maximum attempts of a write before the teller gives up the transaction.
const WRITE_TRIES_MAX: u64 = 12;
/// Maximum attempts of EndTxn before the outcome is left unknown.
const END_TRIES_MAX: u64 = 8;
/// Transfers of one teller have numbers below this.
pub(crate) const TRANSFERS_MAX: u64 = 1_000;

/// A teller's parameters.
#[derive(Clone, Debug)]
pub(crate) struct Habits {
    /// Its role, a hyphen and its number.
    pub(crate) name: String,
    pub(crate) number: u64,
    /// Two tellers with one id fence each other.
    pub(crate) transactional_id: String,
    pub(crate) topic: &'static str,
    pub(crate) dialect: Dialect,
    pub(crate) transfers: u64,
    pub(crate) timeout_ms: i32,
    /// The scale of its long pauses inside a transaction.
    pub(crate) dawdle_ms: u64,
    /// The group whose offsets it commits in its transactions.
    pub(crate) group: Option<String>,
    /// Pause between two steps, at most.
    pub(crate) pause_ms_max: u64,
    /// The most Produce requests that it has in flight.
    pub(crate) in_flight_max: u64,
    /// How many different keys it uses.
    pub(crate) keys: u64,
    /// Whether the network spares its InitProducerId from copies, so that it is never fenced by itself.
    pub(crate) inits_once: bool,
    /// How often it also writes to the topic that an operator deletes.
    pub(crate) scribbles_one_in: u64,
    /// Whether it makes no more transfers once the faults have ended.
    pub(crate) stops_at_peace: bool,
    /// Whether it leaves a last transaction to its timeout.
    pub(crate) vanishes: bool,
    /// Whether it commits every transaction at once, so that only the brokers decide its pace.
    pub(crate) is_steady: bool,
}

/// How a transaction is to end.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Ending {
    Commit,
    Abort,
    /// Left to its timeout, or to the next InitProducerId.
    Abandon,
}

/// A write failed permanently or was never acknowledged, so the transaction cannot commit.
struct Lost;

struct Teller {
    stage: Rc<Stage>,
    rng: Rng,
    client: SimClient,
    habits: Habits,
    producer: Producer,
    /// Whether the coordinator is known to have its transaction.
    has_added: bool,
    /// The last write, and the identity it was made under.
    last_write: Option<(Identity, ProduceRequest)>,
}

impl Habits {
    /// Makes `transfers` on `topic` under an id of its own, with no special habit.
    pub(crate) fn new(
        role: &str,
        number: u64,
        topic: &'static str,
        dialect: Dialect,
        transfers: u64,
        timeout_ms: i32,
    ) -> Self {
        Self {
            name: format!("{role}-{number}"),
            number,
            transactional_id: format!("{role}-{number}"),
            topic,
            dialect,
            transfers,
            timeout_ms,
            dawdle_ms: timeout_ms as u64,
            group: None,
            pause_ms_max: 0,
            in_flight_max: 1,
            keys: u64::MAX,
            inits_once: false,
            scribbles_one_in: 0,
            stops_at_peace: false,
            vanishes: false,
            is_steady: false,
        }
    }
}

pub(crate) fn teller(stage: &Rc<Stage>, habits: Habits) -> Option<Actor> {
    let name = habits.name.clone();
    let mut teller = Teller {
        stage: Rc::clone(stage),
        rng: stage.handle.fork_rng(),
        // Below version 2 a late request can affect the next transaction, which is what KIP-890 fixes.
        client: stage.client(&name, habits.dialect.bumps_epoch()),
        producer: Producer::new(stage, &name, &habits.transactional_id, habits.dialect),
        habits,
        has_added: false,
        last_write: None,
    };
    if teller.habits.is_steady {
        teller.client = teller.client.with_patience(PATIENCE_MS_MAX);
    }
    stage.cast(&name, teller.work())
}

impl Teller {
    async fn work(mut self) {
        self.stage.handle.note(&format!("{:?}", self.habits));
        self.begin_anew().await;
        for number in self.stage.steps(self.habits.transfers) {
            if self.habits.stops_at_peace && self.stage.handle.is_at_peace() {
                break;
            }
            self.transfer(number).await;
            self.pause().await;
        }
        if self.habits.vanishes {
            self.producer.begin();
            if self.write(TRANSFERS_MAX - 1, 1, self.habits.group.clone()).await.is_ok() {
                self.producer.mark("leaves a transaction open");
            }
        }
    }

    async fn transfer(&mut self, number: u64) {
        let amount = self.rng.range(1, 100) as i64 * if self.rng.one_in(2) { 1 } else { -1 };
        let group = self.habits.group.clone().filter(|_| !self.rng.one_in(3));
        let ending =
            self.rng.pick(&[Ending::Commit, Ending::Commit, Ending::Commit, Ending::Abort, Ending::Abandon]);
        self.producer.begin();
        if self.write(number, amount, group).await.is_err() {
            if self.rng.one_in(2) {
                // Abort, as a client does after an abortable error. The abort may fail too.
                self.end(TransactionResult::Abort).await;
            }
            return self.begin_anew().await;
        }
        if self.habits.is_steady {
            return self.end(TransactionResult::Commit).await;
        }
        self.dawdle().await;
        if self.habits.dialect == Dialect::TwoPhase && self.rng.one_in(6) {
            self.recover_prepared().await;
        }
        match ending {
            Ending::Commit => self.end(TransactionResult::Commit).await,
            Ending::Abort => self.end(TransactionResult::Abort).await,
            Ending::Abandon => {
                if self.rng.one_in(2) {
                    self.stage.handle.sleep(self.habits.dawdle_ms + 50).await;
                }
                self.begin_anew().await;
                self.haunt().await;
            }
        }
    }

    /// Writes both sides and the group offset, in random order.
    async fn write(&mut self, number: u64, amount: i64, group: Option<String>) -> Result<(), Lost> {
        self.has_added = false;
        self.add(&PARTITIONS.map(|index| self.account(index))).await?;
        self.has_added = true;
        let offsets_first = self.rng.one_in(2);
        if let Some(group) = group.as_ref().filter(|_| offsets_first) {
            self.commit_offset(group, number).await?;
        }
        if self.rng.one_in(self.habits.scribbles_one_in) {
            self.scribble().await?;
        }
        let key = ((self.habits.number * TRANSFERS_MAX + number) % self.habits.keys) as i64;
        let sides = [(0, amount), (1, -amount)];
        match self.rng.range(0, 3) {
            // In a cluster the accounts may have different leaders.
            0 if !self.stage.handle.is_cluster() => self.produce(key, &sides).await?,
            1 => {
                self.produce(key, &sides[..1]).await?;
                self.pause().await;
                self.produce(key, &sides[1..]).await?;
            }
            _ => {
                self.produce(key, &sides[1..]).await?;
                self.pause().await;
                self.produce(key, &sides[..1]).await?;
            }
        }
        if let Some(group) = group.as_ref().filter(|_| !offsets_first) {
            self.commit_offset(group, number).await?;
        }
        Ok(())
    }

    async fn add(&mut self, partitions: &[TopicPartition]) -> Result<(), Lost> {
        if self.habits.dialect.bumps_epoch() {
            return Ok(());
        }
        let request = self.producer.identity.add_partitions(partitions);
        self.ask(self.habits.dialect.add_versions().0, &request, add_partitions_code).await
    }

    async fn produce(&mut self, key: i64, sides: &[(i32, i64)]) -> Result<(), Lost> {
        let sides: Vec<_> = sides.iter().map(|(index, amount)| (self.account(*index), *amount)).collect();
        let count =
            if self.habits.in_flight_max > 1 { 1 + self.rng.below(self.habits.in_flight_max) } else { 1 };
        let mut requests = Vec::new();
        for _ in 0..count {
            let batches: Vec<_> =
                sides.iter().map(|(to, amount)| self.producer.batch(to, &[(Some(key), *amount)])).collect();
            requests.push(self.producer.identity.produce(&batches, PRODUCE_TIMEOUT_MS));
        }
        self.last_write = requests.last().map(|last| (self.producer.identity.clone(), last.clone()));
        let code = match &requests[..] {
            [request] => self.send(request).await,
            requests => self.send_all(requests).await,
        };
        self.accept("Produce", code)
    }

    /// The topic may be new since the last batch, so its broker may not know the sequence.
    async fn scribble(&mut self) -> Result<(), Lost> {
        let partition = TopicPartition::new(SCRATCH, 0);
        self.add(std::slice::from_ref(&partition)).await?;
        let batch = self.producer.batch(&partition, &[(None, 0)]);
        let code = self.send(&self.producer.identity.produce(&[batch], PRODUCE_TIMEOUT_MS)).await;
        self.accept("Produce", code.filter(|code| *code != ErrorCode::OutOfOrderSequenceNumber))?;
        self.producer.mark("writes to a topic that gets deleted");
        Ok(())
    }

    async fn send(&mut self, request: &ProduceRequest) -> Option<ErrorCode> {
        let (version, tries) = (self.habits.dialect.versions().produce, self.tries(WRITE_TRIES_MAX));
        let answer =
            self.stage.produce(&mut self.client, version, request, Some(tries), self.producer.terms()).await;
        answer.map(|answer| answer.code)
    }

    async fn send_all(&mut self, requests: &[ProduceRequest]) -> Option<ErrorCode> {
        let (version, tries) = (self.habits.dialect.versions().produce, self.tries(WRITE_TRIES_MAX));
        self.stage.produce_all(&mut self.client, version, requests, Some(tries), self.producer.terms()).await
    }

    async fn commit_offset(&mut self, group: &str, offset: u64) -> Result<(), Lost> {
        let dialect = self.habits.dialect;
        if !dialect.bumps_epoch() {
            let request = self.producer.identity.add_offsets(group);
            self.ask(dialect.add_versions().1, &request, |answer| code(answer.error_code)).await?;
        }
        let request = self.producer.offsets(group, &[(self.account(0), Offset(offset as i64))]);
        self.ask(dialect.versions().txn_offset_commit, &request, txn_offset_commit_code).await
    }

    /// Sends one request of a transaction. An error loses the transaction.
    async fn ask<R: Request>(
        &mut self,
        version: i16,
        request: &R,
        code: impl Fn(&R::Response) -> ErrorCode,
    ) -> Result<(), Lost> {
        let tries = self.tries(WRITE_TRIES_MAX);
        let answer = self.client.try_ask(version, request, code, tries).await;
        self.accept(R::API_KEY.name(), answer.map(|answer| answer.code))
    }

    fn accept(&self, request: &str, code: Option<ErrorCode>) -> Result<(), Lost> {
        let code = code.ok_or(Lost)?;
        if self.producer.survives(request, code) && code.is_none() { Ok(()) } else { Err(Lost) }
    }

    /// Ends the transaction. The teller can then start another.
    async fn end(&mut self, result: TransactionResult) {
        let tries = self.tries(END_TRIES_MAX);
        let code = self.producer.end(&mut self.client, result, Some(tries)).await;
        // Below version 2, a transaction that may not have begun cannot be aborted. Kafka's producer does not try.
        let code = code.filter(|code| self.has_added || *code != ErrorCode::InvalidTxnState);
        // After an abort, the last write may or may not have been applied, so the next sequence is unknown.
        let knows_sequences = result.is_commit() || self.habits.dialect.bumps_epoch();
        if self.accept("EndTxn", code).is_err() || !knows_sequences {
            self.begin_anew().await;
        }
    }

    /// Simulates a crash after the prepare. Long after the timeout, a new process resumes with the saved id and epoch.
    async fn recover_prepared(&mut self) {
        self.client.disconnect();
        self.stage.handle.sleep(2 * self.habits.timeout_ms as u64).await;
        self.producer.mark("recovers a prepared transaction");
    }

    /// Sends InitProducerId, either as an epoch bump or as a new instance. This aborts any open transaction.
    async fn begin_anew(&mut self) {
        if self.rng.one_in(2) || self.habits.dialect == Dialect::V0 {
            self.producer.forget_epoch();
        }
        let mut own =
            self.habits.inits_once.then(|| self.stage.client(&self.habits.name, false).without_copies());
        let handle = &self.stage.handle;
        let is_late = handle.is_cluster() && self.habits.dialect.bumps_epoch();
        let has_copies = own.is_none() && (is_late || handle.repeats_requests());
        let client = own.as_mut().unwrap_or(&mut self.client);
        loop {
            let code = self.producer.init(client, self.habits.timeout_ms, has_copies).await;
            if code.is_none() {
                return;
            }
            // A bump during a transaction is not in the protocol, and may be fenced by the abort that it causes.
            let is_bump = self.producer.identity.producer_id != ProducerId::NONE;
            assert!(
                is_bump && code == ErrorCode::ProducerFenced,
                "fatal error: InitProducerId is answered {code}"
            );
            self.producer.forget_epoch();
        }
    }

    /// Acts as a zombie: repeats the last write, or commits, with the fenced epoch. This must be rejected.
    async fn haunt(&mut self) {
        let Some((identity, request)) = self.last_write.take() else { return };
        assert_ne!(identity, self.producer.identity, "the same epoch twice");
        let versions = self.habits.dialect.versions();
        let code = if self.rng.one_in(2) {
            let answer = self.client.try_ask(versions.produce, &request, produce_code, 3).await;
            // A deposed leader may still recognize the batch as a duplicate. It appends nothing.
            answer
                .map(|answer| answer.code)
                .filter(|code| !(code.is_none() && self.stage.handle.is_cluster()))
        } else {
            let request = identity.end_txn(TransactionResult::Commit);
            let answer = self.client.try_ask(versions.end_txn, &request, |end| code(end.error_code), 3).await;
            answer.map(|answer| answer.code)
        };
        if let Some(code) = code {
            assert!(ends_a_transaction(code), "a zombie is not fenced: {identity:?} is answered {code}");
            self.producer.mark("is refused as a zombie");
        }
    }

    async fn pause(&mut self) {
        let pause = self.rng.range(0, self.habits.pause_ms_max + 1);
        self.stage.handle.sleep(pause).await;
    }

    /// Sometimes delays the end of the transaction, possibly past its timeout.
    async fn dawdle(&mut self) {
        if self.rng.one_in(8) {
            let pause = self.rng.range(0, self.habits.dawdle_ms * 2);
            self.stage.handle.sleep(pause).await;
        }
    }

    fn tries(&mut self, max: u64) -> u32 {
        self.rng.range(1, max + 1) as u32
    }

    fn account(&self, index: i32) -> TopicPartition {
        TopicPartition::new(self.habits.topic, index)
    }
}

/// Whether `code` means that a timeout or another instance has ended the transaction.
fn ends_a_transaction(code: ErrorCode) -> bool {
    let codes = [
        ErrorCode::ProducerFenced,
        ErrorCode::InvalidProducerEpoch,
        ErrorCode::InvalidProducerIdMapping,
        ErrorCode::InvalidTxnState,
        ErrorCode::TransactionAbortable,
    ];
    codes.contains(&code)
}
