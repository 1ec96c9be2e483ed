//! The list that tells an application which instance answers interactive queries for a partition.
//!
//! Source: KIP-1071, Kafka EndpointToPartitionsManager.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec::Vec;

use fencepost_types::{PartitionIndex, TopicName};

use crate::partitioning::Layout;
use crate::state::streams_group::StreamsGroup;
use crate::streams::messages::EndpointPartitions;
use crate::task::{EpochTasks, TaskRole};

/// One entry for each member with an endpoint.
///
/// Differs from Kafka: while the topology is not validated the entries have no partitions, where Kafka fails.
pub fn endpoints(group: &StreamsGroup, layout: &Layout) -> Vec<EndpointPartitions> {
    let entries = group.members.values().filter_map(|member| {
        let assigned = &member.current.assigned;
        Some(EndpointPartitions {
            endpoint: member.metadata.user_endpoint.clone()?,
            active: partitions(assigned, &[TaskRole::Active], layout),
            standby: partitions(assigned, &[TaskRole::Standby, TaskRole::Warmup], layout),
        })
    });
    entries.collect()
}

/// The existing partitions that the tasks in these roles read.
fn partitions(
    assigned: &EpochTasks,
    roles: &[TaskRole],
    layout: &Layout,
) -> BTreeMap<TopicName, BTreeSet<PartitionIndex>> {
    let mut partitions: BTreeMap<TopicName, BTreeSet<PartitionIndex>> = BTreeMap::new();
    for (subtopology, numbers) in roles.iter().flat_map(|role| role.list(assigned.keys())) {
        for (topic, count) in layout.subtopologies.get(subtopology).into_iter().flat_map(|it| &it.inputs) {
            for number in numbers.iter().take_while(|number| *number < count) {
                partitions.entry(topic.clone()).or_default().insert(PartitionIndex(*number));
            }
        }
    }
    partitions
}
