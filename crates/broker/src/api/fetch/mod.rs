//! Fetch: resolves the session, counts the available bytes, and then reads them or parks until there are enough.
//!
//! ```text
//! request ─► session.rs: which partitions ─► counted: enough? ──► read.rs ─► response.rs
//!                                              ▲          │ no      ▲
//!                                              └── more ──┴─ parked ┴ enough, or the deadline
//! ```
//!
//! When a partition changes, a parked fetch recounts only that partition's bytes (see [`FetchWait`]).

mod budget;
pub(crate) mod list_offsets;
mod quota;
mod read;
mod response;
mod session;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use fencepost_engine::{Available, Cx, DeadlineKey, FetchPoint, FetchWait, FetchWatch, Lane, Lock, Replica};
use fencepost_protocol::messages::{FetchRequest, FetchResponse, fetch_request};
use fencepost_types::{ErrorCode, LeaderEpoch, Offset, PartitionIndex, TopicName};

use super::Node;
use super::exchange::{Connection, Exchange};
use super::rights::{CLUSTER, Operation, Right, Rights};
use crate::cluster::view::ClusterView;

pub(crate) use budget::WaitBudget;
use budget::{UNBUDGETED_WAIT_MS_MAX, WaitPermit};
use quota::FetchQuota;
pub(crate) use read::check_epoch;
pub(crate) use session::FetchSessions;
use session::{FetchKey, FetchParams, Plan, Session, SessionClaim};

/// From this version on an error can name the current leader (KIP-951).
const CURRENT_LEADER_FROM: i16 = FetchResponse::NODE_ENDPOINTS_FROM;
/// What a consumer needs.
const READ: Right = Right::Topic(Operation::Read);
/// The isolation level of read_committed.
const READ_COMMITTED: i8 = 1;
/// A Fetch whose unknown partitions take more memory than this does not wait and loses its session.
const UNKNOWN_BYTES_MAX: usize = 256 * 1024;

/// The isolation level and limits of a request.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Reading {
    read_committed: bool,
    bytes_max: usize,
    /// Capped at `bytes_max`, because no response could hold more.
    bytes_min: u64,
    max_wait_ms: i64,
}

/// One partition of a request.
pub(crate) struct Wanted {
    key: FetchKey,
    params: FetchParams,
    /// The replica, or the error of its lookup.
    found: Result<Arc<Replica>, ErrorCode>,
}

/// Handles a Fetch request.
///
/// Source: wire-apis §6, producer-state §9, KIP-227.
pub(crate) fn fetch(node: &Node, cx: &mut Cx, exchange: Exchange, request: FetchRequest) {
    let version = exchange.version();
    let replica_id = if version >= FetchRequest::REPLICA_STATE_FROM {
        request.replica_state.replica_id
    } else {
        request.replica_id
    };
    let (wanted, forgotten) = named(&request);
    let claim =
        SessionClaim { id: request.session_id, epoch: request.session_epoch, owner: exchange.principal() };
    let by_id = version >= fetch_request::Topics::TOPIC_ID_FROM;
    let random = cx.random();
    let plan = node.fetch_sessions.plan(cx.now, random, claim, by_id, &wanted, &forgotten);
    let mut plan = match plan {
        Ok(plan) => plan,
        Err(code) => {
            return exchange.respond(FetchResponse { error_code: code.code(), ..Default::default() });
        }
    };
    let partitions = match &plan {
        Plan::Sessionless => wanted,
        Plan::Session { session, .. } => session.lock().partitions(),
    };
    let (rights, authorized_at) = (node.rights(cx, &exchange), node.cluster.borrow_image().offset());
    let mut wanted = find_all(node, &rights, by_id, replica_id >= 0, partitions);
    if let (Plan::Session { session, .. }, true) = (&plan, by_id) {
        name_topics(node, &rights, session, &mut wanted);
    }
    let may_be_kept = unknown_bytes(&wanted) <= UNKNOWN_BYTES_MAX;
    // A client that may read nothing must not use up the slots.
    let may_have_session =
        request.session_epoch != 0 || wanted.iter().any(|one| one.found.is_ok()) || rights.allows_any(READ);
    if let (Plan::Session { id, .. }, false) = (&plan, may_be_kept && may_have_session) {
        node.fetch_sessions.remove(*id);
        plan = Plan::Sessionless;
    }
    if exchange.throttle_ms > 0 {
        return quota::respond_empty(&node.fetch_sessions, exchange, &plan);
    }
    // A replica's fetch is exempt, and gets no records.
    let quota = if replica_id < 0 { FetchQuota::of(node, &exchange, wanted.len()) } else { None };
    let permit = node.fetch_waits.take(wanted.len()).filter(|_| may_be_kept);
    let bytes_max =
        (request.max_bytes.max(0) as usize).min(node.cluster.config().fetch_max_bytes.max(0) as usize);
    let bytes_max = quota.as_ref().map_or(bytes_max, |quota| quota.bytes_max.min(bytes_max));
    let reading = Reading {
        read_committed: request.isolation_level == READ_COMMITTED,
        bytes_max,
        bytes_min: (request.min_bytes.max(0) as u64).min(bytes_max as u64),
        max_wait_ms: i64::from(match permit {
            Some(_) => request.max_wait_ms,
            None if may_be_kept => request.max_wait_ms.min(UNBUDGETED_WAIT_MS_MAX),
            None => 0,
        }),
    };
    let (wanted, connection) = (Arc::new(wanted), Arc::clone(&exchange.connection));
    let pending =
        Pending { exchange, rights, authorized_at, plan, wanted: wanted.clone(), quota, _permit: permit };
    let parked = Arc::new(Parked {
        cluster: Arc::clone(&node.cluster),
        reading,
        available: AtomicU64::new(0),
        pending: Lock::new(Some(pending)),
        deadline: Lock::new(None),
    });
    parked.begin(cx, &wanted, &connection);
}

