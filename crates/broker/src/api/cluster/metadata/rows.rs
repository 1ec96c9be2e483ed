//! The topic and partition rows of metadata responses.

use std::sync::Arc;

use fencepost_config::is_internal;
use fencepost_metadata::Image;
use fencepost_metadata::image::{Partition, Topic};
use fencepost_protocol::messages::metadata_response::{Partitions, Topics};
use fencepost_types::{BrokerId, ErrorCode, TopicPartition};

use crate::api::Node;

/// A partition as clients see it. A leader that is not alive is hidden.
pub(crate) struct PartitionFacts {
    pub(crate) error: ErrorCode,
    pub(crate) leader_id: i32,
    pub(crate) replicas: Vec<i32>,
    pub(crate) isr: Vec<i32>,
    pub(crate) offline_replicas: Vec<i32>,
}

/// A partition without a leader gets `LEADER_NOT_AVAILABLE`; its topic gets no error. A damaged partition has no
/// leader, like one in an offline log directory in Kafka.
pub(crate) fn partition_facts(image: &Image, partition: &Partition, is_damaged: bool) -> PartitionFacts {
    let is_led = !is_damaged && partition.has_leader() && image.is_alive(partition.leader);
    let offline = partition.replicas.iter().copied().filter(|id| is_damaged || !image.is_alive(*id));
    PartitionFacts {
        error: if is_led { ErrorCode::None } else { ErrorCode::LeaderNotAvailable },
        leader_id: if is_led { partition.leader.0 } else { BrokerId::NONE.0 },
        replicas: numbers(&partition.replicas),
        isr: numbers(&partition.isr),
        offline_replicas: offline.map(|id| id.0).collect(),
    }
}

/// Broker ids in their wire form.
pub(crate) fn numbers(brokers: &[BrokerId]) -> Vec<i32> {
    brokers.iter().map(|broker| broker.0).collect()
}

/// A topic's row in a Metadata response.
pub(super) fn topic_row(node: &Node, image: &Image, topic: &Arc<Topic>, operations: i32) -> Topics {
    let damaged = node.replicas.damaged();
    let is_damaged = |partition| damaged.contains(&TopicPartition { topic: topic.name.clone(), partition });
    let partitions = topic.partitions.iter().map(|(index, partition)| {
        let facts = partition_facts(image, partition, !damaged.is_empty() && is_damaged(*index));
        Partitions {
            error_code: facts.error.code(),
            partition_index: index.0,
            leader_id: facts.leader_id,
            leader_epoch: partition.leader_epoch.0,
            replica_nodes: facts.replicas,
            isr_nodes: facts.isr,
            offline_replicas: facts.offline_replicas,
        }
    });
    Topics {
        error_code: 0,
        name: Some(topic.name.to_string()),
        topic_id: topic.id,
        is_internal: is_internal(&topic.name),
        partitions: partitions.collect(),
        topic_authorized_operations: operations,
    }
}
