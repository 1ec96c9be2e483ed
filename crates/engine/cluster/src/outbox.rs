//! Requests to other brokers that carry many entries. What becomes due while no line is free shares the next request.
//!
//! The entries of one key leave in order, and each only after the one before it has ended. Those of different keys may overtake
//! each other.
//!
//! Source: Kafka InterBrokerSendThread. Differs from Kafka, which has one request in flight to each broker.

mod lines;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

use fencepost_lock::Lock;
use fencepost_runtime::{Cx, DeadlineKey, Lane, Outage};
use fencepost_storage::StorageError;
use fencepost_types::{BrokerId, Nanos};

use crate::appliers::{Applier, Change};
use crate::peers::{Answer, Channel, Network, Outgoing, PeerError, Route};
use crate::probes::probe;
use crate::view::ClusterView;
use lines::{Choice, Lines};

/// The connections that a route may have beside its first.
const FURTHER_CHANNELS_MAX: usize = 7;
/// An entry is refused if this many bytes wait on its route.
const WAITING_BYTES_MAX: usize = 16 << 20;
/// A request takes no further entry once it has this many bytes.
const REQUEST_BYTES_MAX: usize = 256 << 10;
/// What an entry counts for in addition to its names. This limits a request to 512 entries.
const ENTRY_BYTES: usize = 512;
/// The search for a request's entries ends after this many that cannot go with the first.
const PASSED_OVER_MAX: usize = 256;
/// All routes of an outbox share this many lines beyond their first, because each line has a thread.
const FURTHER_LINES_MAX: usize = 64;

/// One transaction's or share partition's part of a request.
pub trait Entry: Send + Sized + 'static {
    type Key: Ord + Send;
    /// Whether a request leaves only after the work that is due now, which can add entries to it.
    const GATHERS: bool = false;
    /// Numbers the channels of the lines beyond the first, which has [`Self::channel`].
    const FURTHER_CHANNEL: Option<fn(u8) -> Channel> = None;

    fn channel(&self) -> Channel;

    /// A response cannot tell two entries of one key apart, and their order matters. So the second waits until the first has ended.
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
pub struct Outbox<E: Entry> {
    cluster: Arc<ClusterView>,
    network: Arc<dyn Network>,
    /// One for each route that has been used since its broker last changed.
    queues: Lock<Vec<Queue<E>>>,
    /// One for each broker to which a request has ever failed.
    outages: Lock<BTreeMap<BrokerId, Outage>>,
}

struct Queue<E: Entry> {
    /// That of the first line.
    route: Route,
    waiting: VecDeque<E>,
    bytes: usize,
    lines: Lines<E::Key>,
    /// The end of a [`Choice::WaitUntil`].
    alarm: Option<(Nanos, DeadlineKey)>,
}

impl<E: Entry> Outbox<E> {
    pub fn new(cluster: Arc<ClusterView>, network: Arc<dyn Network>) -> Arc<Self> {
        Arc::new(Self { cluster, network, queues: Lock::new(Vec::new()), outages: Lock::default() })
    }

    /// Sends `entry` to `broker`, now or with the next request.
    pub fn send(self: &Arc<Self>, cx: &mut Cx, broker: BrokerId, entry: E) {
        let Some(route) = self.route(broker, entry.channel()) else {
            let error = PeerError::Unreachable("it is fenced, or lacks the inter-broker listener".to_owned());
            return self.fail(cx, broker, vec![entry], error);
        };
        let mut queues = self.queues.lock();
        let at = queues.iter().position(|queue| queue.route == route).unwrap_or_else(|| {
            queues.push(Queue::new(route.clone()));
            queues.len() - 1
        });
        let queue = &mut queues[at];
        if queue.bytes >= WAITING_BYTES_MAX {
            return self.fail(cx, broker, vec![entry], PeerError::Overloaded);
        }
        // Otherwise the end of a request, or the call that was planned for an earlier entry, sends this one.
        let may_leave = !(queue.lines.carries(&entry.key()) || (E::GATHERS && !queue.waiting.is_empty()));
        queue.bytes += weight(&entry);
        queue.waiting.push_back(entry);
        drop(queues);
        if may_leave {
            self.plan_next(cx, route);
        }
    }

    /// Drops the waiting entries without ending them, as the end of the process would.
    pub fn clear(&self) {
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
        while let Some((line, mut entries)) = self.take_next(cx, &route) {
            let (timeout_ms, request) = match entries.first() {
                Some(first) => (first.timeout_ms(&self.cluster), E::request(&mut entries)),
                None => (self.cluster.config().request_timeout_ms.into(), probe()),
            };
            let outbox = Arc::clone(self);
            let of_queue = route.clone();
            let then = move |cx: &mut Cx, answer| outbox.ended(cx, of_queue, line, entries, answer);
            let sent_on = Self::route_of_line(&route, line);
            self.network.exchange(cx, &sent_on, request, timeout_ms, Box::new(then));
            // The applier may have run on another thread before there was a call to end.
            if self.is_stale(&route) {
                self.network.disconnect(&sent_on);
            }
        }
    }

