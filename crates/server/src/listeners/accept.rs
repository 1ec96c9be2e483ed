//! One task accepts the connections of all listeners and enforces the limits on their number and rate, before any TLS.
//!
//! Source: KIP-402, KIP-612, Kafka ConnectionQuotas.

use std::collections::BTreeMap;
use std::future::poll_fn;
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::task::Poll;
use std::time::Duration;

use fencepost_broker::{ConnectionId, LogLimit, SecurityProtocol};
use fencepost_security::quota::Rate;
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::Semaphore;
use tokio::task::{self, AbortHandle, JoinHandle, JoinSet};
use tokio::time::{Instant, interval_at, sleep_until, timeout};

use super::limits::{Limits, Quota};
use super::login::Accepted;
use super::set::{Dropped, ListenerSet, OpenListener};
use crate::configuration::CONNECTIONS_MAX;
use crate::connection::Service;
use crate::connection::farewell::FAREWELL_MAX;
use crate::connection::pending_logins::Entered;

/// Pause after a failed accept, for example when no file handles are left.
const ACCEPT_RETRY: Duration = Duration::from_millis(50);
/// The longest that a new connection waits for an evicted one to close.
const EVICTION_WAIT_MAX: Duration = Duration::from_millis(500);
/// How often the warning about an expiring certificate is repeated.
const EXPIRY_CHECK: Duration = Duration::from_secs(24 * 60 * 60);

/// The listening sockets and the open connections.
pub(crate) struct Acceptor {
    service: Service,
    listeners: Arc<ListenerSet>,
    /// In the order of the listeners.
    sockets: Vec<Socket>,
    /// The most connections of the process, whatever is configured.
    capacity: usize,
    tasks: JoinSet<()>,
    open: BTreeMap<task::Id, Open>,
    by_address: BTreeMap<IpAddr, usize>,
    broker_rate: Rate,
    broker_admitted: Arc<Semaphore>,
    last_id: u64,
    failures: LogLimit,
}

struct Socket {
    socket: Arc<TcpListener>,
    listener: Arc<OpenListener>,
    rate: Rate,
    paused_until: Instant,
}

/// An open connection.
struct Open {
    peer: SocketAddr,
    listener: Arc<OpenListener>,
    last_request: Arc<AtomicU64>,
    task: AbortHandle,
}

impl Acceptor {
    /// `handles` is the number of file handles for connections.
    pub(crate) fn new(
        service: Service,
        listeners: Arc<ListenerSet>,
        sockets: Vec<TcpListener>,
        handles: usize,
    ) -> Self {
        let socket = |(socket, listener)| Socket {
            socket: service.cutoff.add_listener(socket),
            listener,
            rate: Rate::default(),
            paused_until: Instant::now(),
        };
        Self {
            sockets: sockets.into_iter().zip(listeners.all.iter().cloned()).map(socket).collect(),
            service,
            listeners,
            capacity: handles.min(CONNECTIONS_MAX),
            tasks: JoinSet::new(),
            open: BTreeMap::new(),
            by_address: BTreeMap::new(),
            broker_rate: Rate::default(),
            broker_admitted: Arc::new(Semaphore::new(0)),
            last_id: 0,
            failures: LogLimit::default(),
        }
    }

    /// Starts [`Self::run`] as a task. An `async fn` is compiled in the crate that polls it. Without this plain function, that would be
    /// the caller of `Server::start`, and the code of every connection would get that crate's optimization.
    #[inline(never)]
    pub(crate) fn spawn(self) -> JoinHandle<()> {
        tokio::spawn(self.run())
    }

