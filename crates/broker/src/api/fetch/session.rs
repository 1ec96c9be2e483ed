//! Fetch sessions (KIP-227): the broker caches a client's partitions, so requests and responses carry only changes.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use fencepost_config::BrokerConfig;
use fencepost_engine::Lock;
use fencepost_security::Principal;
use fencepost_types::{ErrorCode, Nanos, Now, Offset, PartitionIndex, TopicName, Uuid};

/// The client's parameters for one partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct FetchParams {
    /// The first offset wanted.
    pub(crate) offset: Offset,
    /// The leader epoch that the client knows; negative if none.
    pub(crate) current_leader_epoch: i32,
    /// The epoch of the client's last record; negative if none.
    pub(crate) last_fetched_epoch: i32,
    /// A follower's log start offset.
    pub(crate) log_start_offset: Offset,
    /// The most bytes to return from this partition.
    pub(crate) bytes_max: i32,
}

/// A partition as the request names it: by topic name or by topic id, never both.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) struct FetchKey {
    /// The topic's name; empty if the request uses ids.
    pub(crate) topic: TopicName,
    /// The topic's id; zero if the request uses names.
    pub(crate) topic_id: Uuid,
    /// The partition.
    pub(crate) partition: PartitionIndex,
}

/// The session id and epoch of a request.
#[derive(Clone, Copy, Debug)]
pub(crate) struct SessionClaim<'a> {
    /// Differs from Kafka, where anyone who guesses the id of a session can close it or list its partitions.
    pub(crate) owner: &'a Principal,
    pub(crate) id: i32,
    pub(crate) epoch: i32,
    /// Whether it comes from another broker of the cluster. Consumers cannot keep such a request from getting a session.
    pub(crate) is_privileged: bool,
}

const EPOCH_NONE: i32 = -1;
const EPOCH_INITIAL: i32 = 0;

/// Which partitions a request fetches.
pub(crate) enum Plan {
    /// Those in the request. Nothing is cached.
    Sessionless,
    /// Those in the session. With `is_full`, the response lists every one.
    Session { session: Arc<Lock<Session>>, id: i32, is_full: bool },
}

/// One client's partitions, in the order in which they are read.
pub(crate) struct Session {
    owner: Principal,
    is_privileged: bool,
    next_epoch: i32,
    uses_topic_ids: bool,
    last_used: Nanos,
    next_turn: u64,
    turns: BTreeMap<u64, FetchKey>,
    partitions: BTreeMap<FetchKey, Cached>,
    /// The last known name of each topic that the client names by id.
    names: BTreeMap<Uuid, TopicName>,
    /// The partition count that all sessions share.
    budget: Arc<PartitionBudget>,
}

struct Cached {
    turn: u64,
    params: FetchParams,
    high_watermark: Offset,
    log_start_offset: Offset,
}

/// All sessions of this broker.
pub(crate) struct FetchSessions {
    /// The maximum number of sessions.
    slots: usize,
    state: Lock<Sessions>,
    budget: Arc<PartitionBudget>,
    privileged_budget: Arc<PartitionBudget>,
}

/// How many partitions all sessions hold.
struct PartitionBudget {
    count: AtomicUsize,
    max: usize,
}

impl PartitionBudget {
    fn take(&self) -> Result<(), Full> {
        if self.count.fetch_add(1, Ordering::Relaxed) < self.max {
            return Ok(());
        }
        self.release(1);
        Err(Full)
    }

    fn release(&self, count: usize) {
        self.count.fetch_sub(count, Ordering::Relaxed);
    }
}

#[derive(Default)]
struct Sessions {
    by_id: BTreeMap<i32, Arc<Lock<Session>>>,
}

/// A session that has been unused for this long may be evicted.
const EVICTABLE_AFTER_MS: i64 = 120_000;
/// The most partitions cached in all sessions, at about 200 bytes each. Over this limit a new client is served without
/// a session, and a session that grows is dropped. Followers have as many again.
const PARTITIONS_MAX: usize = 500_000;
/// How many more topic names than partitions a session keeps.
const SPARE_NAMES_MAX: usize = 64;

impl FetchSessions {
    /// An empty cache with `max.incremental.fetch.session.cache.slots` slots.
    pub(crate) fn new(config: &BrokerConfig) -> Self {
        let slots = config.max_incremental_fetch_session_cache_slots.max(0) as usize;
        Self::with_limits(slots, PARTITIONS_MAX)
    }

