//! A Fetch from the moment its partitions are known until its response.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use fencepost_engine::{Available, Cx, DeadlineKey, FetchPoint, FetchWait, FetchWatch, Lane, Lock, Replica};
use fencepost_partition::FollowerPosition;
use fencepost_types::Offset;

use super::budget::WaitPermit;
use super::quota::FetchQuota;
use super::session::{FetchParams, Plan};
use super::{Follower, READ, Reading, Wanted, read, require_replication, response};
use crate::api::exchange::Exchange;
use crate::api::rights::Rights;
use crate::cluster::view::ClusterView;

/// How long a new high watermark or log start offset waits for records to carry it to a follower.
///
/// Differs from Kafka, where it waits for the whole of `replica.fetch.wait.max.ms` (decision 64).
const NEW_OFFSETS_WAIT_MS: i64 = 20;

/// A Fetch in progress.
pub(super) struct Parked {
    cluster: Arc<ClusterView>,
    reading: Reading,
    /// The bytes counted in its partitions since it was parked.
    available: AtomicU64,
    pending: Lock<Option<Pending>>,
    deadline: Lock<Option<DeadlineKey>>,
    /// Whether its wait is already too short to be hurried.
    is_hurried: AtomicBool,
}

/// What is freed with the response. Idle partitions keep the rest of a [`Parked`] until they next sweep their lists.
pub(super) struct Pending {
    pub(super) exchange: Exchange,
    pub(super) rights: Rights,
    /// The offset of the metadata when the rights were checked.
    pub(super) authorized_at: Offset,
    pub(super) plan: Plan,
    pub(super) wanted: Arc<Vec<Wanted>>,
    pub(super) quota: Option<FetchQuota>,
    pub(super) _permit: Option<WaitPermit>,
}

/// What the first look at a partition has found.
enum Look {
    /// This many bytes from this point on.
    Counted(u64, FetchPoint),
    /// The leader's throttle holds its records back.
    Throttled,
    RespondNow,
}

impl Parked {
    /// Responds at once if there is enough data or nothing to wait for. Otherwise parks the request.
    pub(super) fn begin(cx: &mut Cx, cluster: Arc<ClusterView>, reading: Reading, pending: Pending) {
        let (wanted, connection) = (Arc::clone(&pending.wanted), Arc::clone(&pending.exchange.connection));
        let throttle_ms = reading.follower.map_or(0, |_| cluster.throttles.leader.delay_ms(cx.now.mono));
        let Some((wait_ms, points)) = reading.look_at_all(cx, &wanted, throttle_ms) else {
            return pending.respond(cx, &cluster, &reading);
        };
        let parked = Arc::new(Self {
            cluster,
            reading,
            available: AtomicU64::new(0),
            pending: Lock::new(Some(pending)),
            deadline: Lock::new(None),
            is_hurried: AtomicBool::new(wait_ms <= NEW_OFFSETS_WAIT_MS),
        });
        let key = parked.respond_after(cx, wait_ms);
        *parked.deadline.lock() = Some(key);
        for (replica, point) in points {
            let watch = FetchWatch::new(Arc::clone(&parked) as Arc<dyn FetchWait>, point);
            let respond_now = match reading.follower {
                Some(follower) => replica.add_follower_fetch(cx, follower.id, watch),
                None => replica.add_fetch(watch),
            };
            if respond_now {
                return parked.wake(cx);
            }
        }
        // A shutdown or a disconnect wakes only the fetches that are already waiting.
        if cx.kernel.health.is_stopping() || !connection.watch_fetch(Arc::<Self>::downgrade(&parked)) {
            parked.wake(cx);
        }
    }

    fn respond_after(self: &Arc<Self>, cx: &Cx, wait_ms: i64) -> DeadlineKey {
        let due = Arc::clone(self);
        cx.after(Lane::Prompt, wait_ms, move |cx| due.wake(cx))
    }
}

impl FetchWait for Parked {
    fn count(&self, more: u64) -> bool {
        self.available.fetch_add(more, Ordering::AcqRel) + more >= self.reading.bytes_min
    }

    /// Only the first call has an effect.
    fn wake(self: Arc<Self>, cx: &mut Cx) {
        let Some(pending) = self.pending.lock().take() else { return };
        if let Some(key) = self.deadline.lock().take() {
            cx.kernel.cancel(key);
        }
        pending.respond(cx, &self.cluster, &self.reading);
    }

