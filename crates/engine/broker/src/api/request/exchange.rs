//! A request in progress, and the connection that keeps its requests in order.
//!
//! - Produce requests take turns: the next one starts when the previous one has been appended or rejected. An idempotent
//!   producer has up to five in flight, and their order is the order of their sequences.
//! - Any other request waits while the connection has heavy work, a forwarded request, or batches of acks 0 that are not yet acknowledged.

use core::net::SocketAddr;
use std::any::Any;
use std::collections::VecDeque;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, LazyLock, MutexGuard, OnceLock, Weak};
use std::task::{Poll, Waker};

use fencepost_cluster::access::listeners::Listener;
use fencepost_coordinators::presence::ConnectionUses;
use fencepost_coordinators::probe::RequestProbe;
use fencepost_coordinators::remedies::isolation::FetchCounts;
use fencepost_coordinators::transactions::late_markers::LastMarkerRequest;
use fencepost_coordinators::transactions::refused_batches::RefusedBatches;
use fencepost_events::{Client, clip};
use fencepost_lock::Lock;
use fencepost_protocol::{ApiKey, RequestHeader, ResponseBody, encode_response};
use fencepost_runtime::{ConnectionId, Cx, DeadlineKey, FetchWait, Kernel, Lane, Span, Task};
use fencepost_security::Principal;
use fencepost_security::sasl::Login;
use fencepost_storage::FilePart;
use fencepost_types::Nanos;
use fencepost_types::wire::Writer;

use super::commit_series::CommitSeries;
use super::frame::Frame;
use crate::notebook::ConnectionNotes;
use crate::quotas::{LastAccounts, ThreadTime};

/// What the edge does for one request, in the order of its connection's requests.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Outcome {
    /// Sends this frame, preceded by its length. If it [is the last](Frame::is_last), closes the connection afterwards.
    Frame(Frame),
    /// Sends nothing: a Produce with acks 0.
    Nothing,
    /// Closes the connection, because there is no response that the client could decode.
    Close,
}

/// Takes the outcome of one request.
pub type Respond = Box<dyn FnOnce(Outcome) + Send>;

/// One request in progress: who sent it, through which listener, and how to respond.
pub(crate) struct Exchange {
    pub(crate) connection: Arc<Connection>,
    pub(crate) api_key: ApiKey,
    header: RequestHeader,
    respond: Respond,
    turn: Option<ProduceTurn>,
    /// The throttle time of the response.
    pub(in crate::api) throttle_ms: i32,
    /// `None` unless the client has a request quota.
    pub(in crate::api) thread_time: Option<Arc<ThreadTime>>,
    pub(in crate::api) probe: Option<Arc<dyn RequestProbe>>,
}

impl Exchange {
    pub(in crate::api) fn new(
        connection: Arc<Connection>,
        header: RequestHeader,
        api_key: ApiKey,
        respond: Respond,
        probe: Option<Arc<dyn RequestProbe>>,
    ) -> Self {
        Self { connection, api_key, header, respond, turn: None, throttle_ms: 0, thread_time: None, probe }
    }

    /// The version of the request and of its response.
    pub(crate) fn version(&self) -> i16 {
        self.header.api_version
    }

    /// The client id; empty if there is none.
    pub(crate) fn client_id(&self) -> &str {
        self.header.client_id.as_deref().unwrap_or("")
    }

    /// The number that the response repeats.
    pub(in crate::api) fn correlation_id(&self) -> i32 {
        self.header.correlation_id
    }

    /// The sender as events name it. This allocates only when the connection's client id changes.
    pub(in crate::api) fn client(&self) -> Arc<Client> {
        let mut known = self.connection.client.lock();
        known.take_if(|client| *client.id != *clip(self.client_id()));
        let new = || Client::new(self.client_id(), self.connection.peer, self.principal().as_str());
        Arc::clone(known.get_or_insert_with(new))
    }

    /// The listener that the request came through. Addresses in the response are those of this listener.
    pub(crate) fn listener(&self) -> &Listener {
        &self.connection.listener
    }

    /// On whose behalf the request is made.
    pub(crate) fn principal(&self) -> &Principal {
        self.connection.principal()
    }

    /// Keeps `turn` until [`Self::pass_turn`], or at the latest until the exchange ends.
    pub(in crate::api) fn hold_turn(&mut self, turn: ProduceTurn) {
        self.turn = Some(turn);
    }

    /// Lets the connection's next Produce start on this thread, while this one still waits for its sync.
    pub(crate) fn pass_turn(&mut self, cx: &mut Cx) {
        if let Some(turn) = self.turn.take() {
            turn.pass(cx);
        }
    }

    /// Sends the response.
    pub(crate) fn respond(self, response: impl Into<ResponseBody>) {
        self.respond_with_files(response, Vec::new());
    }

