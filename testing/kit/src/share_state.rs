//! What a broker asks of a share coordinator, about partition 0 of a topic.

use fencepost_protocol::messages::*;
use fencepost_types::Uuid;

/// Starts the share partition at offset 0, in state epoch 1.
pub fn initialize(group_id: &str, topic_id: Uuid) -> InitializeShareGroupStateRequest {
    use initialize_share_group_state_request::{Partitions, Topics};
    let partitions = vec![Partitions { partition: 0, state_epoch: 1, start_offset: 0 }];
    InitializeShareGroupStateRequest {
        group_id: group_id.to_owned(),
        topics: vec![Topics { topic_id, partitions }],
    }
}

/// Loads it for the leader of an epoch.
pub fn read(group_id: &str, topic_id: Uuid, leader_epoch: i32) -> ReadShareGroupStateRequest {
    use read_share_group_state_request::{Partitions, Topics};
    let partitions = vec![Partitions { partition: 0, leader_epoch }];
    ReadShareGroupStateRequest {
        group_id: group_id.to_owned(),
        topics: vec![Topics { topic_id, partitions }],
    }
}

/// Moves its start offset, in state epoch 1 and leader epoch 0.
pub fn advance(group_id: &str, topic_id: Uuid, start_offset: i64) -> WriteShareGroupStateRequest {
    use write_share_group_state_request::{Partitions, Topics};
    let partitions = vec![Partitions { state_epoch: 1, start_offset, ..Default::default() }];
    WriteShareGroupStateRequest {
        group_id: group_id.to_owned(),
        topics: vec![Topics { topic_id, partitions }],
    }
}
