//! The share coordinator's host: one shard for each partition of `__share_group_state` that this broker leads.
//!
//! Source: Kafka ShareCoordinatorService.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use fencepost_cluster::appliers::{Change, ShardApplier};
use fencepost_cluster::view::ClusterView;
use fencepost_config::{BrokerConfig, InternalTopic, MemoryLimits, ShareConfig};
use fencepost_runtime::{
    Ask, AskError, Cx, Lane, LogStarts, Replicas, ShardCell, ShardHost, ShardLog, Shards, Submission,
};
use fencepost_shard::Decision;
use fencepost_shard::ordering::Purpose;
use fencepost_share::SharePartitionKey;
use fencepost_share::coordinator::{
    Operation, Refusal, Reply, Request, ShareRecord, ShareShard, Snapshot, Sweep,
};
use fencepost_storage::WritePriority;
use fencepost_types::{ErrorCode, Sequence, Uuid};

use crate::host::{CoordinatorHost, append_error};
use crate::memory_budget::{Claim, MemoryBudget};

/// A key with a longer group id is refused first when memory runs short.
const USUAL_GROUP_ID_BYTES_MAX: usize = 1024;

/// All share shards of this broker.
pub type ShareCoordinator = Shards<ShareStateHost>;
type Cell = ShardCell<ShareStateHost>;

/// What the shards have in common.
pub struct ShareStateHost {
    pub(super) cluster: Arc<ClusterView>,
    /// As at startup. None of the coordinator's keys is dynamic.
    pub(super) config: ShareConfig,
    pub memory: MemoryBudget,
    replicas: Arc<Replicas>,
    log_starts: Arc<LogStarts>,
    has_chores: AtomicBool,
    /// How many deletions its shards have been asked for.
    pub(super) deletions: AtomicU64,
}

/// Has the shard of `key` carry out `operation`. `then` also gets the errors of [`Shards::cell_for`], and may run at once.
pub fn submit(
    coordinator: &ShareCoordinator,
    cx: &mut Cx,
    purpose: Purpose,
    key: SharePartitionKey,
    operation: Operation,
    then: impl FnOnce(&mut Cx, Result<Reply, AskError<Refusal>>) + Send + 'static,
) {
    let cell = coordinator.cell_for(&key.to_string());
    let submission =
        Submission::new::<ShareStateHost, _>(Request::Partition { key, operation, exists: false }, then);
    match cell {
        Ok(cell) => cell.submit_for(cx, purpose, submission),
        Err(code) => submission.fail(cx, code),
    }
}

impl ShareStateHost {
    pub fn new(cluster: Arc<ClusterView>, replicas: Arc<Replicas>, log_starts: Arc<LogStarts>) -> Self {
        let config = ShareConfig::resolve(cluster.config_view(&cluster.statics(), &cluster.image()));
        let memory = MemoryBudget::new(MemoryLimits::SHARE_STATE_KEY);
        Self {
            cluster,
            config,
            memory,
            replicas,
            log_starts,
            has_chores: AtomicBool::new(false),
            deletions: AtomicU64::new(0),
        }
    }

    /// Whether this broker's metadata has the data partition of `key`.
    pub(super) fn knows(&self, key: &SharePartitionKey) -> bool {
        let image = self.cluster.borrow_image();
        image.topic(key.topic_id).is_some_and(|topic| topic.partitions.contains_key(&key.partition))
    }
}

/// Requests and replies stay enums here, because they may also travel to another broker.
impl Ask<ShareStateHost> for Request {
    type Reply = Reply;

    fn into_request(self) -> Self {
        self
    }

    fn from_reply(reply: Reply) -> Option<Reply> {
        Some(reply)
    }
}

impl CoordinatorHost for ShareStateHost {
    type Replayable = Vec<(SharePartitionKey, Snapshot)>;

    fn internal_topic(_: &BrokerConfig) -> Option<InternalTopic> {
        None
    }

    fn empty_shard(&self) -> ShareShard {
        ShareShard::new(self.config.updates_per_snapshot.max(0) as usize)
    }

    fn replayable(shard: &ShareShard) -> Self::Replayable {
        shard.states().map(|(key, state)| (key.clone(), state.clone())).collect()
    }
}

impl ShardLog for ShareStateHost {
    type Shard = ShareShard;

    const BASE_SEQUENCE: Sequence = Sequence(0);

    fn append_error(code: ErrorCode) -> ErrorCode {
        append_error(code)
    }
}

impl ShardHost for ShareStateHost {
    /// Acknowledgements rank with offset commits. Snapshots and tombstones let the log be cut.
    fn priority(record: &ShareRecord) -> WritePriority {
        if matches!(record, ShareRecord::Update(..)) { WritePriority::Routine } else { WritePriority::Upkeep }
    }

    fn is_enabled(&self) -> bool {
        self.cluster.coordinates()
    }

    fn may_fail_over(&self) -> bool {
        !self.cluster.is_standalone()
    }

    fn commit_timeout_ms(&self, _: &ShareShard, _: &Request) -> i64 {
        self.config.write_timeout_ms.into()
    }

    /// A leader that loaded a deposed coordinator's state would deliver accepted records again.
    fn is_final(answer: Result<&Reply, &Refusal>) -> bool {
        !matches!(answer, Ok(Reply::Summary(_) | Reply::RedundantEnd(_)) | Err(Refusal::UnknownPartition))
    }

