//! The operations on their way to other brokers. Each route has one request in flight, and what becomes due meanwhile shares the
//! next ones. A request can carry only one kind of operation of one group, so these take turns.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;

use fencepost_engine::{Cx, Lock, LogLimit};
use fencepost_peers::{Answer, Channel, Network, PeerError, Route};
use fencepost_share::coordinator::Operation;
use fencepost_storage::StorageError;
use fencepost_types::{BrokerId, ErrorCode, PartitionIndex};

use super::wire::{self, Entry};
use crate::cluster::appliers::{Applier, Change};
use crate::cluster::view::ClusterView;

/// An entry is refused if this many wait on its route.
const WAITING_MAX: usize = 65_536;
/// A request is made from this many entries at the head of the queue.
const REQUEST_ENTRIES_MAX: usize = 256;
/// A request takes no further entry once it has this many state batches.
const REQUEST_BATCHES_MAX: usize = 16_384;
/// How much longer than its write timeout a coordinator may take to respond.
const RESPONSE_MARGIN_MS: i64 = 2_000;

/// Each entry is sent at most once, and ends exactly once.
pub(super) struct Outbox {
    cluster: Arc<ClusterView>,
    network: Arc<dyn Network>,
    timeout_ms: i64,
    /// One for each route that has a request in flight.
    queues: Lock<BTreeMap<Route, VecDeque<Entry>>>,
    failures: LogLimit,
}

impl Outbox {
    pub(super) fn new(
        cluster: Arc<ClusterView>,
        network: Arc<dyn Network>,
        write_timeout_ms: i64,
    ) -> Arc<Self> {
        let timeout_ms = write_timeout_ms + RESPONSE_MARGIN_MS;
        Arc::new(Self {
            cluster,
            network,
            timeout_ms,
            queues: Lock::default(),
            failures: LogLimit::default(),
        })
    }

    /// Sends `entry` to `broker`, which leads the partition `log` of the state topic.
    pub(super) fn send(self: &Arc<Self>, cx: &mut Cx, broker: BrokerId, log: PartitionIndex, entry: Entry) {
        let channel = Channel::SHARE_STATE[log.0 as usize % Channel::SHARE_STATE.len()];
        let Some(route) = self.route(broker, channel) else { return fail(cx, entry) };
        let mut queues = self.queues.lock();
        match queues.get_mut(&route) {
            Some(waiting) if waiting.len() >= WAITING_MAX => fail(cx, entry),
            Some(waiting) => waiting.push_back(entry),
            None => {
                queues.insert(route.clone(), [entry].into());
                // The other partitions of the same client request can still join.
                let outbox = Arc::clone(self);
                cx.push(move |cx| outbox.send_next(cx, route));
            }
        }
    }

    pub(super) fn clear(&self) {
        let queues = std::mem::take(&mut *self.queues.lock());
        drop(queues);
    }

    fn send_next(self: Arc<Self>, cx: &mut Cx, route: Route) {
        let mut queues = self.queues.lock();
        let entries = queues.get_mut(&route).map(|waiting| take_request(cx, waiting)).unwrap_or_default();
        if entries.is_empty() {
            queues.remove(&route);
            return;
        }
        drop(queues);
        let request = wire::request(&entries);
        let (outbox, sent_on) = (Arc::clone(&self), route.clone());
        let then = move |cx: &mut Cx, answer| outbox.ended(cx, sent_on, entries, answer);
        self.network.exchange(cx, &route, request, self.timeout_ms, Box::new(then));
        // The applier may have run on another thread before there was a call to end.
        self.disconnect_if_stale(&route);
    }

    fn ended(
        self: Arc<Self>,
        cx: &mut Cx,
        route: Route,
        entries: Vec<Entry>,
        answer: Result<Answer, PeerError>,
    ) {
        match answer.and_then(|answer| wire::results(&entries, &answer)) {
            Ok(results) => {
                entries.into_iter().zip(results).for_each(|(entry, result)| (entry.then)(cx, result));
                // After the calls that these results have given rise to.
                cx.push(move |cx| self.send_next(cx, route));
            }
            Err(error) => {
                if let Some(allowed) = self.failures.allow(cx.now.mono) {
                    let (broker, suppressed) = (route.peer.id, allowed.suppressed);
                    tracing::warn!(%broker, suppressed, "a share coordinator does not respond: {error}");
                }
                // The waiting entries fail too, so that their senders look again for the right broker.
                let waiting = self.queues.lock().remove(&route).unwrap_or_default();
                entries.into_iter().chain(waiting).for_each(|entry| fail(cx, entry));
            }
        }
    }

    fn route(&self, broker: BrokerId, channel: Channel) -> Option<Route> {
        let peer = self.cluster.peer(broker).filter(|_| self.cluster.borrow_image().is_alive(broker))?;
        Some(Route { peer, channel })
    }

    fn disconnect_if_stale(&self, route: &Route) {
        if self.route(route.peer.id, route.channel).as_ref() != Some(route) {
            self.network.disconnect(route);
        }
    }
}

/// A fenced broker may never respond, and its partitions have other leaders by now.
impl Applier for Outbox {
    fn apply(&self, _: &mut Cx, change: &Change) -> Result<(), StorageError> {
        if !change.delta.brokers.is_empty() {
            self.queues.lock().keys().for_each(|route| match change.fenced.contains(&route.peer.id) {
                true => self.network.disconnect(route),
                false => self.disconnect_if_stale(route),
            });
        }
        Ok(())
    }
}

/// The oldest entry and those that can go with it, by key; none only if the queue is empty afterwards.
fn take_request(cx: &mut Cx, waiting: &mut VecDeque<Entry>) -> Vec<Entry> {
    let (mut taken, mut deferred) = (Vec::<Entry>::new(), Vec::new());
    // A response cannot tell two entries of one partition apart.
    let mut partitions = BTreeSet::new();
    let mut batches = 0;
    while taken.len() + deferred.len() < REQUEST_ENTRIES_MAX
        && batches < REQUEST_BATCHES_MAX
        && let Some(entry) = waiting.pop_front()
    {
        if entry.deadline <= cx.now.mono {
            fail(cx, entry);
        } else if taken.first().is_none_or(|first| entry.goes_with(first))
            && partitions.insert(entry.partition())
        {
            if let Operation::Write(write) = &entry.operation {
                batches += write.batches.len();
            }
            taken.push(entry);
        } else {
            deferred.push(entry);
        }
    }
    deferred.into_iter().rev().for_each(|entry| waiting.push_front(entry));
    taken.sort_by_key(Entry::partition);
    taken
}

fn fail(cx: &mut Cx, entry: Entry) {
    cx.push(move |cx| (entry.then)(cx, Err(ErrorCode::CoordinatorNotAvailable)));
}
