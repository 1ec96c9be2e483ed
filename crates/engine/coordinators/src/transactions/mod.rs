//! The transaction coordinator's host: one shard for each partition of `__transaction_state` that this broker leads.
//!
//! ```text
//! refused:  needs a producer id ─► fetch one ─► submit again
//!           transaction is completing ─► completing.rs ─► submit again
//! decided:  its events ─► transitions.rs
//! replayed: a decision ─► markers.rs ─► remote/markers.rs ─► local_markers.rs, here or on another broker
//! replied:  a commit ─► visibility.rs ─► the response
//! ```

pub mod admission;
pub mod asks;
pub mod attempt;
mod budget;
mod completing;
pub mod hold;
pub mod late_markers;
pub mod local_markers;
pub mod log_search;
pub mod marker_origin;
pub mod markers;
pub mod order;
pub mod peers;
mod producer_ids;
pub mod refused_batches;
pub mod refused_writes;
pub mod remote;
pub mod reused_sequences;
mod stripes;
mod transitions;
mod unfinished_markers;
mod visibility;
pub(crate) mod witness;

use std::sync::atomic::AtomicUsize;
use std::sync::{Arc, OnceLock, Weak};

use fencepost_cluster::appliers::{Change, ChangedConfigs, ShardApplier};
use fencepost_cluster::peers::ControllerLink;
use fencepost_cluster::view::ClusterView;
use fencepost_config::{BrokerConfig, InternalTopic, MemoryLimits, transaction_state_topic};
use fencepost_events::{Asker, Event};
use fencepost_runtime::{
    Cx, Kernel, Lane, Outage, Replicas, ShardCell, ShardHost, ShardLog, Shards, Submission, Task,
};
use fencepost_shard::ordering::Purpose;
use fencepost_shard::{Decision, Shard};
use fencepost_storage::WritePriority;
use fencepost_transaction::{
    Refusal, Reply, Request, ShardConfig, Soft, TransactionRecord, TransactionShard, TransactionState,
    TransactionalId, TxnMetadata, append_code,
};
use fencepost_types::{ErrorCode, Nanos, Offset, ProducerEpoch, ProducerId, Sequence, TopicPartition};

use crate::host::CoordinatorHost;
use crate::memory_budget::MemoryBudget;
use crate::probe::ProbeSlot;
use budget::IdBudget;
use completing::Completing;
use log_search::LogSearches;
use order::RequestOrder;
use producer_ids::ProducerIds;
use refused_writes::RefusedWrites;
use remote::markers::Leaders;
use visibility::Visibility;
use witness::Watches;

/// The pause before [`tick`] tries again.
const TICK_RETRY_MS: i64 = 500;

/// All transaction shards of this broker.
pub type TransactionCoordinator = Shards<TransactionHost>;
/// One transaction shard with its log.
pub type TransactionCell = ShardCell<TransactionHost>;

/// What the transaction shards share.
pub struct TransactionHost {
    pub producer_ids: Arc<ProducerIds>,
    pub id_budget: IdBudget,
    pub memory: MemoryBudget,
    pub(crate) watches: Watches,
    pub refused_writes: RefusedWrites,
    pub visibility: Arc<Visibility>,
    pub probe: ProbeSlot,
    /// Completions whose append has failed and waits for its retry.
    pub completions_retried: AtomicUsize,
    searches: LogSearches,
    cluster: Arc<ClusterView>,
    replicas: Arc<Replicas>,
    leaders: Leaders,
    completing: Completing,
    order: RequestOrder,
    marker_failures: Outage,
    /// For changes of settings, which come without a [`Cx`]. Set when the first shard is activated.
    kernel: OnceLock<Weak<Kernel>>,
}

impl TransactionHost {
    pub fn new(
        cluster: Arc<ClusterView>,
        replicas: Arc<Replicas>,
        link: Arc<dyn ControllerLink>,
        leaders: Leaders,
    ) -> Self {
        Self {
            producer_ids: ProducerIds::new(Arc::clone(&cluster), link),
            id_budget: IdBudget::default(),
            memory: MemoryBudget::new(MemoryLimits::TRANSACTIONAL_IDS_KEY),
            watches: Watches::default(),
            refused_writes: RefusedWrites::default(),
            visibility: leaders.visibility(),
            probe: ProbeSlot::default(),
            completions_retried: AtomicUsize::new(0),
            searches: LogSearches::default(),
            cluster,
            replicas,
            leaders,
            completing: Completing::default(),
            order: RequestOrder::default(),
            marker_failures: Outage::default(),
            kernel: OnceLock::new(),
        }
    }

