//! X.509 certificates for the tests of TLS. The libraries that make certificates cannot make those of version 1, which Java accepts.

use std::net::Ipv4Addr;
use std::time::{Duration, SystemTime};

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use ring::rand::SystemRandom;
use ring::signature::{ECDSA_P256_SHA256_ASN1_SIGNING, EcdsaKeyPair, KeyPair};

const BOOLEAN: u8 = 0x01;
const INTEGER: u8 = 0x02;
const BIT_STRING: u8 = 0x03;
const OCTET_STRING: u8 = 0x04;
const NULL: u8 = 0x05;
const OID: u8 = 0x06;
const UTF8_STRING: u8 = 0x0c;
const UTC_TIME: u8 = 0x17;
const GENERALIZED_TIME: u8 = 0x18;
const SEQUENCE: u8 = 0x30;
const SET: u8 = 0x31;
/// Plus the number of a field that holds a value.
const FIELD: u8 = 0x80;
/// Plus the number of a field that holds other elements.
const NESTED_FIELD: u8 = 0xa0;

const ECDSA_WITH_SHA256: &[u8] = &[0x2a, 0x86, 0x48, 0xce, 0x3d, 4, 3, 2];
const EC_PUBLIC_KEY: &[u8] = &[0x2a, 0x86, 0x48, 0xce, 0x3d, 2, 1];
const P256: &[u8] = &[0x2a, 0x86, 0x48, 0xce, 0x3d, 3, 1, 7];
const COMMON_NAME: &[u8] = &[0x55, 4, 3];
const ORGANIZATION: &[u8] = &[0x55, 4, 10];
const KEY_USAGE: &[u8] = &[0x55, 29, 15];
const ALTERNATIVE_NAME: &[u8] = &[0x55, 29, 17];
const BASIC_CONSTRAINTS: &[u8] = &[0x55, 29, 19];
const NAME_CONSTRAINTS: &[u8] = &[0x55, 29, 30];
const EXTENDED_KEY_USAGE: &[u8] = &[0x55, 29, 37];
const SERVER_AUTH: &[u8] = &[0x2b, 6, 1, 5, 5, 7, 3, 1];
const CLIENT_AUTH: &[u8] = &[0x2b, 6, 1, 5, 5, 7, 3, 2];
/// 1.2.3.4
const UNASSIGNED: &[u8] = &[0x2a, 3, 4];

/// Certificates begin this many days ago, so that one can also have ended.
const AGE_DAYS: i32 = 10;
const PEM_LINE_BYTES: usize = 48;

/// What a certificate says about its subject. Source: RFC 5280.
#[derive(Clone, Copy, Debug)]
pub enum Extension {
    /// It may issue certificates.
    Authority,
    /// It may issue certificates, but not those of further authorities.
    LastAuthority,
    /// What it issues is valid only in this domain.
    OnlyForDomain(&'static str),
    /// It has these host names.
    Hosts(&'static [&'static str]),
    /// It has this address, and no host name.
    Address(Ipv4Addr),
    /// It has this URI, and no host name.
    Uri(&'static str),
    /// The key usage is digitalSignature.
    OnlySigns,
    /// The key usage is keyAgreement.
    OnlyAgrees,
    /// The extended key usage is serverAuth.
    OnlyServer,
    /// The extended key usage is clientAuth.
    OnlyClient,
    /// An unknown extension that is marked as critical.
    UnknownCritical,
}

/// A subject `CN=…,O=Test` with a new P-256 key.
pub struct Identity {
    name: Vec<u8>,
    key: EcdsaKeyPair,
    key_pem: String,
}

impl Identity {
    /// An identity with this common name.
    pub fn new(common_name: &str) -> Self {
        let algorithm = &ECDSA_P256_SHA256_ASN1_SIGNING;
        let random = SystemRandom::new();
        let pkcs8 = EcdsaKeyPair::generate_pkcs8(algorithm, &random).expect("a key");
        let key = EcdsaKeyPair::from_pkcs8(algorithm, pkcs8.as_ref(), &random).expect("our own key");
        let part =
            |kind, text: &str| der(SET, &sequence(&[der(OID, kind), der(UTF8_STRING, text.as_bytes())]));
        let name = sequence(&[part(ORGANIZATION, "Test"), part(COMMON_NAME, common_name)]);
        Self { name, key, key_pem: pem("PRIVATE KEY", pkcs8.as_ref()) }
    }

    /// The private key as PEM.
    pub fn key(&self) -> &str {
        &self.key_pem
    }