    fn hurry(self: Arc<Self>, cx: &Cx) {
        if !self.is_hurried.swap(true, Ordering::Relaxed)
            && let Some(key) = self.deadline.lock().as_mut()
        {
            cx.kernel.cancel(std::mem::replace(key, self.respond_after(cx, NEW_OFFSETS_WAIT_MS)));
        }
    }

    fn is_done(&self) -> bool {
        self.pending.lock().is_none()
    }
}

impl Reading {
    /// For how long and where the request must wait; `None` if it can complete now. A follower's position is recorded in
    /// every partition, whatever the others hold.
    fn look_at_all<'a>(
        &self,
        cx: &mut Cx,
        wanted: &'a [Wanted],
        throttle_ms: i64,
    ) -> Option<(i64, Vec<(&'a Arc<Replica>, FetchPoint)>)> {
        let waits = self.bytes_min > 0 && wanted.iter().any(|wanted| wanted.found.is_ok());
        let mut wait_ms = if waits { self.max_wait_ms } else { 0 };
        let (mut available, mut points) = (0, Vec::new());
        for one in wanted {
            if wait_ms <= 0 && self.follower.is_none() {
                break;
            }
            match &one.found {
                Err(code) if self.follower.is_none() && !read::is_by_log(*code) => {}
                Ok(replica) if one.read_replica.is_none() => {
                    match self.look(cx, replica, &one.params, throttle_ms > 0) {
                        Look::Counted(bytes, point) if wait_ms > 0 && available + bytes < self.bytes_min => {
                            available += bytes;
                            points.push((replica, point));
                        }
                        Look::Throttled => wait_ms = wait_ms.min(throttle_ms),
                        Look::Counted(..) | Look::RespondNow => wait_ms = 0,
                    }
                }
                Ok(_) | Err(_) => wait_ms = 0,
            }
        }
        (wait_ms > 0).then_some((wait_ms, points))
    }

    fn look(&self, cx: &mut Cx, replica: &Arc<Replica>, params: &FetchParams, is_over_rate: bool) -> Look {
        let look = replica.with(|state| {
            if read::check_params(self, state, params).is_err() {
                return Look::RespondNow;
            }
            if let Some(Follower { id, connection, broker_epoch, .. }) = self.follower {
                let FetchParams { offset: log_end_offset, log_start_offset, .. } = *params;
                let position = FollowerPosition { broker_epoch, log_start_offset, log_end_offset };
                state.note_fetch_from(cx.now.mono, id, connection);
                replica.follower_fetched(cx, state, id, position);
                if is_over_rate && read::obeys_throttle(cx, replica, state, id) {
                    return Look::Throttled;
                }
            }
            let mut point = FetchPoint {
                offset: params.offset,
                isolation: self.isolation,
                leader_epoch: state.leader_epoch,
                bytes_max: params.bytes_max.max(0) as u64,
                is_any_enough: self.bytes_min <= 1,
                position: None,
            };
            match point.available(&mut state.log) {
                Available::Bytes(bytes) => Look::Counted(bytes, point),
                Available::RespondNow => Look::RespondNow,
            }
        });
        look.unwrap_or(Look::RespondNow)
    }
}

impl Pending {
    /// Reads the available records and responds.
    fn respond(self, cx: &mut Cx, cluster: &ClusterView, reading: &Reading) {
        let Self { exchange, rights, authorized_at, plan, wanted, quota, .. } = self;
        cx.billed_to(exchange.payer(), |cx| {
            let mut parts = read::read_all(cx, &cluster.throttles.leader, reading, &wanted);
            if cluster.borrow_image().offset() != authorized_at {
                withhold_revoked(reading, &rights, &wanted, &mut parts);
            }
            let admitted = match quota {
                Some(quota) => quota.admit(cx, exchange, &plan, &parts),
                None => Some(exchange),
            };
            if let Some(exchange) = admitted {
                read::count(reading, &wanted, &parts);
                response::respond(cluster, exchange, plan, parts);
            }
        });
    }
}

/// Differs from Kafka, where a Fetch that is already waiting returns records written after its right was revoked.
fn withhold_revoked(reading: &Reading, rights: &Rights, wanted: &[Wanted], parts: &mut [read::Part]) {
    let may_replicate = reading.follower.map(|_| require_replication(rights));
    for (wanted, part) in wanted.iter().zip(parts) {
        if let Ok(replica) = &wanted.found
            && let Err(code) = may_replicate.unwrap_or_else(|| rights.require(READ, &replica.name.topic))
        {
            part.outcome = read::Outcome::Refused { code, by_log: false };
        }
    }
}
