//! Takes a coordinator's markers to their leaders.
//!
//! Source: cluster §19.3, Kafka TransactionMarkerChannelManager.

use std::collections::BTreeMap;
use std::sync::Arc;

use fencepost_engine::{Cx, Gather};
use fencepost_peers::{Answer, Channel, Network, Outgoing, PeerError, error_code};
use fencepost_protocol::ApiKey;
use fencepost_protocol::messages::write_txn_markers_request::Markers;
use fencepost_protocol::messages::{WriteTxnMarkersRequest, WriteTxnMarkersResponse};
use fencepost_transaction::{MarkerAction, TransactionalId, marker_action};
use fencepost_types::{BrokerId, ErrorCode, TopicPartition};

use super::outbox::{Entry, Outbox};
use crate::cluster::view::ClusterView;
use crate::transactions::marker_origin::MarkerOrigin;
use crate::transactions::markers::{LocalMarkers, MarkerPeers, appends_of};

/// The leaders of all partitions, in this process or not.
pub(crate) struct Leaders {
    node_id: BrokerId,
    local: Arc<LocalMarkers>,
    pub(crate) outbox: Arc<Outbox<SentMarker>>,
}

/// One transaction's marker for the partitions of one leader.
pub(crate) struct SentMarker {
    transactional_id: TransactionalId,
    marker: Markers,
    origin: MarkerOrigin,
    codes: Arc<Gather<ErrorCode>>,
    first_slot: usize,
}

impl Leaders {
    pub(crate) fn new(
        cluster: Arc<ClusterView>,
        network: Arc<dyn Network>,
        local: Arc<LocalMarkers>,
    ) -> Arc<Self> {
        Arc::new(Self { node_id: cluster.node_id, local, outbox: Outbox::new(cluster, network) })
    }
}

impl MarkerPeers for Leaders {
    /// The network lowers the version for a leader of an older release, and so drops the transaction version.
    fn version(&self, leader: BrokerId) -> Option<i16> {
        if leader == self.node_id {
            self.local.version(leader)
        } else {
            Some(WriteTxnMarkersRequest::VERSION_MAX)
        }
    }

    fn write(
        &self,
        cx: &mut Cx,
        leader: BrokerId,
        request: &WriteTxnMarkersRequest,
        origin: &MarkerOrigin,
        codes: &Arc<Gather<ErrorCode>>,
        mut first_slot: usize,
    ) {
        if leader == self.node_id {
            return self.local.write(cx, leader, request, origin, codes, first_slot);
        }
        for marker in &request.markers {
            let transactional_id = origin.transactional_id.clone().unwrap_or_default();
            let (origin, codes) = (origin.clone(), Arc::clone(codes));
            self.outbox.send(
                cx,
                leader,
                SentMarker { transactional_id, marker: marker.clone(), origin, codes, first_slot },
            );
            first_slot += marker.topics.iter().map(|topic| topic.partition_indexes.len()).sum::<usize>();
        }
    }
}

impl Entry for SentMarker {
    const CHANNEL: Channel = Channel::Markers;

    fn transactional_id(&self) -> &TransactionalId {
        &self.transactional_id
    }

    fn partition_bytes(&self) -> usize {
        self.marker.topics.iter().map(|topic| topic.name.len() + size_of_val(&*topic.partition_indexes)).sum()
    }

    /// A marker that has waited beyond its coordinator's epoch could end a later transaction.
    fn is_current(&self, cluster: &ClusterView) -> bool {
        let image = cluster.borrow_image();
        let log = self
            .origin
            .coordinator_log
            .as_ref()
            .and_then(|name| image.partition(&name.topic, name.partition));
        log.is_some_and(|log| log.leader_epoch.0 == self.marker.coordinator_epoch)
    }

    fn request(entries: &[Self]) -> Outgoing {
        let markers = entries.iter().map(|entry| entry.marker.clone()).collect();
        Outgoing::new(WriteTxnMarkersRequest { markers }, ApiKey::WriteTxnMarkers.stable_versions())
    }

    /// A partition without a result gets a code that is retried.
    fn end(cx: &mut Cx, entries: Vec<Self>, answer: Result<Answer, PeerError>) {
        let response: WriteTxnMarkersResponse = answer.and_then(|answer| answer.decode()).unwrap_or_default();
        for Self { marker, origin, codes, first_slot, .. } in entries {
            let mut results = BTreeMap::new();
            let own = response.markers.iter().filter(|result| result.producer_id == marker.producer_id);
            for topic in own.flat_map(|result| &result.topics) {
                for row in &topic.partitions {
                    let name = TopicPartition::new(topic.name.as_str(), row.partition_index);
                    results.insert(name, error_code(row.error_code));
                }
            }
            for (slot, (name, append)) in (first_slot..).zip(appends_of(&marker)) {
                let code = results.get(&name).copied().unwrap_or(ErrorCode::NetworkException);
                if marker_action(code) == MarkerAction::GiveUp {
                    origin.report(cx, &name, append, None, Some(code));
                }
                codes.put(cx, slot, code);
            }
        }
    }
}
