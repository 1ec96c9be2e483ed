//! The leader's side of markers. Those of a coordinator in this process, of a request and of healing all take one `append`.

use std::ops::RangeInclusive;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, OnceLock, Weak};

use fencepost_protocol::messages::{WriteTxnMarkersRequest, write_txn_markers_request as wire};
use fencepost_runtime::{Cx, Gather, Lane, OpenTxn, Replica, Replicas, Tenure};
use fencepost_shard::ordering::{Outcome, Purpose, wait_for};
use fencepost_storage::MarkerAppend;
use fencepost_transaction::{MarkerAction, marker_action};
use fencepost_types::{
    CoordinatorEpoch, ErrorCode, Nanos, Offset, ProducerEpoch, ProducerId, TopicName, TopicPartition,
    TransactionResult,
};

use super::late_markers::LastMarkers;
use super::marker_origin::{BeforeMarker, MarkerOrigin};
pub(crate) use super::unfinished_markers::Appended;
use super::unfinished_markers::UnfinishedMarkers;
use super::visibility::Visibility;
use crate::groups::GroupCoordinator;
use crate::probe::ProbeSlot;

/// A marker that must wait for a [`Settler`] fails after this time, so that its request holds up no others. A Java coordinator
/// sends it again without a pause.
const UNSETTLED_PAUSE_MS: i64 = 20;

/// Ends the records that have missed their own marker.
pub(crate) trait Settler: Send + Sync {
    /// Succeeds if `marker`, of a later transaction, may be appended now.
    fn settle_before(
        self: Arc<Self>,
        cx: &mut Cx,
        replica: &Arc<Replica>,
        marker: MarkerAppend,
    ) -> Result<(), ErrorCode>;

    /// Checks afterwards whether the marker that is about to end the producer's open records is their own.
    fn audit(self: Arc<Self>, cx: &mut Cx, replica: &Arc<Replica>, producer_id: ProducerId);
}

/// Writes markers to the partitions that this broker leads. On a standalone node there are no others.
pub struct LocalMarkers {
    /// The newest version of WriteTxnMarkers that this broker advertises.
    pub(super) version: Option<i16>,
    replicas: Arc<Replicas>,
    groups: Arc<GroupCoordinator>,
    written: AtomicU64,
    unfinished: Arc<UnfinishedMarkers>,
    last_markers: LastMarkers,
    pub(super) visibility: Arc<Visibility>,
    pub probe: ProbeSlot,
    /// Set during startup.
    pub(crate) settler: OnceLock<Weak<dyn Settler>>,
}

impl LocalMarkers {
    pub fn new(
        versions: RangeInclusive<i16>,
        replicas: Arc<Replicas>,
        groups: Arc<GroupCoordinator>,
    ) -> Arc<Self> {
        Arc::new(Self {
            version: version_for(&versions),
            replicas,
            groups,
            written: AtomicU64::new(0),
            unfinished: Arc::default(),
            last_markers: LastMarkers::default(),
            visibility: Arc::default(),
            probe: ProbeSlot::default(),
            settler: OnceLock::new(),
        })
    }

    /// Appends `markers`. The code of each goes into `codes`, from `first_slot` on, once it is acknowledged or has failed.
    pub fn write(
        &self,
        cx: &mut Cx,
        markers: impl Iterator<Item = (TopicPartition, MarkerAppend)>,
        origin: &MarkerOrigin,
        codes: &Arc<Gather<ErrorCode>>,
        first_slot: usize,
    ) {
        let timeout_ms = self.groups.host.cluster.config().request_timeout_ms.into();
        for (slot, (name, marker)) in (first_slot..).zip(markers) {
            let end = self.ending(&name, marker, codes, slot);
            match self.append(cx, &name, marker, origin, None) {
                Err(code) => end(cx, Err(code)),
                Ok(appended) if self.precedes_completion(&appended.0, origin) => {
                    self.hold_response(cx, appended, marker, origin);
                    end(cx, Ok(()));
                }
                Ok((replica, tenure, offset)) => {
                    replica.wait_within(cx, offset.next(), tenure, timeout_ms, end)
                }
            }
        }
    }

