//! The partitions of one fetcher, and what the leader's fetch session holds of them. A round visits only the partitions
//! that are due, so idle ones cost nothing.
//!
//! Source: cluster §11.5, KIP-227.

use std::collections::BTreeMap;
use std::sync::Arc;

use fencepost_runtime::{FetchPosition, Replica};
use fencepost_types::{LeaderEpoch, Offset, PartitionIndex, Uuid};

use super::class::Volume;

/// A partition as a Fetch names it.
pub(super) type Key = (Uuid, PartitionIndex);

/// One of a fetcher's two connections.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Line {
    /// The one of the fetch session.
    Main,
    /// For what cannot wait until the leader responds on the main one.
    Side,
}

/// What a partition is doing.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Phase {
    /// It waits for the next request.
    Waiting,
    /// The leader has this position, and responds to it on this line.
    Sent(Line, FetchPosition),
    /// It is left out until the [`Pause`] with this number ends.
    Paused(u64),
}

/// One pause of a partition. It is void once the partition has a new leader epoch.
#[derive(Clone, Copy, Debug)]
pub(super) struct Pause {
    pub(super) key: Key,
    number: u64,
}

/// A partition in one leader epoch.
pub(super) struct Entry {
    pub(super) replica: Arc<Replica>,
    pub(super) leader_epoch: LeaderEpoch,
    /// Offsets behind the leader's high watermark; `None` before the first good response.
    pub(super) lag: Option<i64>,
    pub(super) volume: Volume,
    /// Responses without progress, since the last with.
    pub(super) setbacks: u32,
    /// Whether it counts as failed in the metrics.
    pub(super) has_failed: bool,
    /// Where the leader's epochs begin, once a gap has made it necessary to ask.
    pub(super) epoch_starts: Option<Arc<[(LeaderEpoch, Offset)]>>,
    /// Whether it was in the ISR when this epoch began.
    began_in_sync: bool,
    phase: Phase,
    is_due: bool,
}

impl Entry {
    pub(super) fn phase(&self) -> Phase {
        self.phase
    }

    /// Whether `follower.replication.throttled.replicas` names it.
    pub(super) fn is_throttled(&self) -> bool {
        self.replica.with(|state| state.config.replication.is_follower_throttled) == Ok(true)
    }

    /// Whether it pauses while the rate is exceeded. A follower that has caught up never does, also not under a new leader.
    pub(super) fn yields_to_throttle(&self) -> bool {
        self.lag.map_or(!self.began_in_sync, |lag| lag > 0) && self.is_throttled()
    }

    /// Whether it began this epoch outside the ISR, and has had no good response since.
    pub(super) fn is_returning(&self) -> bool {
        self.lag.is_none() && !self.began_in_sync
    }

    pub(super) fn is_of(&self, replica: &Arc<Replica>, leader_epoch: LeaderEpoch) -> bool {
        Arc::ptr_eq(&self.replica, replica) && self.leader_epoch == leader_epoch
    }

    fn is_in_session(&self) -> bool {
        matches!(self.phase, Phase::Sent(Line::Main, _))
    }
}

#[derive(Default)]
pub(super) struct Roster {
    /// The id of the session; 0 for none.
    pub(super) session_id: i32,
    /// The epoch of its next request. With 0, that request names all partitions and replaces the session.
    pub(super) session_epoch: i32,
    /// The last partition that got records. A full request starts after it, so that none starves.
    pub(super) last_served: Option<Key>,
    entries: BTreeMap<Key, Entry>,
    /// The entries whose position the leader may not have, each once.
    due: Vec<Key>,
    /// The partitions that have left the session since its last request.
    forgotten: Vec<Key>,
    session_size: usize,
    pauses: u64,
}

impl Roster {
    /// Adds a partition, unless it is here in this epoch. Returns whether it did.
    pub(super) fn add(
        &mut self,
        key: Key,
        replica: &Arc<Replica>,
        leader_epoch: LeaderEpoch,
        is_in_sync: bool,
    ) -> bool {
        let old = self.get(key);
        if old.is_some_and(|old| old.is_of(replica, leader_epoch)) {
            return false;
        }
        let (replica, is_due) = (Arc::clone(replica), old.is_some_and(|old| old.is_due));
        self.set_phase(key, Phase::Waiting);
        let entry = Entry {
            replica,
            leader_epoch,
            lag: None,
            volume: Volume::default(),
            setbacks: 0,
            has_failed: false,
            epoch_starts: None,
            began_in_sync: is_in_sync,
            phase: Phase::Waiting,
            is_due,
        };
        self.entries.insert(key, entry);
        self.make_due(key);
        true
    }

    pub(super) fn remove(&mut self, keys: &[Key]) {
        for key in keys {
            self.set_phase(*key, Phase::Waiting);
            self.entries.remove(key);
        }
        self.due.retain(|key| self.entries.contains_key(key));
    }

