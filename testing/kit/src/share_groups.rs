//! What members and administrators of a share group ask of its group coordinator.

use fencepost_protocol::messages::*;

/// A member joins, or joins again, which changes nothing and returns its assignment.
pub fn join(group_id: &str, member_id: &str, topic: &str) -> ShareGroupHeartbeatRequest {
    ShareGroupHeartbeatRequest {
        group_id: group_id.to_owned(),
        member_id: member_id.to_owned(),
        subscribed_topic_names: Some(vec![topic.to_owned()]),
        ..Default::default()
    }
}

/// Starts partition 0 of `topic` afresh.
pub fn alter_offset(group_id: &str, topic: &str, start_offset: i64) -> AlterShareGroupOffsetsRequest {
    use alter_share_group_offsets_request::{Partitions, Topics};
    let partitions = vec![Partitions { partition_index: 0, start_offset }];
    let topics = vec![Topics { topic_name: topic.to_owned(), partitions }];
    AlterShareGroupOffsetsRequest { group_id: group_id.to_owned(), topics }
}

/// Asks for partition 0 of `topic`, or else for all that the group has.
pub fn describe_offsets(group_id: &str, topic: Option<&str>) -> DescribeShareGroupOffsetsRequest {
    use describe_share_group_offsets_request::{Groups, Topics};
    let topics = topic.map(|topic| vec![Topics { topic_name: topic.to_owned(), partitions: vec![0] }]);
    DescribeShareGroupOffsetsRequest { groups: vec![Groups { group_id: group_id.to_owned(), topics }] }
}

/// The start offset and the lag of each partition. Panics on any error.
pub fn starts_and_lags(response: &DescribeShareGroupOffsetsResponse) -> Vec<(i64, i64)> {
    assert_eq!(response.groups[0].error_code, 0);
    let rows = response.groups[0].topics.iter().flat_map(|topic| &topic.partitions);
    rows.inspect(|row| assert_eq!(row.error_code, 0)).map(|row| (row.start_offset, row.lag)).collect()
}

/// Deletes the group's state of `topic`.
pub fn delete_offsets(group_id: &str, topic: &str) -> DeleteShareGroupOffsetsRequest {
    let topics = vec![delete_share_group_offsets_request::Topics { topic_name: topic.to_owned() }];
    DeleteShareGroupOffsetsRequest { group_id: group_id.to_owned(), topics }
}
