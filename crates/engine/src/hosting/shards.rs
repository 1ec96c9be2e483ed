//! The shards of one coordinator: one for each partition of its topic that this broker leads.
//!
//! ```text
//! absent ─ elect (load) ─► loaded ─ activate ─► serving ─ resign ─► absent
//! ```

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, OnceLock, PoisonError, RwLock, RwLockReadGuard, RwLockWriteGuard};

use fencepost_events::{Event, Kind};
use fencepost_types::{ErrorCode, Offset, PartitionIndex, TopicName, TopicPartition, partition_for};

use super::ask::{Ask, AskError, AskResult};
use super::cell::{ShardCell, ShardHost};
use super::load::load_counting;
use crate::kernel::Cx;
use crate::replica::Replica;

/// A coordinator. Any thread may call its shards; only one at a time may elect, activate and resign.
pub struct Shards<H: ShardHost> {
    /// What its shards share.
    pub host: Arc<H>,
    /// The topic that holds their logs.
    pub topic: TopicName,
    partition_count: OnceLock<i32>,
    cells: RwLock<Cells<H>>,
}

struct Cells<H: ShardHost> {
    loaded: BTreeMap<PartitionIndex, Arc<ShardCell<H>>>,
    serving: BTreeMap<PartitionIndex, Arc<ShardCell<H>>>,
    /// Partitions that this broker should lead, but whose logs are damaged.
    failed: BTreeSet<PartitionIndex>,
}

/// How many shards of a coordinator are in each state.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ShardCounts {
    /// Elected and not yet active.
    pub loading: usize,
    /// Active.
    pub serving: usize,
    /// Offline, because their logs are damaged.
    pub failed: usize,
}

impl<H: ShardHost> Shards<H> {
    /// A coordinator over `topic` that has no shard yet.
    pub fn new(topic: &str, host: H) -> Arc<Self> {
        let cells =
            RwLock::new(Cells { loaded: BTreeMap::new(), serving: BTreeMap::new(), failed: BTreeSet::new() });
        Arc::new(Self { host: Arc::new(host), topic: topic.into(), partition_count: OnceLock::new(), cells })
    }

    /// Sets the number of partitions that keys are spread over. As in Kafka, the first value holds until the process ends.
    pub fn set_partition_count(&self, count: i32) {
        if count > 0 {
            self.partition_count.get_or_init(|| count);
        }
    }

    /// Loads the log of `replica`, which has become leader, into `empty`. A shard of the same tenure stays as it is. A log
    /// that cannot be loaded takes its replica offline.
    pub fn elect(&self, cx: &mut Cx, replica: &Arc<Replica>, empty: H::Shard) {
        self.load(cx, replica, empty);
        if replica.is_offline() {
            self.cells_mut().failed.insert(replica.name.partition);
        }
    }

    fn load(&self, cx: &mut Cx, replica: &Arc<Replica>, empty: H::Shard) {
        let (Ok(tenure), index) = (replica.tenure(), replica.name.partition) else { return };
        if self.cell_at(index).is_ok_and(|cell| Arc::ptr_eq(&cell.replica, replica) && cell.tenure == tenure)
        {
            return;
        }
        self.resign(cx, index);
        cx.emit(event(Kind::CoordinatorLoading, replica));
        let (loaded, ms) = cx.timed(|| load_counting::<H>(replica, empty, Offset(0)));
        match loaded {
            Ok((shard, records)) => {
                let event = event(Kind::CoordinatorLoaded, replica).with("records", records).with("ms", ms);
                cx.emit(H::describe_load(&shard, event));
                let cell = ShardCell::new(Arc::clone(&self.host), Arc::clone(replica), tenure, shard);
                self.cells_mut().loaded.insert(index, cell);
            }
            Err(code) => {
                replica
                    .mark_damaged(cx, &format!("the coordinator's state cannot be loaded from it: {code}"));
            }
        }
    }