    /// Sends a response whose records are still in files. `parts` are in the order in which the response omits them.
    pub(crate) fn respond_with_files(self, response: impl Into<ResponseBody>, parts: Vec<FilePart>) {
        let version = self.version();
        self.send(version, response.into(), parts);
    }

    /// Sends a flexible response whose last field is a null list, with these encoded elements in its place.
    pub(crate) fn respond_with_last_list(self, response: impl Into<ResponseBody>, elements: &[&[u8]]) {
        const NULL: u8 = 0;
        const NO_TAGS: u8 = 0;
        let encoded = self.encode(self.version(), response.into()).into_bytes();
        let mut body = Writer::new();
        body.slice(encoded.strip_suffix(&[NULL, NO_TAGS]).expect("the response ends with a null list"));
        body.array_count(Some(elements.len()), true);
        elements.iter().for_each(|element| body.slice(element));
        body.u8(NO_TAGS);
        (self.respond)(Outcome::Frame(Frame::new(body.into_pieces(), Vec::new())));
    }

    /// Responds in another version than the request's. Only ApiVersions does that.
    pub(crate) fn respond_in_version(self, version: i16, response: impl Into<ResponseBody>) {
        self.send(version, response.into(), Vec::new());
    }

    /// Sends a response that the controller has encoded, header included.
    pub(in crate::api) fn respond_encoded(self, frame: bytes::Bytes) {
        (self.respond)(Outcome::Frame(frame.into()));
    }

    /// Ends the exchange without a response.
    pub(crate) fn respond_nothing(self) {
        (self.respond)(Outcome::Nothing);
    }

    /// Closes the connection.
    pub(crate) fn close(self) {
        (self.respond)(Outcome::Close);
    }

    fn send(self, version: i16, response: ResponseBody, parts: Vec<FilePart>) {
        // A deleted user still learns the results of earlier writes, but a request that has waited gets no records.
        if matches!(self.api_key, ApiKey::Fetch | ApiKey::ShareFetch) && self.connection.is_revoked() {
            return self.close();
        }
        let body = self.encode(version, response);
        (self.respond)(Outcome::Frame(Frame::new(body.into_pieces(), parts)));
    }

    fn encode(&self, version: i16, mut response: ResponseBody) -> Writer {
        response.set_throttle_time_ms(self.throttle_ms);
        self.probe.iter().for_each(|probe| probe.responds(&response, self.throttle_ms));
        encode_response(self.header.correlation_id, self.api_key, version, &response)
    }
}

/// The right of one Produce to append. Dropping it releases it, so no path through a handler can block the connection.
pub(in crate::api) struct ProduceTurn(Option<Arc<Connection>>);

impl ProduceTurn {
    /// Releases the turn, and starts the next Produce within this entry.
    fn pass(mut self, cx: &mut Cx) {
        if let Some(next) = self.release() {
            cx.push_boxed(next.start);
        }
    }

    fn release(&mut self) -> Option<QueuedProduce> {
        let connection = self.0.take()?;
        let mut order = connection.order.lock();
        assert!(order.is_turn_taken, "B4: a connection has one turn");
        let next = order.produces.pop_front();
        order.is_turn_taken = next.is_some();
        next
    }
}

impl Drop for ProduceTurn {
    /// A destructor has no [`Cx`] and may run under a lock, so the next Produce starts from a deadline that is already due.
    fn drop(&mut self) {
        if let Some(next) = self.release()
            && let Some(kernel) = next.kernel.upgrade()
        {
            kernel.at(Lane::Prompt, Nanos(0), next.start);
        }
    }
}

/// One client connection.
pub struct Connection {
    /// Its id.
    pub id: ConnectionId,
    /// The client's address.
    pub peer: SocketAddr,
    pub(crate) listener: Listener,
    /// Set by a client certificate or by the first login. A re-authentication cannot change it.
    principal: OnceLock<Principal>,
    /// `None` on a listener without SASL.
    pub(crate) login: Option<Box<Lock<Login>>>,
    is_revoked: AtomicBool,
    pub(in crate::api) accounts: LastAccounts,
    client: Lock<Option<Arc<Client>>>,
    /// The fetch session that it last used, which spares its requests the table of all sessions.
    pub(in crate::api) fetch_session: Lock<Option<Weak<dyn Any + Send + Sync>>>,
    pub(crate) uses: Arc<ConnectionUses>,
    pub(in crate::api) notes: ConnectionNotes,
    pub(super) commits: CommitSeries,
    pub(in crate::api) refused_batches: RefusedBatches,
    pub(in crate::api) last_marker_request: LastMarkerRequest,
    pub(in crate::api) fetch_counts: FetchCounts,
    order: Lock<Order>,
    /// Whether `order.works` is above 0 or the connection is muted, readable without the lock.
    is_at_work: AtomicBool,
}