    fn configure(&self, shard: &mut TransactionShard) {
        shard.set_config(self.shard_config());
        shard.set_confirms_prepared_commits(self.cluster.commit_config().visibility_timeout_ms > 0);
        shard.set_never_expiring(self.cluster.remedies().never_expire.as_slice());
    }

    /// Configures a shard that serves. If that moves its deadline, a tick sets its alarm again.
    fn reconfigure(&self, cell: &Arc<TransactionCell>) {
        let mut has_moved = false;
        cell.configure(|shard| {
            let before = shard.next_deadline();
            self.configure(shard);
            has_moved = shard.next_deadline() != before;
        });
        if has_moved && let Some(kernel) = self.kernel.get().and_then(Weak::upgrade) {
            let cell = Arc::clone(cell);
            kernel.at(Lane::Prompt, Nanos(0), move |cx| tick(cx, &cell));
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
}

/// Has a shard act on a deadline that no request has set. A tick that fails sets no alarm, so it is repeated.
pub(crate) fn tick(cx: &mut Cx, cell: &Arc<TransactionCell>) {
    let again = Arc::clone(cell);
    cell.call(cx, asks::Tick, move |cx, ticked| {
        if ticked.is_err() && again.coordinator_epoch().is_ok() {
            cx.after(Lane::Prompt, TICK_RETRY_MS, move |cx| tick(cx, &again));
        }
    });
}

/// Whether the log of `cell` [precedes](fencepost_runtime::Replica::precedes) each of `partitions`.
fn precedes_all<'a>(
    cell: &TransactionCell,
    partitions: impl IntoIterator<Item = &'a TopicPartition>,
) -> bool {
    let follows = |name| cell.host.replicas.get(name).is_some_and(|replica| cell.replica.precedes(&replica));
    cell.replica.has_journal() && partitions.into_iter().all(follows)
}

/// The shard of a transactional id that a request names. Errors: `INVALID_REQUEST` if it is empty; or the shard is not here.
pub fn cell_for_id(
    coordinator: &TransactionCoordinator,
    transactional_id: &str,
) -> Result<Arc<TransactionCell>, ErrorCode> {
    if transactional_id.is_empty() {
        return Err(ErrorCode::InvalidRequest);
    }
    coordinator.cell_for(transactional_id)
}

impl ShardApplier for TransactionHost {
    fn apply(shards: &TransactionCoordinator, cx: &mut Cx, change: &Change) {
        change.move_shards(cx, shards, &shards.host.replicas, || shards.host.empty_shard());
        for topic in &change.delta.topics_deleted {
            shards.host.refused_writes.forget_topic(&topic.name);
        }
    }

    fn configure(shards: &TransactionCoordinator, changed: ChangedConfigs) {
        if matches!(changed, ChangedConfigs::Of(delta) if !delta.features) {
            return;
        }
        for cell in shards.all() {
            shards.host.reconfigure(&cell);
        }
    }
}

impl CoordinatorHost for TransactionHost {
    type Replayable = Vec<(TransactionalId, TxnMetadata)>;

    fn internal_topic(config: &BrokerConfig) -> Option<InternalTopic> {
        Some(transaction_state_topic(config))
    }

    fn empty_shard(&self) -> TransactionShard {
        let mut shard = TransactionShard::new(ShardConfig::default());
        self.configure(&mut shard);
        shard
    }