    fn with_limits(slots: usize, max: usize) -> Self {
        let budget = || Arc::new(PartitionBudget { count: AtomicUsize::new(0), max });
        Self { slots, state: Lock::new(Sessions::default()), budget: budget(), privileged_budget: budget() }
    }

    /// Finds or creates the session of a request, and applies the request's changes to it.
    ///
    /// Source: KIP-227, wire-apis §6.
    pub(crate) fn plan(
        &self,
        now: Now,
        random: u128,
        claim: SessionClaim<'_>,
        uses_topic_ids: bool,
        wanted: &[(FetchKey, FetchParams)],
        forgotten: &[FetchKey],
    ) -> Result<Plan, ErrorCode> {
        if claim.epoch == EPOCH_NONE || claim.epoch == EPOCH_INITIAL {
            if claim.id != 0 && self.get(claim).is_some() {
                self.remove(claim.id);
            }
            if claim.epoch == EPOCH_NONE {
                return Ok(Plan::Sessionless);
            }
            return Ok(self.create(now, random, claim, uses_topic_ids, wanted));
        }
        let session = self.get(claim).ok_or(ErrorCode::FetchSessionIdNotFound)?;
        let updated = {
            let mut session = lock(&session);
            if session.next_epoch != claim.epoch {
                return Err(ErrorCode::InvalidFetchSessionEpoch);
            }
            let names_nothing = wanted.is_empty() && forgotten.is_empty();
            if session.uses_topic_ids != uses_topic_ids && !(names_nothing && session.partitions.is_empty()) {
                return Err(ErrorCode::FetchSessionTopicIdError);
            }
            session.next_epoch = if claim.epoch == i32::MAX { 1 } else { claim.epoch + 1 };
            session.last_used = now.mono;
            session.update(wanted, forgotten).map(|()| session.partitions.is_empty())
        };
        match updated {
            Ok(false) => Ok(Plan::Session { session, id: claim.id, is_full: false }),
            Ok(true) => {
                self.remove(claim.id);
                Ok(Plan::Sessionless)
            }
            // To the client this looks like an eviction, so it sends a full fetch.
            Err(Full) => {
                self.remove(claim.id);
                Err(ErrorCode::FetchSessionIdNotFound)
            }
        }
    }

    fn create(
        &self,
        now: Now,
        random: u128,
        SessionClaim { owner, is_privileged, .. }: SessionClaim<'_>,
        uses_topic_ids: bool,
        wanted: &[(FetchKey, FetchParams)],
    ) -> Plan {
        let mut sessions = self.state.lock();
        if !sessions.make_room(self.slots, now, is_privileged) {
            return Plan::Sessionless;
        }
        let mut id = (random & 0x7fff_ffff) as i32;
        while id == 0 || sessions.by_id.contains_key(&id) {
            id = id.wrapping_add(1) & i32::MAX;
        }
        let mut session = Session {
            owner: owner.clone(),
            is_privileged,
            next_epoch: 1,
            uses_topic_ids,
            last_used: now.mono,
            next_turn: 0,
            turns: BTreeMap::new(),
            partitions: BTreeMap::new(),
            names: BTreeMap::new(),
            budget: Arc::clone(if is_privileged { &self.privileged_budget } else { &self.budget }),
        };
        if session.update(wanted, &[]).is_err() {
            return Plan::Sessionless;
        }
        let session = Arc::new(Lock::new(session));
        sessions.by_id.insert(id, Arc::clone(&session));
        Plan::Session { session, id, is_full: true }
    }

    fn get(&self, claim: SessionClaim<'_>) -> Option<Arc<Lock<Session>>> {
        let session = self.state.lock().by_id.get(&claim.id).cloned();
        session.filter(|session| session.lock().owner == *claim.owner)
    }

    pub(super) fn remove(&self, id: i32) {
        self.state.lock().by_id.remove(&id);
    }
}

fn lock(session: &Arc<Lock<Session>>) -> std::sync::MutexGuard<'_, Session> {
    session.lock()
}

