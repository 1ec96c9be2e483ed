//! DeleteRecords and OffsetForLeaderEpoch.

use std::sync::Arc;

use fencepost_config::is_internal;
use fencepost_engine::{Cx, Gather, Mark, Replica, Tenure};
use fencepost_protocol::messages::{
    DeleteRecordsRequest, DeleteRecordsResponse, OffsetForLeaderEpochRequest, OffsetForLeaderEpochResponse,
    delete_records_response, offset_for_leader_epoch_response,
};
use fencepost_types::{ErrorCode, LeaderEpoch, Offset, PartitionIndex};

use crate::api::Node;
use crate::api::fetch::check_epoch;
use crate::api::request::exchange::Exchange;
use crate::api::request::rights::{CLUSTER, Operation, Right};

/// In DeleteRecords: up to the high watermark.
const UP_TO_HIGH_WATERMARK: i64 = -1;

/// Advances log start offsets, and responds once they are checkpointed and every follower that is alive has them too.
///
/// Differs from Kafka, which loses the new offsets if it is killed before its next checkpoint.
///
/// Source: KIP-107, wire-apis §7.
pub(crate) fn delete_records(node: &Node, cx: &mut Cx, exchange: Exchange, request: DeleteRecordsRequest) {
    let (mut topics, mut pending, mut awaited) = (Vec::new(), Vec::new(), Vec::new());
    let rights = node.rights(cx, &exchange);
    for topic in request.topics {
        let allowed = rights.require(Right::Topic(Operation::Delete), &topic.name);
        let mut partitions = Vec::new();
        for requested in topic.partitions {
            let moved = allowed.and_then(|()| {
                delete_one(node, cx, &topic.name, requested.partition_index, requested.offset)
            });
            if let Ok(Moved { replica, log_start, is_checkpointed: false, .. }) = &moved {
                pending.push((Arc::clone(replica), *log_start));
            }
            partitions.push(delete_records_response::Partitions {
                partition_index: requested.partition_index,
                low_watermark: moved.as_ref().map_or(-1, |moved| moved.low_watermark.0),
                error_code: moved.as_ref().err().map_or(0, |code| code.code()),
            });
            let unfinished = moved.ok().filter(|moved| moved.low_watermark < moved.target);
            awaited.extend(unfinished.map(|moved| ((topics.len(), partitions.len() - 1), moved)));
        }
        topics.push(delete_records_response::Topics { name: topic.name, partitions });
    }
    let response = DeleteRecordsResponse { topics, ..Default::default() };
    let timeout_ms = request.timeout_ms.into();
    if pending.is_empty() {
        return await_followers(cx, exchange, response, awaited, timeout_ms);
    }
    node.log_starts.checkpoint(cx, pending, move |cx, written| match written {
        Ok(()) => await_followers(cx, exchange, response, awaited, timeout_ms),
        Err(code) => exchange.respond(refused(response, code)),
    });
}

/// Responds when each partition of `awaited`, given with its place in `response`, has its low watermark or an error.
fn await_followers(
    cx: &mut Cx,
    exchange: Exchange,
    mut response: DeleteRecordsResponse,
    awaited: Vec<((usize, usize), Moved)>,
    timeout_ms: i64,
) {
    let rows: Vec<_> = awaited.iter().map(|(place, moved)| (*place, Arc::clone(&moved.replica))).collect();
    let codes = Gather::new(cx, rows.len(), move |_, codes: Vec<ErrorCode>| {
        for (((topic, partition), replica), code) in rows.into_iter().zip(codes) {
            let row = &mut response.topics[topic].partitions[partition];
            (row.low_watermark, row.error_code) =
                match replica.as_leader(|state| replica.low_watermark(state)) {
                    Ok(low_watermark) => (low_watermark.0, code.code()),
                    Err(code) => (-1, code.code()),
                };
        }
        exchange.respond(response);
    });
    for (at, (_, Moved { replica, tenure, target, .. })) in awaited.into_iter().enumerate() {
        let codes = Arc::clone(&codes);
        let put = move |cx: &mut Cx, reached: Result<(), ErrorCode>| {
            codes.put(cx, at, reached.err().unwrap_or(ErrorCode::None));
        };
        replica.wait_for_within(cx, Mark::LowWatermark, target, tenure, timeout_ms, Box::new(put));
    }
}

