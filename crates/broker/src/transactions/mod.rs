//! The transaction coordinator's host: one shard for each partition of `__transaction_state` that this broker leads. This
//! file is everything that happens around a shard's decision.
//!
//! ```text
//! refused:  needs a producer id ─► fetch one ─► submit again
//!           transaction is completing ─► park ─────────────────────────────┐
//! replayed: Prepare… durable ─► MarkerRound: send, settle, report ─► Complete… ─► submit again
//! ```
//!
//! Markers are owed by the shard's state, not by the request. After a load, every decided transaction owes all its markers
//! again, so a restart loses none.

pub(crate) mod asks;
mod budget;
mod completing;
pub(crate) mod markers;
mod order;
pub(crate) mod peers;
mod producer_ids;

use std::collections::BTreeMap;
use std::sync::Arc;

use fencepost_engine::{
    CoordinatorAppend, Cx, Gather, Lane, LogLimit, Replicas, ShardCell, ShardHost, ShardLog, Shards,
    Submission, Task,
};
use fencepost_storage::StorageError;
use fencepost_transaction::{
    MarkerAction, Markers, MarkersOwed, Refusal, Request, ShardConfig, TransactionRecord, TransactionShard,
    TransactionState, TransactionalId, append_code, marker_action,
};
use fencepost_types::{ErrorCode, Offset, ProducerEpoch, ProducerId, Sequence, TopicPartition};

use crate::cluster::appliers::{Applier, Change, ChangedConfigs};
use crate::cluster::controller::ControllerClient;
use crate::cluster::view::ClusterView;
use asks::MarkerReport;
use budget::IdBudget;
use completing::Completing;
use markers::MarkerPeers;
use order::RequestOrder;
use producer_ids::ProducerIds;

/// The first back-off after a marker that could not be written. It doubles with each round.
const RETRY_MS_MIN: i64 = 10;
/// The longest back-off between rounds of markers.
const RETRY_MS_MAX: i64 = 1_000;

/// All transaction shards of this broker.
pub(crate) type TransactionCoordinator = Shards<TransactionHost>;
/// One transaction shard with its log.
pub(crate) type TransactionCell = ShardCell<TransactionHost>;

/// What the transaction shards share.
pub(crate) struct TransactionHost {
    pub(crate) producer_ids: Arc<ProducerIds>,
    pub(crate) id_budget: IdBudget,
    cluster: Arc<ClusterView>,
    replicas: Arc<Replicas>,
    marker_peers: Arc<dyn MarkerPeers>,
    completing: Completing,
    order: RequestOrder,
    marker_failures: LogLimit,
}

impl TransactionHost {
    pub(crate) fn new(
        cluster: Arc<ClusterView>,
        replicas: Arc<Replicas>,
        controller: Arc<dyn ControllerClient>,
        marker_peers: Arc<dyn MarkerPeers>,
    ) -> Self {
        Self {
            producer_ids: ProducerIds::new(controller),
            id_budget: IdBudget::default(),
            cluster,
            replicas,
            marker_peers,
            completing: Completing::default(),
            order: RequestOrder::default(),
            marker_failures: LogLimit::default(),
        }
    }

    fn shard_config(&self) -> ShardConfig {
        let config = self.cluster.config();
        ShardConfig {
            transaction_version: self.cluster.image().transaction_version(),
            transaction_max_timeout_ms: config.transaction_max_timeout_ms,
            transactional_id_expiration_ms: i64::from(config.transactional_id_expiration_ms),
            two_phase_commit_enable: config.transaction_two_phase_commit_enable,
            initial_producer_epoch: ProducerEpoch(config.test_initial_producer_epoch),
        }
    }

    /// What to do about a partition whose marker got `code`. A marker is dropped only if the metadata shows that the partition
    /// was deleted (coordinator traps 34 and 35). That is sound because a standalone node's metadata is never behind.
    fn marker_action(&self, name: &TopicPartition, code: ErrorCode) -> MarkerAction {
        let is_deleted = || self.cluster.image().partition(&name.topic, name.partition).is_none();
        if code == ErrorCode::UnknownTopicOrPartition && is_deleted() {
            return MarkerAction::NothingOwed;
        }
        marker_action(code)
    }
}

/// The shard of a transactional id that a request names. Errors: `INVALID_REQUEST` if it is empty; or the shard is not here.
pub(crate) fn cell_for_id(
    coordinator: &TransactionCoordinator,
    transactional_id: &str,
) -> Result<Arc<TransactionCell>, ErrorCode> {
    if transactional_id.is_empty() {
        return Err(ErrorCode::InvalidRequest);
    }
    coordinator.cell_for(transactional_id)
}