    fn replayable(shard: &TransactionShard) -> Self::Replayable {
        shard.as_loaded().map(|(id, txn)| (id.clone(), txn)).collect()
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
    fn priority(record: &TransactionRecord) -> WritePriority {
        let ends = record.value.as_ref().is_some_and(|value| match value.txn.state {
            TransactionState::Empty | TransactionState::Ongoing => false,
            // A client can abort an empty transaction as often as it likes.
            TransactionState::PrepareCommit | TransactionState::PrepareAbort => {
                !value.txn.partitions.is_empty()
            }
            TransactionState::CompleteCommit | TransactionState::CompleteAbort => true,
        });
        if ends { WritePriority::TxnEnd } else { WritePriority::Routine }
    }

    fn is_enabled(&self) -> bool {
        self.cluster.coordinates()
    }

    fn may_fail_over(&self) -> bool {
        !self.cluster.is_standalone()
    }

    /// The transaction's own timeout (cluster §18.5), but no longer than a client waits for a response.
    fn commit_timeout_ms(&self, shard: &TransactionShard, request: &Request) -> i64 {
        let txn = producer_of(request).filter(|_| self.may_fail_over()).and_then(|id| shard.get(id));
        txn.map_or(i32::MAX, |txn| txn.timeout_ms).min(self.cluster.config().request_timeout_ms).into()
    }

    /// Transactional ids are independent of each other.
    fn depends_on(shard: &TransactionShard, request: &Request) -> Option<Offset> {
        let offset = shard.offset_of(producer_of(request)?);
        // A new id must join the queue for producer ids at once. If it waited, its own retry could overtake it, and be
        // fenced by it afterwards.
        offset.or(matches!(request, Request::InitProducerId(_)).then_some(Offset::NONE))
    }

    fn is_final(answer: Result<&Reply, &Refusal>) -> bool {
        match answer {
            Err(refusal) => !matches!(refusal, Refusal::Completing { .. } | Refusal::ProducerIdNeeded),
            // Below version 2, a transaction that only a successor knows looks like the last one, and its requests like retries.
            // A batch that is verified for a transaction which a successor has ended would hang.
            Ok(reply) => {
                matches!(reply, Reply::Ended { .. } | Reply::PartitionsAdded | Reply::PartitionsVerified(_))
            }
        }
    }

    fn precedes_appends(cell: &TransactionCell, request: &Request) -> bool {
        matches!(request, Request::AddPartitions(add) if precedes_all(cell, &add.partitions))
    }

    fn describe_load(shard: &TransactionShard, event: Event) -> Event {
        let states = || shard.transactions().map(|(_, txn)| txn.state);
        event
            .with("open_transactions", states().filter(|state| *state == TransactionState::Ongoing).count())
            .with("completions_resumed", states().filter_map(TransactionState::completing).count())
    }

    fn activated(cell: &Arc<TransactionCell>, cx: &mut Cx) {
        cell.host.kernel.get_or_init(|| Arc::downgrade(cx.kernel));
        cell.host.memory.grant(cell.read(TransactionShard::kept_bytes));
        cell.read(|shard| cell.host.id_budget.set_count(cell, shard.transactions().len()));
        markers::after_load(cx, cell);
        // The settings may have changed during the load. Once this task runs, the applier finds the shard itself.
        let cell = Arc::clone(cell);
        cx.push(move |_| cell.host.reconfigure(&cell));
    }

    fn resigned(cell: &Arc<TransactionCell>, cx: &mut Cx) {
        cell.host.id_budget.set_count(cell, 0);
        cell.host.refused_writes.resign(cell.replica.name.partition);
        cell.host.completing.resume_all_of(cx, cell);
        cell.host.visibility.resigned(cx, cell);
    }

    /// A new id was checked before it took a producer id. No other step adds memory, so a transaction can always end.
    fn admit(
        &self,
        cx: &Cx,
        shard: &TransactionShard,
        request: &Request,
        decision: &Decision<TransactionRecord, Soft, Reply>,
    ) -> Result<(), ErrorCode> {
        match (request, decision.records.first()) {
            (Request::AddPartitions(_), Some(record)) => self.admit_partitions(cx, shard, record),
            _ => Ok(()),
        }
    }

    fn kept_bytes(shard: &TransactionShard) -> usize {
        shard.kept_bytes()
    }

    fn resized(&self, before_bytes: usize, after_bytes: usize) {
        self.memory.resize(before_bytes, after_bytes);
    }

    fn decided(
        cell: &TransactionCell,
        cx: &Cx,
        shard: &TransactionShard,
        request: &Request,
        asker: Option<&Asker>,
        records: &[TransactionRecord],
    ) {
        transitions::report(cx, cell, shard, request, asker, records);
    }

    fn replayed(
        cell: &Arc<TransactionCell>,
        cx: &mut Cx,
        shard: &TransactionShard,
        records: &[TransactionRecord],
    ) -> Option<Task> {
        cell.host.id_budget.set_count(cell, shard.transactions().len());
        cell.host.watches.replayed(cx, cell, records);
        markers::after_replay(cx, cell, shard, records)
    }

    fn refused_for(
        cell: &Arc<TransactionCell>,
        cx: &mut Cx,
        purpose: Purpose,
        submission: Submission<TransactionShard>,
        refusal: Refusal,
    ) {
        if let Refusal::Completing { transactional_id, is_given_up: false } = &refusal
            && producer_of(&submission.request).is_some()
        {
            cell.host.completing.park(cx, cell, transactional_id, purpose, submission);
        } else if refusal == Refusal::ProducerIdNeeded {
            NeedsProducerId { cell: Arc::clone(cell), purpose, submission }.fetch(cx);
        } else {
            submission.refuse(cx, refusal);
        }
    }
}

/// A request that the shard can decide only with a fresh producer id.
struct NeedsProducerId {
    cell: Arc<TransactionCell>,
    purpose: Purpose,
    submission: Submission<TransactionShard>,
}

impl NeedsProducerId {
    /// Step 1: takes a producer id, unless it would be wasted on a transactional id that the budget rejects.
    fn fetch(self, cx: &mut Cx) {
        match self.check_budget(cx) {
            Err(code) => self.submission.fail(cx, code),
            Ok(()) => {
                Arc::clone(&self.cell.host.producer_ids).take(cx, move |cx, fresh| self.resubmit(cx, fresh))
            }
        }
    }