    /// Occupies a line, if a call can leave now. A call without entries is a probe.
    fn take_next(self: &Arc<Self>, cx: &mut Cx, route: &Route) -> Option<(usize, Vec<E>)> {
        let mut queues = self.queues.lock();
        let further_max = E::FURTHER_CHANNEL
            .map_or(0, |_| FURTHER_CHANNELS_MAX)
            .min(FURTHER_LINES_MAX / queues.len().max(1));
        let queue = queues.iter_mut().find(|queue| queue.route == *route)?;
        // Looking the setting up costs more than the rest, so it is skipped if no other request is in flight.
        let overlaps = further_max > 0
            && !queue.waiting.is_empty()
            && queue.lines.has_request()
            && self.cluster.is_enabled_in_cluster("fencepost.cluster.overlap.requests");
        let lines_max = if overlaps { 1 + further_max } else { 1 };
        let has_work = || queue.waiting.iter().any(|entry| !queue.lines.carries(&entry.key()));
        let choice = queue.lines.choose(cx.now.mono, lines_max);
        let choice =
            if choice != Choice::WaitForResponse && has_work() { choice } else { Choice::WaitForResponse };
        if let Some((_, alarm)) = queue.alarm.take_if(|(at, _)| choice != Choice::WaitUntil(*at)) {
            cx.kernel.cancel(alarm);
        }
        match choice {
            Choice::Send(line) => queue.take_request(cx, &self.cluster, line).map(|entries| (line, entries)),
            Choice::Probe(line) => {
                queue.lines.begin_probe(line);
                Some((line, Vec::new()))
            }
            Choice::WaitUntil(at) => {
                queue.alarm.get_or_insert_with(|| {
                    let outbox = Arc::clone(self);
                    let route = route.clone();
                    (at, cx.kernel.at(Lane::Prompt, at, move |cx| outbox.send_next(cx, route)))
                });
                None
            }
            Choice::WaitForResponse => None,
        }
    }

    fn ended(
        self: &Arc<Self>,
        cx: &mut Cx,
        route: Route,
        line: usize,
        mut entries: Vec<E>,
        answer: Result<Answer, PeerError>,
    ) {
        let is_probe = entries.is_empty();
        if let Some(queue) = self.queues.lock().iter_mut().find(|queue| queue.route == route) {
            match answer {
                Ok(_) => queue.lines.responded(cx.now.mono, line),
                Err(_) => queue.lines.failed(cx.now.mono, line),
            }
            // The waiting entries fail too, so that their senders look again for the right broker.
            if answer.is_err() && !is_probe {
                entries.extend(std::mem::take(&mut queue.waiting));
                queue.bytes = 0;
            }
        }
        if is_probe {
            return self.send_next(cx, route);
        }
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

    fn route_of_line(first: &Route, line: usize) -> Route {
        let channel = line
            .checked_sub(1)
            .zip(E::FURTHER_CHANNEL)
            .map_or(first.channel, |(number, further)| further(number as u8));
        Route { peer: first.peer.clone(), channel }
    }

    fn is_stale(&self, route: &Route) -> bool {
        self.route(route.peer.id, route.channel).as_ref() != Some(route)
    }
}

/// A fenced broker may never respond, and its partitions have other leaders by now.
impl<E: Entry> Applier for Outbox<E> {
    fn apply(&self, _: &mut Cx, change: &Change) -> Result<(), StorageError> {
        self.queues.lock().retain(|Queue { route, lines, waiting, .. }| {
            let id = route.peer.id;
            let has_moved = change.delta.brokers.contains(&id) && self.is_stale(route);
            if has_moved || change.fenced.contains(&id) {
                lines.in_use().for_each(|line| self.network.disconnect(&Self::route_of_line(route, line)));
                return lines.in_use().next().is_some() || !waiting.is_empty();
            }
            true
        });
        Ok(())
    }
}

impl<E: Entry> Queue<E> {
    fn new(route: Route) -> Self {
        Self { route, waiting: VecDeque::new(), bytes: 0, lines: Lines::new(), alarm: None }
    }

    /// Puts the oldest entry that may leave on `line`, with those that can go with it.
    fn take_request(&mut self, cx: &mut Cx, cluster: &ClusterView, line: usize) -> Option<Vec<E>> {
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
            } else if !self.lines.carries(&entry.key()) && keys.insert(entry.key()) {
                bytes += weight(&entry);
                taken.push(entry);
            } else {
                deferred.push(entry);
            }
        }
        self.bytes -= bytes;
        deferred.into_iter().rev().for_each(|entry| self.waiting.push_front(entry));
        if taken.is_empty() {
            return None;
        }
        if self.lines.has_request() {
            cluster.traffic.overlapping_requests.fetch_add(1, Relaxed);
        }
        self.lines.begin_request(cx.now.mono, line, keys);
        Some(taken)
    }
}

fn weight(entry: &impl Entry) -> usize {
    ENTRY_BYTES + entry.bytes()
}
