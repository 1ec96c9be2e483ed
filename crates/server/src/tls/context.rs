//! What a handshake needs, built from a listener's settings and stores. A context never changes; a reload makes a new one.

use std::collections::BTreeSet;
use std::sync::Arc;

use fencepost_keystore::{ClientVerifier, parse, parse_all, read_keystore, read_truststore};
use fencepost_security::Principal;
use fencepost_security::certificate::{MappingRules, subject_text};
use rustls::crypto::{CryptoProvider, ring};
use rustls::pki_types::{CertificateDer, UnixTime};
use rustls::server::NoServerSessionStorage;
use rustls::server::danger::ClientCertVerifier;
use rustls::sign::SingleCertAndKey;
use rustls::version::{TLS12, TLS13};
use rustls::{ServerConfig, SupportedCipherSuite, SupportedProtocolVersion};
use x509_parser::certificate::X509Certificate;

use super::settings::{ClientAuth, Contents, TlsSettings};

const PROTOCOLS: [(&str, &SupportedProtocolVersion); 2] = [("TLSv1.3", &TLS13), ("TLSv1.2", &TLS12)];
/// Many configurations still list these. Java does not negotiate them either.
const OBSOLETE_PROTOCOLS: [&str; 4] = ["SSLv2Hello", "SSLv3", "TLSv1", "TLSv1.1"];

/// A listener's certificate, trust store and rules.
pub(crate) struct TlsContext {
    pub(crate) config: Arc<ServerConfig>,
    /// `None` if clients are not asked for a certificate.
    verifier: Option<Arc<dyn ClientCertVerifier>>,
    rules: Option<MappingRules>,
    /// The subject and the alternative names of the listener's certificate.
    pub(super) subject: String,
    pub(super) alternative_names: BTreeSet<String>,
    /// Configured protocols and cipher suites that are not offered.
    pub(super) unsupported: Vec<String>,
    /// When the first certificate of the listener's chain expires, in seconds since 1970.
    pub(crate) expiry_s: i64,
    /// The same for the trust store.
    pub(crate) truststore_expiry_s: Option<i64>,
}

impl TlsContext {
    /// The error is a message for the operator.
    pub(super) fn new(settings: &TlsSettings, contents: &Contents) -> Result<Self, String> {
        let key = read_keystore(
            &contents.keystore,
            settings.keystore_password.expose(),
            settings.key_password.expose(),
        )
        .map_err(|why| settings.keystore.fault("key", &why))?;
        let trusted = settings.truststore.as_ref().map(|store| {
            read_truststore(&contents.truststore, settings.truststore_password.expose())
                .map_err(|why| store.fault("trust", &why))
        });
        let trusted = trusted.transpose()?;
        let truststore_expiry_s =
            trusted.as_deref().map(parse_all).transpose()?.map(|all| first_expiry_s(&all));

        let Offer { versions, cipher_suites, unsupported } = Offer::new(settings)?;
        #[expect(deprecated, reason = "ring has no post-quantum key exchange (decision 46)")]
        let provider = Arc::new(CryptoProvider { cipher_suites, ..ring::default_provider() });
        let builder =
            ServerConfig::builder_with_provider(Arc::clone(&provider)).with_protocol_versions(&versions);
        let builder = builder.map_err(|_| {
            "ssl.enabled.protocols and ssl.cipher.suites leave nothing to offer; this broker \
                                           has TLSv1.2 with ECDHE and TLSv1.3, each with AES-GCM or ChaCha20"
        })?;
        let verifier: Option<Arc<dyn ClientCertVerifier>> = match (settings.client_auth, trusted) {
            (ClientAuth::None, _) => None,
            // Differs from Kafka, which would let in the customers of every public authority that Java knows.
            (_, None) => {
                return Err(
                    "ssl.client.auth needs ssl.truststore.location or ssl.truststore.certificates".to_owned()
                );
            }
            (auth, Some(trusted)) => {
                let verifier = ClientVerifier::new(trusted, &provider, auth == ClientAuth::Required);
                Some(Arc::new(verifier.map_err(|error| format!("the trust store is unusable: {error}"))?))
            }
        };
        let builder = match verifier.clone() {
            None => builder.with_no_client_auth(),
            Some(verifier) => builder.with_client_cert_verifier(verifier),
        };
        let mut config = builder.with_cert_resolver(Arc::new(SingleCertAndKey::from(key.clone())));
        // A resumed session would skip the check of a client certificate that has since expired or lost its trust.
        config.session_storage = Arc::new(NoServerSessionStorage {});
        config.send_tls13_tickets = 0;

        let rules = settings.mapping_rules.as_deref().map(MappingRules::parse).transpose();
        let chain = parse_all(&key.cert)?;
        let names = chain[0].subject_alternative_name().ok().flatten();
        Ok(Self {
            config: Arc::new(config),
            verifier,
            rules: rules.map_err(|why| format!("ssl.principal.mapping.rules is invalid: {why}"))?,
            subject: subject_text(chain[0].subject().as_raw()).unwrap_or_default(),
            alternative_names: names
                .iter()
                .flat_map(|names| &names.value.general_names)
                .map(ToString::to_string)
                .collect(),
            unsupported,
            expiry_s: first_expiry_s(&chain),
            truststore_expiry_s,
        })
    }

