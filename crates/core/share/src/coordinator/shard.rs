//! The state machine of one partition of `__share_group_state`.

use alloc::collections::BTreeMap;

use fencepost_shard::{Decision, LogPosition, Shard, Token};
use fencepost_types::{Deadline, Now, Offset};

use super::operations::Target;
use super::record::{ShareRecord, Snapshot};
use super::request::{Refusal, Reply, Request};
use super::state::KeyState;
use crate::key::SharePartitionKey;
use crate::merge::is_ascending;
use crate::stored::{StateBatch, StateSummary, StoredState};

/// The memory of a key without its group id and its batches, in a tree whose nodes are half full.
const KEY_BYTES: usize = 2 * size_of::<(SharePartitionKey, KeyState)>() + 32;

/// The durable states of the share partitions of one log.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct ShareShard {
    pub(super) keys: BTreeMap<SharePartitionKey, KeyState>,
    /// The offset after the last record.
    pub(super) end_offset: Offset,
    updates_per_snapshot: usize,
    kept_bytes: usize,
}

impl ShareShard {
    /// A shard that has replayed nothing.
    pub fn new(updates_per_snapshot: usize) -> Self {
        Self { keys: BTreeMap::new(), end_offset: Offset(0), updates_per_snapshot, kept_bytes: 0 }
    }

    /// The state of each key, in order.
    pub fn states(&self) -> impl Iterator<Item = (&SharePartitionKey, &Snapshot)> {
        self.keys.iter().map(|(key, state)| (key, &state.current))
    }

    /// The summary of each key, in order.
    pub fn summaries(&self) -> impl Iterator<Item = (&SharePartitionKey, StateSummary)> {
        self.states().map(|(key, state)| (key, state.summary))
    }

    /// The same, each with a copy of what a leader would load.
    pub fn stored_states(&self) -> impl Iterator<Item = (&SharePartitionKey, StateSummary, StoredState)> {
        self.states().map(|(key, Snapshot { summary, batches, .. })| {
            (key, *summary, StoredState::new(summary.state_epoch, summary.start_offset, batches.clone()))
        })
    }

    /// About how much memory it takes.
    pub fn kept_bytes(&self) -> usize {
        self.kept_bytes
    }

    /// What the initialization of `key` would add to [`Self::kept_bytes`].
    pub fn growth_bytes(&self, key: &SharePartitionKey) -> usize {
        if self.keys.contains_key(key) { 0 } else { KEY_BYTES + key.group_id.len() }
    }

    fn change(&mut self, offset: Offset, key: &SharePartitionKey, change: impl FnOnce(&mut KeyState)) {
        self.kept_bytes += self.growth_bytes(key);
        let state = self.keys.entry(key.clone()).or_insert_with(|| KeyState::new(offset));
        self.kept_bytes -= bytes_of(key, state);
        change(state);
        self.kept_bytes += bytes_of(key, state);
    }
}

impl Shard for ShareShard {
    type Request = Request;
    type Record = ShareRecord;
    type Soft = !;
    type Reply = Reply;
    type Refusal = Refusal;

    fn decide(
        &self,
        now: Now,
        token: Token,
        request: &Request,
    ) -> Result<Decision<ShareRecord, !, Reply>, Refusal> {
        match request {
            Request::Partition { key, operation, exists } => {
                let target = Target {
                    key,
                    state: self.keys.get(key),
                    now: now.wall,
                    updates_per_snapshot: self.updates_per_snapshot,
                };
                let (record, reply) = target.decide(operation, *exists)?;
                Ok(Decision::write(record.into_iter().collect(), token, reply))
            }
            Request::Sweep { sweep, from } => {
                let (records, reply) = self.sweep(now.wall, sweep, from.as_ref());
                Ok(Decision::write(records, token, reply))
            }
            Request::RedundantEnd => Ok(Decision::answer(token, Reply::RedundantEnd(self.redundant_end()))),
        }
    }

    fn replay(&mut self, LogPosition { offset, .. }: LogPosition, record: &ShareRecord) {
        self.end_offset = offset.next();
        match record {
            ShareRecord::Snapshot(key, it) => {
                self.change(offset, key, |state| state.replay_snapshot(offset, it))
            }
            ShareRecord::Update(key, it) => self.change(offset, key, |state| state.replay_update(it)),
            ShareRecord::Tombstone(key) => {
                self.kept_bytes -= self.keys.remove(key).map_or(0, |state| bytes_of(key, &state));
            }
        }
    }

    fn absorb(&mut self, _: Now, soft: !) {
        match soft {}
    }

    /// Nothing expires. The host sweeps and prunes all of its shards together.
    fn next_deadline(&self) -> Option<Deadline> {
        None
    }

    fn tick() -> Request {
        Request::RedundantEnd
    }

    fn check(&self) {
        for (key, Snapshot { summary, batches, .. }) in self.states() {
            assert!(is_ascending(batches), "the batches of {key} overlap: {batches:?}");
            let is_cut = batches.first().is_none_or(|batch| batch.first_offset >= summary.start_offset);
            assert!(is_cut, "{key} has a batch below its start offset {}", summary.start_offset);
        }
        assert_eq!(self.kept_bytes, self.keys.iter().map(|(key, state)| bytes_of(key, state)).sum::<usize>());
    }
}

/// The memory of one key. Its snapshot is smaller.
pub(super) fn bytes_of(key: &SharePartitionKey, state: &KeyState) -> usize {
    KEY_BYTES + key.group_id.len() + state.current.batches.len() * size_of::<StateBatch>()
}
