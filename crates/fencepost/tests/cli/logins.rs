//! Logins with the files of other clients.

use fencepost_testkit::TestBroker;
use serde_json::json;

use crate::support::Broker;
use crate::web::Web;

const MODULE: &str = "org.apache.kafka.common.security.oauthbearer.OAuthBearerLoginModule required";
/// An unsigned token of `till` that expires in 2100.
const TOKEN: &str = "eyJhbGciOiJub25lIn0.eyJzdWIiOiJ0aWxsIiwiaWF0IjoxLCJleHAiOjQxMDI0NDQ4MDB9.";
const LIST: &str = "topic list --command-config file";

fn oauth_broker() -> Broker {
    let builder = TestBroker::builder()
        .set("listeners", "SASL_PLAINTEXT://127.0.0.1:0")
        .set("sasl.enabled.mechanisms", "OAUTHBEARER")
        .set(
            "listener.name.sasl_plaintext.oauthbearer.sasl.jaas.config",
            format!("{MODULE} unsecuredLoginStringClaim_sub=a;"),
        );
    Broker(builder.set("group.initial.rebalance.delay.ms", "0").start().unwrap())
}

/// It knows `till:example`, and fails at first. Returns the properties that name it.
fn provider(lifetime_s: u32) -> (Web, String) {
    let mut is_starting = true;
    let web = Web::start(move |request| {
        let (status, body) = match request.contains("authorization: Basic dGlsbDpleGFtcGxl\r") {
            _ if std::mem::take(&mut is_starting) => ("503 Service Unavailable", json!({})),
            true => ("200 OK", json!({"access_token": TOKEN, "expires_in": lifetime_s})),
            false => ("401 Unauthorized", json!({"error": "invalid_client"})),
        };
        (status.to_owned(), body.to_string())
    });
    let properties = format!(
        "sasl.mechanism=OAUTHBEARER\nsasl.oauthbearer.token.endpoint.url=http://{}/token\n",
        web.address
    );
    (web, properties)
}

#[test]
fn a_token_is_fetched_with_the_clients_credentials() {
    let broker = oauth_broker();
    let (web, common) = provider(3_600);
    for own in [
        &format!("sasl.jaas.config={MODULE} clientId=\"till\" clientSecret=\"example\" scope=\"a b\";"),
        "@client.credentials.client.id=till\n@client.credentials.client.secret=example\n@scope=a b",
        "@method=oidc\n@client.id=till\n@client.secret=example\n@scope=a b",
    ] {
        let file = common.clone() + &own.replace('@', "sasl.oauthbearer.");
        let ran = broker.run_with_file(LIST, &file);
        assert!(ran.code == 0 && ran.stderr.is_empty(), "{ran:?}");
        let request = web.requests().pop().unwrap();
        assert!(
            request.starts_with("POST /token ")
                && request.ends_with("\ngrant_type=client_credentials&scope=a+b")
        );
        assert!(!broker.run_with_file("config show -F file", &file).ok().contains("example"));
        let refused = broker
            .run_with_file(LIST, &file.replace("example", "hush"))
            .fails(4, "401 Unauthorized: invalid_client");
        assert!(!refused.stderr.contains("hush"));
    }
    broker.run_with_file(LIST, &common).fails(2, "clientId");
    broker
        .run_with_file("topic list -X sasl.oauthbearer.token.endpoint.url=file:/proc/self/cwd/file", TOKEN)
        .ok();
}

/// A member of a group has two connections.
#[test]
fn a_token_is_used_again_until_it_gets_old() {
    let broker = oauth_broker();
    broker.create_topic("t", 1).unwrap();
    for (lifetime_s, is_reused) in [(3_600, true), (0, false)] {
        let (web, common) = provider(lifetime_s);
        let file = common + "sasl.oauthbearer.client.id=till\nsasl.oauthbearer.client.secret=example";
        broker.run_with_file("consume t -g g -e --command-config file", &file).ok();
        assert_eq!(web.requests().len() == 2, is_reused);
    }
}

#[test]
fn a_refused_login_names_the_syntax_that_has_changed_the_password() {
    let broker = Broker(TestBroker::builder().user("till", "example").start().unwrap());
    let provided = "topic list -X config.providers=f -X sasl.password=${f:file:sasl.password} \
                    -X config.providers.f.class=org.apache.kafka.common.config.provider.FileConfigProvider";
    for (password, cause) in [
        ("\"hush\"", "the quotes"),
        ("hush # ours", "the comment"),
        ("hush\\x", "has a backslash"),
        ("hush ", "lost the blank"),
        ("hush;", "semicolon"),
        ("$hush", "not expanded"),
    ] {
        for line in [LIST, provided] {
            let ran = broker.run_with_file(
                &format!("{line} -X sasl.username=till"),
                &format!("\nsasl.password={password}\n"),
            );
            let ran = ran.fails(4, cause);
            assert!(ran.stderr.contains("file, line 2") && !ran.stderr.contains("hush"), "{ran:?}");
        }
    }
    assert_eq!(broker.run_with_file(LIST, "sasl.username=till\nsasl.password=e\\xample").stderr, "");
    broker.ok("topic list -X user=till -X pass=example");
}

#[test]
fn a_property_that_would_change_the_result_is_not_ignored_in_silence() {
    let broker = Broker::start();
    for (text, warning) in [
        ("bootstrap.server=a:1", "did you mean bootstrap.servers?"),
        ("spring.kafka.bootstrap-servers=a:1", "did you mean bootstrap.servers?"),
        ("ssl.crl.location=a", "ssl.crl.location is ignored"),
        ("client.id=a\nclient.id=b", "line 2: client.id replaces the value of line 1"),
        ("metrics.num.samples=5", ""),
    ] {
        let stderr = broker.run_with_file("config show -F file", text).stderr;
        assert!(stderr.contains(warning) && stderr.is_empty() == warning.is_empty(), "{stderr}");
    }
}