    /// Accepts until the shutdown begins, then waits for the connections to end.
    async fn run(mut self) {
        let (mut stop, mut changes, mut last) =
            (self.service.stop.clone(), self.listeners.limits.subscribe(), 0);
        let mut expiry_checks = interval_at(Instant::now() + EXPIRY_CHECK, EXPIRY_CHECK);
        loop {
            let (limits, now) = (Arc::clone(&changes.borrow_and_update()), Instant::now());
            let resume =
                self.sockets.iter().map(|socket| socket.paused_until).filter(|until| *until > now).min();
            // Listeners take turns.
            let order = (last + 1..self.sockets.len()).chain(0..=last);
            let ready: Vec<usize> = order.filter(|at| self.may_accept(*at, &limits, now)).collect();
            tokio::select! {
                biased;
                () = stop.begun() => break,
                Some(ended) = self.tasks.join_next_with_id() => self.ended(ended),
                Ok(admitted) = Arc::clone(&self.broker_admitted).acquire_owned() => {
                    admitted.forget();
                    self.make_room_for_broker(&limits);
                }
                _ = changes.changed() => {}
                () = sleep_until(resume.unwrap_or(now)), if resume.is_some() => {}
                _ = expiry_checks.tick() => self.listeners.check_certificates(),
                (at, accepted) = accept_any(&self.sockets, &ready) => {
                    last = at;
                    match accepted {
                        Ok((stream, peer)) => self.admit(at, stream, peer, &limits).await,
                        Err(error) => self.pause_after(at, &error),
                    }
                }
            }
        }
        self.sockets.clear();
        let _ = timeout(FAREWELL_MAX, async { while self.tasks.join_next().await.is_some() {} }).await;
        self.tasks.shutdown().await;
    }

    fn may_accept(&self, at: usize, limits: &Limits, now: Instant) -> bool {
        let Socket { listener, paused_until, .. } = &self.sockets[at];
        *paused_until <= now
            && listener.connections.load(Ordering::Relaxed) < limits.listeners[at].quota.connections_max
            && (listener.is_protected || self.connections_beside(listener) < limits.broker.connections_max)
    }

    /// The connections that share `max.connections` with those of `listener`. Broker and controller count separately.
    fn connections_beside(&self, listener: &OpenListener) -> usize {
        let alike = self
            .listeners
            .all
            .iter()
            .filter(|other| other.advertised.is_controller == listener.advertised.is_controller);
        alike.map(|other| other.connections.load(Ordering::Relaxed)).sum()
    }

    async fn admit(&mut self, at: usize, stream: TcpStream, peer: SocketAddr, limits: &Limits) {
        // An IPv4 client of an IPv6 socket must match the limits and ACLs of its IPv4 address.
        let peer = SocketAddr::new(peer.ip().to_canonical(), peer.port());
        let (listener, now) = (Arc::clone(&self.sockets[at].listener), self.service.clock.now());
        if self.by_address.get(&peer.ip()).copied().unwrap_or(0) >= limits.of_address(peer.ip()) {
            return listener.note(Dropped::AddressLimit, peer);
        }
        if !self.make_room().await {
            return listener.note(Dropped::ProcessLimit, peer);
        }
        self.last_id += 1;
        let id = ConnectionId(self.last_id);
        if let Err(delay_ms) = self.service.broker.admit_address(now, peer.ip()) {
            self.tasks.spawn(close_later(stream, delay_ms, self.listeners.pending.enter(peer.ip(), id)));
            return listener.note(Dropped::AddressRate, peer);
        }
        self.record_rates(at, limits);
        let must_log_in = listener.advertised.protocol != SecurityProtocol::Plaintext;
        let pending = must_log_in.then(|| self.listeners.pending.enter(peer.ip(), id));
        let (service, login_timeout) = (self.service.clone(), limits.listeners[at].login_timeout);
        let accepted = Accepted {
            service,
            listener: Arc::clone(&listener),
            id,
            peer,
            login_timeout,
            broker_admitted: Arc::clone(&self.broker_admitted),
        };
        let last_request = Arc::new(AtomicU64::new(now.mono.0));
        let task = self.tasks.spawn(accepted.run(stream, pending, Arc::clone(&last_request)));
        listener.accepted.fetch_add(1, Ordering::Relaxed);
        listener.connections.fetch_add(1, Ordering::Relaxed);
        *self.by_address.entry(peer.ip()).or_default() += 1;
        self.open.insert(task.id(), Open { peer, listener, last_request, task });
    }

