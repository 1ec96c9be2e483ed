//! Common questions to a [`World`](super::World), asked through the protocol.

use fencepost_protocol::messages::{
    DescribeTransactionsRequest, OffsetFetchRequest, fetch_response, offset_fetch_request,
};

use super::Client;
use crate::requests::{READ_COMMITTED, fetch};
use crate::values_of;

/// Fetches one partition from `offset` on.
pub fn read<D>(
    client: &Client<D>,
    topic: &str,
    partition: i32,
    offset: i64,
    isolation_level: i8,
) -> fetch_response::Partitions {
    let mut answer = client.call(12, &fetch(topic, partition, offset, isolation_level));
    assert_eq!(answer.error_code, 0);
    answer.responses.remove(0).partitions.remove(0)
}

/// The values of a partition below its last stable offset. Panics if a transaction among them was aborted.
pub fn committed_values(client: &Client, topic: &str, partition: i32) -> Vec<String> {
    let row = read(client, topic, partition, 0, READ_COMMITTED);
    assert_eq!(row.error_code, 0);
    let aborted = row.aborted_transactions.unwrap();
    assert_eq!(aborted, [], "this reader does not filter");
    values_of(&row.records.unwrap())
}

/// A group's committed offset for partition 0 of a topic, and the error code.
pub fn committed_offset<D>(
    client: &Client<D>,
    group_id: &str,
    topic: &str,
    require_stable: bool,
) -> (i64, i16) {
    let request = OffsetFetchRequest {
        groups: vec![offset_fetch_request::Groups {
            group_id: group_id.to_owned(),
            member_id: None,
            member_epoch: -1,
            topics: Some(vec![offset_fetch_request::GroupsTopics {
                name: topic.to_owned(),
                partition_indexes: vec![0],
                ..Default::default()
            }]),
        }],
        require_stable,
        ..Default::default()
    };
    let answer = client.call(9, &request);
    assert_eq!(answer.groups[0].error_code, 0, "{answer:?}");
    let row = &answer.groups[0].topics[0].partitions[0];
    (row.committed_offset, row.error_code)
}

/// Every topic for which a group has committed, with the offset of its first partition.
pub fn all_committed_offsets(client: &Client, group_id: &str, require_stable: bool) -> Vec<(String, i64)> {
    let group = offset_fetch_request::Groups {
        group_id: group_id.to_owned(),
        member_id: None,
        member_epoch: -1,
        topics: None,
    };
    let request = OffsetFetchRequest { groups: vec![group], require_stable, ..Default::default() };
    let answer = client.call(9, &request);
    assert_eq!(answer.groups[0].error_code, 0, "{answer:?}");
    let topics = answer.groups[0].topics.iter();
    topics.map(|topic| (topic.name.clone(), topic.partitions[0].committed_offset)).collect()
}

/// The state of a transactional id, as DescribeTransactions names it.
pub fn transaction_state(client: &Client, transactional_id: &str) -> String {
    let request = DescribeTransactionsRequest {
        transactional_ids: vec![transactional_id.to_owned()],
        ..Default::default()
    };
    client.call(0, &request).transaction_states.remove(0).transaction_state
}