impl Sessions {
    /// Returns whether another session fits, after evicting the least recently used one if necessary and allowed.
    /// A follower may evict a consumer's session that is still in use.
    fn make_room(&mut self, slots: usize, now: Now, is_privileged: bool) -> bool {
        if self.by_id.len() < slots {
            return true;
        }
        let evictable = self.by_id.iter().filter_map(|(id, session)| {
            let session = lock(session);
            let is_idle = session.last_used.plus_ms(EVICTABLE_AFTER_MS) <= now.mono;
            (is_idle || (is_privileged && !session.is_privileged)).then_some((session.last_used, *id))
        });
        evictable.min().is_some_and(|(_, id)| self.by_id.remove(&id).is_some())
    }
}

/// The limit on cached partitions is reached.
struct Full;

impl Drop for Session {
    fn drop(&mut self) {
        self.budget.release(self.partitions.len());
    }
}

impl Session {
    fn update(&mut self, wanted: &[(FetchKey, FetchParams)], forgotten: &[FetchKey]) -> Result<(), Full> {
        for (key, params) in wanted {
            if let Some(cached) = self.partitions.get_mut(key) {
                cached.params = *params;
                continue;
            }
            self.budget.take()?;
            let turn = self.take_turn(key);
            let (high_watermark, log_start_offset) = (Offset::NONE, Offset::NONE);
            let cached = Cached { turn, params: *params, high_watermark, log_start_offset };
            self.partitions.insert(key.clone(), cached);
        }
        // A partition both named and forgotten is forgotten.
        for key in forgotten {
            if let Some(cached) = self.partitions.remove(key) {
                self.turns.remove(&cached.turn);
                self.budget.release(1);
            }
        }
        // A follower's session outlives any number of topics. The names still in use return with this request.
        if self.names.len() > self.partitions.len() + SPARE_NAMES_MAX {
            self.names.clear();
        }
        Ok(())
    }

    fn take_turn(&mut self, key: &FetchKey) -> u64 {
        self.next_turn += 1;
        self.turns.insert(self.next_turn, key.clone());
        self.next_turn
    }

    /// Every partition with its parameters, in reading order.
    pub(crate) fn partitions(&self) -> Vec<(FetchKey, FetchParams)> {
        let keys = self.turns.values();
        keys.filter_map(|key| self.partitions.get(key).map(|cached| (key.clone(), cached.params))).collect()
    }

    /// The name of topic `id`: `now` if the topic exists, otherwise its last known name.
    pub(crate) fn name_of(&mut self, id: Uuid, now: Option<TopicName>) -> Option<TopicName> {
        if let Some(name) = now {
            self.names.insert(id, name);
        }
        self.names.get(&id).cloned()
    }

    /// Caches the partition's status, and returns whether an incremental response must include it: it has records, a
    /// change or an error. A partition with records moves to the end of the reading order.
    pub(crate) fn must_include(&mut self, key: &FetchKey, status: PartitionStatus, is_full: bool) -> bool {
        let Some(cached) = self.partitions.get_mut(key) else { return false };
        let changed = cached.high_watermark != status.high_watermark
            || cached.log_start_offset != status.log_start_offset
            || status.has_records
            || status.must_show;
        // A follower must not take the high watermark from the response that tells it to truncate, so it is sent again.
        let is_usable = !status.has_error && !status.must_show;
        cached.high_watermark = if is_usable { status.high_watermark } else { Offset::NONE };
        cached.log_start_offset = status.log_start_offset;
        // A full response leaves the order unchanged.
        if status.has_records && !is_full {
            let turn = cached.turn;
            self.turns.remove(&turn);
            let turn = self.take_turn(key);
            if let Some(cached) = self.partitions.get_mut(key) {
                cached.turn = turn;
            }
        }
        changed || status.has_error
    }
}

/// The part of a partition's result that decides whether an incremental response includes it.
#[derive(Clone, Copy, Debug)]
pub(crate) struct PartitionStatus {
    pub(crate) high_watermark: Offset,
    pub(crate) log_start_offset: Offset,
    pub(crate) has_records: bool,
    pub(crate) has_error: bool,
    /// Set for a diverging epoch or a preferred read replica.
    pub(crate) must_show: bool,
}

#[cfg(test)]
mod tests {
    use fencepost_config::StaticConfig;

    use super::*;
    use crate::testing::{NOW, later};

    fn wanted(topic: &str, partitions: std::ops::Range<i32>) -> Vec<(FetchKey, FetchParams)> {
        let params = FetchParams {
            offset: Offset(0),
            current_leader_epoch: -1,
            last_fetched_epoch: -1,
            log_start_offset: Offset::NONE,
            bytes_max: 1,
        };
        let key = |partition| FetchKey {
            topic: topic.into(),
            topic_id: Uuid::ZERO,
            partition: PartitionIndex(partition),
        };
        partitions.map(|partition| (key(partition), params)).collect()
    }

