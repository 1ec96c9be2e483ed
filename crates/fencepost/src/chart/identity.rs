//! What a release draws once and then keeps: its cluster id, the certificate of its nodes, and its passwords.

use base64::prelude::{BASE64_STANDARD, Engine};
use fencepost_cli::Failure;
use rcgen::{CertificateParams, DnType, KeyPair, PKCS_ECDSA_P256_SHA256};

use super::api::Entries;
use crate::random;

/// The pods of a cluster need this key to start, and a single node needs the next. The Secret has only one of them.
const CLUSTER_ID: &str = "cluster-id";
const STANDALONE: &str = "standalone";
const KEY_STORE: &str = "node.pem";
const TRUST_STORE: &str = "node.crt";
/// The chart makes this principal a super user.
const COMMON_NAME: &str = "fencepost-node";
const PEM_LINE_BYTES: usize = 48;

/// What the values ask for.
pub struct Release<'a> {
    pub name: &'a str,
    pub namespace: &'a str,
    pub is_cluster: bool,
    pub cluster_id: Option<&'a str>,
    /// Whether a broker or controller of a cluster has started, which it cannot without an id.
    pub has_running_node: bool,
}

impl Release<'_> {
    /// Adds what the identity lacks. `claims` names the volume claims of the namespace.
    pub fn complete(&self, identity: &mut Entries, claims: &[&str]) -> Result<(), Failure> {
        let (own, other) = if self.is_cluster { (CLUSTER_ID, STANDALONE) } else { (STANDALONE, CLUSTER_ID) };
        if !identity.contains_key(own) {
            self.check_claims(claims)?;
            if self.is_cluster && self.has_running_node && self.cluster_id.is_none() {
                return Err(Failure::usage(format!(
                    "the Secret {}-identity has lost the id of a running cluster",
                    self.name
                ))
                .hint("set cluster.id to the id in the nodes' meta.properties"));
            }
            let id = self.cluster_id.map_or_else(|| random::uuid().to_text(), str::to_owned);
            identity.insert(own.to_owned(), if self.is_cluster { id.into() } else { "true".into() });
            identity.remove(other);
        }
        if let Some((given, stored)) = self.cluster_id.zip(identity.get(CLUSTER_ID))
            && given.as_bytes() != stored
        {
            return Err(Failure::usage(format!(
                "cluster.id cannot change: the Secret {}-identity has {}, not {given}",
                self.name,
                String::from_utf8_lossy(stored)
            )));
        }
        if !identity.contains_key(KEY_STORE) {
            let (key, certificate) = self.certificate().map_err(Failure::local)?;
            identity.insert(KEY_STORE.to_owned(), (key + &certificate).into());
            identity.insert(TRUST_STORE.to_owned(), certificate.into());
        }
        Ok(())
    }

    /// A single node and a cluster have different claims, so one would start empty beside the other's data.
    fn check_claims(&self, claims: &[&str]) -> Result<(), Failure> {
        let (infix, owner) = if self.is_cluster { ("", "a single node") } else { ("-broker", "a cluster") };
        let prefix = format!("data-{}{infix}-", self.name);
        let is_foreign =
            |claim: &str| claim.strip_prefix(&prefix).is_some_and(|it| it.parse::<u32>().is_ok());
        claims.iter().find(|claim| is_foreign(claim)).map_or(Ok(()), |claim| {
            Err(Failure::usage(format!(
                "cluster.enabled cannot change: the claim {claim} belongs to {owner}"
            ))
            .hint("to move the data, restore a backup into a new release"))
        })
    }

    /// Returns a key and its certificate in PEM. Kafka's controllers do not reload a certificate, so this one lasts
    /// until the year 4096, which is the library's default.
    fn certificate(&self) -> Result<(String, String), rcgen::Error> {
        let services = ["", "-broker", "-controller"].map(|suffix| format!("{}{suffix}", self.name));
        let pods = services.each_ref().map(|service| format!("*.{service}.{}.svc", self.namespace));
        let mut parameters = CertificateParams::new([services, pods].concat())?;
        parameters.distinguished_name.push(DnType::CommonName, COMMON_NAME);
        let key = KeyPair::generate_for(&PKCS_ECDSA_P256_SHA256)?;
        Ok((
            pem("PRIVATE KEY", key.serialized_der()),
            pem("CERTIFICATE", parameters.self_signed(&key)?.der()),
        ))
    }
}