    fn refresh(&self, request: &mut Request) {
        if let Request::Partition { key, exists, operation } = request {
            *exists = self.knows(key);
            if *operation == Operation::Delete {
                self.deletions.fetch_add(1, Ordering::SeqCst);
            }
        }
    }

    /// Only new keys are refused. A write is what lets a key's state shrink again.
    fn admit(
        &self,
        cx: &Cx,
        shard: &ShareShard,
        request: &Request,
        _: &Decision<ShareRecord, !, Reply>,
    ) -> Result<(), ErrorCode> {
        let Request::Partition { key, operation: Operation::Initialize(..), .. } = request else {
            return Ok(());
        };
        let claim = if key.group_id.len() > USUAL_GROUP_ID_BYTES_MAX { Claim::LargeNew } else { Claim::New };
        let setting = self.cluster.memory_limits().share_state_bytes;
        let fits = self.memory.admits(cx, setting, claim, &key.group_id, 0..shard.growth_bytes(key));
        fits.then_some(()).ok_or(ErrorCode::PolicyViolation)
    }

    fn kept_bytes(shard: &ShareShard) -> usize {
        shard.kept_bytes()
    }

    fn resized(&self, before_bytes: usize, after_bytes: usize) {
        self.memory.resize(before_bytes, after_bytes);
    }
}

impl ShardApplier for ShareStateHost {
    fn apply(shards: &ShareCoordinator, cx: &mut Cx, change: &Change) {
        change.move_shards(cx, shards, &shards.host.replicas, || shards.host.empty_shard());
        if !change.delta.topics_deleted.is_empty() {
            shards.all().into_iter().for_each(|cell| cx.push(move |cx| forget_deleted_topics(cx, cell)));
        }
    }

    /// The chores begin with the topic, so a broker without share groups has none.
    fn start_chores(shards: &Arc<ShareCoordinator>, cx: &mut Cx) {
        let has_topic = shards.host.cluster.borrow_image().topic_by_name(&shards.topic).is_some();
        if has_topic && !shards.host.has_chores.swap(true, Ordering::Relaxed) {
            in_each_shard(cx, shards, shards.host.config.cold_snapshot_interval_ms, renew_snapshots);
            in_each_shard(cx, shards, shards.host.config.state_topic_prune_interval_ms, prune);
        }
    }
}

fn in_each_shard(
    cx: &Cx,
    coordinator: &Arc<ShareCoordinator>,
    interval_ms: i32,
    chore: fn(&mut Cx, Arc<Cell>),
) {
    let coordinator = Arc::downgrade(coordinator);
    cx.every(interval_ms.into(), move |cx| {
        coordinator.upgrade().iter().flat_map(|it| it.all()).for_each(|cell| chore(cx, cell));
    });
}

fn renew_snapshots(cx: &mut Cx, cell: Arc<Cell>) {
    // A crash or a failover may have come between the deletion of a topic and its tombstones.
    forget_deleted_topics(cx, Arc::clone(&cell));
    let age_ms = cell.host.config.cold_snapshot_interval_ms.into();
    run_sweep(cx, cell, Sweep::ColdSnapshots(age_ms), None);
}

fn forget_deleted_topics(cx: &mut Cx, cell: Arc<Cell>) {
    let mut ids: BTreeSet<Uuid> = cell.read(|shard| shard.states().map(|(key, _)| key.topic_id).collect());
    // An image from before the read could lack a new topic.
    let image = cell.host.cluster.image();
    let limit = cell.host.cluster.deletions.limit();
    ids.retain(|id| {
        image.topic(*id).is_none() && limit.as_ref().is_none_or(|deleted| deleted.contains_key(id))
    });
    if !ids.is_empty() {
        run_sweep(cx, cell, Sweep::DeletedTopics(ids), None);
    }
}

/// What fails is left to the next interval.
fn run_sweep(cx: &mut Cx, cell: Arc<Cell>, sweep: Sweep, from: Option<SharePartitionKey>) {
    Arc::clone(&cell).call(cx, Request::Sweep { sweep: sweep.clone(), from }, move |cx, reply| {
        if let Ok(Reply::More(next)) = reply {
            cx.after(Lane::Chores, 0, move |cx| run_sweep(cx, cell, sweep, Some(next)));
        }
    });
}

/// Moves the log's start over the redundant records. The reply waits until the snapshots that replace them are acknowledged.
/// They must also be on disk, or a power loss under `page-cache` could take a key's only snapshot.
fn prune(cx: &mut Cx, cell: Arc<Cell>) {
    Arc::clone(&cell).call(cx, Request::RedundantEnd, move |cx, reply| {
        let Ok(Reply::RedundantEnd(end)) = reply else { return };
        cx.after(Lane::Chores, 0, move |cx| {
            let replica = &cell.replica;
            let moves =
                replica.with(|state| state.tenure() == Ok(cell.tenure) && state.log.log_start_offset() < end);
            if moves == Ok(true) && replica.sync_acknowledged(cx).is_ok() {
                cell.host.log_starts.advance(cx, vec![(Arc::clone(replica), end)], |_, _| ());
            }
        });
    });
}