    /// Lets the elected shards serve. This is a separate step so that sessions and timeouts count from the end of all loads.
    pub fn activate(&self, cx: &mut Cx) {
        let loaded = self.cells().loaded.clone();
        for (index, cell) in loaded {
            cell.activate(cx);
            let mut cells = self.cells_mut();
            cells.loaded.remove(&index);
            cells.serving.insert(index, cell);
        }
    }

    /// Unloads the shard of a partition that this broker no longer leads.
    pub fn resign(&self, cx: &mut Cx, index: PartitionIndex) {
        let mut cells = self.cells_mut();
        cells.failed.remove(&index);
        cells.loaded.remove(&index);
        let serving = cells.serving.remove(&index);
        drop(cells);
        if let Some(cell) = serving {
            cell.resign(cx);
            cx.emit(event(Kind::CoordinatorResigned, &cell.replica));
        }
    }

    /// Unloads every shard that serves.
    pub fn resign_all(&self, cx: &mut Cx) {
        self.all().iter().for_each(|cell| self.resign(cx, cell.replica.name.partition));
    }

    /// Asks the shard of `key`; see [`ShardCell::call`]. `then` also gets the errors of [`Self::cell_for`].
    pub fn call<A: Ask<H>>(
        &self,
        cx: &mut Cx,
        key: &str,
        ask: A,
        then: impl FnOnce(&mut Cx, AskResult<H, A>) + Send + 'static,
    ) {
        match self.cell_for(key) {
            Ok(cell) => cell.call(cx, ask, then),
            Err(code) => then(cx, Err(AskError::Failed(code))),
        }
    }

    /// The partition of `key`, a group or a transactional id. Errors: `COORDINATOR_NOT_AVAILABLE` until the topic exists.
    pub fn partition_for(&self, key: &str) -> Result<TopicPartition, ErrorCode> {
        Ok(TopicPartition { topic: self.topic.clone(), partition: self.index_for(key)? })
    }

    /// The shard of `key`. Errors: those of [`Self::partition_for`] and [`Self::cell_at`].
    pub fn cell_for(&self, key: &str) -> Result<Arc<ShardCell<H>>, ErrorCode> {
        self.cell_at(self.index_for(key)?)
    }

    /// The shard of a partition. Errors: `COORDINATOR_LOAD_IN_PROGRESS` if it is loaded but not yet active, otherwise
    /// `NOT_COORDINATOR`.
    pub fn cell_at(&self, index: PartitionIndex) -> Result<Arc<ShardCell<H>>, ErrorCode> {
        let cells = self.cells();
        match cells.serving.get(&index) {
            Some(cell) => Ok(Arc::clone(cell)),
            None if cells.loaded.contains_key(&index) => Err(ErrorCode::CoordinatorLoadInProgress),
            None => Err(ErrorCode::NotCoordinator),
        }
    }

    /// Every shard that serves, ordered by partition.
    pub fn all(&self) -> Vec<Arc<ShardCell<H>>> {
        self.cells().serving.values().cloned().collect()
    }

    /// How many shards are in each state. Waits for none of them.
    pub fn counts(&self) -> ShardCounts {
        let cells = self.cells();
        ShardCounts { loading: cells.loaded.len(), serving: cells.serving.len(), failed: cells.failed.len() }
    }

    fn index_for(&self, key: &str) -> Result<PartitionIndex, ErrorCode> {
        let count = self.partition_count.get().ok_or(ErrorCode::CoordinatorNotAvailable)?;
        Ok(partition_for(key, *count))
    }

    fn cells(&self) -> RwLockReadGuard<'_, Cells<H>> {
        self.cells.read().unwrap_or_else(PoisonError::into_inner)
    }

    fn cells_mut(&self) -> RwLockWriteGuard<'_, Cells<H>> {
        self.cells.write().unwrap_or_else(PoisonError::into_inner)
    }
}

/// A new broker has a hundred empty shards, which are not worth a line each.
fn event(kind: Kind, replica: &Replica) -> Event {
    Event::new(kind).partition(&replica.name).quiet_if(replica.log_end_offset() == Offset(0))
}
