//! A simulated client: framing, correlation ids, timeouts and reconnects.

use std::rc::Rc;

use fencepost_kit::{Rng, decode_response};
use fencepost_protocol::{Request, encode_request};
use fencepost_types::ErrorCode;

use crate::actors::Handle;
use crate::cluster::Routes;
use crate::network::SimConnection;

/// The range of the retry backoff.
const BACKOFF_MS: (u64, u64) = (5, 40);
/// A client that waits this long for a response does not learn to wait longer.
const PATIENCE_MS_MAX: u64 = 1_500;
/// A request that needs more attempts counts as hung.
const TRIES_MAX: u32 = 5_000;

/// One client, with one request in flight.
pub struct SimClient {
    handle: Handle,
    name: String,
    rng: Rng,
    bears_late: bool,
    patience_ms: u64,
    connection: Option<SimConnection>,
    routes: Option<Routes>,
    next_correlation_id: i32,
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

    /// Sends a request once. `None` if there is no response; the request may still have been executed.
    pub async fn call<R: Request>(&mut self, version: i16, request: &R) -> Option<R::Response> {
        let correlation_id = self.next_correlation_id;
        self.next_correlation_id = correlation_id.wrapping_add(1);
        let frame = encode_request(correlation_id, Some(&self.name), version, request).into_bytes();
        let label: Rc<str> =
            format!("{} {} v{version} #{correlation_id}", self.name, R::API_KEY.name()).into();
        if let Handle::Cluster(world) = &self.handle {
            let routes = self.routes.get_or_insert_with(|| world.routes(self.bears_late));
            let response = world.call::<R>(routes, frame, &label, self.patience_ms).await;
            // Retries that come faster than slow disks can replicate them would overload any cluster for good.
            if response.is_none() && world.is_at_peace.get() && self.patience_ms < PATIENCE_MS_MAX {
                self.patience_ms *= 2;
            }
            return response;
        }
        let connection = match self.connection.take() {
            Some(connection) => connection,
            None => self.handle.connect(self.bears_late),
        };
        let answer = self.handle.exchange(&connection, frame, &label, self.patience_ms).await?;
        self.connection = Some(connection);
        Some(decode_response::<R>(version, correlation_id, answer))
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
        let mut is_certain =
            self.handle.is_cluster() || self.handle.with_world(|world| world.faults().repeat_request == 0);
        for _ in 0..tries {
            match self.call(version, request).await {
                Some(response) => {
                    let code = code(&response);
                    self.handle.note(&format!("{} {}: {code}", self.name, R::API_KEY.name()));
                    if !code.is_retriable() {
                        return Some(Answer { response, code, is_certain });
                    }
                    // After any other retriable error the request may have taken effect.
                    is_certain &= code == ErrorCode::ConcurrentTransactions;
                }
                None => is_certain = false,
            }
            self.forget_leaders();
            let pause = self.rng.range(BACKOFF_MS.0, BACKOFF_MS.1);
            self.handle.sleep(pause).await;
        }
        None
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