#[derive(Default)]
struct Order {
    is_turn_taken: bool,
    produces: VecDeque<QueuedProduce>,
    /// Other requests that wait for `holds` and `works` to reach 0.
    others: VecDeque<Task>,
    /// Whether a task is about to start `others`. New requests queue behind them.
    is_draining: bool,
    /// Batches of acks 0 that are not yet acknowledged, and forwarded requests.
    holds: usize,
    /// Unfinished pieces of heavy work.
    works: usize,
    /// The deadline that ends the current mute.
    muted: Option<DeadlineKey>,
    /// The end of the latest mute.
    mute_end: Nanos,
    /// The edge's reader, waiting for `works` to reach 0 and for the mute to end.
    reader: Option<Waker>,
    /// The latest Fetch that began to wait. The edge submits one Fetch at a time.
    fetch: Option<Weak<dyn FetchWait>>,
    is_closed: bool,
}

struct QueuedProduce {
    start: Task,
    kernel: Weak<Kernel>,
}

impl Connection {
    /// A new, anonymous connection that came through `listener`.
    pub fn new(id: ConnectionId, peer: SocketAddr, listener: Listener) -> Arc<Self> {
        let (principal, is_at_work) = (OnceLock::new(), AtomicBool::new(false));
        let login = listener.protocol.has_sasl().then(Box::default);
        let (accounts, client, fetch_session, order) = Default::default();
        Arc::new(Self {
            id,
            peer,
            listener,
            principal,
            login,
            is_revoked: AtomicBool::new(false),
            accounts,
            client,
            fetch_session,
            uses: Arc::default(),
            notes: ConnectionNotes::default(),
            commits: CommitSeries::default(),
            refused_batches: RefusedBatches::default(),
            last_marker_request: LastMarkerRequest::default(),
            fetch_counts: FetchCounts::default(),
            order,
            is_at_work,
        })
    }

    /// On whose behalf its requests are made.
    pub fn principal(&self) -> &Principal {
        static ANONYMOUS: LazyLock<Principal> = LazyLock::new(Principal::anonymous);
        self.principal.get().unwrap_or_else(|| &ANONYMOUS)
    }

    /// Binds the connection to `principal`. Returns false if it is already bound to another.
    pub fn authenticate(&self, principal: &Principal) -> bool {
        self.principal.get_or_init(|| principal.clone()) == principal
    }

    /// Whether a SASL login has ever succeeded, or none is needed.
    pub fn is_logged_in(&self) -> bool {
        self.login.as_ref().is_none_or(|login| login.lock().identity().is_some())
    }

    /// Whether the account with which it has logged in is deleted. It is then served no further request.
    pub fn is_revoked(&self) -> bool {
        self.is_revoked.load(Ordering::SeqCst)
    }

    pub(crate) fn revoke(&self) {
        self.is_revoked.store(true, Ordering::SeqCst);
    }

    /// Says that the client has ended the connection, before [`crate::Broker::disconnect`]. Otherwise the broker counts as having
    /// closed it, which says nothing about the client.
    pub fn note_closed_by_client(&self) {
        self.uses.note_closed_by_client();
    }

    pub(crate) fn is_franz_go(&self) -> bool {
        self.notes.is_franz_go()
    }

    pub(crate) fn is_librdkafka(&self) -> bool {
        self.notes.is_librdkafka()
    }

    /// Whether the client's library refuses by itself to commit a transaction in which a send has failed.
    pub(crate) fn checks_sends(&self) -> bool {
        self.notes.is_librdkafka() || self.notes.is_java()
    }

    /// Notes a waiting Fetch for [`Self::close`]. Returns false if the connection is already closed.
    pub(crate) fn watch_fetch(&self, fetch: Weak<dyn FetchWait>) -> bool {
        let mut order = self.order.lock();
        order.fetch = Some(fetch);
        !order.is_closed
    }

    pub(in crate::api) fn is_closed(&self) -> bool {
        self.order.lock().is_closed
    }

    /// Ends the wait of the connection's Fetch.
    pub(crate) fn close(&self, cx: &mut Cx) {
        self.notes.close();
        let mut order = self.order.lock();
        order.is_closed = true;
        if let Some(deadline) = order.muted {
            cx.kernel.cancel(deadline);
        }
        if let Some(fetch) = order.fetch.take().and_then(|fetch| fetch.upgrade()) {
            cx.push(move |cx| fetch.wake(cx));
        }
    }