fn pem(label: &str, der: &[u8]) -> String {
    let lines: Vec<_> = der.chunks(PEM_LINE_BYTES).map(|line| BASE64_STANDARD.encode(line)).collect();
    format!("-----BEGIN {label}-----\n{}\n-----END {label}-----\n", lines.join("\n"))
}

/// Gives each user a password, unless it has one.
pub fn add_passwords(passwords: &mut Entries, users: &[String]) -> Result<(), Failure> {
    for user in users {
        let password =
            passwords.entry(user.clone()).or_insert_with(|| format!("{:032x}", random::bits()).into());
        // `user set` reads one line, and an application would send the whole value.
        if password.is_empty() || password.iter().any(u8::is_ascii_control) {
            return Err(Failure::usage(format!(
                "the password of {user} is empty, or has a line break or another control character"
            )));
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    const NODE: Release = Release {
        name: "shop",
        namespace: "eu",
        is_cluster: false,
        cluster_id: None,
        has_running_node: false,
    };
    const CLUSTER: Release = Release { is_cluster: true, ..NODE };

    fn completed(release: &Release, stored: &Entries, claims: &[&str]) -> Result<Entries, String> {
        let mut identity = stored.clone();
        release.complete(&mut identity, claims).map(|()| identity).map_err(|failure| failure.to_string())
    }

    /// Two releases share no value, and a second run changes none.
    #[test]
    fn an_identity_is_unique_and_stays() {
        let first = completed(&CLUSTER, &Entries::new(), &[]).unwrap();
        let second = completed(&CLUSTER, &Entries::new(), &[]).unwrap();
        assert!(first.iter().all(|(key, value)| second[key] != *value));
        assert_eq!(completed(&CLUSTER, &first, &["data-shop-broker-0"]).unwrap(), first);
        let renamed = Release { cluster_id: Some("other"), ..CLUSTER };
        assert!(completed(&renamed, &first, &[]).unwrap_err().contains("cluster.id"));
        assert_eq!(completed(&renamed, &Entries::new(), &[]).unwrap()[CLUSTER_ID], b"other");
    }

    #[test]
    fn a_running_cluster_gets_no_new_id() {
        let running = Release { has_running_node: true, ..CLUSTER };
        assert!(completed(&running, &Entries::new(), &[]).unwrap_err().contains("has lost the id"));
        let told = completed(&Release { cluster_id: Some("old"), ..running }, &Entries::new(), &[]).unwrap();
        assert_eq!(completed(&running, &told, &[]).unwrap()[CLUSTER_ID], b"old");
    }

    /// After a refused `kubectl apply`, the claims of both shapes exist, and the first shape must still work.
    #[test]
    fn the_shape_changes_only_without_data() {
        let both = ["data-shop-0", "data-shop-broker-1"];
        for (first, second) in [(&NODE, &CLUSTER), (&CLUSTER, &NODE)] {
            let stored = completed(first, &Entries::new(), &[]).unwrap();
            assert!(completed(second, &stored, &both).unwrap_err().contains("cluster.enabled"));
            assert!(completed(first, &stored, &both).is_ok());
            let changed = completed(second, &stored, &["data-shop-2-0"]).unwrap();
            assert!(completed(first, &changed, &both).is_err());
        }
    }

    /// A password that the operator has chosen stays, unless no application could log in with it.
    #[test]
    fn passwords_are_only_added() {
        let mut passwords = Entries::from([("a".into(), "tea".into()), ("c".into(), "tea\n".into())]);
        add_passwords(&mut passwords, &["a".into(), "b".into()]).unwrap();
        assert_eq!((&*passwords["a"], passwords["b"].len()), (&b"tea"[..], 32));
        assert!(add_passwords(&mut passwords, &["c".into()]).is_err());
    }
}
