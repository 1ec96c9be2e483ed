//! One fetcher, and the requests that it sends.
//!
//! The leader parks a Fetch until it has records, and a connection carries one request at a time. So a partition that
//! becomes ready meanwhile is fetched on a second connection, until the session can take it (docs/design/cluster.md).

use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Arc, Weak};

use fencepost_cluster::peer_traffic::FetcherTimes;
use fencepost_cluster::peers::{Channel, Peer, Route};
use fencepost_lock::Lock;
use fencepost_protocol::messages::{FetchRequest, fetch_request};
use fencepost_runtime::{Cx, DeadlineKey, FetchPosition, Lane, Outage, Readiness, Task};
use fencepost_types::Nanos;

use super::class::Class;
use super::connections::Connections;
use super::roster::{Key, Line, Pause, Phase, Roster};
use super::width::Width;
use super::{Assignment, STRIPES_MAX, Shared};

/// The longest wait of a Fetch while partitions are joining the session.
const BRIEF_WAIT_MS: i32 = 25;
/// The pause after the second setback in a row. It doubles up to `replica.fetch.backoff.ms`.
const BACKOFF_FIRST_MS: i64 = 5;
/// The most record bytes that a Fetch asks for. A larger batch still arrives, alone.
const RESPONSE_BYTES_MAX: i32 = 64 << 20;

/// The fetchers that share some partitions of one leader.
pub(super) struct Stripe {
    pub(super) number: u16,
    /// By class. One without partitions sends nothing.
    pub(super) fetchers: [Arc<Fetcher>; Class::ALL.len()],
    /// Held while partitions come, go or move. It is taken before a fetcher's lock.
    pub(super) turn: Lock<()>,
}

/// Fetches one class of a stripe's partitions from one leader.
pub(super) struct Fetcher {
    pub(super) shared: Arc<Shared>,
    pub(super) leader: Peer,
    /// Held while a response is appended. It is taken after the publisher's lock, and before a replica's.
    pub(super) state: Lock<State>,
    pub(super) outage: Outage,
    pub(super) stripe: Weak<Stripe>,
    pub(super) class: Class,
    /// The lock is a leaf.
    pub(super) connections: Lock<Connections>,
    times: Arc<FetcherTimes>,
    is_partition_size_set: bool,
    this: Weak<Self>,
}

#[derive(Default)]
pub(super) struct State {
    pub(super) roster: Roster,
    /// The `max_wait_ms` of the request on the main line, while there is one.
    pub(super) main_wait_ms: Option<i32>,
    /// The partitions of the Fetch on the side line; empty if there is none.
    pub(super) on_side: Vec<Key>,
    /// Requests that failed as a whole, since the last that did not.
    pub(super) failures: u32,
    /// The end of the pause after such a request.
    pub(super) backoff: Option<DeadlineKey>,
    pub(super) next_sort_at: Nanos,
    pub(super) width: Width,
}

impl Fetcher {
    pub(super) fn new(
        shared: Arc<Shared>,
        first: &Assignment,
        stripe: Weak<Stripe>,
        class: Class,
    ) -> Arc<Self> {
        let leader = first.leader.clone();
        let number = first.stripe + class as u16 * STRIPES_MAX as u16;
        let channels = [Channel::Fetcher(number), Channel::SideFetcher(number)];
        let routes = channels.map(|channel| Route { peer: leader.clone(), channel });
        assert_eq!(routes[0].channel.is_optional(), class != Class::Light, "fetcher {number}");
        let statics = shared.cluster.statics();
        Arc::new_cyclic(|this| Self {
            times: shared.cluster.traffic.add_fetcher(Arc::clone(&shared.network), routes),
            shared,
            leader,
            state: Lock::default(),
            outage: Outage::default(),
            stripe,
            class,
            connections: Lock::new(Connections::new(channels)),
            is_partition_size_set: statics.get("replica.fetch.max.bytes").is_some(),
            this: this.clone(),
        })
    }

