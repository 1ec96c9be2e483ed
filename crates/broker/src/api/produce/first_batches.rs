//! Whether a producer that a partition does not know may begin above sequence 0.
//!
//! Such a batch may have overtaken the first one, which would then be refused for good (KAFKA-15591). Or its producer has outlived a
//! topic of the same name, and OUT_OF_ORDER_SEQUENCE_NUMBER is fatal to it. The batch does not tell which, but its producer does:
//! clients retry in order. So a doubtful batch gets a retriable error, and is taken if it returns before any earlier one.
//!
//! All of this is kept in memory. What is forgotten about a new partition costs a producer one more retry.
//!
//! Differs from Kafka: 4.4 takes any sequence, and 4.5 only 0 on a partition that has never held a record.

use std::collections::BTreeMap;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::sync::Arc;

use bytes::Bytes;
use fencepost_engine::{ConnectionId, Cx, Lock, Replicas};
use fencepost_partition::is_before;
use fencepost_records::BatchHeader;
use fencepost_storage::StorageError;
use fencepost_types::{PartitionIndex, ProducerEpoch, ProducerId, Sequence, TopicPartition, Uuid};

use crate::cluster::appliers::{Applier, Change};
use crate::recent::{REMEMBERED, Recent};

/// What this broker has seen of producers outside their partitions' logs.
pub(crate) struct FirstBatches {
    replicas: Arc<Replicas>,
    /// No other lock is taken under it.
    seen: Lock<Seen>,
}

/// A batch of an idempotent or transactional producer.
#[derive(Clone, Copy, Debug)]
pub(super) struct Sent {
    pub(super) producer_id: ProducerId,
    pub(super) epoch: ProducerEpoch,
    pub(super) sequence: Sequence,
    /// The partition as the request names it, because the broker may not know its topic yet.
    address: Digest,
    connection: ConnectionId,
}

/// What becomes of an unknown producer's batch above sequence 0.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Admission {
    Append,
    /// An earlier batch may be on its way.
    Retry,
    /// The producer cannot have got to this sequence.
    OutOfOrder,
}

/// Stands for a name, which a client can make long.
type Digest = u64;

#[derive(Default)]
struct Seen {
    /// Counts the deletions of topics.
    deletions: u64,
    /// The count after each name's latest deletion.
    deleted: BTreeMap<Digest, u64>,
    /// The count at InitProducerId, and the client id. A broker that has lost its data gives an id to a second client.
    initialized: Recent<ProducerId, (u64, Digest)>,
    /// How the producers of deleted partitions go on.
    outlived: Recent<(ProducerId, Digest), (ProducerEpoch, Sequence)>,
    refused: Recent<Key, Refused>,
    /// The same for each connection. The requests of one that a client has given up can arrive between their own retries.
    refused_on: Recent<(Key, ConnectionId), Refused>,
}

type Key = (ProducerId, ProducerEpoch, Digest);

/// The sequences of one producer and partition that got a retriable error, and no earlier one since. The highest comes first.
/// Five batches can be in flight. Older entries may be of batches that were appended long ago.
type Refused = [Option<Sequence>; 8];

impl FirstBatches {
    pub(crate) fn new(replicas: Arc<Replicas>) -> Arc<Self> {
        Arc::new(Self { replicas, seen: Lock::default() })
    }

    /// Notes that a producer begins at sequence 0 everywhere.
    pub(crate) fn note_initialized(&self, producer_id: ProducerId, client_id: &str) {
        let seen = &mut *self.seen.lock();
        seen.initialized.insert(producer_id, (seen.deletions, digest(client_id)));
    }

    /// Notes a batch that got a retriable error.
    pub(super) fn note_refused(&self, sent: Option<Sent>) {
        let Some(sent) = sent else { return };
        let mut seen = self.seen.lock();
        seen.refused.add(sent.key(), sent.sequence);
        seen.refused_on.add((sent.key(), sent.connection), sent.sequence);
    }

