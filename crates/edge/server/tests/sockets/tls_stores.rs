//! Key stores and trust stores: their formats, their faults, and how they are replaced at run time.

use fencepost_keystore::read_keystore;
use fencepost_kit::certificates::Extension;
use fencepost_protocol::messages::ApiVersionsRequest;
use rustls::version::{TLS12, TLS13};

use crate::metrics::{get, value};
use crate::pki::{AUTHORITY, HOST, KEYSTORE, Pki, TlsClient};
use crate::support::set_config;

const LOCATION: &str = "listener.name.ssl.ssl.keystore.location";

/// Keys: ssl.keystore.location, ssl.keystore.password, ssl.key.password, ssl.truststore.password
#[test]
fn files_of_openssl_and_keytool_are_read() {
    let pki = Pki::recorded();
    for make in [
        "cp sec1.pem store",
        "cp pkcs1.pem store",
        "cp utf16.pem store",
        "cat server.crt aes256.key > store",
        "cat server.crt des3.key > store",
        "cat server.crt pbes1.key > store",
        "cp server.p12 store",
        "cp legacy.p12 store",
        "echo >> trust.p12; cp server.p12 store; echo >> store",
        // Self-signed, so it replaces what the client trusts.
        "cp keytool.p12 store; cp keytool.crt ca.crt",
    ] {
        pki.run(make);
        let server = pki.server(&[
            "ssl.keystore.location=@/store",
            "ssl.keystore.password=stored",
            "ssl.key.password=locked",
            "ssl.truststore.location=@/trust.p12",
            "ssl.truststore.password=trusted",
            "ssl.client.auth=required",
        ]);
        assert_eq!(pki.admits(&server.expect(make), Some("server")), [true; 2], "{make}");
    }
}

#[test]
fn pem_after_a_pkcs12_store_is_ignored() {
    let pki = Pki::recorded();
    pki.issue("stranger", None, &[HOST]);
    pki.run("cat stranger.crt | tee -a server.p12 >> trust.p12");
    let server = pki.server(&[
        "ssl.keystore.location=@/server.p12\nssl.keystore.password=stored",
        "ssl.truststore.location=@/trust.p12\nssl.truststore.password=trusted",
        "ssl.client.auth=required",
    ]);
    let server = server.unwrap();
    assert_eq!(["server", "stranger"].map(|name| pki.admits(&server, Some(name))[1]), [true, false]);
}

/// The key has a password of its own, and a trust store needs none.
#[test]
fn jks_stores_are_read() {
    let pki = Pki::recorded();
    pki.issue("stranger", None, &[HOST]);
    let with = |line| {
        let stores = "ssl.keystore.location=@/server.jks\nssl.truststore.location=@/trust.jks\nssl.client.auth=required";
        pki.server(&[stores, "ssl.keystore.password=stored", "ssl.key.password=locked", line])
    };
    for (line, admitted) in [
        ("", [true, true, false]),
        ("ssl.truststore.password=trusted", [true, true, false]),
        // A key's own certificate is trusted, and its issuer is not.
        ("ssl.truststore.location=@/server.jks", [true, false, false]),
    ] {
        let server = with(line).unwrap();
        assert_eq!(["server", "client", "stranger"].map(|name| pki.admits(&server, Some(name))[1]), admitted);
    }
    for (line, expected) in [
        ("ssl.truststore.password=wrong", "password does not open"),
        ("ssl.key.password=", "ssl.key.password"),
        ("ssl.keystore.location=@/trust.jks\nssl.keystore.password=trusted", "no private key"),
    ] {
        assert!(with(line).err().unwrap().to_string().contains(expected), "{line}");
    }
}

/// PEM in the settings, with escaped line breaks or as continued lines.
///
/// Keys: ssl.keystore.key, ssl.keystore.certificate.chain, ssl.truststore.certificates
#[test]
fn stores_can_be_text() {
    let pki = Pki::new();
    for line_break in ["\\n", " \\\n  "] {
        let set = |key, file| {
            format!(
                "{key}={}",
                std::fs::read_to_string(pki.fill(file)).unwrap().trim().replace('\n', line_break)
            )
        };
        let server = pki.server(&[
            &set("ssl.keystore.key", "@/server.key"),
            &set("ssl.keystore.certificate.chain", "@/server.crt"),
            &set("ssl.truststore.certificates", "@/ca.crt"),
            "ssl.client.auth=required",
        ]);
        pki.connect(&server.unwrap(), Some("server"));
    }
}

