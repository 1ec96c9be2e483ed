//! From a durable decision to the completion of a transaction: its markers, on both the sending and the writing side.
//!
//! ```text
//! Prepare… durable ─► MarkerRound::send ─► MarkerPeers::write ─► settle ─► report ─► Complete…
//!                            ▲─────────────────── retry ───────────┘
//! ```
//!
//! Where a journal keeps the order of the logs, no step waits for the one before it to be durable, and all share one sync.
//!
//! Markers are owed by the shard's state, not by the request. After a load, every decided transaction owes all its markers
//! again, so a restart loses none. A marker always travels as a WriteTxnMarkers request. A leader in this process gets it
//! unencoded, through the same function as one from the wire.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use fencepost_engine::{CoordinatorAppend, Cx, Gather, Lane, OpenTxn, Replica, Replicas, Task, Tenure};
use fencepost_protocol::messages::WriteTxnMarkersRequest;
use fencepost_protocol::messages::write_txn_markers_request::{self as wire, Topics};
use fencepost_storage::MarkerAppend;
use fencepost_transaction::{
    MarkerAction, Markers, MarkersOwed, TransactionRecord, TransactionShard, TransactionState,
    TransactionalId, marker_action,
};
use fencepost_types::{
    BrokerId, CoordinatorEpoch, ErrorCode, Offset, ProducerEpoch, ProducerId, TopicName, TopicPartition,
    TransactionResult,
};

use super::asks::MarkerReport;
use super::marker_origin::{BeforeMarker, MarkerOrigin};
use super::unfinished_markers::UnfinishedMarkers;
use super::{TransactionCell, TransactionHost, precedes_all};
use crate::groups::GroupCoordinator;
use crate::probe::ProbeSlot;

/// The first back-off after a marker that could not be written. It doubles with each round.
const RETRY_MS_MIN: i64 = 10;
/// The longest back-off between rounds of markers.
pub(super) const RETRY_MS_MAX: i64 = 1_000;
/// The same if a leader is waiting for a follower. The markers are due as soon as that returns or leaves the ISR.
const TIMED_OUT_RETRY_MS_MAX: i64 = 50;

/// Markers go out once their decision is durable, or cannot be lost without them. Parked requests resume as soon as the completion is in the log, because
/// whatever they write comes after it.
pub(super) fn after_replay(
    cx: &mut Cx,
    cell: &Arc<TransactionCell>,
    shard: &TransactionShard,
    records: &[TransactionRecord],
) -> Option<Task> {
    let mut decided = Vec::new();
    for record in records {
        let Some(value) = &record.value else { continue };
        let id = Arc::clone(&record.transactional_id);
        match value.txn.state {
            TransactionState::PrepareCommit | TransactionState::PrepareAbort => {
                // Read now: by the time this record is durable, the id may have a later decision that is not.
                decided.extend(shard.markers_owed_by(&id));
            }
            TransactionState::CompleteCommit | TransactionState::CompleteAbort => {
                cell.host.completing.resume(cx, cell, &id);
            }
            TransactionState::Empty | TransactionState::Ongoing => {}
        }
    }
    if decided.is_empty() {
        return None;
    }
    let is_ordered = precedes_all(cell, decided.iter().flat_map(|owed| &owed.partitions));
    let cell = Arc::clone(cell);
    let send_markers = move |cx: &mut Cx| {
        for owed in decided {
            MarkerRound::send(cx, &cell, owed, RETRY_MS_MIN);
        }
    };
    if is_ordered {
        cx.push(send_markers);
        return None;
    }
    Some(Box::new(send_markers))
}

/// Resumes the decided transactions. The end of the loaded log may not be acknowledged yet, and no marker may precede its
/// decision.
pub(super) fn after_load(cx: &mut Cx, cell: &Arc<TransactionCell>) {
    let owed: Vec<_> = cell.read(|shard| shard.markers_owed().collect());
    let sender = Arc::clone(cell);
    cell.replica.wait(cx, cell.replica.log_end_offset(), cell.tenure, move |cx, acknowledged| {
        if acknowledged.is_ok() {
            owed.into_iter().for_each(|owed| MarkerRound::send(cx, &sender, owed, RETRY_MS_MIN));
        }
    });
}

