//! Key stores and trust stores in PEM, PKCS#12 and JKS. An error completes a sentence about the store and never quotes its content.

use std::sync::Arc;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use fencepost_security::certificate::der::{
    self, BIT_STRING, EXPLICIT, INTEGER, OCTET_STRING, OID, SEQUENCE, encode,
};
use p12_keystore::{KeyStore, Pkcs12Archive, Pkcs12ImportPolicy};
use pkcs8::{ObjectIdentifier, PrivateKeyInfoRef};
use rustls::crypto::ring::sign::any_supported_type;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::sign::{CertifiedKey, SigningKey};
use x509_parser::certificate::X509Certificate;

use crate::jks;

const NO_CERTIFICATE: &str = "has no certificate";
const BAD_CERTIFICATE: &str = "has a malformed certificate";

/// Reads a private key and its chain, and checks that they belong together. `store_password` opens PKCS#12 and JKS, and
/// `key_password` an encrypted key in PEM or JKS.
///
/// Errors: what is wrong with the store.
pub fn read_keystore(bytes: &[u8], store_password: &str, key_password: &str) -> Result<CertifiedKey, String> {
    let (key, chain) = if bytes.starts_with(jks::MAGIC) {
        jks::key(bytes, store_password, key_password)?
    } else if let Some(sections) = pem_sections(bytes)? {
        (pem_key(&sections, key_password)?, pem_certificates(sections))
    } else {
        let store = KeyStore::from_pkcs12(pkcs12(bytes), store_password, Pkcs12ImportPolicy::Strict)
            .map_err(not_pkcs12)?;
        let (_, entry) = store.private_key_chain().ok_or("has no private key with a certificate")?;
        let chain = entry.certs().iter().map(|certificate| certificate.as_der().to_vec().into()).collect();
        (PrivateKeyDer::Pkcs8(entry.key().as_der().to_vec().into()), chain)
    };
    let parsed = parse_all(&chain)?;
    let public = parsed[0].public_key();
    let key =
        any_supported_type(&key).ok().or_else(|| with_public_point(&key, &public.subject_public_key.data));
    let key = key.ok_or(
        "has no usable key: RSA of 2048 to 4096 bits, EC on P-256 or P-384, and Ed25519 are supported",
    )?;
    if key.public_key().as_deref() != Some(public.raw) {
        return Err("has a key that does not belong to its first certificate".to_owned());
    }
    Ok(CertifiedKey::new(chain.clone(), key))
}

/// Reads the trusted certificates; at least one.
///
/// Errors: what is wrong with the store.
pub fn read_truststore(bytes: &[u8], password: &str) -> Result<Vec<CertificateDer<'static>>, String> {
    let trusted = if bytes.starts_with(jks::MAGIC) {
        jks::trusted(bytes, password)?
    } else if let Some(sections) = pem_sections(bytes)? {
        pem_certificates(sections)
    } else {
        let archive = Pkcs12Archive::from_pkcs12(pkcs12(bytes), password).map_err(not_pkcs12)?;
        // Java trusts what keytool has marked and a key's own certificate, but not that key's issuers. OpenSSL marks nothing.
        let is_bundle = archive.keys.is_empty() && archive.certs.iter().all(|bag| !bag.trusted);
        let bags = archive.certs.iter().filter(|bag| is_bundle || bag.trusted || bag.local_key_id.is_some());
        bags.map(|bag| bag.cert.as_der().to_vec().into()).collect()
    };
    parse_all(&trusted)?;
    Ok(trusted)
}

/// `None` unless `bytes` are exactly one certificate.
pub fn parse(bytes: &[u8]) -> Option<X509Certificate<'_>> {
    x509_parser::parse_x509_certificate(bytes)
        .ok()
        .filter(|(rest, _)| rest.is_empty())
        .map(|(_, parsed)| parsed)
}

/// Parses one or more certificates.
pub fn parse_all<'a>(
    certificates: &'a [CertificateDer<'_>],
) -> Result<Vec<X509Certificate<'a>>, &'static str> {
    certificates.first().ok_or(NO_CERTIFICATE)?;
    certificates.iter().map(|bytes| parse(bytes).ok_or(BAD_CERTIFICATE)).collect()
}

/// Java ignores what follows a PKCS#12 store, such as the line break that a script has added.
fn pkcs12(bytes: &[u8]) -> &[u8] {
    der::first(bytes).map_or(bytes, |store| store.bytes)
}

fn not_pkcs12(error: p12_keystore::error::Error) -> String {
    format!("is neither PEM, JKS nor a PKCS#12 file that the store's password opens ({error})")
}

/// A label, such as `CERTIFICATE`, and the decoded bytes.
type Section = (String, Vec<u8>);