/// Each fault stops the start with one line that has no secret, before the directory is formatted.
///
/// Keys: ssl.keystore.type, ssl.truststore.type
#[test]
fn faults_stop_the_start() {
    let pki = Pki::recorded();
    pki.issue("stranger", None, &[HOST]);
    pki.run(r"printf '\376\355\376\355' > jks; printf '\316\316\316\316' > jceks; cat stranger.key server.crt > mixed; head -c 400 server.pem > torn; mkfifo pipe");
    pki.run("cat aes256.key server.crt > locked");
    for (line, expected) in [
        ("ssl.keystore.location=@/jceks", "keytool -importkeystore"),
        ("ssl.truststore.location=@/jks", "cut short"),
        ("ssl.keystore.location=@/mixed", "does not belong"),
        ("ssl.keystore.location=@/torn", "without an end"),
        ("ssl.keystore.location=@/pipe", "not a regular file"),
        ("ssl.keystore.location=@/missing", "cannot be read"),
        ("ssl.keystore.location=@/server.key", "no certificate"),
        ("ssl.keystore.location=@/server.p12\nssl.keystore.password=SECRET", "password"),
        ("ssl.keystore.location=@/locked\nssl.key.password=SECRET", "ssl.key.password"),
        ("ssl.keystore.key=SECRET", "together"),
        ("ssl.truststore.certificates=SECRET", "neither PEM"),
        ("ssl.keystore.type=PKCS11", "use PEM"),
        ("ssl.truststore.type=BCFKS\nssl.truststore.location=@/ca.crt", "use PEM"),
        ("ssl.client.auth=requested", "needs ssl.truststore"),
        ("ssl.enabled.protocols=TLSv1.1", "nothing to offer"),
        ("ssl.enabled.protocols=TLSv1.2,TLS13", "unknown protocol"),
        ("ssl.cipher.suites=TLS_RSA_WITH_AES_128_CBC_SHA", "nothing to offer"),
        ("ssl.principal.mapping.rules=RULE:(/x/", "rule 1"),
        ("listener.name.ssl.ssl.engine.factory.class=com.example.Factory", "Java plugin"),
    ] {
        let message = pki.server(&[KEYSTORE, "log.dirs=@/data", line]).err().expect(line).to_string();
        assert!(
            message.contains(expected) && !message.contains('\n') && !message.contains("SECRET"),
            "{line}: {message}"
        );
    }
    pki.run("test ! -e data/meta.properties");
}

/// The next handshake sees a swapped link, as Kubernetes makes it, and a file that is rewritten in place. A bad or missing file
/// changes nothing. No connection is dropped.
#[test]
fn changed_files_are_read_again() {
    let pki = Pki::new();
    pki.issue_for(200, "renewed", Some("ca"), &[HOST]);
    pki.run("mkdir a b; cp server.pem a/tls; cat renewed.key renewed.crt > b/tls; ln -s a data; ln -s data/tls tls");
    let server =
        pki.server(&["ssl.keystore.location=@/tls", "fencepost.metrics.listener=127.0.0.1:0"]).unwrap();
    // Older files are compared by their metadata, newer ones by their content.
    std::thread::sleep(std::time::Duration::from_secs(3));
    let mut first = pki.connect(&server, None);
    for (change, shown) in [
        ("ln -sfn b data", "renewed"),
        ("cat server.pem > tls", "server"),
        ("cat server.key renewed.crt > tls", "server"),
        ("rm b/tls", "server"),
        ("cat renewed.key renewed.crt > b/tls", "renewed"),
    ] {
        pki.run(change);
        let certificate = pki.certificate(shown);
        assert!(pki.connect(&server, None).shown() == certificate, "{change}");
        let expiry_s =
            x509_parser::parse_x509_certificate(&certificate).unwrap().1.validity().not_after.timestamp();
        let series = r#"fencepost_tls_certificate_expiry_timestamp_seconds{listener="SSL",store="keystore"}"#;
        assert_eq!(
            value(&get(server.metrics_address().unwrap(), "/metrics"), series),
            Some(&*expiry_s.to_string())
        );
    }
    first.call(0, &ApiVersionsRequest::default()).unwrap();
}

