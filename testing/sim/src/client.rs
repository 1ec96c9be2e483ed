//! A simulated client: framing, correlation ids, timeouts and reconnects.

pub(crate) mod login;

use std::collections::BTreeMap;
use std::rc::Rc;

use bytes::Bytes;
use fencepost_kit::{Rng, decode_response, with_sasl};
use fencepost_protocol::{ApiKey, Request, encode_request};
use fencepost_types::ErrorCode;

use crate::actors::{Handle, join_all};
use crate::cluster::Routes;
use crate::describe::describe;
use crate::network::{SimConnection, listener};
use login::Mechanism;

/// The range of the retry backoff.
const BACKOFF_MS: (u64, u64) = (5, 40);
/// A client that waits this long for a response does not learn to wait longer.
pub(crate) const PATIENCE_MS_MAX: u64 = 1_500;
/// A quota may ask for a pause that is longer than a run.
const THROTTLE_MS_MAX: u64 = 300;
/// A request that needs more attempts counts as hung.
const TRIES_MAX: u32 = 5_000;

/// One client.
pub struct SimClient {
    handle: Handle,
    name: String,
    rng: Rng,
    bears_late: bool,
    bears_copies: bool,
    login: Option<Mechanism>,
    /// When it logs in again, by broker.
    sessions: BTreeMap<i32, u64>,
    patience_ms: u64,
    connection: Option<SimConnection>,
    routes: Option<Routes>,
    next_correlation_id: i32,
}

/// A request that is ready to be sent.
struct Call {
    version: i16,
    correlation_id: i32,
    frame: Bytes,
    label: Rc<str>,
}

/// The final response to a request, after any retries.
pub struct Answer<R> {
    /// The response.
    pub response: R,
    /// Its error code: `NONE` or a non-retriable error.
    pub code: ErrorCode,
    /// Whether the response shows the request's whole effect, because no earlier attempt or duplicate can
    /// have been applied.
    pub is_certain: bool,
}

impl SimClient {
    /// A client that has not connected yet. `bears_late`: see [`Handle::connect`].
    pub fn new(handle: &Handle, name: impl Into<String>, bears_late: bool) -> Self {
        let mut rng = handle.fork_rng();
        let patience_ms = rng.pick(&[if handle.is_cluster() { 150 } else { 100 }, 400, PATIENCE_MS_MAX]);
        Self {
            handle: handle.clone(),
            name: name.into(),
            rng,
            bears_late,
            bears_copies: true,
            login: None,
            sessions: BTreeMap::new(),
            patience_ms,
            connection: None,
            routes: None,
            next_correlation_id: 0,
        }
    }

    /// Sets how long the client waits for a response.
    pub(crate) fn with_patience(self, patience_ms: u64) -> Self {
        Self { patience_ms, ..self }
    }

    /// Makes the network deliver each request at most once. A copy of an InitProducerId would rightly fence its sender.
    pub(crate) fn without_copies(self) -> Self {
        Self { bears_late: false, bears_copies: false, ..self }
    }

    /// Makes it log in on each connection.
    pub(crate) fn with_login(self, mechanism: Mechanism) -> Self {
        Self { login: Some(mechanism), ..self }
    }

    /// Sends a request once. `None` if there is no response; the request may still have been executed.
    pub async fn call<R: Request>(&mut self, version: i16, request: &R) -> Option<R::Response> {
        let call = self.encode(version, request);
        let to = self.reach::<R>(&call).await?;
        self.exchange::<R>(to, call).await
    }

    /// Finds the broker for `call`, and logs in there if need be.
    async fn reach<R: Request>(&mut self, call: &Call) -> Option<i32> {
        let to = match &self.handle {
            Handle::Alone(_) => 0,
            Handle::Cluster(world) => {
                let routes = self.routes.get_or_insert_with(|| world.routes(self.bears_late));
                routes.has_sasl = self.login.is_some();
                world.route(routes, R::API_KEY, &call.frame).or_else(|| self.learn_patience())?
            }
        };
        if let Some(mechanism) = self.login {
            self.log_in(to, mechanism).await?;
        }
        Some(to)
    }