    /// Keeps the edge from submitting requests before `until`. A longer mute is not shortened.
    pub(crate) fn mute(self: &Arc<Self>, kernel: &Kernel, until: Nanos) {
        let mut order = self.order.lock();
        if order.is_closed || order.mute_end >= until {
            return;
        }
        let connection = Arc::clone(self);
        let deadline = kernel.at(Lane::Prompt, until, move |_| {
            let mut order = connection.order.lock();
            if order.mute_end == until {
                order.muted = None;
            }
            connection.wake_reader(order);
        });
        order.mute_end = until;
        if let Some(earlier) = order.muted.replace(deadline) {
            kernel.cancel(earlier);
        }
        self.is_at_work.store(true, Ordering::Release);
        order.reader.iter().for_each(Waker::wake_by_ref);
    }

    /// When the latest mute ends or ended; 0 if there was none. A pending [`Self::poll_rest`] is woken when this changes.
    pub fn mute_end(&self) -> Nanos {
        self.order.lock().mute_end
    }

    /// Ready when the connection has no heavy work and is not muted. The edge must not submit a request until then.
    /// Only the last waker is kept. After a failed login it is never ready; that login's outcome ends the connection.
    pub fn poll_rest(&self, waker: &Waker) -> Poll<()> {
        if self.login.as_ref().is_some_and(|login| login.lock().is_closed()) {
            return Poll::Pending;
        }
        if !self.is_at_work.load(Ordering::Acquire) {
            return Poll::Ready(());
        }
        let mut order = self.order.lock();
        if order.works == 0 && order.muted.is_none() {
            return Poll::Ready(());
        }
        order.reader = Some(waker.clone());
        Poll::Pending
    }

    /// Starts a Produce when it is its turn.
    pub(in crate::api) fn enter_produce(
        self: &Arc<Self>,
        cx: &mut Cx,
        produce: impl FnOnce(&mut Cx, ProduceTurn) + Send + 'static,
    ) {
        let connection = Arc::clone(self);
        let start = move |cx: &mut Cx| produce(cx, ProduceTurn(Some(connection)));
        let mut order = self.order.lock();
        if std::mem::replace(&mut order.is_turn_taken, true) {
            let kernel = Arc::downgrade(cx.kernel);
            return order.produces.push_back(QueuedProduce { start: Box::new(start), kernel });
        }
        drop(order);
        start(cx);
    }

    /// Starts any other request once nothing holds it back.
    pub(in crate::api) fn enter_other(&self, cx: &mut Cx, start: impl FnOnce(&mut Cx) + Send + 'static) {
        let mut order = self.order.lock();
        if !order.is_clear() || order.is_draining {
            return order.others.push_back(Box::new(start));
        }
        drop(order);
        start(cx);
    }

    /// Holds back requests other than Produce until the returned function is called.
    pub(crate) fn hold(self: Arc<Self>) -> impl FnOnce(&mut Cx) + Send {
        self.order.lock().holds += 1;
        move |cx| {
            let mut order = self.order.lock();
            order.holds -= 1;
            self.drain_if_clear(cx, &mut order);
        }
    }

    /// Runs `task` on a worker thread. Until it ends, the connection is not read and requests other than Produce wait.
    pub(crate) fn work(self: Arc<Self>, cx: &Cx, span: Span, task: impl FnOnce(&mut Cx) + Send + 'static) {
        let mut order = self.order.lock();
        order.works += 1;
        self.is_at_work.store(true, Ordering::Release);
        drop(order);
        cx.work(self.id, span, move |cx| {
            task(cx);
            self.end_work(cx);
        });
    }

    fn end_work(self: &Arc<Self>, cx: &mut Cx) {
        let mut order = self.order.lock();
        order.works -= 1;
        if order.works > 0 {
            return;
        }
        self.drain_if_clear(cx, &mut order);
        self.wake_reader(order);
    }

    /// Wakes the edge's reader, unless it still has to wait.
    fn wake_reader(&self, mut order: MutexGuard<'_, Order>) {
        if order.works > 0 || order.muted.is_some() {
            return;
        }
        self.is_at_work.store(false, Ordering::Release);
        let reader = order.reader.take();
        drop(order);
        if let Some(reader) = reader {
            reader.wake();
        }
    }

    fn drain_if_clear(self: &Arc<Self>, cx: &mut Cx, order: &mut Order) {
        if order.is_clear() && !order.others.is_empty() && !order.is_draining {
            order.is_draining = true;
            let connection = Arc::clone(self);
            cx.push(move |cx| {
                while let Some(start) = connection.next_other() {
                    start(cx);
                }
            });
        }
    }

    fn next_other(&self) -> Option<Task> {
        let mut order = self.order.lock();
        // A new hold or work may have begun meanwhile. Its end resumes the draining.
        let next = if order.is_clear() { order.others.pop_front() } else { None };
        order.is_draining = next.is_some();
        next
    }
}

impl Order {
    fn is_clear(&self) -> bool {
        self.holds == 0 && self.works == 0
    }
}

#[cfg(test)]
mod tests;
