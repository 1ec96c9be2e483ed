//! One request in flight on each route to another broker. Whatever becomes due meanwhile shares the next.
//!
//! Source: Kafka InterBrokerSendThread.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;

use fencepost_engine::{Cx, Lock, Outage};
use fencepost_peers::{Answer, Channel, Network, Outgoing, PeerError, Route};
use fencepost_storage::StorageError;
use fencepost_types::{BrokerId, Nanos};

use crate::cluster::appliers::{Applier, Change};
use crate::cluster::view::ClusterView;

/// An entry is refused if this many bytes wait on its route.
const WAITING_BYTES_MAX: usize = 16 << 20;
/// A request takes no further entry once it has this many bytes.
const REQUEST_BYTES_MAX: usize = 256 << 10;
/// What an entry counts for in addition to its names. This limits a request to 512 entries.
const ENTRY_BYTES: usize = 512;
/// The search for a request's entries ends after this many that cannot go with the first.
const PASSED_OVER_MAX: usize = 256;

/// One transaction's or share partition's part of a request.
pub(crate) trait Entry: Send + Sized + 'static {
    type Key: Ord;
    /// Whether a request leaves only after the work that is due now, which can add entries to it.
    const GATHERS: bool = false;

    fn channel(&self) -> Channel;

    /// A response cannot tell two entries of one key apart, so the second waits for the next request.
    fn key(&self) -> Self::Key;

    /// About how many bytes its names and lists take.
    fn bytes(&self) -> usize;

    /// Whether one request can carry both.
    fn goes_with(&self, _other: &Self) -> bool {
        true
    }

    /// Whether it may still be sent.
    fn is_current(&self, _now: Nanos, _cluster: &ClusterView) -> bool {
        true
    }

    fn timeout_ms(&self, cluster: &ClusterView) -> i64 {
        cluster.config().request_timeout_ms.into()
    }

    /// There is at least one entry. They end in the order in which this leaves them.
    fn request(entries: &mut [Self]) -> Outgoing;

    /// Ends `entries`. No lock is held.
    fn end(cx: &mut Cx, entries: Vec<Self>, answer: Result<Answer, PeerError>);
}

/// The entries on their way to other brokers. Each is sent at most once, and ends exactly once.
pub(crate) struct Outbox<E> {
    cluster: Arc<ClusterView>,
    network: Arc<dyn Network>,
    /// One for each route that has a request in flight.
    queues: Lock<Vec<Queue<E>>>,
    /// One for each broker to which a request has ever failed.
    outages: Lock<BTreeMap<BrokerId, Outage>>,
}

struct Queue<E> {
    route: Route,
    waiting: VecDeque<E>,
    bytes: usize,
}

impl<E: Entry> Outbox<E> {
    pub(crate) fn new(cluster: Arc<ClusterView>, network: Arc<dyn Network>) -> Arc<Self> {
        Arc::new(Self { cluster, network, queues: Lock::new(Vec::new()), outages: Lock::default() })
    }

    /// Sends `entry` to `broker`, now or with the next request.
    pub(crate) fn send(self: &Arc<Self>, cx: &mut Cx, broker: BrokerId, entry: E) {
        let Some(route) = self.route(broker, entry.channel()) else {
            let error = PeerError::Unreachable("it is fenced, or lacks the inter-broker listener".to_owned());
            return self.fail(cx, broker, vec![entry], error);
        };
        let mut queues = self.queues.lock();
        match queues.iter_mut().find(|queue| queue.route == route) {
            Some(queue) if queue.bytes >= WAITING_BYTES_MAX => {
                self.fail(cx, broker, vec![entry], PeerError::Overloaded)
            }
            Some(queue) => {
                queue.bytes += weight(&entry);
                queue.waiting.push_back(entry);
            }
            None => {
                queues.push(Queue { route: route.clone(), bytes: weight(&entry), waiting: [entry].into() });
                drop(queues);
                self.plan_next(cx, route);
            }
        }
    }

    /// Drops the waiting entries without ending them, as the end of the process would.
    pub(crate) fn clear(&self) {
        let queues = std::mem::take(&mut *self.queues.lock());
        drop(queues);
    }

    fn plan_next(self: &Arc<Self>, cx: &mut Cx, route: Route) {
        if E::GATHERS {
            let outbox = Arc::clone(self);
            cx.push(move |cx| outbox.send_next(cx, route));
        } else {
            self.send_next(cx, route);
        }
    }