/// `None` if the store is not PEM. Line breaks are optional, because continued lines of a properties file lose them.
fn pem_sections(bytes: &[u8]) -> Result<Option<Vec<Section>>, &'static str> {
    if bytes.starts_with(b"\xce\xce\xce\xce") {
        return Err("is in Java's JCEKS format, which Fencepost does not read; convert it with \
                    `keytool -importkeystore -srckeystore OLD -destkeystore NEW.p12 -deststoretype PKCS12`");
    }
    // A PKCS#12 store has its version after the tag and the length. Java reads no PEM that is appended to it.
    if bytes.starts_with(&[SEQUENCE]) && bytes.array_windows().take(7).any(|it| *it == [INTEGER, 1, 3]) {
        return Ok(None);
    }
    // PEM is ASCII, so without its NUL bytes this is also the text of a file in UTF-16.
    let text = String::from_utf8_lossy(bytes).replace('\0', "").replace('\u{a0}', " ");
    let mut sections = Vec::new();
    for section in text.split("-----BEGIN ").skip(1) {
        let (label, body) = section
            .split_once("-----END ")
            .and_then(|(section, _)| section.split_once("-----"))
            .ok_or("has a PEM section without an end")?;
        if body.contains("Proc-Type") {
            return Err(
                "has a key in OpenSSL's old encrypted format; convert it with `openssl pkcs8 -topk8`",
            );
        }
        let digits: String = body.replace("\\n", "").split_whitespace().collect();
        sections.push((
            label.to_owned(),
            STANDARD.decode(digits).map_err(|_| "has a PEM section that is not Base64")?,
        ));
    }
    Ok((!sections.is_empty()).then_some(sections))
}

fn pem_certificates(sections: Vec<Section>) -> Vec<CertificateDer<'static>> {
    sections.into_iter().filter(|(label, _)| label == "CERTIFICATE").map(|(_, bytes)| bytes.into()).collect()
}

fn pem_key(sections: &[Section], password: &str) -> Result<PrivateKeyDer<'static>, &'static str> {
    let mut keys = sections.iter().filter(|(label, _)| label.ends_with("PRIVATE KEY")).cloned();
    let (Some((label, bytes)), None) = (keys.next(), keys.next()) else {
        return Err("must have exactly one private key");
    };
    Ok(match label.as_str() {
        "RSA PRIVATE KEY" => PrivateKeyDer::Pkcs1(bytes.into()),
        "EC PRIVATE KEY" => PrivateKeyDer::Sec1(bytes.into()),
        "ENCRYPTED PRIVATE KEY" => {
            let why =
                "has a key that ssl.key.password does not decrypt (PBES2 and PBE-SHA1-3DES are supported)";
            PrivateKeyDer::Pkcs8(decrypt(&bytes, password).ok_or(why)?.into())
        }
        _ => PrivateKeyDer::Pkcs8(bytes.into()),
    })
}

/// Decrypts a PKCS#8 key as the only bag of a PKCS#12 file (RFC 7292 §4). Keys made for Kafka often use PBE-SHA1-3DES, which only
/// the PKCS#12 library has. That library also bounds the work that a key can ask for.
fn decrypt(encrypted: &[u8], password: &str) -> Option<Vec<u8>> {
    const DATA: ObjectIdentifier = ObjectIdentifier::new_unwrap("1.2.840.113549.1.7.1");
    const SHROUDED_KEY_BAG: ObjectIdentifier = ObjectIdentifier::new_unwrap("1.2.840.113549.1.12.10.1.2");
    let typed = |kind: ObjectIdentifier, value: &[u8]| {
        encode(SEQUENCE, &[&encode(OID, &[kind.as_bytes()]), &encode(EXPLICIT, &[value])])
    };
    let list_of = |item: &[u8]| typed(DATA, &encode(OCTET_STRING, &[&encode(SEQUENCE, &[item])]));
    let file = encode(
        SEQUENCE,
        &[&encode(INTEGER, &[&[3]]), &list_of(&list_of(&typed(SHROUDED_KEY_BAG, encrypted)))],
    );
    Some(Pkcs12Archive::from_pkcs12(&file, password).ok()?.keys.first()?.key.as_der().to_vec())
}

/// Java writes EC keys without their public point, which ring requires (RFC 5915 §3). Ring checks that the certificate's fits.
fn with_public_point(key: &PrivateKeyDer<'_>, point: &[u8]) -> Option<Arc<dyn SigningKey>> {
    let pkcs8 = PrivateKeyInfoRef::try_from(key.secret_der()).ok()?;
    let fields = der::children(SEQUENCE, pkcs8.private_key.as_bytes())?;
    let [version, scalar, ..] = fields[..] else { return None };
    let point = encode(EXPLICIT + 1, &[&encode(BIT_STRING, &[&[0], point])]);
    any_supported_type(&PrivateKeyDer::Sec1(encode(SEQUENCE, &[version.bytes, scalar.bytes, &point]).into()))
        .ok()
}