    /// At the capacity, an unfinished login gives up its place. Returns whether there is room for one more connection.
    async fn make_room(&mut self) -> bool {
        if self.tasks.len() >= self.capacity && self.listeners.pending.evict_oldest() {
            // The timeout is for a login that succeeded in the same instant, and stays.
            if let Ok(Some(ended)) = timeout(EVICTION_WAIT_MAX, self.tasks.join_next_with_id()).await {
                self.ended(ended);
            }
        }
        self.tasks.len() < self.capacity
    }

    /// Counts a new connection. Over a rate, the listener pauses for at most one quota window.
    fn record_rates(&mut self, at: usize, limits: &Limits) {
        let (socket, windows, now) =
            (&mut self.sockets[at], self.service.broker.quota_windows(), self.service.clock.now().mono);
        let record = |rate: &mut Rate, quota: Quota| {
            rate.record(windows, now, 1.0);
            rate.throttle_ms(windows, now, quota.per_second_max as f64).clamp(0, windows.size_ms)
        };
        let mut pause_ms = record(&mut socket.rate, limits.listeners[at].quota);
        if is_for_clients(&socket.listener) {
            pause_ms = pause_ms.max(record(&mut self.broker_rate, limits.broker));
        }
        socket.paused_until = Instant::now() + Duration::from_millis(pause_ms as u64);
    }

    /// Above `max.connections`, closes the least recently used client.
    ///
    /// Differs from Kafka, which does so before the login, so that any stranger can disconnect clients.
    fn make_room_for_broker(&mut self, limits: &Limits) {
        let Some(protected) = self.listeners.all.iter().find(|listener| listener.is_protected) else {
            return;
        };
        let (pending, _) = self.listeners.pending.count_and_bytes();
        if self.connections_beside(protected).saturating_sub(pending) > limits.broker.connections_max {
            let clients = self.open.values().filter(|open| is_for_clients(&open.listener));
            let Some(open) = clients.min_by_key(|open| open.last_request.load(Ordering::Relaxed)) else {
                return;
            };
            open.listener.note(Dropped::ForBroker, open.peer);
            open.task.abort();
            self.forget(open.task.id());
        }
    }

    fn pause_after(&mut self, at: usize, error: &io::Error) {
        if let Some(allowed) = self.failures.allow(self.service.clock.now().mono) {
            tracing::warn!(%error, suppressed = allowed.suppressed, "a connection could not be accepted");
        }
        self.sockets[at].paused_until = Instant::now() + ACCEPT_RETRY;
    }

    fn ended(&mut self, ended: Result<(task::Id, ()), task::JoinError>) {
        self.forget(ended.map_or_else(|aborted| aborted.id(), |(id, ())| id));
    }

    fn forget(&mut self, task: task::Id) {
        let Some(Open { peer, listener, .. }) = self.open.remove(&task) else { return };
        listener.connections.fetch_sub(1, Ordering::Relaxed);
        if let Some(count @ 2..) = self.by_address.remove(&peer.ip()) {
            self.by_address.insert(peer.ip(), count - 1);
        }
    }
}

/// Closing at once would only make the client reconnect sooner. Meanwhile the connection can be evicted like an unfinished login,
/// and takes no place within `max.connections`.
async fn close_later(stream: TcpStream, delay_ms: i64, mut pending: Entered) {
    let _ = timeout(Duration::from_millis(delay_ms as u64), &mut pending.evicted).await;
    drop(stream);
}

fn is_for_clients(listener: &OpenListener) -> bool {
    !listener.is_protected && !listener.advertised.is_controller
}

/// The next connection on one of the `ready` sockets, with that socket's index.
async fn accept_any(sockets: &[Socket], ready: &[usize]) -> (usize, io::Result<(TcpStream, SocketAddr)>) {
    poll_fn(|cx| {
        let mut polls =
            ready.iter().map(|at| sockets[*at].socket.poll_accept(cx).map(|accepted| (*at, accepted)));
        polls.find(Poll::is_ready).unwrap_or(Poll::Pending)
    })
    .await
}
