//! The path of a marker from its coordinator into a partition's log. It always travels as a WriteTxnMarkers request; a
//! leader in this process gets the request unencoded, through the same function as one from the wire.

use std::ops::RangeInclusive;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use fencepost_engine::{Cx, Gather, Replica, Replicas, Tenure};
use fencepost_protocol::messages::WriteTxnMarkersRequest;
use fencepost_protocol::messages::write_txn_markers_request::{Markers, Topics};
use fencepost_storage::MarkerAppend;
use fencepost_transaction::MarkersOwed;
use fencepost_types::{
    BrokerId, CoordinatorEpoch, ErrorCode, Offset, ProducerEpoch, ProducerId, TopicName, TopicPartition,
    TransactionResult,
};

use crate::groups::GroupCoordinator;

/// How a coordinator reaches the partition leaders, wherever they run.
///
/// Source: Kafka TransactionMarkerChannelManager.
pub(crate) trait MarkerPeers: Send + Sync {
    /// The version of WriteTxnMarkers to use with `leader`; `None` if it cannot be reached.
    fn version(&self, leader: BrokerId) -> Option<i16>;

    /// Sends `request`. The code of each partition goes into `codes`, in the request's order from `first_slot` on, once its
    /// marker is acknowledged or has failed.
    fn write(
        &self,
        cx: &mut Cx,
        leader: BrokerId,
        request: &WriteTxnMarkersRequest,
        codes: &Arc<Gather<ErrorCode>>,
        first_slot: usize,
    );
}

/// Writes markers to the partitions that this broker leads. On a standalone node there are no others.
pub(crate) struct LocalMarkers {
    node_id: BrokerId,
    /// The versions of WriteTxnMarkers that this broker advertises.
    versions: RangeInclusive<i16>,
    replicas: Arc<Replicas>,
    groups: Arc<GroupCoordinator>,
    written: AtomicU64,
}

impl MarkerPeers for LocalMarkers {
    fn version(&self, leader: BrokerId) -> Option<i16> {
        version_for(&self.versions).filter(|_| leader == self.node_id)
    }

    fn write(
        &self,
        cx: &mut Cx,
        _: BrokerId,
        request: &WriteTxnMarkersRequest,
        codes: &Arc<Gather<ErrorCode>>,
        first_slot: usize,
    ) {
        for (slot, (name, marker)) in (first_slot..).zip(marker_appends(request)) {
            match self.append(cx, &name, marker) {
                Err(code) => codes.put(cx, slot, code),
                Ok((replica, tenure, offset)) => {
                    self.written.fetch_add(1, Ordering::Relaxed);
                    let codes = Arc::clone(codes);
                    replica.wait(cx, offset.next(), tenure, move |cx, acknowledged| {
                        codes.put(cx, slot, acknowledged.err().unwrap_or(ErrorCode::None));
                    });
                }
            }
        }
    }
}

impl LocalMarkers {
    pub(crate) fn new(
        node_id: BrokerId,
        versions: RangeInclusive<i16>,
        replicas: Arc<Replicas>,
        groups: Arc<GroupCoordinator>,
    ) -> Arc<Self> {
        Arc::new(Self { node_id, versions, replicas, groups, written: AtomicU64::new(0) })
    }

    /// The number of markers appended since startup.
    pub(crate) fn written(&self) -> u64 {
        self.written.load(Ordering::Relaxed)
    }

    fn append(
        &self,
        cx: &mut Cx,
        name: &TopicPartition,
        marker: MarkerAppend,
    ) -> Result<(Arc<Replica>, Tenure, Offset), ErrorCode> {
        let replica = self.replicas.get(name).ok_or(ErrorCode::UnknownTopicOrPartition)?;
        let tenure = replica.tenure()?;
        let offset = if name.topic == self.groups.topic {
            // The group shard must replay the marker with the append (coordinator §11.4). While it loads, the sender retries.
            let cell = self.groups.cell_at(name.partition).map_err(|_| ErrorCode::NotLeaderOrFollower)?;
            cell.append_marker(cx, marker)?
        } else {
            replica.append_marker(cx, tenure, marker)?
        };
        Ok((replica, tenure, offset))
    }
}

/// The highest version that we share with a leader that advertises `spoken`.
///
/// Source: KAFKA-20322: a request of a version that the leader does not know never gets a response.
fn version_for(spoken: &RangeInclusive<i16>) -> Option<i16> {
    let ours = WriteTxnMarkersRequest::VERSION_MIN..=WriteTxnMarkersRequest::VERSION_MAX;
    ours.rev().find(|version| spoken.contains(version))
}