    /// Keeps its partitions whose leader epoch stays, and takes them out of `changes`. It drops the others that are named there.
    /// Returns whether any partition is left.
    pub(super) fn keep_unchanged(&self, cx: &mut Cx, changes: &mut Vec<(Key, Option<&Assignment>)>) -> bool {
        let mut state = self.state.lock();
        let mut dropped = Vec::new();
        changes.retain(|(key, assignment)| {
            let Some(entry) = state.roster.get(*key) else { return true };
            let has_changed = !assignment.is_some_and(|it| entry.is_of(&it.replica, it.leader_epoch));
            dropped.extend(has_changed.then_some(*key));
            has_changed
        });
        state.roster.remove(&dropped);
        self.send(cx, &mut state);
        state.roster.entries().next().is_some()
    }

    /// Takes the partitions with an assignment, and drops the others. Returns whether any partition is left.
    pub(super) fn assign(&self, cx: &mut Cx, assignments: &[(Key, Option<&Assignment>)]) -> bool {
        let mut state = self.state.lock();
        let (mut others, mut has_grown) = (Vec::new(), false);
        for (key, assignment) in assignments {
            match assignment {
                Some(own) if state.roster.add(*key, &own.replica, own.leader_epoch, own.is_in_sync) => {
                    has_grown = true;
                    if own.replica.take_full() && !own.is_in_sync {
                        self.stand_back(cx, state.roster.pause(*key));
                    } else if !own.is_in_sync
                        && let Some(tiers) = self.tiers_of(&own.replica)
                    {
                        self.inherit(cx, &tiers, Arc::clone(&own.replica), state.roster.pause(*key));
                    }
                }
                Some(_) => {}
                None => others.push(*key),
            }
        }
        state.roster.remove(&others);
        // A broker that was just elected is probably reachable again.
        if let Some(backoff) = state.backoff.take_if(|_| has_grown) {
            cx.kernel.cancel(backoff);
            state.failures = 0;
        }
        self.send(cx, &mut state);
        state.roster.entries().next().is_some()
    }

    pub(super) fn disconnect(&self) {
        [Line::Main, Line::Side]
            .into_iter()
            .for_each(|line| self.shared.network.disconnect(&self.route(line)));
    }

    /// A continuation that runs `act` under the lock, and then sends the next request if it can.
    pub(super) fn then<T, F>(&self, act: F) -> impl FnOnce(&mut Cx, T) + Send + use<T, F>
    where
        F: FnOnce(&Self, &mut Cx, &mut State, T) + Send,
    {
        let this = self.this.clone();
        move |cx, value| {
            let Some(fetcher) = this.upgrade() else { return };
            let mut state = fetcher.state.lock();
            act(&fetcher, cx, &mut state, value);
            fetcher.send(cx, &mut state);
        }
    }

    /// Ends `pause` after `delay_ms`. Pauses that end together share a request.
    pub(super) fn resume_after(&self, cx: &Cx, pause: Pause, delay_ms: i64) {
        let this = self.this.clone();
        cx.after(Lane::Prompt, delay_ms, move |cx| {
            if let Some(fetcher) = this.upgrade() {
                fetcher.state.lock().roster.resume(pause);
                cx.push_boxed(fetcher.sending());
            }
        });
    }

    /// The pause after a setback that follows `earlier` others. Most end within milliseconds, when the leader has read the
    /// same metadata.
    ///
    /// Differs from Kafka, which always pauses for `replica.fetch.backoff.ms`.
    pub(super) fn backoff_ms(&self, earlier: u32) -> i64 {
        let limit_ms = i64::from(self.shared.cluster.config().replica_fetch_backoff_ms).max(1);
        earlier
            .checked_sub(1)
            .map_or(0, |doublings| limit_ms.min(BACKOFF_FIRST_MS << doublings.min(i32::BITS)))
    }