    /// Step 2: submits the request again. The budget may have filled up meanwhile.
    fn resubmit(mut self, cx: &mut Cx, fresh: Result<ProducerId, ErrorCode>) {
        match (self.check_budget(cx).and(fresh), producer_id_slot(&mut self.submission.request)) {
            (Err(code), _) => self.submission.fail(cx, code),
            (Ok(fresh), Some(slot @ None)) => {
                *slot = Some(fresh);
                self.cell.submit_for(cx, self.purpose, self.submission);
            }
            // One id at most, so that a shard that keeps asking cannot loop.
            (Ok(_), Some(Some(_)) | None) => self.submission.refuse(cx, Refusal::ProducerIdNeeded),
        }
    }

    fn check_budget(&self, cx: &Cx) -> Result<(), ErrorCode> {
        let Request::InitProducerId(init) = &self.submission.request else { return Ok(()) };
        let host = &self.cell.host;
        host.admit_id(cx, &self.cell, &init.transactional_id)?;
        host.id_budget.admit(&self.cell, &init.transactional_id, host.cluster.config().transactional_ids_max)
    }
}

/// The transactional id, if a request is a step of a producer. Only those are parked while a transaction completes.
fn producer_of(request: &Request) -> Option<&str> {
    match request {
        Request::InitProducerId(init) => Some(&init.transactional_id),
        Request::AddPartitions(add) => Some(&add.transactional_id),
        Request::VerifyPartitions(verify) => Some(&verify.transactional_id),
        Request::EndTxn(end) => Some(&end.transactional_id),
        Request::MarkersWritten(_)
        | Request::PartitionsDeleted(_)
        | Request::MarkersGivenUp(_)
        | Request::Describe { .. }
        | Request::List(_)
        | Request::FenceIdle(_)
        | Request::Tick { .. } => None,
    }
}

/// The field in which a request carries a fresh producer id.
fn producer_id_slot(request: &mut Request) -> Option<&mut Option<ProducerId>> {
    match request {
        Request::InitProducerId(init) => Some(&mut init.fresh_producer_id),
        Request::EndTxn(end) => Some(&mut end.fresh_producer_id),
        Request::FenceIdle(fence) => Some(&mut fence.fresh_producer_id),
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
