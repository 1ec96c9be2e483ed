//! Careless producers on a broker that verifies nothing and heals hanging transactions.
//!
//! Each transactional id plays one script below transaction version 2. Its pauses fall on both sides of the broker's review.
//!
//! These properties must hold under all network faults and crashes (invariant 8):
//! - a record is visible if its transaction added the partition and its commit was acknowledged;
//! - a record is not visible if its producer never asked for a commit;
//! - a producer that follows the protocol is never reported;
//! - in the end everything has been healed, or is reported as unproven.

use std::cell::RefCell;
use std::collections::BTreeSet;
use std::rc::Rc;

use fencepost_client::committed::committed;
use fencepost_client::requests::{
    ADD_PARTITIONS_VERSION, FETCH_VERSION, INIT_PRODUCER_ID_VERSION, Identity, Versions, add_partitions_code,
    code, fetch_committed, produce_code,
};
use fencepost_kit::Rng;
use fencepost_kit::requests::{marker, write_markers};
use fencepost_protocol::messages::WriteTxnMarkersResponse;
use fencepost_types::TransactionResult::{self, Abort, Commit};
use fencepost_types::{
    ErrorCode, Offset, ProducerEpoch, ProducerId, Sequence, TopicPartition, TransactionVersion,
};

use super::Summary;
use super::bank::{ACCOUNTS, settings};
use crate::actors::{self, Handle};
use crate::cast::stage::Stage;
use crate::client::SimClient;
use crate::faults::Faults;
use crate::trace::Trace;
use crate::world::{CARELESS, World};
use Step::{Add, AddOther, End, HandMarker, Impostor, Pause, Restart, Write};

const TIMEOUT_MS: i32 = 3_000;
/// How long an id whose marker was refused stays on show before its leader releases it.
const RELEASE_MS: u64 = 30_000;
/// Above every real coordinator epoch.
const HAND_COORDINATOR_EPOCH: i32 = 1_000_000;

#[derive(Clone, Copy, Debug)]
enum Step {
    /// Adds the partition that is written to.
    Add,
    AddOther,
    Write,
    End(TransactionResult),
    Pause,
    /// A new instance takes over.
    Restart,
    /// A write with the same producer id and a higher epoch.
    Impostor,
    /// An abort marker that fences the coordinator.
    HandMarker,
}

/// The first script follows the protocol.
const SCRIPTS: &[&[Step]] = &[
    &[Add, Write, Pause, End(Commit), Add, Write, Pause, End(Commit)],
    &[Write],
    &[Write, Pause, Add, Write, End(Commit)],
    &[Write, Restart, Pause, Add, Write, End(Commit)],
    &[AddOther, Write, Pause, Add, End(Commit)],
    &[AddOther, Write, Pause, End(Abort), Add, Write, End(Commit)],
    &[Add, Write, End(Abort), Write],
    &[Add, Write, End(Commit), Write, Pause, Add, Write, End(Commit)],
    &[Add, Write, Impostor, End(Abort)],
    &[HandMarker, Add, Write, Pause, End(Commit)],
];

/// The values of records, by what their producers know.
#[derive(Default)]
struct Ledger {
    written: u64,
    committed: BTreeSet<u64>,
    may_be_visible: BTreeSet<u64>,
}

/// Runs the scenario.
pub fn run(seed: u64, trace: Trace) -> Summary {
    let mut rng = Rng::new(seed);
    let settings = settings(seed, &mut rng, &[("transaction.partition.verification.enable", "false")]);
    let faults = Faults::any(&mut rng, settings.durability);
    let world = World::new(rng.bits(), faults, settings, trace);
    world.borrow_mut().has_careless_producers = true;
    let (handle, ledger) = (Handle::new(&world), Rc::new(RefCell::new(Ledger::default())));
    let stage = Stage::new(handle.clone());
    stage.create_topic(ACCOUNTS, &[("segment.ms", "1000")]);
    let producer =
        |number| stage.cast(&format!("producer-{number}"), play(handle.clone(), Rc::clone(&ledger), number));
    stage.run((0..rng.range(4, 12)).filter_map(producer).collect());
    actors::run(&world, vec![Box::pin(settle(handle.clone(), Rc::clone(&ledger)))]);

    let (ledger, mut world) = (ledger.borrow(), world.borrow_mut());
    let (committed, possible) = (ledger.committed.len() as u64, ledger.may_be_visible.len() as u64);
    world.summary((committed, possible - committed, ledger.written - possible))
}

fn account(number: i32) -> TopicPartition {
    TopicPartition::new(ACCOUNTS, number)
}

/// Plays a random script until its end or its first error.
async fn play(handle: Handle, ledger: Rc<RefCell<Ledger>>, number: u64) {
    let mut rng = handle.fork_rng();
    let script = rng.range(0, SCRIPTS.len() as u64) as usize;
    let name = format!("{}-{number}", if script == 0 { "proper" } else { CARELESS });
    let client = SimClient::new(&handle, name.clone(), false);
    let (sequence, pending, all) = Default::default();
    let mut producer =
        Producer { handle, ledger, rng, client, identity: Identity::new(name), sequence, pending, all };
    let mut has_tried_commit = false;
    for &step in [Pause, Restart].iter().chain(SCRIPTS[script]) {
        has_tried_commit |= matches!(step, End(Commit));
        if !producer.take(step).await.is_none() {
            break;
        }
    }
    if has_tried_commit {
        // As in Kafka, a commit takes along whatever its producer id has open in the partition.
        producer.ledger.borrow_mut().may_be_visible.extend(&producer.all);
    }
}

