//! The log directory: DescribeLogDirs, AlterReplicaLogDirs.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use fencepost_engine::{Cx, Replica};
use fencepost_protocol::messages::describe_log_dirs_response::{Partitions, Results, Topics};
use fencepost_protocol::messages::{
    AlterReplicaLogDirsRequest, AlterReplicaLogDirsResponse, DescribeLogDirsRequest, DescribeLogDirsResponse,
    alter_replica_log_dirs_response, describe_log_dirs_request,
};
use fencepost_types::{ErrorCode, PartitionIndex, TopicPartition};

use crate::api::Node;
use crate::api::exchange::Exchange;

/// The wire value for an unknown size.
const BYTES_UNKNOWN: i64 = -1;

/// Describes the log directory: its partitions with their sizes, and its free space.
///
/// Source: KIP-113, KIP-827, KIP-1066.
pub(crate) fn describe_log_dirs(
    node: &Node,
    _: &mut Cx,
    exchange: Exchange,
    request: DescribeLogDirsRequest,
) {
    let replicas = match request.topics {
        None => node.replicas.all(),
        Some(topics) => named(node, topics),
    };
    let space = node.replicas.log_dir.disk().space();
    let (total_bytes, usable_bytes) = match &space {
        Ok(Some(space)) => (bytes(space.total_bytes), bytes(space.usable_bytes)),
        Ok(None) | Err(_) => (BYTES_UNKNOWN, BYTES_UNKNOWN),
    };
    if let Err(error) = space {
        tracing::warn!(%error, "the free space of the log directory cannot be determined");
    }
    let result = Results {
        error_code: 0,
        log_dir: node.log_dir_path.clone(),
        topics: sizes(&replicas),
        total_bytes,
        usable_bytes,
        is_cordoned: is_cordoned(node),
    };
    exchange.respond(DescribeLogDirsResponse { results: vec![result], ..Default::default() });
}

fn bytes(bytes: u64) -> i64 {
    i64::try_from(bytes).unwrap_or(i64::MAX)
}

/// The replicas of the requested partitions, without duplicates and unknown ones.
fn named(node: &Node, topics: Vec<describe_log_dirs_request::Topics>) -> Vec<Arc<Replica>> {
    let names: BTreeSet<TopicPartition> = topics
        .into_iter()
        .flat_map(|topic| {
            let name = fencepost_types::TopicName::from(topic.topic);
            let partitions = topic.partitions.into_iter();
            partitions
                .map(move |index| TopicPartition { topic: name.clone(), partition: PartitionIndex(index) })
        })
        .collect();
    names.iter().filter_map(|name| node.replicas.get(name)).collect()
}

/// The size of each replica, by topic. Offline replicas are omitted.
fn sizes(replicas: &[Arc<Replica>]) -> Vec<Topics> {
    let mut topics: Vec<Topics> = Vec::new();
    for replica in replicas {
        let Ok(size_bytes) = replica.with(|state| state.log.size_bytes()) else { continue };
        let row = Partitions {
            partition_index: replica.name.partition.0,
            partition_size: bytes(size_bytes),
            // A leader has no lag, and there is no second directory to move to.
            offset_lag: 0,
            is_future_key: false,
        };
        match topics.last_mut() {
            Some(topic) if *topic.name == *replica.name.topic => topic.partitions.push(row),
            Some(_) | None => {
                topics.push(Topics { name: replica.name.topic.to_string(), partitions: vec![row] });
            }
        }
    }
    topics
}

fn is_cordoned(node: &Node) -> bool {
    let image = node.cluster.image();
    let registered = image.broker(node.cluster.node_id);
    registered.is_some_and(|registered| registered.cordoned_directories.contains(&node.cluster.directory_id))
}

/// There is only one log directory, so a move to it is a no-op and any other path gets `LOG_DIR_NOT_FOUND`.
///
/// Source: KIP-113.
pub(crate) fn alter_replica_log_dirs(
    node: &Node,
    _: &mut Cx,
    exchange: Exchange,
    request: AlterReplicaLogDirsRequest,
) {
    use alter_replica_log_dirs_response::{Partitions, Results};
    let mut topics: BTreeMap<String, Vec<Partitions>> = BTreeMap::new();
    for dir in request.dirs {
        let is_ours = dir.path == node.log_dir_path;
        for topic in dir.topics {
            let rows = topic.partitions.iter().map(|index| {
                let moved = if is_ours {
                    node.replica_by_name(&topic.name, PartitionIndex(*index)).map(|_| ())
                } else {
                    Err(ErrorCode::LogDirNotFound)
                };
                Partitions {
                    partition_index: *index,
                    error_code: moved.err().unwrap_or(ErrorCode::None).code(),
                }
            });
            let rows: Vec<Partitions> = rows.collect();
            topics.entry(topic.name).or_default().extend(rows);
        }
    }
    let results = topics.into_iter().map(|(topic_name, partitions)| Results { topic_name, partitions });
    exchange.respond(AlterReplicaLogDirsResponse { results: results.collect(), ..Default::default() });
}