/// The request for some `partitions` of a transaction. Version 1 has no transaction version, so its leader applies the older
/// epoch rule, which also accepts the bumped epoch of a version 2 marker.
pub(super) fn request<'a>(
    owed: &MarkersOwed,
    partitions: impl Iterator<Item = &'a TopicPartition>,
    coordinator_epoch: CoordinatorEpoch,
    version: i16,
) -> WriteTxnMarkersRequest {
    let says_version = version >= Markers::TRANSACTION_VERSION_FROM;
    let mut topics: Vec<Topics> = Vec::new();
    for name in partitions {
        if topics.last().is_none_or(|topic| *topic.name != *name.topic) {
            topics.push(Topics { name: name.topic.to_string(), partition_indexes: Vec::new() });
        }
        if let Some(topic) = topics.last_mut() {
            topic.partition_indexes.push(name.partition.0);
        }
    }
    let marker = Markers {
        producer_id: owed.producer_id.0,
        producer_epoch: owed.producer_epoch.0,
        transaction_result: owed.result == TransactionResult::Commit,
        topics,
        coordinator_epoch: coordinator_epoch.0,
        transaction_version: if says_version { owed.transaction_version.level() as i8 } else { 0 },
    };
    WriteTxnMarkersRequest { markers: vec![marker] }
}

/// The marker for each partition of a request, in its order. In a version 1 request the transaction version reads as 0.
pub(crate) fn marker_appends(
    request: &WriteTxnMarkersRequest,
) -> impl Iterator<Item = (TopicPartition, MarkerAppend)> {
    request.markers.iter().flat_map(|marker| {
        let append = MarkerAppend {
            producer_id: ProducerId(marker.producer_id),
            producer_epoch: ProducerEpoch(marker.producer_epoch),
            result: TransactionResult::from_committed(marker.transaction_result),
            coordinator_epoch: CoordinatorEpoch(marker.coordinator_epoch),
            transaction_version: Some(marker.transaction_version),
        };
        marker.topics.iter().flat_map(move |topic| {
            let name = TopicName::from(topic.name.as_str());
            topic
                .partition_indexes
                .iter()
                .map(move |index| (TopicPartition::new(name.clone(), *index), append))
        })
    })
}

#[cfg(test)]
mod tests {
    use fencepost_protocol::encode_request;
    use fencepost_protocol::{ApiKey, RequestBody, RequestHeader};
    use fencepost_types::TransactionVersion;
    use fencepost_types::wire::Reader;

    use super::*;

    fn owed(transaction_version: TransactionVersion) -> MarkersOwed {
        MarkersOwed {
            transactional_id: "x".into(),
            decided_at: Offset(5),
            producer_id: ProducerId(7),
            producer_epoch: ProducerEpoch(3),
            result: TransactionResult::Abort,
            transaction_version,
            partitions: vec![
                TopicPartition::new("t", 0),
                TopicPartition::new("t", 4),
                TopicPartition::new("u", 1),
            ],
        }
    }

    /// The coordinator uses the highest version that it shares with the leader, or none (KAFKA-20322).
    /// Covers: coordinator trap 20
    #[test]
    fn the_version_is_the_leaders() {
        for (spoken, version) in [
            (1..=2, Some(2)),
            (0..=1, Some(1)),
            (1..=1, Some(1)),
            (2..=2, Some(2)),
            (2..=7, Some(2)),
            (0..=0, None),
            (3..=4, None),
        ] {
            assert_eq!(version_for(&spoken), version, "{spoken:?}");
        }
    }

    /// Only version 2 carries the transaction version. In version 1, the marker of a version 2 transaction has just its
    /// bumped epoch, so the leader applies the older epoch rule.
    /// Covers: coordinator trap 20
    #[test]
    fn what_a_leader_reads() {
        for transaction_version in [TransactionVersion::V0, TransactionVersion::V2] {
            for version in [1, 2] {
                let owed = owed(transaction_version);
                let sent = request(&owed, owed.partitions.iter(), CoordinatorEpoch(9), version);
                let frame = encode_request(1, Some("broker"), version, &sent).into_bytes();
                let mut reader = Reader::new(frame);
                let header = RequestHeader::decode(&mut reader).unwrap();
                assert_eq!(header.api_key(), Some(ApiKey::WriteTxnMarkers));
                let body = RequestBody::decode(ApiKey::WriteTxnMarkers, header.api_version, &mut reader);
                let Ok(RequestBody::WriteTxnMarkers(read)) = body else { panic!("{body:?}") };
                assert_eq!(read, sent, "a field that the version lacks was filled");
                let level = if version == 1 { 0 } else { transaction_version.level() as i8 };
                let appends: Vec<_> = marker_appends(&read).collect();
                let names: Vec<_> = appends.iter().map(|(name, _)| name.clone()).collect();
                assert_eq!(names, owed.partitions);
                for (_, append) in appends {
                    assert_eq!(append.transaction_version, Some(level), "{transaction_version:?}, {version}");
                    assert_eq!(
                        (append.producer_id, append.producer_epoch),
                        (ProducerId(7), ProducerEpoch(3))
                    );
                    assert_eq!(append.coordinator_epoch, CoordinatorEpoch(9));
                    assert_eq!(append.result, TransactionResult::Abort);
                }
            }
        }
    }
}