/// A client that would resume its session is checked against the new trust store like any other.
#[test]
fn a_changed_truststore_holds_for_returning_clients() {
    let pki = Pki::new();
    pki.issue("other", None, &[AUTHORITY]);
    for version in [&TLS12, &TLS13] {
        pki.run("cp ca.crt trust");
        let server =
            pki.server(&[KEYSTORE, "ssl.truststore.location=@/trust", "ssl.client.auth=required"]).unwrap();
        let returning = pki.client(Some("server"), version);
        for _ in 0..2 {
            let kind = TlsClient::connect(&server, &returning).unwrap().0.conn.handshake_kind();
            assert_eq!(kind, Some(rustls::HandshakeKind::Full));
        }
        pki.run("cp other.crt trust");
        assert!(TlsClient::connect(&server, &returning).is_err());
        pki.connect(&server, Some("other"));
    }
}

/// A request is checked first, is in effect with its response, and still holds after a restart (KIP-226, KIP-978).
///
/// Keys: ssl.allow.dn.changes, ssl.allow.san.changes
#[test]
fn a_request_replaces_the_keystore() {
    let pki = Pki::new();
    pki.issue("server-wider", Some("ca"), &[Extension::Hosts(&["localhost", "more"])]);
    pki.issue("renamed", Some("ca"), &[HOST]);
    let server = pki.server(&[KEYSTORE, "log.dirs=@/data"]).unwrap();
    let set = |file| set_config(&mut server.client(), LOCATION, &pki.fill(file));
    set("@/server-wider.pem").unwrap();
    for (file, why) in
        [("@/missing", "cannot be read"), ("@/renamed.pem", "another subject"), ("@/server.pem", "lacks")]
    {
        assert!(set(file).unwrap_err().contains(why), "{file}");
    }
    pki.run("mv server-wider.pem away");
    assert!(set("@/server-wider.pem").is_err(), "the same location is checked again");
    set_config(&mut server.client(), "log.retention.ms", "5000").unwrap();
    assert!(pki.connect(&server, None).shown() == pki.certificate("server-wider"));
    server.stop().unwrap();

    pki.run("mv away server-wider.pem; rm server.pem");
    let server = pki
        .server(&[KEYSTORE, "log.dirs=@/data", "ssl.allow.dn.changes=true", "ssl.allow.san.changes=true"])
        .unwrap();
    assert!(pki.connect(&server, None).shown() == pki.certificate("server-wider"));
    set_config(&mut server.client(), LOCATION, &pki.fill("@/renamed.pem")).unwrap();
    assert!(pki.connect(&server, None).shown() == pki.certificate("renamed"));
}

/// SIGHUP applies a listener's new settings, or none of them.
#[test]
fn a_reload_replaces_the_keystore() {
    let pki = Pki::new();
    pki.issue("renamed", Some("ca"), &[HOST]);
    let server = pki.server(&[KEYSTORE]).unwrap();
    for (file, is_good) in [("renamed.pem", true), ("server.crt", false)] {
        assert_eq!(server.reload(&[&pki.file(&[&format!("{LOCATION}=@/{file}")])]).is_ok(), is_good);
        assert!(pki.connect(&server, None).shown() == pki.certificate("renamed"));
    }
}

/// A store with any one byte damaged is read or refused. A panic in a library would end the process at the next handshake.
#[test]
fn damaged_stores_cause_no_panic() {
    let seeds = concat!(env!("CARGO_MANIFEST_DIR"), "/../../../testing/fuzz/corpus/tls_store");
    for seed in std::fs::read_dir(seeds).unwrap() {
        let store = std::fs::read(seed.unwrap().path()).unwrap();
        read_keystore(&store, "test", "test").unwrap();
        for (at, flip) in (0..store.len()).flat_map(|at| [(at, 0x01), (at, 0x80)]) {
            let mut damaged = store.clone();
            damaged[at] ^= flip;
            assert!(read_keystore(&damaged, "test", "test").err().is_none_or(|why| !why.contains('\n')));
        }
    }
}