    /// [`Self::write`] for a request of another broker's coordinator, which has more markers waiting. A partition with
    /// a silent follower fails at once, so that it does not hold them back. For a rejected marker, `waive` may name a
    /// record that stands in for it. `sent_after` is when a coordinator's previous request arrived on the same connection.
    pub fn write_batch(
        &self,
        cx: &mut Cx,
        request: &WriteTxnMarkersRequest,
        sent_after: Option<Nanos>,
        origin: &MarkerOrigin,
        codes: &Arc<Gather<ErrorCode>>,
        waive: impl Fn(&Cx, &TopicPartition, MarkerAppend) -> Option<Appended>,
    ) {
        // All are judged first, because a marker for one partition would make that for the next doubtful.
        let doubtful = Vec::from_iter(marker_appends(request).map(|(name, marker)| {
            let judged = sent_after.zip(self.replicas.get(&name));
            judged.is_some_and(|(after, replica)| self.last_markers.is_doubtful(&replica, marker, after))
        }));
        for (slot, (name, marker)) in marker_appends(request).enumerate() {
            if doubtful[slot] {
                codes.put(cx, slot, ErrorCode::RequestTimedOut);
                continue;
            }
            self.last_markers.note(marker, cx.now.mono);
            let end = self.ending(&name, marker, codes, slot);
            let first_copy = self.unfinished.find(&name, marker);
            let appended = first_copy.map_or_else(|| self.append(cx, &name, marker, origin, None), Ok);
            let is_rejected =
                appended.as_ref().is_err_and(|code| marker_action(*code) == MarkerAction::GiveUp);
            match is_rejected.then(|| waive(cx, &name, marker)).flatten().map_or(appended, Ok) {
                Err(code @ ErrorCode::RequestTimedOut) => {
                    cx.after(Lane::Prompt, UNSETTLED_PAUSE_MS, move |cx| end(cx, Err(code)));
                }
                Err(code) => end(cx, Err(code)),
                Ok(appended) => {
                    let (replica, tenure, offset) = appended.clone();
                    let unfinished = Arc::clone(&self.unfinished);
                    replica.wait_within(
                        cx,
                        offset.next(),
                        tenure,
                        replica.patience_ms(cx),
                        move |cx, waited| {
                            unfinished.waited(cx, marker, &appended, waited.is_ok());
                            end(cx, waited);
                        },
                    );
                }
            }
        }
    }

    /// Whether the coordinator may complete the transaction before its marker in `replica` is durable.
    fn precedes_completion(&self, replica: &Replica, origin: &MarkerOrigin) -> bool {
        let Some(name) = &origin.coordinator_log else { return false };
        let is_ordered =
            || replica.has_journal() && self.replicas.get(name).is_some_and(|log| replica.precedes(&log));
        wait_for(Purpose::Append, Outcome::Appended, replica.log_kind(), is_ordered).is_over()
    }

    /// The response to a commit has another purpose than the completion, so it may have to wait where that does not.
    fn hold_response(&self, cx: &mut Cx, appended: Appended, marker: MarkerAppend, origin: &MarkerOrigin) {
        let (replica, tenure, offset) = appended;
        if let (Some(log), Some(id)) = (&origin.coordinator_log, &origin.transactional_id)
            && marker.result.is_commit()
            && !wait_for(Purpose::Respond, Outcome::Appended, replica.log_kind(), || true).is_over()
        {
            replica.wait(
                cx,
                offset.next(),
                tenure,
                self.visibility.overtaken((log.partition, Arc::clone(id))),
            );
        }
    }

    /// What puts the result of one marker into its slot.
    fn ending(
        &self,
        name: &TopicPartition,
        marker: MarkerAppend,
        codes: &Arc<Gather<ErrorCode>>,
        slot: usize,
    ) -> impl FnOnce(&mut Cx, Result<(), ErrorCode>) + Send + use<> {
        let codes = Arc::clone(codes);
        let timed = self.probe.marker(name.clone(), marker);
        move |cx, acknowledged| {
            let code = acknowledged.err().unwrap_or(ErrorCode::None);
            timed(code);
            codes.put(cx, slot, code);
        }
    }

