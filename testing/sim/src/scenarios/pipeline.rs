//! Consume, transform, produce: the workers of one group copy each partition of `input` to the same partition of `output`,
//! and commit their offsets in the same transactions. An output record holds the offset of its input.
//!
//! The workers follow the protocol, and their transactions never time out. They also abort, restart, and sleep through
//! rebalances. This checks invariants 14 to 16.

mod member;
mod worker;

use std::cell::{Cell, RefCell};
use std::rc::Rc;

use fencepost_client::committed::{CommittedRecord, committed};
use fencepost_client::requests::{FETCH_VERSION, code, fetch_committed, produce_code};
use fencepost_kit::{Rng, plain_batch, requests};
use fencepost_protocol::messages::FetchResponse;
use fencepost_types::{ErrorCode, Offset, TopicPartition, TransactionVersion};

use crate::actors::{Actor, Handle};
use crate::client::SimClient;
use crate::cluster::ClusterWorld;
use member::{Member, Protocol};
use worker::Worker;

const INPUT: &str = "input";
const OUTPUT: &str = "output";
const GROUP: &str = "copiers";
const PARTITIONS: [i32; 2] = [0, 1];
const PRODUCE_VERSION: i16 = 12;
/// Once the replicas are in sync, the last markers are written within this time.
const MARKERS_MS_MAX: u64 = 5_000;

/// What the feeder, the workers and the final check share.
pub(super) struct Pipeline {
    world: Rc<ClusterWorld>,
    handle: Handle,
    progress: RefCell<[Progress; PARTITIONS.len()]>,
    is_fed: Cell<bool>,
}

/// What is known of one input partition. Each offset is exclusive.
#[derive(Clone, Copy, Debug, Default)]
struct Progress {
    /// The end of the acknowledged input.
    fed: i64,
    /// The highest offset that a worker has asked to commit.
    requested: i64,
    /// The highest offset that a worker knows to be committed.
    committed: i64,
}

impl Pipeline {
    /// Creates the topics.
    pub(super) fn new(world: &Rc<ClusterWorld>) -> Rc<Self> {
        world.create_topic(INPUT);
        world.create_topic(OUTPUT);
        Rc::new(Self {
            world: Rc::clone(world),
            handle: Handle::Cluster(Rc::clone(world)),
            progress: RefCell::default(),
            is_fed: Cell::new(false),
        })
    }

    /// The feeder and two or three workers. They finish when the faults have ended and all input is copied.
    pub(super) fn actors(self: &Rc<Self>, mut rng: Rng) -> Vec<Actor> {
        use Protocol::{Classic, Consumer};
        let protocols = rng.pick(&[[Classic; 3], [Consumer; 3], [Classic, Consumer, Classic]]);
        let is_mixed = protocols[0] != protocols[1];
        let mut actors: Vec<Actor> = vec![Box::pin(Rc::clone(self).feed(rng.fork()))];
        for (number, protocol) in protocols.into_iter().enumerate().take(rng.pick(&[2, 3])) {
            // Below version 2 a late marker can end the next transaction (KIP-890).
            let is_old = !self.world.has_late_requests && rng.one_in(2);
            let version = if is_old { TransactionVersion::V0 } else { TransactionVersion::V2 };
            let name = format!("worker-{number}");
            self.world.note(&format!("{name}: {protocol:?}, {version:?}"));
            let member = Member::new(self, &name, protocol, is_mixed);
            actors.push(Box::pin(Worker::new(self, name, version, member).work()));
        }
        actors
    }

    async fn feed(self: Rc<Self>, mut rng: Rng) {
        let mut client = SimClient::new(&self.handle, "feeder", true);
        while !self.world.is_at_peace.get() {
            let partition = rng.pick(&PARTITIONS);
            let values = vec!["x"; rng.pick(&[1, 3])];
            let batch = plain_batch(self.handle.wall(), &values);
            let request = requests::produce(None, -1, vec![(INPUT, partition, batch)]);
            if let Some(answer) = client.try_ask(PRODUCE_VERSION, &request, produce_code, 1).await {
                assert_eq!(answer.code, ErrorCode::None, "Produce of input");
                let base_offset = answer.response.responses[0].partition_responses[0].base_offset;
                self.update(partition, |it| it.fed = base_offset + values.len() as i64);
            }
            self.world.sleep(rng.below(250)).await;
        }
        self.is_fed.set(true);
    }

    /// Invariant 14.
    pub(super) async fn check_end(self: Rc<Self>) {
        Rc::clone(&self.world).converge().await;
        let mut observer = Member::new(&self, "observer", Protocol::Classic, false);
        let mut client = SimClient::new(&self.handle, "observer", false);
        let end_ms = self.handle.elapsed_ms() + MARKERS_MS_MAX;
        for partition in PARTITIONS {
            loop {
                let offset = observer.stable_offset(partition).await;
                let copied = read_output(&mut client, partition).await;
                let expected: Option<Vec<i64>> = offset.map(|offset| (0..offset).collect());
                if expected.as_ref() == Some(&copied) {
                    break;
                }
                let may_lack_markers = expected.is_none_or(|expected| expected.starts_with(&copied));
                assert!(
                    may_lack_markers && self.handle.elapsed_ms() < end_ms,
                    "not exactly once: {INPUT}-{partition} is committed at {offset:?}, and the output has {copied:?}"
                );
                self.world.sleep(100).await;
            }
        }
    }

    fn is_done(&self) -> bool {
        self.is_fed.get() && self.progress.borrow().iter().all(|it| it.committed >= it.fed)
    }

    fn progress(&self, partition: i32) -> Progress {
        self.progress.borrow()[partition as usize]
    }

    fn update(&self, partition: i32, change: impl FnOnce(&mut Progress)) {
        change(&mut self.progress.borrow_mut()[partition as usize]);
    }
}

/// The input offsets in the committed records of an output partition.
async fn read_output(client: &mut SimClient, partition: i32) -> Vec<i64> {
    let name = TopicPartition::new(OUTPUT, partition);
    let mut records = Vec::new();
    let mut at = Offset(0);
    while let Some(next) = read(client, &name, at, &mut records).await {
        at = next;
    }
    let input_offset = |record: &CommittedRecord| {
        let value = record.value.as_deref().unwrap_or_default();
        i64::from_be_bytes(value.try_into().expect("a worker wrote it"))
    };
    records.iter().map(input_offset).collect()
}

/// Fetches once, and returns the next offset. `None` if there is nothing new, or no response.
async fn read(
    client: &mut SimClient,
    name: &TopicPartition,
    from: Offset,
    records: &mut Vec<CommittedRecord>,
) -> Option<Offset> {
    let fetch_code = |response: &FetchResponse| code(response.responses[0].partitions[0].error_code);
    let answer = client.try_ask(FETCH_VERSION, &fetch_committed(name, from, 0), fetch_code, 1).await?;
    // The broker may have become a follower that is behind.
    client.forget_leaders();
    if answer.code == ErrorCode::OffsetOutOfRange {
        return None;
    }
    assert_eq!(answer.code, ErrorCode::None, "Fetch of {name} from {from}");
    let next = committed(&answer.response.responses[0].partitions[0], from, records);
    Some(next.expect("a response has whole batches")).filter(|next| *next != from)
}
