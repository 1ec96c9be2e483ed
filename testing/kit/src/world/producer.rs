//! A transactional producer that tracks its id, epoch and sequences.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;

use bytes::Bytes;
use fencepost_protocol::messages::{
    AddPartitionsToTxnRequest, EndTxnRequest, EndTxnResponse, ProduceRequest, TxnOffsetCommitRequest,
    add_partitions_to_txn_request, txn_offset_commit_request,
};

use super::{Call, Client};
use crate::batch;
use crate::requests::{init, produce};

/// A transactional producer. The API version of each request selects the transaction version.
pub struct Producer {
    /// Its connection.
    pub client: Client,
    /// Its transactional id.
    pub transactional_id: String,
    /// Producer id and epoch.
    pub id: Cell<(i64, i16)>,
    sequences: RefCell<BTreeMap<(String, i32), i32>>,
}

impl Producer {
    /// Sends InitProducerId, with a transaction timeout of one minute.
    pub fn start(client: Client, transactional_id: &str) -> Self {
        Self::start_with(client, transactional_id, 60_000)
    }

    /// [`Self::start`] with a timeout for its transactions.
    pub fn start_with(client: Client, transactional_id: &str, timeout_ms: i32) -> Self {
        let request = init(transactional_id, timeout_ms);
        let answer = client.call(5, &request);
        assert_eq!(answer.error_code, 0, "{answer:?}");
        Self::holding(client, transactional_id, (answer.producer_id, answer.producer_epoch))
    }

    /// A producer with this id and epoch. Sends nothing.
    pub fn holding(client: Client, transactional_id: &str, id: (i64, i16)) -> Self {
        let transactional_id = transactional_id.to_owned();
        Self { client, transactional_id, id: Cell::new(id), sequences: RefCell::default() }
    }

    /// The next batch for a partition. Advances the sequence.
    pub fn batch(&self, topic: &str, partition: i32, values: &[&str]) -> Bytes {
        let mut sequences = self.sequences.borrow_mut();
        let next = sequences.entry((topic.to_owned(), partition)).or_default();
        let base = *next;
        *next += values.len() as i32;
        batch(self.id.get(), base, true, self.client.world().now().wall, values)
    }

    /// A Produce request with one batch.
    pub fn produce_request(&self, topic: &str, partition: i32, values: &[&str]) -> ProduceRequest {
        produce(
            Some(&self.transactional_id),
            -1,
            vec![(topic, partition, self.batch(topic, partition, values))],
        )
    }

    /// Produces and asserts success. From version 12 on, this also adds the partition to the transaction.
    pub fn produce(&self, version: i16, topic: &str, partition: i32, values: &[&str]) {
        let request = self.produce_request(topic, partition, values);
        let answer = self.client.call(version, &request);
        let row = &answer.responses[0].partition_responses[0];
        assert_eq!(row.error_code, 0, "{answer:?}");
    }

    /// Adds a partition explicitly, as clients before transaction version 2 do.
    pub fn add_partition(&self, topic: &str, partition: i32) {
        let answer = self.client.call(3, &self.add_request(topic, partition));
        let row = &answer.results_by_topic_v3_and_below[0].results_by_partition[0];
        assert_eq!(row.partition_error_code, 0, "{answer:?}");
    }

    /// The request of [`Self::add_partition`].
    pub fn add_request(&self, topic: &str, partition: i32) -> AddPartitionsToTxnRequest {
        let (id, epoch) = self.id.get();
        AddPartitionsToTxnRequest {
            v3_and_below_transactional_id: self.transactional_id.clone(),
            v3_and_below_producer_id: id,
            v3_and_below_producer_epoch: epoch,
            v3_and_below_topics: vec![add_partitions_to_txn_request::V3AndBelowTopics {
                name: topic.to_owned(),
                partitions: vec![partition],
            }],
            ..Default::default()
        }
    }

    /// A TxnOffsetCommit for partition 0, without group membership.
    pub fn offset_request(&self, group_id: &str, topic: &str, offset: i64) -> TxnOffsetCommitRequest {
        let (id, epoch) = self.id.get();
        let partition = txn_offset_commit_request::Partitions {
            partition_index: 0,
            committed_offset: offset,
            ..Default::default()
        };
        TxnOffsetCommitRequest {
            transactional_id: self.transactional_id.clone(),
            group_id: group_id.to_owned(),
            producer_id: id,
            producer_epoch: epoch,
            topics: vec![txn_offset_commit_request::Topics {
                name: topic.to_owned(),
                partitions: vec![partition],
                ..Default::default()
            }],
            ..Default::default()
        }
    }

    /// The request that ends the transaction.
    pub fn end_request(&self, committed: bool) -> EndTxnRequest {
        let (id, epoch) = self.id.get();
        EndTxnRequest {
            transactional_id: self.transactional_id.clone(),
            producer_id: id,
            producer_epoch: epoch,
            committed,
        }
    }

    /// Sends EndTxn without waiting for the response.
    pub fn send_end(&self, version: i16, committed: bool) -> Call<EndTxnRequest> {
        self.client.send(version, &self.end_request(committed))
    }

    /// Asserts success. Under transaction version 2, adopts the new epoch and resets the sequences.
    pub fn ended(&self, answer: &EndTxnResponse) {
        assert_eq!(answer.error_code, 0, "{answer:?}");
        if answer.producer_id >= 0 {
            self.id.set((answer.producer_id, answer.producer_epoch));
            self.sequences.borrow_mut().clear();
        }
    }

    /// Ends the transaction and asserts success.
    pub fn end(&self, version: i16, committed: bool) {
        let answer = self.client.call(version, &self.end_request(committed));
        self.ended(&answer);
    }
}