/// One attempt to write all markers that a decided transaction owes.
struct MarkerRound {
    cell: Arc<TransactionCell>,
    transactional_id: TransactionalId,
    /// The offset of the decision, which distinguishes this transaction from later ones of the same id.
    decided_at: Offset,
    coordinator_epoch: CoordinatorEpoch,
    /// The back-off before the next round, if one is needed.
    retry_ms: i64,
}

impl MarkerRound {
    /// Step 1: sends one WriteTxnMarkers to each leader.
    fn send(cx: &mut Cx, cell: &Arc<TransactionCell>, mut owed: MarkersOwed, retry_ms: i64) {
        // After the shard's tenure, the next coordinator owes these markers.
        let Ok(coordinator_epoch) = cell.coordinator_epoch() else { return };
        let TransactionHost { cluster, marker_peers, .. } = &*cell.host;
        let partitions = std::mem::take(&mut owed.partitions).into_iter();
        let mut routed: Vec<_> = partitions.map(|name| (cluster.leader_of(&name), name)).collect();
        routed.sort_by_key(|(leader, _)| *leader);
        let partitions: Vec<_> = routed.iter().map(|(_, name)| name.clone()).collect();
        let (transactional_id, decided_at) = (Arc::clone(&owed.transactional_id), owed.decided_at);
        let round =
            Self { cell: Arc::clone(cell), transactional_id, decided_at, coordinator_epoch, retry_ms };
        let codes = Gather::new(cx, routed.len(), move |cx, codes| round.settle(cx, partitions, codes));
        let transactional_id = Some(Arc::clone(&owed.transactional_id));
        let coordinator_log = Some(cell.replica.name.clone());
        let origin = MarkerOrigin { source: "coordinator", transactional_id, asker: None, coordinator_log };
        let mut slots = 0..0;
        for of_leader in routed.chunk_by(|(a, _), (b, _)| a == b) {
            slots = slots.end..slots.end + of_leader.len();
            let Some((leader, version)) = of_leader[0].0.and_then(|id| Some((id, marker_peers.version(id)?)))
            else {
                slots.clone().for_each(|at| codes.put(cx, at, ErrorCode::UnknownTopicOrPartition));
                continue;
            };
            let request = request(&owed, of_leader.iter().map(|(_, name)| name), coordinator_epoch, version);
            marker_peers.write(cx, leader, &request, &origin, &codes, slots.start);
        }
    }

    /// Step 2: sorts the partitions by what their leaders responded.
    fn settle(mut self, cx: &mut Cx, partitions: Vec<TopicPartition>, codes: Vec<ErrorCode>) {
        let Ok(coordinator_epoch) = self.cell.coordinator_epoch() else { return };
        if codes.iter().all(|code| matches!(code, ErrorCode::None | ErrorCode::RequestTimedOut)) {
            self.retry_ms = self.retry_ms.min(TIMED_OUT_RETRY_MS_MAX);
        }
        let (host, id) = (&self.cell.host, &self.transactional_id);
        let mut by_action: BTreeMap<u8, (MarkerAction, Vec<TopicPartition>)> = BTreeMap::new();
        for (partition, code) in partitions.into_iter().zip(codes) {
            let mut action = host.marker_action(&partition, code);
            if action == MarkerAction::GiveUp && coordinator_epoch != self.coordinator_epoch {
                // The leader may accept the marker in the new epoch.
                action = MarkerAction::Retry;
            }
            // A final rejection is already reported as `marker.rejected`, and a silent follower by the ISR's change.
            if matches!(action, MarkerAction::Retry | MarkerAction::NothingOwed)
                && code != ErrorCode::RequestTimedOut
                && let Some(allowed) = host.marker_failures.allow(cx.now.mono)
            {
                let suppressed = allowed.suppressed;
                tracing::warn!(%partition, transactional_id = %id, %code, suppressed, "a marker was not written");
            }
            by_action.entry(action as u8).or_insert_with(|| (action, Vec::new())).1.push(partition);
        }
        for (action, partitions) in by_action.into_values() {
            let markers =
                Markers { transactional_id: Arc::clone(id), decided_at: self.decided_at, partitions };
            match action {
                MarkerAction::Written => Self::report(cx, &self.cell, MarkerReport::Written(markers)),
                MarkerAction::NothingOwed => Self::report(cx, &self.cell, MarkerReport::Deleted(markers)),
                MarkerAction::GiveUp => Self::report(cx, &self.cell, MarkerReport::GivenUp(markers)),
                MarkerAction::Retry => self.retry(cx, markers),
            }
        }
    }