    /// Judges a chain from another listener's handshake as this listener's own handshake would.
    pub(crate) fn admit(&self, chain: &[CertificateDer<'_>]) -> Result<Option<Principal>, String> {
        match (&self.verifier, chain) {
            (Some(verifier), [leaf, issuers @ ..]) => {
                verifier
                    .verify_client_cert(leaf, issuers, UnixTime::now())
                    .map_err(|error| error.to_string())?;
                self.principal(chain)
            }
            (Some(verifier), []) if verifier.client_auth_mandatory() => Err("none was sent".to_owned()),
            _ => Ok(None),
        }
    }

    /// The principal after a complete handshake; `None` if there is no certificate, or if SASL decides. The error says why the
    /// client must be refused.
    pub(super) fn principal(&self, chain: &[CertificateDer<'_>]) -> Result<Option<Principal>, String> {
        let (Some(rules), [leaf, ..]) = (&self.rules, chain) else { return Ok(None) };
        let subject = parse(leaf)
            .and_then(|leaf| subject_text(leaf.subject().as_raw()))
            .ok_or("the subject is malformed")?;
        rules.principal(&subject).map(Some).ok_or_else(|| format!("no mapping rule matches {subject}"))
    }
}

fn first_expiry_s(certificates: &[X509Certificate<'_>]) -> i64 {
    certificates
        .iter()
        .map(|certificate| certificate.validity().not_after.timestamp())
        .fold(i64::MAX, i64::min)
}

/// What both the settings and rustls allow. An empty list allows everything.
struct Offer {
    versions: Vec<&'static SupportedProtocolVersion>,
    cipher_suites: Vec<SupportedCipherSuite>,
    unsupported: Vec<String>,
}

impl Offer {
    fn new(settings: &TlsSettings) -> Result<Self, String> {
        let allows =
            |list: &[String], name: &str| list.is_empty() || list.iter().any(|listed| listed == name);
        let java_name = |suite: &SupportedCipherSuite| {
            suite.suite().as_str().unwrap_or_default().replace("TLS13_", "TLS_")
        };
        let mut cipher_suites = ring::ALL_CIPHER_SUITES.to_vec();
        cipher_suites.retain(|suite| allows(&settings.cipher_suites, &java_name(suite)));
        let enabled = PROTOCOLS
            .iter()
            .filter(|(name, _)| allows(&settings.protocols, name))
            .map(|(_, version)| *version);
        let versions =
            enabled.filter(|version| cipher_suites.iter().any(|suite| suite.version() == *version)).collect();

        let mut unsupported = settings.protocols.clone();
        unsupported.retain(|name| PROTOCOLS.iter().all(|(known, _)| known != name));
        if let Some(name) = unsupported.iter().find(|name| !OBSOLETE_PROTOCOLS.contains(&name.as_str())) {
            return Err(format!("ssl.enabled.protocols has the unknown protocol {name}"));
        }
        let is_missing = |name: &&String| cipher_suites.iter().all(|suite| java_name(suite) != **name);
        unsupported.extend(settings.cipher_suites.iter().filter(is_missing).cloned());
        Ok(Self { versions, cipher_suites, unsupported })
    }
}