    fn create(sessions: &FetchSessions, now: Now, wanted: &[(FetchKey, FetchParams)]) -> Option<i32> {
        let claim = SessionClaim {
            is_privileged: false,
            owner: &Principal::anonymous(),
            id: 0,
            epoch: EPOCH_INITIAL,
        };
        match sessions.plan(now, 7, claim, false, wanted, &[]) {
            Ok(Plan::Session { id, .. }) => Some(id),
            Ok(Plan::Sessionless) => None,
            Err(code) => panic!("{code}"),
        }
    }

    /// The number of cached partitions is bounded. A client without a session is still served, and a removed session
    /// frees its share.
    /// Covers: manners/fetch-session-limit
    #[test]
    fn tracked_state_is_bounded() {
        let sessions = FetchSessions::with_limits(10, 100);
        let many = wanted("t", 0..100);
        let (most, rest) = many.split_at(90);
        let first = create(&sessions, NOW, most).unwrap();
        assert_eq!(create(&sessions, NOW, &wanted("u", 0..11)), None);
        let second = create(&sessions, NOW, &wanted("u", 0..10)).unwrap();
        // One more partition drops the session, and its client must start over.
        let claim =
            SessionClaim { is_privileged: false, owner: &Principal::anonymous(), id: second, epoch: 1 };
        let lost = sessions.plan(NOW, 7, claim, false, &wanted("u", 10..11), &[]);
        assert!(matches!(lost, Err(ErrorCode::FetchSessionIdNotFound)));
        assert_eq!(sessions.budget.count.load(Ordering::Relaxed), most.len());
        // Forgotten partitions make room.
        let forgotten: Vec<_> = most.iter().map(|(key, _)| key.clone()).collect();
        let claim =
            SessionClaim { is_privileged: false, owner: &Principal::anonymous(), id: first, epoch: 1 };
        let kept = sessions.plan(NOW, 7, claim, false, rest, &forgotten);
        assert!(matches!(kept, Ok(Plan::Session { .. })));
        drop(kept);
        assert_eq!(sessions.budget.count.load(Ordering::Relaxed), rest.len());
        sessions.remove(first);
        assert_eq!(sessions.budget.count.load(Ordering::Relaxed), 0);
    }

    fn with_slots(slots: &str) -> FetchSessions {
        let (key, value) = ("max.incremental.fetch.session.cache.slots".to_owned(), slots.to_owned());
        let statics = StaticConfig::new([(key, value)]).unwrap();
        FetchSessions::new(&BrokerConfig::from_static(&statics))
    }

    /// When all slots are taken, a new session evicts the least recently used one, once that has been idle long enough.
    /// Covers: manners/fetch-session-eviction
    #[test]
    fn an_unused_session_makes_room() {
        let sessions = with_slots("3");
        let one = wanted("t", 0..1);
        for at in 0..3 {
            assert!(create(&sessions, later(at), &one).is_some());
        }
        assert_eq!(create(&sessions, later(EVICTABLE_AFTER_MS - 1), &one), None);
        assert!(create(&sessions, later(EVICTABLE_AFTER_MS), &one).is_some());
        assert_eq!(create(&sessions, later(EVICTABLE_AFTER_MS), &one), None);
    }

    /// Consumers that hold every slot and the whole budget do not keep a follower from its session.
    #[test]
    fn a_follower_evicts_a_consumer() {
        let (sessions, all) = (FetchSessions::with_limits(2, 10), wanted("t", 0..10));
        assert!(create(&sessions, NOW, &[]).and(create(&sessions, later(1), &all)).is_some());
        let claim = SessionClaim { is_privileged: true, owner: &Principal::anonymous(), id: 0, epoch: 0 };
        let got = [(); 3].map(|()| sessions.plan(later(2), 7, claim, false, &all[..1], &[]));
        assert!(matches!(got, [Ok(Plan::Session { .. }), Ok(Plan::Session { .. }), Ok(Plan::Sessionless)]));
    }

    /// With zero slots, every client is served without a session.
    #[test]
    fn no_slots_are_no_sessions() {
        assert_eq!(create(&with_slots("0"), NOW, &wanted("t", 0..1)), None);
    }
}