    /// Step 3: reports to the shard. With the last marker, the shard writes the completion.
    fn report(cx: &mut Cx, cell: &Arc<TransactionCell>, report: MarkerReport) {
        // No client waits for the completion. A crash before it is durable only repeats the markers.
        let unhurried = CoordinatorAppend { is_unhurried: true, ..CoordinatorAppend::default() };
        let reporter = Arc::clone(cell);
        cell.call_with(cx, unhurried, report.clone(), move |cx, reply| match reply {
            Ok(()) => {
                // The transaction completes only by healing or after the next load, so parked requests need not wait for it.
                if let MarkerReport::GivenUp(markers) = &report {
                    reporter.host.completing.resume(cx, &reporter, &markers.transactional_id);
                    reporter.host.watches.given_up(cx, &reporter, markers);
                }
            }
            Err(_) if reporter.coordinator_epoch().is_err() => {}
            Err(error) => {
                if let Some(allowed) = reporter.host.marker_failures.allow(cx.now.mono) {
                    let suppressed = allowed.suppressed;
                    tracing::warn!(code = %error.code(), suppressed, "a transaction could not be completed; trying again");
                }
                reporter.host.completions_retried.fetch_add(1, Ordering::Relaxed);
                cx.after(Lane::Prompt, RETRY_MS_MAX, move |cx| {
                    reporter.host.completions_retried.fetch_sub(1, Ordering::Relaxed);
                    Self::report(cx, &reporter, report);
                });
            }
        });
    }

    /// Schedules another round for whatever the transaction still owes by then.
    fn retry(&self, cx: &Cx, markers: Markers) {
        let (cell, next_retry_ms) = (Arc::clone(&self.cell), (self.retry_ms * 2).min(RETRY_MS_MAX));
        cx.after(Lane::Prompt, self.retry_ms, move |cx| {
            let owed = cell.read(|shard| shard.markers_owed_by(&markers.transactional_id));
            if let Some(owed) = owed.filter(|owed| owed.decided_at == markers.decided_at) {
                Self::send(cx, &cell, owed, next_retry_ms);
            }
        });
    }
}

impl TransactionHost {
    /// What to do about a partition whose marker got `code`. A marker is dropped only if the metadata shows that the partition
    /// was deleted (coordinator traps 34 and 35). As in Kafka, the metadata that has elected this
    /// coordinator is taken to have every partition that its predecessors added.
    pub(super) fn marker_action(&self, name: &TopicPartition, code: ErrorCode) -> MarkerAction {
        let is_deleted = || self.cluster.image().partition(&name.topic, name.partition).is_none();
        if code == ErrorCode::UnknownTopicOrPartition && is_deleted() {
            return MarkerAction::NothingOwed;
        }
        marker_action(code)
    }
}

/// How a coordinator reaches the partition leaders, wherever they run.
///
/// Source: Kafka TransactionMarkerChannelManager.
pub trait MarkerPeers: Send + Sync {
    /// The version of WriteTxnMarkers to use with `leader`; `None` if it cannot be reached.
    fn version(&self, leader: BrokerId) -> Option<i16>;

    /// Sends `request`. The code of each partition goes into `codes`, in the request's order from `first_slot` on, once its
    /// marker is acknowledged or has failed.
    fn write(
        &self,
        cx: &mut Cx,
        leader: BrokerId,
        request: &WriteTxnMarkersRequest,
        origin: &MarkerOrigin,
        codes: &Arc<Gather<ErrorCode>>,
        first_slot: usize,
    );

    /// Whether a commit marker has ever been acknowledged without being written, as by an injected fault. Healing then trusts
    /// only the coordinator's log.
    fn has_lost_markers(&self) -> bool {
        false
    }
}