    pub(super) fn route(&self, line: Line) -> Route {
        Route { peer: self.leader.clone(), channel: self.connections.lock().channel(line) }
    }

    /// The timeout of a request that the leader may park for `wait_ms`.
    pub(super) fn timeout_ms(&self, wait_ms: i32) -> i64 {
        i64::from(self.shared.cluster.config().replica_socket_timeout_ms.max(1)) + i64::from(wait_ms.max(0))
    }

    fn sending(&self) -> Task {
        let then = self.then(|_, _, _, ()| {});
        Box::new(move |cx| then(cx, ()))
    }

    fn send(&self, cx: &mut Cx, state: &mut State) {
        self.times.note_use(state.roster.entries().next().is_some());
        let line = match state.main_wait_ms {
            None => Line::Main,
            Some(wait_ms) if wait_ms > BRIEF_WAIT_MS && state.on_side.is_empty() => Line::Side,
            Some(_) => return,
        };
        if state.backoff.is_some() || cx.kernel.health.is_stopping() {
            return;
        }
        let roster = &mut state.roster;
        if line == Line::Side && (roster.due().next().is_none() || !self.is_proven(cx, line)) {
            return;
        }
        self.throttle(cx, roster, line);
        let Some(moved) = self.take_moved(cx, roster, line) else { return self.times.note_sync(cx.now.mono) };
        if moved.is_empty() && (line == Line::Side || roster.is_session_empty()) {
            return;
        }
        let mut request = self.request(&moved, roster, state.width);
        // Kafka holds back the error for a topic that it does not know yet until the wait is over.
        let is_in_doubt =
            |(key, _): &(Key, _)| roster.get(*key).is_some_and(|it| it.lag.is_none() || it.setbacks > 0);
        if line == Line::Side || !state.on_side.is_empty() || moved.iter().any(is_in_doubt) {
            request.max_wait_ms = request.max_wait_ms.min(BRIEF_WAIT_MS);
        }
        match line {
            Line::Main => {
                (request.session_id, request.session_epoch) = (roster.session_id, roster.session_epoch);
                request.forgotten_topics_data = forgotten_topics(&roster.take_forgotten());
                state.main_wait_ms = Some(request.max_wait_ms);
                state.width.note_request(cx.now.mono);
            }
            Line::Side => state.on_side = moved.iter().map(|(key, _)| *key).collect(),
        }
        let (versions, timeout_ms) =
            (FetchRequest::REPLICA_STATE_FROM..=i16::MAX, self.timeout_ms(request.max_wait_ms));
        let route = self.route(line);
        let channel = route.channel;
        let then = self.then(move |fetcher, cx, state, response: Result<_, _>| {
            fetcher.connections.lock().note_ending(cx.now.mono, channel, response.is_ok());
            fetcher.receive(cx, state, line, response);
        });
        let times = Arc::downgrade(&self.times);
        self.times.note_request(cx.now.mono);
        self.shared.network.call(cx, &route, request, versions, timeout_ms, move |cx, response| {
            // Before the lock, which an append to a slow disk may hold.
            if let Some(times) = times.upgrade().filter(|_| response.is_ok()) {
                times.note_response();
            }
            then(cx, response);
        });
    }

    /// While the rate is exceeded, pauses the throttled partitions that lag. That includes those which are idle in the
    /// session, or each of them would still get a full response.
    ///
    /// Source: KIP-73.
    fn throttle(&self, cx: &Cx, roster: &mut Roster, line: Line) {
        if !roster.due().any(|(_, entry)| entry.yields_to_throttle()) {
            return;
        }
        let delay_ms @ 1.. = self.shared.cluster.throttles.follower.delay_ms(cx.now.mono) else { return };
        // The rate may be raised meanwhile.
        let delay_ms = delay_ms.min(self.backoff_ms(u32::MAX));
        for key in roster.in_turn() {
            let is_free =
                |phase| phase == Phase::Waiting || matches!(phase, Phase::Sent(on, _) if on == line);
            if roster.get(key).is_some_and(|entry| is_free(entry.phase()) && entry.yields_to_throttle()) {
                self.resume_after(cx, roster.pause(key), delay_ms);
            }
        }
    }