impl Applier for TransactionCoordinator {
    fn apply(&self, cx: &mut Cx, change: &Change) -> Result<(), StorageError> {
        change.move_shards(cx, self, &self.host.replicas, || TransactionShard::new(self.host.shard_config()));
        Ok(())
    }

    fn configure(&self, changed: ChangedConfigs) {
        if matches!(changed, ChangedConfigs::Of(delta) if !delta.features) {
            return;
        }
        for cell in self.all() {
            cell.configure(|shard| shard.set_config(self.host.shard_config()));
        }
    }

    fn activate(self: Arc<Self>, cx: &mut Cx) {
        Shards::activate(&self, cx);
    }
}

impl ShardLog for TransactionHost {
    type Shard = TransactionShard;

    // The transaction log's batches carry no sequence (storage-formats §14).
    const BASE_SEQUENCE: Sequence = Sequence::NONE;

    fn append_error(code: ErrorCode) -> ErrorCode {
        append_code(code)
    }
}

impl ShardHost for TransactionHost {
    /// Resumes the decided transactions. The end of the loaded log may not be acknowledged yet, and no marker may precede its
    /// decision.
    fn activated(cell: &Arc<TransactionCell>, cx: &mut Cx) {
        let owed: Vec<_> = cell.read(|shard| {
            cell.host.id_budget.set_count(cell, shard.transactions().len());
            shard.markers_owed().collect()
        });
        let sender = Arc::clone(cell);
        cell.replica.wait(cx, cell.replica.log_end_offset(), cell.tenure, move |cx, acknowledged| {
            if acknowledged.is_ok() {
                owed.into_iter().for_each(|owed| MarkerRound::send(cx, &sender, owed, RETRY_MS_MIN));
            }
        });
    }

    fn resigned(cell: &Arc<TransactionCell>, cx: &mut Cx) {
        cell.host.id_budget.set_count(cell, 0);
        cell.host.completing.resume_all_of(cx, cell);
    }

    /// Markers go out once their decision is durable. Parked requests resume as soon as the completion is in the log, because
    /// whatever they write comes after it.
    fn replayed(
        cell: &Arc<TransactionCell>,
        cx: &mut Cx,
        shard: &TransactionShard,
        records: &[TransactionRecord],
    ) -> Option<Task> {
        cell.host.id_budget.set_count(cell, shard.transactions().len());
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
                    let host = Arc::clone(&cell.host);
                    cx.push(move |cx| host.completing.resume(cx, &id));
                }
                TransactionState::Empty | TransactionState::Ongoing => {}
            }
        }
        if decided.is_empty() {
            return None;
        }
        let cell = Arc::clone(cell);
        let send_markers = move |cx: &mut Cx| {
            for owed in decided {
                MarkerRound::send(cx, &cell, owed, RETRY_MS_MIN);
            }
        };
        Some(Box::new(send_markers))
    }

    fn refused(
        cell: &Arc<TransactionCell>,
        cx: &mut Cx,
        submission: Submission<TransactionShard>,
        refusal: Refusal,
    ) {
        if let Refusal::Completing { transactional_id, is_given_up: false } = &refusal
            && is_of_producer(&submission.request)
        {
            cell.host.completing.park(cx, cell, transactional_id, submission);
        } else if refusal == Refusal::ProducerIdNeeded {
            NeedsProducerId { cell: Arc::clone(cell), submission }.fetch(cx);
        } else {
            submission.refuse(cx, refusal);
        }
    }
}