/// Writes markers to the partitions that this broker leads. On a standalone node there are no others.
pub(crate) struct LocalMarkers {
    node_id: BrokerId,
    /// The versions of WriteTxnMarkers that this broker advertises.
    versions: RangeInclusive<i16>,
    replicas: Arc<Replicas>,
    groups: Arc<GroupCoordinator>,
    written: AtomicU64,
    unfinished: Arc<UnfinishedMarkers>,
    pub(crate) probe: ProbeSlot,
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
        origin: &MarkerOrigin,
        codes: &Arc<Gather<ErrorCode>>,
        first_slot: usize,
    ) {
        let timeout_ms = self.groups.host.cluster.config().request_timeout_ms.into();
        for (slot, (name, marker)) in (first_slot..).zip(marker_appends(request)) {
            let end = self.ending(&name, marker, codes, slot);
            match self.append(cx, &name, marker, origin, None) {
                Err(code) => end(cx, Err(code)),
                Ok((replica, ..)) if self.precedes_completion(&replica, origin) => end(cx, Ok(())),
                Ok((replica, tenure, offset)) => {
                    replica.wait_within(cx, offset.next(), tenure, timeout_ms, end)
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
        Arc::new(Self {
            node_id,
            versions,
            replicas,
            groups,
            written: AtomicU64::new(0),
            unfinished: Arc::default(),
            probe: ProbeSlot::default(),
        })
    }

    /// [`MarkerPeers::write`] for a request of another broker's coordinator, which has more markers waiting. A partition with
    /// a silent follower fails at once, so that it does not hold them back.
    pub(crate) fn write_batch(
        &self,
        cx: &mut Cx,
        request: &WriteTxnMarkersRequest,
        origin: &MarkerOrigin,
        codes: &Arc<Gather<ErrorCode>>,
    ) {
        for (slot, (name, marker)) in marker_appends(request).enumerate() {
            let end = self.ending(&name, marker, codes, slot);
            let first_copy = self.unfinished.find(&name, marker);
            match first_copy.map_or_else(|| self.append(cx, &name, marker, origin, None), Ok) {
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
        let name = origin.coordinator_log.as_ref().filter(|_| replica.has_journal());
        name.and_then(|name| self.replicas.get(name)).is_some_and(|log| replica.precedes(&log))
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

    /// The number of markers appended since startup.
    pub(crate) fn written(&self) -> u64 {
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
fn version_for(spoken: &RangeInclusive<i16>) -> Option<i16> {
    let ours = WriteTxnMarkersRequest::VERSION_MIN..=WriteTxnMarkersRequest::VERSION_MAX;
    ours.rev().find(|version| spoken.contains(version))
}

/// The request for some `partitions` of a transaction. Version 1 has no transaction version, so its leader applies the older
/// epoch rule, which also accepts the bumped epoch of a version 2 marker.
fn request<'a>(
    owed: &MarkersOwed,
    partitions: impl Iterator<Item = &'a TopicPartition>,
    coordinator_epoch: CoordinatorEpoch,
    version: i16,
) -> WriteTxnMarkersRequest {
    let says_version = version >= wire::Markers::TRANSACTION_VERSION_FROM;
    let mut topics: Vec<Topics> = Vec::new();
    for name in partitions {
        if topics.last().is_none_or(|topic| *topic.name != *name.topic) {
            topics.push(Topics { name: name.topic.to_string(), partition_indexes: Vec::new() });
        }
        if let Some(topic) = topics.last_mut() {
            topic.partition_indexes.push(name.partition.0);
        }
    }
    let marker = wire::Markers {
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
    request.markers.iter().flat_map(appends_of)
}

/// [`marker_appends`] for one transaction.
pub(super) fn appends_of(marker: &wire::Markers) -> impl Iterator<Item = (TopicPartition, MarkerAppend)> {
    let append = MarkerAppend {
        producer_id: ProducerId(marker.producer_id),
        producer_epoch: ProducerEpoch(marker.producer_epoch),
        result: TransactionResult::from_committed(marker.transaction_result),
        coordinator_epoch: CoordinatorEpoch(marker.coordinator_epoch),
        transaction_version: Some(marker.transaction_version),
    };
    marker.topics.iter().flat_map(move |topic| {
        let name = TopicName::from(topic.name.as_str());
        topic.partition_indexes.iter().map(move |index| (TopicPartition::new(name.clone(), *index), append))
    })
}

#[cfg(test)]
mod tests;