    /// Signs a certificate that ends in `days`, and returns it as PEM. Without extensions it has version 1.
    pub fn certify(&self, subject: &Identity, days: i32, extensions: &[Extension]) -> String {
        let algorithm = sequence(&[der(OID, ECDSA_WITH_SHA256)]);
        let key_type = sequence(&[der(OID, EC_PUBLIC_KEY), der(OID, P256)]);
        let public_key = subject.key.public_key().as_ref();
        // The key's first byte names its format, and makes the number positive. The rest is random.
        let serial = der(INTEGER, &public_key[..9]);
        let mut fields = vec![
            serial,
            algorithm.clone(),
            self.name.clone(),
            sequence(&[time(-AGE_DAYS), time(days)]),
            subject.name.clone(),
            sequence(&[key_type, bits(public_key)]),
        ];
        if !extensions.is_empty() {
            let encoded: Vec<_> = extensions.iter().map(|extension| extension.encode()).collect();
            fields.insert(0, der(NESTED_FIELD, &der(INTEGER, &[2])));
            fields.push(der(NESTED_FIELD + 3, &sequence(&encoded)));
        }
        let signed = sequence(&fields);
        let signature = self.key.sign(&SystemRandom::new(), &signed).expect("a signature");
        pem("CERTIFICATE", &sequence(&[signed, algorithm, bits(signature.as_ref())]))
    }

    /// The key and a certificate for localhost that it has signed itself, as PEM.
    pub fn self_signed(&self, days: i32) -> [String; 2] {
        [self.key_pem.clone(), self.certify(self, days, &[Extension::Hosts(&["localhost"])])]
    }
}

impl Extension {
    fn encode(self) -> Vec<u8> {
        let yes = || der(BOOLEAN, &[0xff]);
        let host = |name: &str| der(FIELD + 2, name.as_bytes());
        let (kind, value) = match self {
            Self::Authority => (BASIC_CONSTRAINTS, sequence(&[yes()])),
            Self::LastAuthority => (BASIC_CONSTRAINTS, sequence(&[yes(), der(INTEGER, &[0])])),
            Self::OnlyForDomain(domain) => {
                (NAME_CONSTRAINTS, sequence(&[der(NESTED_FIELD, &sequence(&[host(domain)]))]))
            }
            Self::Hosts(names) => {
                (ALTERNATIVE_NAME, sequence(&names.iter().copied().map(host).collect::<Vec<_>>()))
            }
            Self::Address(address) => (ALTERNATIVE_NAME, sequence(&[der(FIELD + 7, &address.octets())])),
            Self::Uri(uri) => (ALTERNATIVE_NAME, sequence(&[der(FIELD + 6, uri.as_bytes())])),
            // The first byte counts the unused bits of the second.
            Self::OnlySigns => (KEY_USAGE, der(BIT_STRING, &[7, 0b1000_0000])),
            Self::OnlyAgrees => (KEY_USAGE, der(BIT_STRING, &[3, 0b0000_1000])),
            Self::OnlyServer => (EXTENDED_KEY_USAGE, sequence(&[der(OID, SERVER_AUTH)])),
            Self::OnlyClient => (EXTENDED_KEY_USAGE, sequence(&[der(OID, CLIENT_AUTH)])),
            Self::UnknownCritical => (UNASSIGNED, der(NULL, &[])),
        };
        let critical =
            if matches!(self, Self::Authority | Self::UnknownCritical) { yes() } else { Vec::new() };
        sequence(&[der(OID, kind), critical, der(OCTET_STRING, &value)])
    }
}

#[expect(clippy::disallowed_methods, reason = "TLS judges certificates by the real clock")]
fn time(days_from_now: i32) -> Vec<u8> {
    let distance = Duration::from_hours(24) * days_from_now.unsigned_abs();
    let now = SystemTime::now();
    let moment = if days_from_now < 0 { now - distance } else { now + distance };
    let text = humantime::format_rfc3339_seconds(moment).to_string().replace(['-', ':', 'T'], "");
    match text.as_str() < "2050" {
        true => der(UTC_TIME, &text.as_bytes()[2..]),
        false => der(GENERALIZED_TIME, text.as_bytes()),
    }
}

fn sequence(elements: &[Vec<u8>]) -> Vec<u8> {
    der(SEQUENCE, &elements.concat())
}

fn bits(bytes: &[u8]) -> Vec<u8> {
    der(BIT_STRING, &[&[0], bytes].concat())
}

fn der(tag: u8, content: &[u8]) -> Vec<u8> {
    let head = match u16::try_from(content.len()).expect("a small certificate").to_be_bytes() {
        [0, low @ ..0x80] => vec![tag, low],
        [0, low] => vec![tag, 0x81, low],
        [high, low] => vec![tag, 0x82, high, low],
    };
    [&head, content].concat()
}

fn pem(label: &str, content: &[u8]) -> String {
    let lines: String = content.chunks(PEM_LINE_BYTES).map(|chunk| STANDARD.encode(chunk) + "\n").collect();
    format!("-----BEGIN {label}-----\n{lines}-----END {label}-----\n")
}