/// The memory that the partitions take which this broker does not have.
fn unknown_bytes(wanted: &[Wanted]) -> usize {
    wanted.iter().filter(|one| one.found.is_err()).map(|one| size_of::<Wanted>() + one.key.topic.len()).sum()
}

/// The partitions that a request fetches and forgets. A duplicate keeps its first position and its last parameters.
fn named(request: &FetchRequest) -> (Vec<(FetchKey, FetchParams)>, Vec<FetchKey>) {
    let mut wanted: Vec<(FetchKey, FetchParams)> = Vec::new();
    let mut places = BTreeMap::new();
    for topic in &request.topics {
        let name = TopicName::from(topic.topic.as_str());
        for partition in &topic.partitions {
            let key = FetchKey {
                topic: name.clone(),
                topic_id: topic.topic_id,
                partition: PartitionIndex(partition.partition),
            };
            let params = FetchParams {
                offset: Offset(partition.fetch_offset),
                current_leader_epoch: partition.current_leader_epoch,
                last_fetched_epoch: partition.last_fetched_epoch,
                bytes_max: partition.partition_max_bytes,
            };
            match places.get(&key) {
                Some(at) => {
                    let place: &mut (FetchKey, FetchParams) = &mut wanted[*at];
                    place.1 = params;
                }
                None => {
                    places.insert(key.clone(), wanted.len());
                    wanted.push((key, params));
                }
            }
        }
    }
    let forgotten = request.forgotten_topics_data.iter().flat_map(|topic| {
        let name = TopicName::from(topic.topic.as_str());
        topic.partitions.iter().map(move |partition| FetchKey {
            topic: name.clone(),
            topic_id: topic.topic_id,
            partition: PartitionIndex(*partition),
        })
    });
    (wanted, forgotten.collect())
}

/// Finds the replica of each partition that the client may read. This includes those that only its session names.
fn find_all(
    node: &Node,
    rights: &Rights,
    by_id: bool,
    is_follower: bool,
    partitions: Vec<(FetchKey, FetchParams)>,
) -> Vec<Wanted> {
    let mut allowed = Ok(());
    if is_follower && rights.require(Right::Cluster(Operation::ClusterAction), CLUSTER).is_err() {
        allowed = Err(ErrorCode::TopicAuthorizationFailed);
    }
    let mut wanted: Vec<Wanted> = Vec::with_capacity(partitions.len());
    for (key, params) in partitions {
        let is_other_topic = |last: &Wanted| last.key.topic_id != key.topic_id || last.key.topic != key.topic;
        if !is_follower && wanted.last().is_none_or(is_other_topic) {
            allowed = rights.require_topic(Operation::Read, &key.topic, by_id.then_some(key.topic_id));
        }
        let found = allowed.and_then(|()| match by_id {
            true => node.replica_by_id(key.topic_id, key.partition),
            false => node.replica_by_name(&key.topic, key.partition),
        });
        // A standalone node has no followers, so it rejects replica fetches.
        let found = if is_follower { found.and(Err(ErrorCode::NotLeaderOrFollower)) } else { found };
        wanted.push(Wanted { key, params, found });
    }
    wanted
}

/// Differs from Kafka, where a Fetch that is already waiting returns records written after its right was revoked.
fn withhold_revoked(rights: &Rights, wanted: &[Wanted], parts: &mut [read::Part]) {
    for (wanted, part) in wanted.iter().zip(parts) {
        if let Ok(replica) = &wanted.found
            && let Err(code) = rights.require(READ, &replica.name.topic)
        {
            part.outcome = read::Outcome::Refused { code, leader_epoch: LeaderEpoch::NONE, by_log: false };
        }
    }
}