    /// Decides about a batch for `partition`, which `is_new` if it has never held a record.
    pub(super) fn admit(
        &self,
        sent: Sent,
        client_id: &str,
        partition: &TopicPartition,
        is_new: bool,
    ) -> Admission {
        let seen = self.seen.lock();
        let outlived = seen.outlived.get(&(sent.producer_id, digest(partition)));
        let deleted_at = seen.deleted.get(&digest(&*partition.topic)).copied().unwrap_or(0);
        let has_outlived_nothing = |(at, client)| deleted_at <= at && client == digest(client_id);
        let is_impossible = seen.initialized.get(&sent.producer_id).is_some_and(has_outlived_nothing)
            || outlived.is_some_and(|(epoch, _)| sent.epoch < epoch);
        let is_retry = |refused: Refused| refused.contains(&Some(sent.sequence));
        let on_connection = seen.refused_on.get(&(sent.key(), sent.connection));
        match seen.refused.get(&sent.key()) {
            _ if is_new && is_impossible => Admission::OutOfOrder,
            _ if outlived == Some((sent.epoch, sent.sequence)) => Admission::Append,
            Some(refused) if is_retry(refused) && on_connection.is_none_or(is_retry) => Admission::Append,
            Some(refused) if refused.iter().flatten().any(|it| is_before(*it, sent.sequence)) => {
                Admission::Retry
            }
            _ if is_new => Admission::Retry,
            // The producer has expired here (KIP-360).
            _ => Admission::Append,
        }
    }
}

/// It must run before the replicas are deleted.
impl Applier for FirstBatches {
    fn apply(&self, _cx: &mut Cx, change: &Change) -> Result<(), StorageError> {
        for topic in &change.delta.topics_deleted {
            self.seen.lock().note_deleted(&topic.name);
            let name =
                |index: &PartitionIndex| TopicPartition { topic: topic.name.clone(), partition: *index };
            for replica in topic.partitions.keys().filter_map(|index| self.replicas.get(&name(index))) {
                // An offline replica has nothing to tell.
                let _ = replica.with(|state| {
                    let (mut seen, partition) = (self.seen.lock(), digest(&replica.name));
                    for (id, entry) in state.log.producer_states().producers().take(REMEMBERED) {
                        let next =
                            entry.batches.last().map_or(Sequence(0), |batch| batch.last_sequence.next());
                        seen.outlived.insert((id, partition), (entry.producer_epoch, next));
                    }
                });
            }
        }
        Ok(())
    }
}

impl Seen {
    fn note_deleted(&mut self, topic: &str) {
        if self.deleted.len() >= REMEMBERED {
            // Any producer so far may have outlived one of the names that are forgotten.
            (self.deleted, self.initialized) = Default::default();
        }
        self.deletions += 1;
        self.deleted.insert(digest(topic), self.deletions);
    }
}

impl Sent {
    /// The first batch of `records`, if it has a valid producer. A request names its topic by `id`, or else by `name`.
    pub(super) fn of(
        connection: ConnectionId,
        records: Option<&Bytes>,
        id: Option<Uuid>,
        name: &str,
        index: PartitionIndex,
    ) -> Option<Self> {
        let BatchHeader { producer_id, producer_epoch: epoch, base_sequence: sequence, .. } =
            BatchHeader::parse(records?).ok()?;
        let is_valid = producer_id.0 >= 0 && epoch.0 >= 0 && sequence.0 >= 0;
        is_valid.then(|| Self {
            producer_id,
            epoch,
            sequence,
            address: digest((id.ok_or(name), index)),
            connection,
        })
    }

    fn key(self) -> Key {
        (self.producer_id, self.epoch, self.address)
    }
}

fn digest(name: impl Hash) -> Digest {
    let mut hasher = DefaultHasher::new();
    name.hash(&mut hasher);
    hasher.finish()
}

impl<K: Ord> Recent<K, Refused> {
    fn add(&mut self, key: K, sequence: Sequence) {
        let earlier = self.get(&key).into_iter().flatten().flatten().filter(|it| is_before(*it, sequence));
        let mut sequences = [sequence].into_iter().chain(earlier);
        self.insert(key, std::array::from_fn(|_| sequences.next()));
    }
}