    fn send_next(self: &Arc<Self>, cx: &mut Cx, route: Route) {
        let mut queues = self.queues.lock();
        let Some(at) = queues.iter().position(|queue| queue.route == route) else { return };
        let mut entries = queues[at].take_request(cx, &self.cluster);
        if entries.is_empty() {
            queues.swap_remove(at);
            return;
        }
        drop(queues);
        let (timeout_ms, request) = (entries[0].timeout_ms(&self.cluster), E::request(&mut entries));
        let (outbox, sent_on) = (Arc::clone(self), route.clone());
        let then = move |cx: &mut Cx, answer| outbox.ended(cx, sent_on, entries, answer);
        self.network.exchange(cx, &route, request, timeout_ms, Box::new(then));
        // The applier may have run on another thread before there was a call to end.
        if self.is_stale(&route) {
            self.network.disconnect(&route);
        }
    }

    fn ended(
        self: &Arc<Self>,
        cx: &mut Cx,
        route: Route,
        mut entries: Vec<E>,
        answer: Result<Answer, PeerError>,
    ) {
        let Err(error) = answer else {
            if let Some(allowed) = self.outages.lock().get(&route.peer.id).and_then(Outage::end) {
                let (broker, channel, suppressed) = (route.peer.id, route.channel, allowed.suppressed);
                tracing::info!(%broker, ?channel, suppressed, "another broker responds again");
            }
            if E::GATHERS {
                E::end(cx, entries, answer);
                return self.plan_next(cx, route);
            }
            self.send_next(cx, route);
            return E::end(cx, entries, answer);
        };
        // The waiting entries fail too, so that their senders look again for the right broker.
        let mut queues = self.queues.lock();
        if let Some(at) = queues.iter().position(|queue| queue.route == route) {
            entries.extend(queues.swap_remove(at).waiting);
        }
        self.fail(cx, route.peer.id, entries, error);
    }

    fn fail(&self, cx: &mut Cx, broker: BrokerId, entries: Vec<E>, error: PeerError) {
        if let Some(allowed) = self.outages.lock().entry(broker).or_default().allow(cx.now.mono) {
            let (channel, suppressed) = (entries[0].channel(), allowed.suppressed);
            tracing::warn!(%broker, ?channel, suppressed, "a request to another broker failed: {error}");
        }
        cx.push(move |cx| E::end(cx, entries, Err(error)));
    }

    fn route(&self, broker: BrokerId, channel: Channel) -> Option<Route> {
        let peer = self.cluster.peer(broker).filter(|_| self.cluster.borrow_image().is_alive(broker))?;
        Some(Route { peer, channel })
    }

    fn is_stale(&self, route: &Route) -> bool {
        self.route(route.peer.id, route.channel).as_ref() != Some(route)
    }
}

/// A fenced broker may never respond, and its partitions have other leaders by now.
impl<E: Entry> Applier for Outbox<E> {
    fn apply(&self, _: &mut Cx, change: &Change) -> Result<(), StorageError> {
        for Queue { route, .. } in self.queues.lock().iter() {
            let id = route.peer.id;
            let has_moved = change.delta.brokers.contains(&id) && self.is_stale(route);
            if has_moved || change.fenced.contains(&id) {
                self.network.disconnect(route);
            }
        }
        Ok(())
    }
}

impl<E: Entry> Queue<E> {
    /// The oldest entry and those that can go with it; none only if the queue is empty afterwards.
    fn take_request(&mut self, cx: &mut Cx, cluster: &ClusterView) -> Vec<E> {
        let (mut taken, mut deferred, mut keys) = (Vec::new(), Vec::new(), BTreeSet::new());
        let (mut bytes, mut passed_over) = (0, 0);
        while bytes < REQUEST_BYTES_MAX
            && passed_over < PASSED_OVER_MAX
            && let Some(entry) = self.waiting.pop_front()
        {
            if !entry.is_current(cx.now.mono, cluster) {
                self.bytes -= weight(&entry);
                cx.push(move |cx| E::end(cx, vec![entry], Err(PeerError::Disconnected)));
            } else if taken.first().is_some_and(|first| !entry.goes_with(first)) {
                passed_over += 1;
                deferred.push(entry);
            } else if keys.insert(entry.key()) {
                bytes += weight(&entry);
                taken.push(entry);
            } else {
                deferred.push(entry);
            }
        }
        self.bytes -= bytes;
        deferred.into_iter().rev().for_each(|entry| self.waiting.push_front(entry));
        taken
    }
}

fn weight(entry: &impl Entry) -> usize {
    ENTRY_BYTES + entry.bytes()
}