/// One attempt to write all markers that a decided transaction owes.
struct MarkerRound {
    cell: Arc<TransactionCell>,
    transactional_id: TransactionalId,
    /// The offset of the decision, which distinguishes this transaction from later ones of the same id.
    decided_at: Offset,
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
        let round = Self { cell: Arc::clone(cell), transactional_id, decided_at, retry_ms };
        let codes = Gather::new(cx, routed.len(), move |cx, codes| round.settle(cx, partitions, codes));
        let mut slots = 0..0;
        for of_leader in routed.chunk_by(|(a, _), (b, _)| a == b) {
            slots = slots.end..slots.end + of_leader.len();
            let Some((leader, version)) = of_leader[0].0.and_then(|id| Some((id, marker_peers.version(id)?)))
            else {
                slots.clone().for_each(|at| codes.put(cx, at, ErrorCode::UnknownTopicOrPartition));
                continue;
            };
            let request =
                markers::request(&owed, of_leader.iter().map(|(_, name)| name), coordinator_epoch, version);
            marker_peers.write(cx, leader, &request, &codes, slots.start);
        }
    }

    /// Step 2: sorts the partitions by what their leaders responded.
    fn settle(self, cx: &mut Cx, partitions: Vec<TopicPartition>, codes: Vec<ErrorCode>) {
        let (host, id) = (&self.cell.host, &self.transactional_id);
        let mut by_action: BTreeMap<u8, (MarkerAction, Vec<TopicPartition>)> = BTreeMap::new();
        for (partition, code) in partitions.into_iter().zip(codes) {
            let action = host.marker_action(&partition, code);
            if action != MarkerAction::Written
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
        let unhurried = CoordinatorAppend { guard: None, is_unhurried: true };
        let reporter = Arc::clone(cell);
        cell.call_with(cx, unhurried, report.clone(), move |cx, reply| match reply {
            Ok(()) => {
                // The transaction will not complete before the next load, so parked requests need not wait for it.
                if let MarkerReport::GivenUp(markers) = &report {
                    reporter.host.completing.resume(cx, &markers.transactional_id);
                }
            }
            Err(_) if reporter.coordinator_epoch().is_err() => {}
            Err(error) => {
                tracing::warn!(code = %error.code(), "a transaction could not be completed; trying again");
                cx.after(Lane::Prompt, RETRY_MS_MAX, move |cx| Self::report(cx, &reporter, report));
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

/// A request that the shard can decide only with a fresh producer id.
struct NeedsProducerId {
    cell: Arc<TransactionCell>,
    submission: Submission<TransactionShard>,
}

impl NeedsProducerId {
    /// Step 1: takes a producer id, unless it would be wasted on a transactional id that the budget rejects.
    fn fetch(self, cx: &mut Cx) {
        match self.check_budget() {
            Err(code) => self.submission.fail(cx, code),
            Ok(()) => {
                Arc::clone(&self.cell.host.producer_ids).take(cx, move |cx, fresh| self.resubmit(cx, fresh))
            }
        }
    }

    /// Step 2: submits the request again. The budget may have filled up meanwhile.
    fn resubmit(mut self, cx: &mut Cx, fresh: Result<ProducerId, ErrorCode>) {
        match (self.check_budget().and(fresh), producer_id_slot(&mut self.submission.request)) {
            (Err(code), _) => self.submission.fail(cx, code),
            (Ok(fresh), Some(slot @ None)) => {
                *slot = Some(fresh);
                self.cell.submit(cx, self.submission);
            }
            // One id at most, so that a shard that keeps asking cannot loop.
            (Ok(_), Some(Some(_)) | None) => self.submission.refuse(cx, Refusal::ProducerIdNeeded),
        }
    }

    fn check_budget(&self) -> Result<(), ErrorCode> {
        let Request::InitProducerId(init) = &self.submission.request else { return Ok(()) };
        let host = &self.cell.host;
        host.id_budget.admit(&self.cell, &init.transactional_id, host.cluster.config().transactional_ids_max)
    }
}

/// Whether a request is a step of a producer, which is worth parking until its previous transaction completes.
fn is_of_producer(request: &Request) -> bool {
    match request {
        Request::InitProducerId(_)
        | Request::AddPartitions(_)
        | Request::VerifyPartitions(_)
        | Request::EndTxn(_) => true,
        Request::MarkersWritten(_)
        | Request::PartitionsDeleted(_)
        | Request::MarkersGivenUp(_)
        | Request::Describe { .. }
        | Request::List(_)
        | Request::Tick { .. } => false,
    }
}

/// The field in which a request carries a fresh producer id.
fn producer_id_slot(request: &mut Request) -> Option<&mut Option<ProducerId>> {
    match request {
        Request::InitProducerId(init) => Some(&mut init.fresh_producer_id),
        Request::EndTxn(end) => Some(&mut end.fresh_producer_id),
        Request::Tick { fresh_producer_id } => Some(fresh_producer_id),
        Request::AddPartitions(_)
        | Request::VerifyPartitions(_)
        | Request::MarkersWritten(_)
        | Request::PartitionsDeleted(_)
        | Request::MarkersGivenUp(_)
        | Request::Describe { .. }
        | Request::List(_) => None,
    }
}

#[cfg(test)]
mod tests;
