//! The messages of a SCRAM client, one per line. No password fits the credential, so no login succeeds.
#![no_main]

use std::sync::Arc;

use fencepost_security::sasl::{
    Accounts, Credential, Identity, Input, KeySet, Login, NewUser, Offer, ScramClient, ScramHash, Step,
    Verifier,
};
use fencepost_types::Now;
use libfuzzer_sys::fuzz_target;

/// Every user exists, and the server's nonce is fixed, so that inputs reach the proof.
struct Everybody;

impl Accounts for Everybody {
    fn user(&self, hash: ScramHash, _: &str) -> Option<Credential> {
        Some(Credential::derive(hash, b"not a salted password", b"salt", 4_096))
    }

    fn token(&self, _: ScramHash, _: &str) -> Option<(Credential, Identity)> {
        None
    }

    fn keys(&self) -> Arc<KeySet> {
        Arc::default()
    }

    fn random(&self) -> u128 {
        0
    }
}

fuzz_target!(|input: &[u8]| {
    let offers = [Offer { verifier: Verifier::Scram(ScramHash::Sha256), session_ms_max: 0 }];
    let (mut login, handshake) =
        (Login::default(), Input::Handshake { version: 1, mechanism: "SCRAM-SHA-256" });
    for frame in [handshake].into_iter().chain(input.split(|byte| *byte == b'\n').map(Input::Token)) {
        assert!(!matches!(login.step(Now::default(), frame, &offers, &Everybody), Step::Accept { .. }));
    }
    // The same input as an argument of `--add-scram`.
    let _ = NewUser::parse(&String::from_utf8_lossy(input), 0);
    // And as a server's challenge to our client.
    let (client, _) = ScramClient::begin(ScramHash::Sha256, "ann", false, "nonce".to_owned());
    let _ = client.prove(input, "secret");
});