/// Within a session, a topic that was deleted and recreated gets `INCONSISTENT_TOPIC_ID` instead of `UNKNOWN_TOPIC_ID`.
fn name_topics(node: &Node, rights: &Rights, session: &Arc<Lock<Session>>, wanted: &mut [Wanted]) {
    let image = node.cluster.image();
    let mut session = session.lock();
    for one in wanted {
        let id = one.key.topic_id;
        let name = session.name_of(id, image.topic_name(id));
        let again = name.is_some_and(|name| {
            image.topic_by_name(&name).is_some_and(|topic| topic.id != id) && rights.allows(READ, &name)
        });
        if again && one.found.is_err() {
            one.found = Err(ErrorCode::InconsistentTopicId);
        }
    }
}

/// A Fetch in progress.
struct Parked {
    cluster: Arc<ClusterView>,
    reading: Reading,
    /// The bytes counted in its partitions since it was parked.
    available: AtomicU64,
    pending: Lock<Option<Pending>>,
    deadline: Lock<Option<DeadlineKey>>,
}

/// What is freed with the response. Idle partitions keep the rest of a [`Parked`] until they next sweep their lists.
struct Pending {
    exchange: Exchange,
    rights: Rights,
    /// The offset of the metadata when the rights were checked.
    authorized_at: Offset,
    plan: Plan,
    wanted: Arc<Vec<Wanted>>,
    quota: Option<FetchQuota>,
    _permit: Option<WaitPermit>,
}

impl Parked {
    /// Responds at once if there is enough data or nothing to wait for. Otherwise parks the request.
    fn begin(self: Arc<Self>, cx: &mut Cx, wanted: &[Wanted], connection: &Connection) {
        let waits = self.reading.max_wait_ms > 0 && wanted.iter().any(|wanted| wanted.found.is_ok());
        if !waits || self.has_enough(wanted) {
            return self.respond(cx);
        }
        let due = Arc::clone(&self);
        let key = cx.after(Lane::Prompt, self.reading.max_wait_ms, move |cx| due.respond(cx));
        *self.deadline.lock() = Some(key);
        for wanted in wanted {
            if let Ok(replica) = &wanted.found {
                let watch = FetchWatch::new(Arc::clone(&self) as Arc<dyn FetchWait>, self.point(wanted));
                if replica.add_fetch(watch) {
                    return self.respond(cx);
                }
            }
        }
        // A shutdown or a disconnect wakes only the fetches that are already waiting.
        if cx.kernel.health.is_stopping() || !connection.watch_fetch(Arc::<Self>::downgrade(&self)) {
            self.respond(cx);
        }
    }

    fn point(&self, wanted: &Wanted) -> FetchPoint {
        FetchPoint {
            offset: wanted.params.offset,
            read_committed: self.reading.read_committed,
            bytes_max: wanted.params.bytes_max.max(0) as u64,
            is_any_enough: self.reading.bytes_min <= 1,
            position: None,
        }
    }

    /// Whether the request can complete without parking.
    fn has_enough(&self, wanted: &[Wanted]) -> bool {
        let mut available = 0;
        self.reading.bytes_min == 0
            || wanted.iter().any(|wanted| {
                let replica = match &wanted.found {
                    Ok(replica) => replica,
                    Err(code) => return *code == ErrorCode::InconsistentTopicId,
                };
                let counted = replica.as_leader(|state| match read::check_params(state, &wanted.params) {
                    Ok(_) => self.point(wanted).available(&mut state.log),
                    Err(_) => Available::RespondNow,
                });
                match counted {
                    Ok(Available::Bytes(bytes)) => available += bytes,
                    Ok(Available::RespondNow) | Err(_) => return true,
                }
                available >= self.reading.bytes_min
            })
    }

    /// Reads the available records and responds. Only the first call has an effect.
    fn respond(&self, cx: &mut Cx) {
        let pending = self.pending.lock().take();
        if let Some(Pending { exchange, rights, authorized_at, plan, wanted, quota, .. }) = pending {
            if let Some(key) = self.deadline.lock().take() {
                cx.kernel.cancel(key);
            }
            cx.billed_to(exchange.payer(), |cx| {
                let mut parts = read::read_all(&self.reading, &wanted);
                if self.cluster.borrow_image().offset() != authorized_at {
                    withhold_revoked(&rights, &wanted, &mut parts);
                }
                let admitted = match quota {
                    Some(quota) => quota.admit(cx, exchange, &plan, &parts),
                    None => Some(exchange),
                };
                if let Some(exchange) = admitted {
                    read::count(&wanted, &parts);
                    response::respond(&self.cluster, exchange, plan, parts);
                }
            });
        }
    }
}

impl FetchWait for Parked {
    fn count(&self, more: u64) -> bool {
        self.available.fetch_add(more, Ordering::AcqRel) + more >= self.reading.bytes_min
    }

    fn wake(self: Arc<Self>, cx: &mut Cx) {
        self.respond(cx);
    }

    fn is_done(&self) -> bool {
        self.pending.lock().is_none()
    }
}