    fn encode<R: Request>(&mut self, version: i16, request: &R) -> Call {
        let correlation_id = self.next_correlation_id;
        self.next_correlation_id = correlation_id.wrapping_add(1);
        let frame = encode_request(correlation_id, Some(&self.name), version, request).into_bytes();
        let mut label = format!("{} {} v{version} #{correlation_id}", self.name, R::API_KEY.name());
        if self.handle.with_trace(|trace| trace.prints()) {
            label += &describe(R::API_KEY, &frame);
        }
        Call { version, correlation_id, frame, label: label.into() }
    }

    async fn exchange<R: Request>(&mut self, to: i32, call: Call) -> Option<R::Response> {
        self.exchange_all::<R>(to, &[call]).await.pop()
    }

    /// Returns the responses up to the first that is missing.
    async fn exchange_all<R: Request>(&mut self, to: i32, calls: &[Call]) -> Vec<R::Response> {
        let responses = if let (Handle::Cluster(world), Some(routes)) = (&self.handle, &self.routes) {
            let sent = calls
                .iter()
                .map(|it| world.call::<R>(routes, to, it.frame.clone(), &it.label, self.patience_ms));
            join_all(sent).await
        } else {
            let connection = self.connection.get_or_insert_with(|| {
                let listener = if self.login.is_some() { with_sasl(listener()) } else { listener() };
                self.handle.with_world(|world| world.connect(self.bears_late, listener))
            });
            let is_login = matches!(R::API_KEY, ApiKey::SaslHandshake | ApiKey::SaslAuthenticate);
            connection.bears_copies = self.bears_copies && !is_login;
            let (handle, connection, patience_ms) = (&self.handle, &*connection, self.patience_ms);
            let sent = calls.iter().map(|call| async move {
                let frame = handle.exchange(connection, call.frame.clone(), &call.label, patience_ms).await?;
                Some(decode_response::<R>(call.version, call.correlation_id, frame))
            });
            join_all(sent).await
        };
        let responses: Vec<_> = responses.into_iter().map_while(|response| response).collect();
        if responses.len() < calls.len() {
            // Without a response, the connection and its session are gone.
            self.connection = None;
            self.sessions.remove(&to);
            if self.handle.is_cluster() {
                self.learn_patience::<()>();
            }
        }
        responses
    }

    /// Retries that come faster than slow disks can replicate them would overload any cluster for good. Returns `None`.
    fn learn_patience<T>(&mut self) -> Option<T> {
        if self.handle.is_at_peace() && self.patience_ms < PATIENCE_MS_MAX {
            self.patience_ms *= 2;
        }
        None
    }

    /// Closes its connections. It keeps the leader epochs, or it could return to a deposed leader.
    pub(crate) fn disconnect(&mut self) {
        self.connection = None;
        if let (Handle::Cluster(world), Some(routes)) = (&self.handle, &mut self.routes) {
            routes.client = world.routes(self.bears_late).client;
        }
        self.sessions.clear();
    }

    /// [`Self::disconnect`], and the brokers notice. They never do for a connection that the network has broken.
    pub(crate) fn hang_up(&mut self) {
        if let (Handle::Cluster(world), Some(routes)) = (&self.handle, &self.routes) {
            world.cluster.hang_up(routes.client);
        } else if let Some(connection) = &self.connection {
            self.handle.with_world(|world| world.hang_up(connection));
        }
        self.handle.note(&format!("{} hangs up", self.name));
        self.disconnect();
    }

    /// Waits as a quota demands, up to a limit.
    pub(crate) async fn obey(&self, throttle_ms: i32) {
        if throttle_ms > 0 {
            self.handle.mark(&self.name, "throttled");
            self.handle.sleep(THROTTLE_MS_MAX.min(throttle_ms as u64)).await;
        }
    }

