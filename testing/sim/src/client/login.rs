//! A client's logins: on each new connection, and again before its session expires. Now and then the password is mistyped.

use fencepost_client::requests::code;
use fencepost_history::Event;
use fencepost_protocol::messages::{SaslAuthenticateRequest, SaslAuthenticateResponse, SaslHandshakeRequest};
use fencepost_security::sasl::{ScramClient, ScramHash};
use fencepost_types::ErrorCode;

use super::SimClient;
use crate::cluster::Setting;

pub(crate) const USER: &str = "ann";
pub(crate) const PASSWORD: &str = "secret";
/// What a broker needs for these logins. The credential for SCRAM is added by a request.
pub(crate) const SETTINGS: [Setting; 4] = [
    (
        "listener.security.protocol.map",
        "CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT,SASL_PLAINTEXT:SASL_PLAINTEXT",
    ),
    ("listeners", "PLAINTEXT://:9092,SASL_PLAINTEXT://:9094"),
    ("sasl.enabled.mechanisms", "PLAIN,SCRAM-SHA-256"),
    (
        "listener.name.sasl_plaintext.plain.sasl.jaas.config",
        "org.apache.kafka.common.security.plain.PlainLoginModule required user_ann=secret;",
    ),
];
const MISTYPES_ONE_IN: u64 = 20;
/// How much of a session passes before it is renewed, as in Kafka's client.
const SESSION_PERCENT: u64 = 85;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Mechanism {
    Plain,
    Scram,
}

impl SimClient {
    /// Logs in at a broker, unless the session there is young. `None` if that has failed.
    pub(super) async fn log_in(&mut self, to: i32, mechanism: Mechanism) -> Option<()> {
        let renew_at_ms = self.sessions.remove(&to);
        if let Some(at_ms) = renew_at_ms.filter(|at_ms| self.handle.elapsed_ms() < *at_ms) {
            self.sessions.insert(to, at_ms);
            return Some(());
        }
        let is_mistyped = !self.handle.is_at_peace() && self.rng.one_in(MISTYPES_ONE_IN);
        let last = self.converse(to, mechanism, if is_mistyped { "sekret" } else { PASSWORD }).await?;
        let code = code(last.error_code);
        let occasion = if renew_at_ms.is_some() { "renewal" } else { "login" };
        self.handle.mark("client", &format!("{mechanism:?} {occasion} {code}"));
        if code.is_none() {
            assert!(!is_mistyped, "a wrong password is accepted: {}", self.name);
            let lifetime_ms = u64::try_from(last.session_lifetime_ms).ok().filter(|ms| *ms > 0);
            let renew_in_ms = lifetime_ms.map_or(u64::MAX, |ms| ms * SESSION_PERCENT / 100);
            self.sessions.insert(to, self.handle.elapsed_ms().saturating_add(renew_in_ms));
            return Some(());
        }
        // The cluster's network reconnects unnoticed after a restart, which may be in the middle of a login.
        let is_interrupted = self.handle.is_cluster() && code == ErrorCode::IllegalSaslState;
        if !(is_interrupted || is_mistyped && code == ErrorCode::SaslAuthenticationFailed) {
            self.handle
                .record(&self.name, Event::Fatal { request: occasion.to_owned(), code: code.to_string() });
        }
        self.disconnect();
        None
    }

    /// The last response of a login, which may be an early error.
    async fn converse(
        &mut self,
        to: i32,
        mechanism: Mechanism,
        password: &str,
    ) -> Option<SaslAuthenticateResponse> {
        let name = if mechanism == Mechanism::Plain { "PLAIN" } else { "SCRAM-SHA-256" };
        let call = self.encode(1, &SaslHandshakeRequest { mechanism: name.to_owned() });
        let error_code = self.exchange::<SaslHandshakeRequest>(to, call).await?.error_code;
        if error_code != 0 {
            return Some(SaslAuthenticateResponse { error_code, ..Default::default() });
        }
        if mechanism == Mechanism::Plain {
            return self.authenticate(to, format!("\0{USER}\0{password}")).await;
        }
        let (scram, first) =
            ScramClient::begin(ScramHash::Sha256, USER, false, format!("{:x}", self.rng.bits()));
        let challenge = self.authenticate(to, first).await?;
        if challenge.error_code != 0 {
            return Some(challenge);
        }
        let (signature, proof) = scram.prove(&challenge.auth_bytes, password).expect("a valid challenge");
        let last = self.authenticate(to, proof).await?;
        assert!(last.error_code != 0 || signature.is_in(&last.auth_bytes), "the broker's signature is wrong");
        Some(last)
    }

    async fn authenticate(&mut self, to: i32, token: String) -> Option<SaslAuthenticateResponse> {
        let call = self.encode(2, &SaslAuthenticateRequest { auth_bytes: token.into() });
        self.exchange::<SaslAuthenticateRequest>(to, call).await
    }
}