    /// Removes and returns the partitions whose pauses still last.
    pub(super) fn take_paused(&mut self, pauses: &[Pause]) -> Vec<(Key, Entry)> {
        let taken = pauses.iter().filter_map(|pause| {
            self.paused(*pause)?;
            self.entries.remove_entry(&pause.key)
        });
        let taken = taken.collect();
        self.due.retain(|key| self.entries.contains_key(key));
        taken
    }

    /// Adds the partitions that another roster has given up.
    pub(super) fn adopt(&mut self, entries: Vec<(Key, Entry)>) {
        for (key, entry) in entries {
            let earlier = self.entries.insert(key, Entry { phase: Phase::Waiting, is_due: false, ..entry });
            assert!(earlier.is_none(), "{key:?} had two fetchers");
            self.make_due(key);
        }
    }

    pub(super) fn set_phase(&mut self, key: Key, phase: Phase) {
        let Some(entry) = self.entries.get_mut(&key) else { return };
        let was_in_session = entry.is_in_session();
        entry.phase = phase;
        self.session_size =
            self.session_size + usize::from(entry.is_in_session()) - usize::from(was_in_session);
        if was_in_session && !entry.is_in_session() {
            self.forgotten.push(key);
        }
    }

    pub(super) fn make_due(&mut self, key: Key) {
        if self.get_mut(key).is_some_and(|entry| !std::mem::replace(&mut entry.is_due, true)) {
            self.due.push(key);
        }
    }

    pub(super) fn clear_due(&mut self) {
        for key in self.due.drain(..) {
            if let Some(entry) = self.entries.get_mut(&key) {
                entry.is_due = false;
            }
        }
    }

    pub(super) fn pause(&mut self, key: Key) -> Pause {
        self.pauses += 1;
        self.set_phase(key, Phase::Paused(self.pauses));
        Pause { key, number: self.pauses }
    }

    pub(super) fn resume(&mut self, pause: Pause) {
        if self.paused(pause).is_some() {
            self.set_phase(pause.key, Phase::Waiting);
            self.make_due(pause.key);
        }
    }

    /// Makes those of `keys` wait for the next request that are on `line`.
    pub(super) fn recall(&mut self, line: Line, keys: Vec<Key>) {
        for key in keys {
            match self.get(key).map(Entry::phase) {
                Some(Phase::Sent(on, _)) if on == line => self.set_phase(key, Phase::Waiting),
                Some(Phase::Waiting) => {}
                Some(Phase::Sent(..) | Phase::Paused(_)) | None => continue,
            }
            self.make_due(key);
        }
    }

    pub(super) fn advance_session(&mut self) {
        self.session_epoch = self.session_epoch.checked_add(1).unwrap_or(1);
    }

    pub(super) fn restart_session(&mut self) {
        self.clear_due();
        self.recall(Line::Main, self.in_turn());
        self.forgotten.clear();
        self.session_epoch = 0;
    }

    /// What the next request of the session forgets. A partition that it names as well would be lost.
    pub(super) fn take_forgotten(&mut self) -> Vec<Key> {
        let mut forgotten = std::mem::take(&mut self.forgotten);
        forgotten.retain(|key| !self.get(*key).is_some_and(Entry::is_in_session));
        forgotten
    }

    pub(super) fn get_mut(&mut self, key: Key) -> Option<&mut Entry> {
        self.entries.get_mut(&key)
    }

    pub(super) fn get(&self, key: Key) -> Option<&Entry> {
        self.entries.get(&key)
    }

    /// The partition, while `pause` lasts.
    pub(super) fn paused(&self, pause: Pause) -> Option<&Entry> {
        self.get(pause.key).filter(|entry| entry.phase == Phase::Paused(pause.number))
    }

    pub(super) fn entries(&self) -> impl Iterator<Item = &Entry> {
        self.entries.values()
    }

    pub(super) fn keys_where(&self, is_meant: impl Fn(&Entry) -> bool) -> Vec<Key> {
        self.entries.iter().filter(|(_, entry)| is_meant(entry)).map(|(key, _)| *key).collect()
    }

    /// The due partitions that are not paused, in the order in which they became due.
    pub(super) fn due(&self) -> impl DoubleEndedIterator<Item = (Key, &Entry)> {
        let entries = self.due.iter().filter_map(|key| Some((*key, self.get(*key)?)));
        entries.filter(|(_, entry)| !matches!(entry.phase, Phase::Paused(_)))
    }

    /// All partitions, starting after the one that was served last.
    pub(super) fn in_turn(&self) -> Vec<Key> {
        let keys: Vec<Key> = self.entries.keys().copied().collect();
        let (served, next) = keys.split_at(keys.partition_point(|key| Some(*key) <= self.last_served));
        [next, served].concat()
    }

    pub(super) fn is_session_empty(&self) -> bool {
        self.session_size == 0
    }
}