    /// Retries until the response is not a retriable error, up to `tries` attempts. `None` if they run out;
    /// the request may still have been executed.
    pub async fn try_ask<R: Request>(
        &mut self,
        version: i16,
        request: &R,
        code: impl Fn(&R::Response) -> ErrorCode,
        tries: u32,
    ) -> Option<Answer<R::Response>> {
        let mut is_certain = !self.handle.repeats_requests();
        for _ in 0..tries {
            match self.call(version, request).await {
                Some(response) => {
                    let code = code(&response);
                    self.handle.note(&format!("{} {}: {code}", self.name, R::API_KEY.name()));
                    self.handle.mark(&self.name, &format!("{} {code}", R::API_KEY.name()));
                    if !code.is_retriable() {
                        return Some(Answer { response, code, is_certain });
                    }
                    // After any other retriable error the request may have taken effect.
                    is_certain &= code == ErrorCode::ConcurrentTransactions;
                }
                None => is_certain = false,
            }
            self.back_off().await;
        }
        None
    }

    /// [`Self::try_ask`] with a number of tries, and otherwise [`Self::ask`].
    pub(crate) async fn ask_within<R: Request>(
        &mut self,
        version: i16,
        request: &R,
        code: impl Fn(&R::Response) -> ErrorCode,
        tries: Option<u32>,
    ) -> Option<Answer<R::Response>> {
        match tries {
            Some(tries) => self.try_ask(version, request, code, tries).await,
            None => Some(self.ask(version, request, code).await),
        }
    }

    /// [`Self::ask_within`] with all `requests` in flight on one connection. Like Kafka's producer, it sends again from the first
    /// that has not succeeded. Returns the answers up to the first error that is final, or until the tries run out.
    pub(crate) async fn ask_all<R: Request>(
        &mut self,
        version: i16,
        requests: &[R],
        code: impl Fn(&R::Response) -> ErrorCode,
        tries: Option<u32>,
    ) -> Vec<Answer<R::Response>> {
        let mut answers = Vec::new();
        for _ in 0..tries.unwrap_or(TRIES_MAX) {
            let calls: Vec<_> = requests[answers.len()..].iter().map(|it| self.encode(version, it)).collect();
            let responses = match self.reach::<R>(&calls[0]).await {
                Some(to) => self.exchange_all::<R>(to, &calls).await,
                None => Vec::new(),
            };
            for response in responses {
                let code = code(&response);
                self.handle.note(&format!("{} {}: {code}", self.name, R::API_KEY.name()));
                if code.is_retriable() {
                    break;
                }
                answers.push(Answer { response, code, is_certain: false });
                if !code.is_none() || answers.len() == requests.len() {
                    return answers;
                }
            }
            if requests.len() - answers.len() > 1 {
                self.handle.mark(&self.name, "repeats several requests");
            }
            self.back_off().await;
        }
        answers
    }

    async fn back_off(&mut self) {
        self.forget_leaders();
        let pause = self.rng.range(BACKOFF_MS.0, BACKOFF_MS.1);
        self.handle.sleep(pause).await;
    }

    /// Makes the next request look up its broker again.
    pub fn forget_leaders(&mut self) {
        self.routes.iter_mut().for_each(|routes| routes.trusted.clear());
    }

    /// Retries until the response is not a retriable error. Panics if that takes too many attempts.
    pub async fn ask<R: Request>(
        &mut self,
        version: i16,
        request: &R,
        code: impl Fn(&R::Response) -> ErrorCode,
    ) -> Answer<R::Response> {
        let answer = self.try_ask(version, request, code, TRIES_MAX).await;
        answer.unwrap_or_else(|| panic!("hangs: {} gets no answer to {}", self.name, R::API_KEY.name()))
    }
}
