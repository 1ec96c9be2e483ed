//! WriteTxnMarkers: sent to a partition leader by a coordinator, or by an operator to abort a hanging transaction.

use std::collections::BTreeMap;

use fencepost_engine::{Cx, Gather};
use fencepost_protocol::messages::write_txn_markers_response::{Markers, Partitions, Topics};
use fencepost_protocol::messages::{WriteTxnMarkersRequest, WriteTxnMarkersResponse};
use fencepost_types::{ErrorCode, ProducerId, TopicPartition};

use crate::api::Node;
use crate::api::error_response::refuse;
use crate::api::exchange::Exchange;
use crate::api::rights::{CLUSTER, Operation, Right};
use crate::transactions::markers::{MarkerPeers, marker_appends};

/// Writes each marker to each of its partitions, in request order, and responds once all are durable.
///
/// The results of two markers of one producer are merged, and the later one wins (producer-state §7.4, trap 38).
/// Source: KIP-98, KIP-664, KIP-1228.
pub(crate) fn write_txn_markers(
    node: &Node,
    cx: &mut Cx,
    exchange: Exchange,
    request: WriteTxnMarkersRequest,
) {
    let rights = node.rights(cx, &exchange);
    if !rights.allows(Right::Cluster(Operation::Alter), CLUSTER)
        && let Err(code) = rights.require(Right::Cluster(Operation::ClusterAction), CLUSTER)
    {
        return refuse(exchange, request, code);
    }
    let named: Vec<_> = marker_appends(&request).map(|(name, marker)| (marker.producer_id, name)).collect();
    let codes = Gather::new(cx, named.len(), move |_, codes| exchange.respond(response(named, codes)));
    node.markers.write(cx, node.cluster.node_id, &request, &codes, 0);
    let timeout_ms = i64::from(node.cluster.config().request_timeout_ms);
    codes.fill_after(cx, timeout_ms, |_| ErrorCode::RequestTimedOut);
}

fn response(named: Vec<(ProducerId, TopicPartition)>, codes: Vec<ErrorCode>) -> WriteTxnMarkersResponse {
    let mut by_producer: BTreeMap<ProducerId, BTreeMap<TopicPartition, ErrorCode>> = BTreeMap::new();
    for ((producer_id, name), code) in named.into_iter().zip(codes) {
        by_producer.entry(producer_id).or_default().insert(name, code);
    }
    let markers = by_producer.into_iter().map(|(producer_id, partitions)| {
        let mut topics: Vec<Topics> = Vec::new();
        for (name, code) in partitions {
            if topics.last().is_none_or(|topic| *topic.name != *name.topic) {
                topics.push(Topics { name: name.topic.to_string(), partitions: Vec::new() });
            }
            if let Some(topic) = topics.last_mut() {
                let row = Partitions { partition_index: name.partition.0, error_code: code.code() };
                topic.partitions.push(row);
            }
        }
        Markers { producer_id: producer_id.0, topics }
    });
    WriteTxnMarkersResponse { markers: markers.collect() }
}
