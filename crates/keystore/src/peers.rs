//! A trust store as rustls uses it at each end of a connection.

use std::sync::Arc;

use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::{verify_server_cert_signed_by_trust_anchor, verify_server_name};
use rustls::crypto::CryptoProvider;
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::server::{ParsedCertificate, WebPkiClientVerifier};
use rustls::{CertificateError, DigitallySignedStruct, DistinguishedName, Error, SignatureScheme};

use crate::stores::parse;
use crate::verify::{Trust, parsed};

/// The most bytes of issuer names that a client is given to choose its certificate by. Java rejects a message over 32 KiB.
const HINT_BYTES_MAX: usize = 24 * 1024;

/// A listener's check of its clients.
#[derive(Debug)]
pub struct ClientVerifier {
    trust: Trust,
    /// `None` without authorities.
    webpki: Option<Arc<dyn ClientCertVerifier>>,
    hints: Vec<DistinguishedName>,
    is_required: bool,
}

impl ClientVerifier {
    /// Errors: a trusted certificate is malformed.
    pub fn new(
        trusted: Vec<CertificateDer<'static>>,
        provider: &Arc<CryptoProvider>,
        is_required: bool,
    ) -> Result<Self, Error> {
        let certificates = trusted.iter().filter_map(|bytes| parse(bytes));
        let mut hints: Vec<DistinguishedName> =
            certificates.map(|certificate| certificate.subject().as_raw().to_vec().into()).collect();
        if hints.iter().map(|hint| hint.as_ref().len() + 2).sum::<usize>() > HINT_BYTES_MAX {
            hints.clear();
        }
        let trust = Trust::new(trusted, provider, |usage| usage.client_auth)?;
        let webpki =
            WebPkiClientVerifier::builder_with_provider(trust.roots.clone().into(), Arc::clone(provider));
        Ok(Self { trust, webpki: webpki.build().ok(), hints, is_required })
    }
}

impl ClientCertVerifier for ClientVerifier {
    fn client_auth_mandatory(&self) -> bool {
        self.is_required
    }

    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        &self.hints
    }

    fn verify_client_cert(
        &self,
        leaf: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        self.trust.verify(leaf, intermediates, now, &|| {
            let webpki = self.webpki.as_ref().ok_or(CertificateError::UnknownIssuer)?;
            webpki.verify_client_cert(leaf, intermediates, now).map(|_| ())
        })?;
        Ok(ClientCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        leaf: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.trust.verify_tls12_signature(message, leaf, signed)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        leaf: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.trust.verify_tls13_signature(message, leaf, signed)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.trust.algorithms.supported_schemes()
    }
}

/// How much of a broker's certificate a client checks.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum ServerCheck {
    /// The chain, and that the certificate is for the host.
    #[default]
    ChainAndName,
    /// The chain only.
    Chain,
    /// Nothing: anyone on the path can pose as the broker.
    Nothing,
}

/// A client's check of the brokers.
#[derive(Debug)]
pub struct ServerVerifier {
    trust: Trust,
    check: ServerCheck,
}

impl ServerVerifier {
    /// Errors: a trusted certificate is malformed.
    pub fn new(
        trusted: Vec<CertificateDer<'static>>,
        provider: &CryptoProvider,
        check: ServerCheck,
    ) -> Result<Self, Error> {
        Ok(Self { trust: Trust::new(trusted, provider, |usage| usage.server_auth)?, check })
    }

    /// A certificate without alternative names is matched by its most specific common name, as in Java. Name
    /// constraints do not cover the common name, so it does not count if any authority has them.
    ///
    /// Source: RFC 2818 §3.1.
    fn verify_name(
        &self,
        leaf: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        host: &ServerName<'_>,
    ) -> Result<(), Error> {
        let certificate = parsed(leaf)?;
        if !matches!(certificate.subject_alternative_name(), Ok(None)) {
            return verify_server_name(&ParsedCertificate::try_from(leaf)?, host);
        }
        let name = certificate.subject().iter_common_name().last().and_then(|name| name.as_str().ok());
        let is_named = matches!((host, name), (ServerName::DnsName(host), Some(name)) if name.eq_ignore_ascii_case(host.as_ref()));
        let is_unconstrained = |bytes: &CertificateDer<'_>| {
            parse(bytes).is_some_and(|issuer| matches!(issuer.name_constraints(), Ok(None)))
        };
        if is_named && intermediates.iter().chain(&self.trust.trusted).all(is_unconstrained) {
            return Ok(());
        }
        Err(CertificateError::NotValidForName.into())
    }
}

impl ServerCertVerifier for ServerVerifier {
    fn verify_server_cert(
        &self,
        leaf: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        host: &ServerName<'_>,
        _ocsp_response: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        if self.check != ServerCheck::Nothing {
            let Trust { roots, algorithms, .. } = &self.trust;
            self.trust.verify(leaf, intermediates, now, &|| {
                let leaf = ParsedCertificate::try_from(leaf)?;
                verify_server_cert_signed_by_trust_anchor(&leaf, roots, intermediates, now, algorithms.all)
            })?;
        }
        if self.check == ServerCheck::ChainAndName {
            self.verify_name(leaf, intermediates, host)?;
        }
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        leaf: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.trust.verify_tls12_signature(message, leaf, signed)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        leaf: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.trust.verify_tls13_signature(message, leaf, signed)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.trust.algorithms.supported_schemes()
    }
}
