//! WriteTxnMarkers: sent to a partition leader by a coordinator, or by an operator to abort a hanging transaction.

use std::collections::BTreeMap;

use fencepost_coordinators::transactions::local_markers::marker_appends;
use fencepost_coordinators::transactions::marker_origin::MarkerOrigin;
use fencepost_events::{Event, Kind};
use fencepost_protocol::messages::write_txn_markers_response::{Markers, Partitions, Topics};
use fencepost_protocol::messages::{WriteTxnMarkersRequest, WriteTxnMarkersResponse};
use fencepost_runtime::{Cx, Gather};
use fencepost_storage::MarkerAppend;
use fencepost_transaction::{Listing, marker_code};
use fencepost_types::{ErrorCode, ProducerId, TopicPartition};

use crate::api::Node;
use crate::api::request::exchange::Exchange;
use crate::api::request::rights::{CLUSTER, Operation, Right};
use crate::api::response::error_response::refuse;

/// The most `admin.abort` events of one request. Admin tools send one marker at a time.
const ABORT_EVENTS_MAX: usize = 1_000;
/// How the client id of another broker's coordinator ends (cluster §20).
const COORDINATOR_SUFFIX: &str = "-txn-marker-sender";
/// The pause after a coordinator was denied. It would retry at once.
const DENIED_PAUSE_MS: i64 = 1_000;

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
    let is_standalone = node.cluster.is_standalone();
    let claims_coordinator = !is_standalone && exchange.client_id().ends_with(COORDINATOR_SUFFIX);
    if !rights.allows(Right::Cluster(Operation::Alter), CLUSTER)
        && let Err(code) = rights.require(Right::Cluster(Operation::ClusterAction), CLUSTER)
    {
        if !claims_coordinator {
            return refuse(exchange, request, code);
        }
        // Differs from Kafka: the coordinator retries, so the transaction completes once the right is granted.
        exchange.connection.mute(cx.kernel, cx.now.mono.plus_ms(DENIED_PAUSE_MS));
        return refuse(exchange, request, marker_code(code));
    }
    let named: Vec<_> = marker_appends(&request).map(|(name, marker)| (marker.producer_id, name)).collect();
    request.markers.iter().for_each(|it| node.transactions.host.note_marker(ProducerId(it.producer_id)));
    let is_admin = !(claims_coordinator && rights.allows(Right::Cluster(Operation::ClusterAction), CLUSTER));
    let sent_after = claims_coordinator.then(|| exchange.connection.last_marker_request.replace(cx.now.mono));
    let asker = exchange.asker(None);
    let aborts = marker_appends(&request)
        .enumerate()
        .filter_map(|(at, (name, marker))| Some((at, admin_abort(node, &name, marker)?.asked_by(&asker))));
    let aborts: Vec<_> = aborts.take(if is_admin { ABORT_EVENTS_MAX } else { 0 }).collect();
    let is_single = request.markers.len() == 1;
    let transactional_id =
        aborts.first().filter(|_| is_single).and_then(|(_, it)| it.transactional_id.clone());
    let source = if is_admin { "admin" } else { "coordinator" };
    let origin = MarkerOrigin { source, transactional_id, asker: Some(asker), coordinator_log: None };
    let codes = Gather::new(cx, named.len(), move |cx, codes: Vec<ErrorCode>| {
        aborts.into_iter().filter(|(at, _)| codes[*at].is_none()).for_each(|(_, event)| cx.emit(event));
        let codes = if is_standalone { codes } else { codes.into_iter().map(marker_code).collect() };
        exchange.respond(response(named, codes));
    });
    if claims_coordinator || !(is_standalone || is_single) {
        node.markers.write_batch(cx, &request, sent_after, &origin, &codes, |cx, name, marker| {
            node.hanging.waive(cx, name, marker)
        });
    } else {
        node.markers.write(cx, marker_appends(&request), &origin, &codes, 0);
    }
    let timeout_ms = i64::from(node.cluster.config().request_timeout_ms);
    codes.fill_after(cx, timeout_ms, |_| ErrorCode::RequestTimedOut);
}

/// The event for a marker that is about to be written, with the coordinator's view if that is on this node.
fn admin_abort(node: &Node, name: &TopicPartition, marker: MarkerAppend) -> Option<Event> {
    let MarkerAppend { producer_id, producer_epoch, result, .. } = marker;
    let known = node.replicas.get(name)?.with(|state| {
        let entry = state.log.producer_states().producer(producer_id);
        let id = state.last_write(producer_id).and_then(|write| write.transactional_id.clone());
        (entry.and_then(|entry| entry.current_txn_first_offset), id)
    });
    let (first_offset, claimed_id) = known.ok()?;
    let view =
        node.transactions.all().iter().find_map(|cell| cell.read(|shard| shard.view_of(producer_id, name)));
    let (id, state, view) = view.map_or((claimed_id, None, "unknown"), |view| {
        let listing = if view.listing == Listing::Absent { "not_listed" } else { "listed" };
        (Some(view.transactional_id), Some(view.state.name()), listing)
    });
    let event = Event::new(Kind::AdminAbort).id(id).producer(producer_id, producer_epoch).partition(name);
    let event = event.with("result", result).with("first_offset", first_offset);
    Some(event.with("state", state).with("coordinator_view", view))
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