    /// See [`super::remote::markers::MarkerPeers::lose`].
    pub(crate) fn lose(&self, request: &WriteTxnMarkersRequest) {
        for (name, marker) in marker_appends(request) {
            let Some(replica) = self.replicas.get(&name) else { continue };
            _ = replica
                .with(|state| state.open_txn(marker.producer_id).map(|open| state.orphan_open_txn(open)));
        }
    }

    /// The number of markers appended since startup.
    pub fn written(&self) -> u64 {
        self.written.load(Ordering::Relaxed)
    }

    /// Appends one marker; see [`Replica::append_marker`].
    pub(crate) fn append(
        &self,
        cx: &mut Cx,
        name: &TopicPartition,
        marker: MarkerAppend,
        origin: &MarkerOrigin,
        heals: Option<OpenTxn>,
    ) -> Result<(Arc<Replica>, Tenure, Offset), ErrorCode> {
        let replica = self.replicas.get(name).ok_or(ErrorCode::UnknownTopicOrPartition)?;
        let tenure = replica.tenure()?;
        let before = BeforeMarker::read(&replica, marker);
        // An operator's marker is meant for the open records, whatever its epoch.
        if let Some(before) = before.filter(|it| it.has_earlier_txn || it.needs_audit)
            && origin.source == "coordinator"
            && let Some(settler) = self.settler.get().and_then(Weak::upgrade)
        {
            if before.has_earlier_txn {
                settler.settle_before(cx, &replica, marker).or(Err(ErrorCode::RequestTimedOut))?;
            } else {
                settler.audit(cx, &replica, marker.producer_id);
            }
        }
        let appended = match (name.topic == self.groups.topic).then(|| self.groups.cell_at(name.partition)) {
            // The group shard must replay the marker with the append (coordinator §11.4). While it loads, the sender retries.
            Some(Ok(cell)) => cell.append_marker(cx, marker, heals),
            // A refused partition has no state in memory. The next coordinator finds the marker in the log.
            None | Some(Err(ErrorCode::CoordinatorNotAvailable)) => {
                replica.append_marker(cx, tenure, marker, heals)
            }
            Some(Err(_)) => return Err(ErrorCode::NotLeaderOrFollower),
        };
        origin.report(cx, name, marker, before, appended.err());
        self.written.fetch_add(appended.is_ok().into(), Ordering::Relaxed);
        Ok((replica, tenure, appended?))
    }
}

/// The highest version that we share with a leader that advertises `spoken`.
///
/// Source: KAFKA-20322: a request of a version that the leader does not know never gets a response.
pub(super) fn version_for(spoken: &RangeInclusive<i16>) -> Option<i16> {
    let ours = WriteTxnMarkersRequest::VERSION_MIN..=WriteTxnMarkersRequest::VERSION_MAX;
    ours.rev().find(|version| spoken.contains(version))
}

/// The marker for each partition of a request, in its order.
pub fn marker_appends(
    request: &WriteTxnMarkersRequest,
) -> impl Iterator<Item = (TopicPartition, MarkerAppend)> {
    request.markers.iter().flat_map(|entry| {
        let marker = marker_in(entry);
        partitions_in(entry).map(move |name| (name, marker))
    })
}

/// The marker of one transaction in a request. In a version 1 request the transaction version reads as 0.
pub(super) fn marker_in(marker: &wire::Markers) -> MarkerAppend {
    MarkerAppend {
        producer_id: ProducerId(marker.producer_id),
        producer_epoch: ProducerEpoch(marker.producer_epoch),
        result: TransactionResult::from_committed(marker.transaction_result),
        coordinator_epoch: CoordinatorEpoch(marker.coordinator_epoch),
        transaction_version: Some(marker.transaction_version),
    }
}

/// The partitions of one transaction in a request.
pub(super) fn partitions_in(marker: &wire::Markers) -> impl Iterator<Item = TopicPartition> {
    marker.topics.iter().flat_map(|topic| {
        let name = TopicName::from(topic.name.as_str());
        topic.partition_indexes.iter().map(move |index| TopicPartition::new(name.clone(), *index))
    })
}
