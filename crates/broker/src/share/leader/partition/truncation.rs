//! Cuts a stored state back to a log that has lost acknowledged records, as in an unclean election. The group would otherwise skip
//! the new records at their offsets.
//!
//! The first load in a tenure finds only what earlier leaders have stored, so it can name no record that this tenure has appended.
//! The stored leader epoch proves nothing: a Java leader keeps that of its load while the partition's rises.

use std::collections::{BTreeMap, BTreeSet};
use std::hash::{DefaultHasher, Hash, Hasher};
use std::sync::{Arc, Weak};

use fencepost_engine::{Cx, Replica, Tenure};
use fencepost_share::{StateWrite, StoredState, TopicIdPartition};
use fencepost_types::{ErrorCode, LeaderEpoch};

use super::HostedPartition;

/// The most groups that are remembered for a tenure. The states of any others are taken as they are.
const GROUPS_MAX: usize = 4_096;

/// Which groups have loaded each partition in its current tenure.
#[derive(Default)]
pub(crate) struct Loads(BTreeMap<TopicIdPartition, TenureLoads>);

struct TenureLoads {
    replica: Weak<Replica>,
    tenure: Tenure,
    group_hashes: BTreeSet<u64>,
}

impl TenureLoads {
    fn lasts(&self) -> bool {
        self.replica.upgrade().is_some_and(|replica| replica.tenure() == Ok(self.tenure))
    }
}

impl Loads {
    pub(crate) fn forget_ended_tenures(&mut self) {
        self.0.retain(|_, loads| loads.lasts());
    }
}

impl HostedPartition {
    /// What must replace `stored` before it is loaded. `None` counts as the load.
    pub(super) fn truncated(&self, stored: &StoredState) -> Option<StoredState> {
        let Loads(all) = &mut *self.leader.loads.lock();
        let (tenure, end) = self.replica.with(|state| (state.tenure(), state.tenure_start())).ok()?;
        if tenure != Ok(self.tenure) {
            return None;
        }
        let id = (self.key.topic_id, self.key.partition);
        let is_own =
            |it: &TenureLoads| it.tenure == self.tenure && it.replica.as_ptr() == Arc::as_ptr(&self.replica);
        let group_hashes = all.remove(&id).filter(is_own).map(|it| it.group_hashes).unwrap_or_default();
        let loads = TenureLoads { replica: Arc::downgrade(&self.replica), tenure: self.tenure, group_hashes };
        let groups = &mut all.entry(id).or_insert(loads).group_hashes;
        let mut hasher = DefaultHasher::new();
        self.key.group_id.hash(&mut hasher);
        if groups.len() == GROUPS_MAX || groups.contains(&hasher.finish()) {
            return None;
        }
        let has_predecessor = self.leader_epoch > LeaderEpoch(0);
        let kept = stored.truncated(end).filter(|_| has_predecessor);
        if kept.is_none() {
            groups.insert(hasher.finish());
        }
        kept
    }

    /// Only an initialization takes stored offsets back. If the write after it fails, the records of its batches come again.
    pub(super) fn replace_state(
        self: Arc<Self>,
        cx: &mut Cx,
        kept: StoredState,
        then: impl FnOnce(&mut Cx, Result<(), ErrorCode>) + Send + 'static,
    ) {
        self.warn(cx, "a share partition is set back", &"its log has lost records that were delivered");
        let count = i32::try_from(kept.complete_count()).unwrap_or(i32::MAX);
        let StoredState { state_epoch, start_offset, batches, .. } = kept;
        let write = StateWrite::new(state_epoch, self.leader_epoch, start_offset, count, batches);
        let (persister, owner) =
            (Arc::clone(&self.leader.persister), (Arc::clone(&self.replica), self.tenure));
        persister.initialize(cx, owner, self.key.clone(), state_epoch, start_offset, move |cx, result| {
            match result {
                Ok(()) => self.leader.persister.write(cx, self.key.clone(), write, None, then),
                Err(code) => then(cx, Err(code)),
            }
        });
    }
}