/// Replaces every success in `response` with `code`.
fn refused(mut response: DeleteRecordsResponse, code: ErrorCode) -> DeleteRecordsResponse {
    let rows = response.topics.iter_mut().flat_map(|topic| &mut topic.partitions);
    for row in rows.filter(|row| row.error_code == 0) {
        (row.low_watermark, row.error_code) = (-1, code.code());
    }
    response
}

/// A partition whose log start offset is at or above the requested one.
struct Moved {
    replica: Arc<Replica>,
    tenure: Tenure,
    /// The requested offset.
    target: Offset,
    low_watermark: Offset,
    log_start: Offset,
    /// Whether that offset would already survive a restart.
    is_checkpointed: bool,
}

fn delete_one(node: &Node, cx: &mut Cx, topic: &str, index: i32, offset: i64) -> Result<Moved, ErrorCode> {
    let replica = node.replica_by_name(topic, PartitionIndex(index))?;
    if is_internal(topic) {
        return Err(ErrorCode::InvalidTopicException);
    }
    let (high_watermark, policy) =
        replica.as_leader(|state| (state.log.high_watermark(), state.log.config().cleanup_policy))?;
    if policy.compact && !policy.delete {
        return Err(ErrorCode::PolicyViolation);
    }
    let target = match offset {
        UP_TO_HIGH_WATERMARK => high_watermark,
        ..0 => return Err(ErrorCode::OffsetOutOfRange),
        offset => Offset(offset),
    };
    let log_start = replica.delete_records(cx, target)?;
    let (tenure, low_watermark, is_checkpointed) = replica
        .with(|state| (state.tenure(), replica.low_watermark(state), state.is_log_start_checkpointed()))?;
    Ok(Moved { replica, tenure: tenure?, target, low_watermark, log_start, is_checkpointed })
}

/// Returns the end offset of each requested leader epoch.
///
/// Source: KIP-101, KIP-320, storage-formats §7.6.
pub(crate) fn offset_for_leader_epoch(
    node: &Node,
    cx: &mut Cx,
    exchange: Exchange,
    request: OffsetForLeaderEpochRequest,
) {
    use offset_for_leader_epoch_response::{Partitions, Topics};
    let rights = node.rights(cx, &exchange);
    let is_broker = rights.allows(Right::Cluster(Operation::ClusterAction), CLUSTER);
    let topics = request.topics.into_iter().map(|topic| {
        let allowed =
            if is_broker { Ok(()) } else { rights.require(Right::Topic(Operation::Describe), &topic.topic) };
        let rows = topic.partitions.iter().map(|requested| {
            let found = allowed.and_then(|()| {
                epoch_end(
                    node,
                    &topic.topic,
                    requested.partition,
                    requested.current_leader_epoch,
                    LeaderEpoch(requested.leader_epoch),
                )
            });
            let (code, leader_epoch, end_offset) = match found {
                Ok(Some((epoch, offset))) => (ErrorCode::None, epoch.0, offset.0),
                Ok(None) => (ErrorCode::None, -1, -1),
                Err(code) => (code, -1, -1),
            };
            Partitions { error_code: code.code(), partition: requested.partition, leader_epoch, end_offset }
        });
        Topics { partitions: rows.collect(), topic: topic.topic }
    });
    exchange.respond(OffsetForLeaderEpochResponse { topics: topics.collect(), ..Default::default() });
}

fn epoch_end(
    node: &Node,
    topic: &str,
    index: i32,
    current_leader_epoch: i32,
    leader_epoch: LeaderEpoch,
) -> Result<Option<(LeaderEpoch, Offset)>, ErrorCode> {
    let replica = node.replica_by_name(topic, PartitionIndex(index))?;
    replica.with(|state| {
        check_epoch(state, current_leader_epoch)?;
        state.tenure()?;
        Ok(state.log.end_offset_for_epoch(leader_epoch))
    })?
}