struct Producer {
    handle: Handle,
    ledger: Rc<RefCell<Ledger>>,
    rng: Rng,
    client: SimClient,
    identity: Identity,
    sequence: Sequence,
    /// The values that the next commit is meant to hold.
    pending: Vec<u64>,
    all: Vec<u64>,
}

impl Producer {
    async fn take(&mut self, step: Step) -> ErrorCode {
        match step {
            Add | AddOther => {
                let request = self.identity.add_partitions(&[account(matches!(step, AddOther).into())]);
                self.client.ask(ADD_PARTITIONS_VERSION, &request, add_partitions_code).await.code
            }
            Write => {
                let sequence = self.sequence;
                self.sequence = sequence.next();
                self.write(self.identity.clone(), sequence).await
            }
            Impostor => {
                self.write(
                    Identity { producer_epoch: ProducerEpoch(1_000), ..self.identity.clone() },
                    Sequence(0),
                )
                .await
            }
            End(result) => {
                let (version, request) =
                    (Versions::of(TransactionVersion::V0).end_txn, self.identity.end_txn(result));
                let ended = self.client.ask(version, &request, |end| code(end.error_code)).await.code;
                let is_committed = ended.is_none() && result.is_commit();
                self.ledger.borrow_mut().committed.extend(self.pending.drain(..).filter(|_| is_committed));
                ended
            }
            Pause => {
                let (from, to) = self.rng.pick(&[(0, 600), (200, 270)]);
                self.handle.sleep(self.rng.range(from, to)).await;
                ErrorCode::None
            }
            Restart => {
                let request = Identity::new(&self.identity.transactional_id).init_producer_id(TIMEOUT_MS);
                let init =
                    self.client.ask(INIT_PRODUCER_ID_VERSION, &request, |init| code(init.error_code)).await;
                self.identity.producer_id = ProducerId(init.response.producer_id);
                self.identity.producer_epoch = ProducerEpoch(init.response.producer_epoch);
                (self.sequence, self.pending) = Default::default();
                init.code
            }
            HandMarker => {
                abort_by_hand(&mut self.client, self.identity.producer_id, self.identity.producer_epoch).await
            }
        }
    }

    async fn write(&mut self, identity: Identity, sequence: Sequence) -> ErrorCode {
        self.ledger.borrow_mut().written += 1;
        let value = self.ledger.borrow().written;
        self.handle.note(&format!("{identity:?} writes {value}"));
        self.pending.push(value);
        self.all.push(value);
        let batch = identity.batch(sequence, self.handle.wall(), &[(None, Some(&value.to_be_bytes()[..]))]);
        let request = identity.produce(&[(account(0), batch)], 1_000);
        self.client.ask(Versions::of(TransactionVersion::V0).produce, &request, produce_code).await.code
    }
}

async fn abort_by_hand(client: &mut SimClient, producer_id: ProducerId, epoch: ProducerEpoch) -> ErrorCode {
    let mut abort = marker((producer_id.0, epoch.0), false, 0, &[(&account(0).topic, 0)]);
    abort.coordinator_epoch = HAND_COORDINATOR_EPOCH;
    let first =
        |response: &WriteTxnMarkersResponse| code(response.markers[0].topics[0].partitions[0].error_code);
    client.ask(1, &write_markers(vec![abort]), first).await.code
}

/// Lets every timeout pass, aborts by hand what is unproven, and compares the partition with the ledger.
async fn settle(handle: Handle, ledger: Rc<RefCell<Ledger>>) {
    handle.with_world(World::make_peace);
    handle.sleep(TIMEOUT_MS as u64 + RELEASE_MS + 1_000).await;
    let mut client = SimClient::new(&handle, "operator", false);
    let broker = handle.with_world(|world| world.broker()).expect("nothing goes wrong any more");
    let has_restarted = handle.with_world(|world| world.accidents() > 0);
    for txn in broker.hanging_transactions() {
        assert!(txn.remedy.is_unproven() && has_restarted, "not healed: {txn:?}");
        abort_by_hand(&mut client, txn.producer_id, txn.producer_epoch).await;
    }
    let (mut records, mut at) = (Vec::new(), Offset(0));
    loop {
        let request = fetch_committed(&account(0), at, 0);
        let fetched = client.ask(FETCH_VERSION, &request, |fetched| code(fetched.error_code)).await.response;
        let partition = &fetched.responses[0].partitions[0];
        assert_eq!(partition.last_stable_offset, partition.high_watermark, "a transaction hangs unreported");
        at = committed(partition, at, &mut records).expect("intact records");
        if at.0 == partition.high_watermark {
            break;
        }
    }
    let values = records.iter().filter_map(|record| record.value.as_deref()?.try_into().ok());
    let (visible, ledger): (BTreeSet<u64>, _) = (values.map(u64::from_be_bytes).collect(), ledger.borrow());
    assert!(ledger.committed.is_subset(&visible), "a lost commit: {:?}", &ledger.committed - &visible);
    assert!(
        visible.is_subset(&ledger.may_be_visible),
        "never committed: {:?}",
        &visible - &ledger.may_be_visible
    );
    handle.with_world(|world| world.verify());
}