    /// Puts the due partitions on `line`, and returns the positions that are new to the leader. `None` while one of them
    /// waits for a sync: left out, its acknowledgement would wait for the next response.
    fn take_moved(&self, cx: &Cx, roster: &mut Roster, line: Line) -> Option<Vec<(Key, FetchPosition)>> {
        let (mut moved, mut gone) = (Vec::new(), Vec::new());
        // The last one was the last to join the sync queue.
        for (key, entry) in roster.due().rev() {
            match entry.replica.fetch_position(cx, entry.leader_epoch, &|| self.sending()) {
                Readiness::Ready(position) if entry.phase() == Phase::Sent(line, position) => {}
                Readiness::Ready(position) => moved.push((key, position)),
                Readiness::Gone => gone.push(key),
                Readiness::Syncing => return None,
            }
        }
        roster.clear_due();
        roster.remove(&gone);
        moved.reverse();
        moved.iter().for_each(|(key, position)| roster.set_phase(*key, Phase::Sent(line, *position)));
        Some(moved)
    }

    /// A Fetch without a session.
    fn request(&self, positions: &[(Key, FetchPosition)], roster: &Roster, width: Width) -> FetchRequest {
        let (cluster, config) = (&self.shared.cluster, self.shared.cluster.config());
        let usual_bytes = config.replica_fetch_max_bytes;
        let wide_bytes = width.wide_partition_bytes(self.class).filter(|_| !self.is_partition_size_set);
        // A throttle can only pause between two responses, so wide ones would make its bursts larger.
        let is_unthrottled = |key| roster.get(key).is_some_and(|entry| !entry.is_throttled());
        let partition = |(key @ (_, index), position): &(Key, FetchPosition)| fetch_request::Partitions {
            partition: index.0,
            current_leader_epoch: position.leader_epoch.0,
            fetch_offset: position.fetch_offset.0,
            last_fetched_epoch: position.last_fetched_epoch.0,
            log_start_offset: position.log_start_offset.0,
            partition_max_bytes: wide_bytes.filter(|_| is_unthrottled(*key)).unwrap_or(usual_bytes),
            ..Default::default()
        };
        if wide_bytes.is_some() && positions.iter().any(|(key, _)| is_unthrottled(*key)) {
            cluster.traffic.wide_fetches.fetch_add(1, Relaxed);
        }
        let topics = positions.chunk_by(|((a, _), _), ((b, _), _)| a == b).map(|of_topic| {
            let ((topic_id, _), _) = of_topic[0];
            fetch_request::Topics {
                topic_id,
                partitions: of_topic.iter().map(partition).collect(),
                ..Default::default()
            }
        });
        FetchRequest {
            replica_state: fetch_request::ReplicaState {
                replica_id: cluster.node_id.0,
                replica_epoch: cluster.broker_epoch().0,
            },
            max_wait_ms: config.replica_fetch_wait_max_ms,
            min_bytes: config.replica_fetch_min_bytes,
            max_bytes: config.replica_fetch_response_max_bytes.min(RESPONSE_BYTES_MAX),
            topics: topics.collect(),
            ..Default::default()
        }
    }
}

fn forgotten_topics(keys: &[Key]) -> Vec<fetch_request::ForgottenTopicsData> {
    let topic = |of_topic: &[Key]| fetch_request::ForgottenTopicsData {
        topic_id: of_topic[0].0,
        partitions: of_topic.iter().map(|(_, index)| index.0).collect(),
        ..Default::default()
    };
    keys.chunk_by(|(a, _), (b, _)| a == b).map(topic).collect()
}
