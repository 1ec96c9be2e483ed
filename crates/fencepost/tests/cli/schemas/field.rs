//! What users meet in registries beyond one plain schema: contexts, unions, long numbers, editions, rules and OAuth.

use std::io::{BufRead, BufReader, Read, Write};
use std::net::TcpListener;
use std::time::Duration;

use serde_json::{Value, json};

use crate::console::Console;
use crate::copy::{produce, records};
use crate::support::{Broker, Ran};

const INVOICE: &[u8] = b"\0\0\0\0\x01\x02";
const DEBIT: &[u8] = b"\0\0\0\0\x02\x02\x64";

/// A broker with one value in a topic, and a registry that wants a login below `/guarded`.
struct Field {
    broker: Broker,
    topic: &'static str,
    url: String,
}

impl Field {
    fn new(topic: &'static str, value: &[u8]) -> Self {
        let (broker, listener) = (Broker::start(), TcpListener::bind("127.0.0.1:0").unwrap());
        let url = format!("http://{}", listener.local_addr().unwrap());
        std::thread::spawn(move || serve(&listener));
        produce(&broker, &format!("{topic} --file -"), value).ok();
        Self { broker, topic, url }
    }

    fn consume(&self, more: &str) -> Ran {
        self.broker.run(format!("consume {} -e --schema-registry {} {more}", self.topic, self.url).trim())
    }

    fn page(&self) -> String {
        let console = Console::start(&self.broker, &format!("--schema-registry {}", self.url));
        console.get(&format!("record?topic={}&partition=0&offset=0", self.topic), "").1
    }

    #[track_caller]
    fn prints(&self, more: &str, expected: &str) {
        let ran = self.consume(more);
        assert_eq!(ran.stderr, "");
        assert_eq!(ran.ok().trim_end(), expected);
    }
}

fn serve(listener: &TcpListener) {
    for mut stream in listener.incoming().map(Result::unwrap) {
        let mut reader = BufReader::new(&stream);
        let head: Vec<_> =
            reader.by_ref().lines().map(Result::unwrap).take_while(|it| !it.is_empty()).collect();
        let header = |name| head.iter().find_map(|it| it.strip_prefix(name));
        reader
            .read_exact(&mut vec![0; header("content-length: ").map_or(0, |it| it.parse().unwrap())])
            .unwrap();
        let target = head[0].split(' ').nth(1).unwrap().replace("%3A", ":");
        let is_known = matches!(header("authorization: "), Some("Basic YW5uOnB3" | "Bearer issued"));
        if target.starts_with("/slow") && target.contains("subject=:") {
            std::thread::sleep(Duration::from_secs(1));
        }
        let (status, body) = match answer(target.trim_start_matches("/guarded")) {
            _ if target.starts_with("/guarded") && !is_known => (401, json!({})),
            _ if target == "/schemas/ids/15?subject=:.eu:" => (403, json!({})),
            _ if target == "/schemas/ids/19?subject=:.eu:" => (401, json!({})),
            _ if target.contains("subject=refused-") || target.ends_with("-list/contexts") => {
                (target.split('-').nth(1).unwrap().parse().unwrap(), json!({}))
            }
            Some(body) => (200, body),
            None => (404, json!({})),
        };
        let _ = stream.write_all(format!("HTTP/1.0 {status} X\r\n\r\n{body}").as_bytes());
    }
}

fn answer(target: &str) -> Option<Value> {
    let record = |name: &str, field: &str, kind: Value| json!({ "type": "record", "name": name, "fields": [{ "name": field, "type": kind }] });
    let number = |name, field| record(name, field, json!("int"));
    let avro = |schema: Value| json!({ "schema": schema.to_string() });
    let protobuf = |text: &str| json!({ "schemaType": "PROTOBUF", "schema": text });
    let proto3 =
        |text: &str| protobuf(&format!(r#"syntax = "proto3"; import "google/protobuf/any.proto"; {text}"#));
    let ruled =
        |phase: &str, kind: &str| json!({ "schema": "\"string\"", "ruleSet": { phase: [{ "type": kind }] } });
    Some(match target.trim_start_matches("/schemas/ids/") {
        "/token" => json!({ "access_token": "issued", "expires_in": 300 }),
        "1" | "1?subject=eu-key" => avro(number("Invoice", "number")),
        "1?subject=eu-value" => avro(number("Reading", "celsius")),
        "2" => avro(record("Entry", "change", json!([number("Credit", "cents"), number("Debit", "cents")]))),
        "3" => proto3("message A { int32 balance = 1; bool active = 2; optional int32 limit = 3; }"),
        "4" => proto3("message P { int32 code = 1; google.protobuf.Any detail = 2; }"),
        "5" => protobuf(r#"edition = "2023"; message Tick { int32 count = 1; }"#),
        "6" => json!({ "schemaType": "JSON", "schema": "{}" }),
        "7?subject=eu-value" => {
            json!({ "schema": "\"Way\"", "references": [{ "name": "Way", "subject": "way", "version": 1 }] })
        }
        "7/versions?subject=eu-value&deleted=true" => json!([{ "subject": ":.eu:eu-value", "version": 1 }]),
        "/subjects/way/versions/1?deleted=true" => avro(number("Way", "miles")),
        "/subjects/:.eu:way/versions/1?deleted=true" => avro(number("Way", "km")),
        "8" => ruled("domainRules", "ENCRYPT"),
        "9" => ruled("encodingRules", "ENCRYPT_PAYLOAD"),
        "10" => protobuf("message M { oneof empty {} }"),
        "10?format=serialized" => protobuf("IgMKAU0="),
        "11" => avro(json!(["string", { "type": "enum", "name": "Suit", "symbols": ["CLUB"] }])),
        "/contexts" => json!([".", ".eu"]),
        "12" | "12?subject=named-value" | "12?subject=twice-value" | "12?subject=t-value" | "13" => {
            avro(number("Invoice", "number"))
        }
        "/contexts/.eu/schemas/ids/12" | "12?subject=:.eu:" | "12?subject=:.eu:twice-value" => {
            avro(number("Reading", "celsius"))
        }
        "13?subject=:.eu:" | "14" | "15" | "19" => avro(number("Invoice", "number")),
        path if path.ends_with("/schemas/ids/14") => avro(number("Invoice", "number")),
        "16?subject=t-value" => json!({ "schema": "\"int\"", "subject": ":.us:t-value" }),
        "16?subject=:.eu:" => avro(number("Reading", "celsius")),
        "17" | "17?subject=:.eu:" => return answer("7?subject=eu-value"),
        "18" | "18?subject=:.eu:" => {
            json!({ "schema": "\"Way\"", "references": [{ "name": "Way", "subject": ":.eu:way", "version": 1 }] })
        }
        "/many/schemas/ids/16?subject=t-value" => return answer("16?subject=t-value"),
        "/contexts/:.:/schemas/ids/12" => return answer("12"),
        "/apicurio/contexts" => json!([":.:"]),
        path if path.starts_with("/apicurio/schemas/ids/14?subject=:") => json!("no schema"),
        "/slow/contexts" => (0..20).map(|number| format!(".team{number}")).collect(),
        "14?subject=:.eu:" => json!("no schema"),
        "/many/contexts" => (0..33).map(|number| format!(".team{number}")).collect(),
        id if id.starts_with("12/versions") => {
            json!([{ "subject": "named-value" }, { "subject": "twice-value" }])
        }
        id if matches!(id.parse::<u8>(), Ok(20..32)) => ruled("domainRules", "ENCRYPT"),
        _ => return None,
    })
}

#[test]
fn an_id_is_looked_up_in_the_context_of_its_subject() {
    let field = Field::new("eu", INVOICE);
    field.prints("", r#"{"celsius":1}"#);
    assert!(field.page().contains("celsius"));
    produce(&field.broker, "eu --raw -K=", &[INVOICE, b"=", INVOICE].concat()).ok();
    assert!(field.consume("-K=").ok().contains(r#"{"number":1}={"celsius":1}"#));
    produce(&field.broker, "other --file -", INVOICE).ok();
    let both = field.consume("other").ok();
    assert!(both.contains("number") && both.contains("celsius"), "{both}");
}

#[test]
fn an_id_that_could_be_of_another_context_gets_a_warning() {
    let (contested, copied) = (b"\0\0\0\0\x0c\x02", b"\0\0\0\0\x0d\x02");
    for topic in ["t", "unknown", "twice"] {
        let mut field = Field::new(topic, contested);
        for said in [field.consume("").stderr, field.page()] {
            assert!(said.contains("the context .eu has a different schema"), "{topic}: {said}");
        }
        field.url += "/contexts/.eu";
        field.prints("", r#"{"celsius":1}"#);
    }
    Field::new("named", contested).prints("", r#"{"number":1}"#);
    Field::new("t", copied).prints("", r#"{"number":1}"#);
}

#[test]
fn contexts_that_are_not_searched_get_a_warning() {
    let mut field = Field::new("t", b"\0\0\0\0\x0e\x02");
    let root = field.url.clone();
    for (path, warning) in [
        ("", ".eu cannot be searched"),
        ("/many", "other contexts may have"),
        ("/status-503-list", "failed to list its contexts"),
        ("/status-429-list", "failed to list its contexts"),
        ("/slow", "takes too long"),
    ] {
        field.url = format!("{root}{path}");
        let ran = field.consume("");
        assert!(ran.stderr.contains(warning), "{ran:?}");
        assert_eq!(ran.ok(), "{\"number\":1}\n");
    }
}

#[test]
fn contexts_that_are_not_the_users_get_no_warning() {
    let mut field = Field::new("t", b"\0\0\0\0\x0e\x02");
    let root = field.url.clone();
    for status in [403, 404, 405, 501] {
        field.url = format!("{root}/status-{status}-list");
        field.prints("", r#"{"number":1}"#);
    }
    let (forbidden, unauthorized, of_another_subject) = (15, 19, b"\0\0\0\0\x10\x02");
    for id in [forbidden, unauthorized] {
        Field::new("t", &[0, 0, 0, 0, id, 2]).prints("", r#"{"number":1}"#);
    }
    let mut field = Field::new("t", of_another_subject);
    field.prints("", "1");
    field.url += "/many";
    field.prints("", "1");
}

#[test]
fn the_default_context_can_be_named_and_is_not_searched() {
    for (id, path) in [(12, "/contexts/."), (12, "/contexts/:.:"), (14, "/apicurio")] {
        let mut field = Field::new("t", &[0, 0, 0, 0, id, 2]);
        field.url += path;
        field.prints("", r#"{"number":1}"#);
    }
}

#[test]
fn contexts_are_compared_with_their_references() {
    let said = Field::new("t", &[0, 0, 0, 0, 17, 2]).consume("").stderr;
    assert!(said.contains("the context .eu has a different schema"), "{said}");
    Field::new("t", &[0, 0, 0, 0, 18, 2]).prints("", r#"{"km":1}"#);
}

#[test]
fn bytes_that_do_not_fit_name_the_other_context() {
    let field = Field::new("t", &[0, 0, 0, 0, 12, 0x80]);
    for said in [field.consume("").stderr, field.page()] {
        assert!(said.contains("the context .eu has a different schema"), "{said}");
    }
}

#[test]
fn a_reference_is_in_the_context_of_its_schema() {
    Field::new("eu", b"\0\0\0\0\x07\x02").prints("", r#"{"km":1}"#);
}

#[test]
fn a_debit_says_so_and_every_format_can_show_the_schema() {
    let field = Field::new("t", DEBIT);
    field.prints("", r#"{"change":{"@type":"Debit","cents":50}}"#);
    for format in ["", "-J", "-o table", "-o csv", "-o json", "-o ndjson", "-o yaml"] {
        let out = field.consume(&format!("--show-schema {format}")).ok();
        assert!(["schema_id", "Entry", "Debit"].iter().all(|it| out.contains(it)), "{out}");
    }
    let page = field.page();
    assert!(page.contains("Entry") && page.contains("Debit"), "{page}");
}

#[test]
fn no_output_rounds_a_number() {
    let numbers = ["1.000000000000000001", "123456789012345678901234567890", "1e-999", "9007199254740993"];
    let field =
        Field::new("t", format!("\0\0\0\0\x06{{\"z\": [{}], \"a\": 0.5}}", numbers.join(", ")).as_bytes());
    let outputs = ["", "-J", "-o csv", "-o json", "-o ndjson", "-o yaml"].map(|it| field.consume(it).ok());
    for out in outputs.iter().chain([&field.page()]) {
        assert!(numbers.iter().all(|it| out.contains(it)), "{out}");
    }
    let [.., ndjson, yaml] = outputs;
    assert!(ndjson.contains(&format!(r#""decoded":{{"z":[{}],"a":0.5}}"#, numbers.join(","))), "{ndjson}");
    assert!(yaml.contains("a: 0.5"), "{yaml}");
    produce(&field.broker, "copy -i ndjson", ndjson.as_bytes()).ok();
    assert_eq!(records(&field.broker, "copy"), records(&field.broker, "t"));
}

#[test]
fn defaults_are_shown_on_request() {
    let field = Field::new("t", b"\0\0\0\0\x03\0");
    field.prints("", "{}");
    field.prints("--show-defaults", r#"{"balance":0,"active":false}"#);
}

#[test]
fn an_unknown_any_is_its_type_and_bytes() {
    Field::new("t", b"\0\0\0\0\x04\0\x08\x05\x12\x0f\x0a\x09x/app.Why\x12\x02\x08\x01")
        .prints("", r#"{"code":5,"detail":{"@type":"x/app.Why","@base64":"CAE="}}"#);
}

#[test]
fn an_edition_is_decoded() {
    Field::new("t", b"\0\0\0\0\x05\0\x08\x03").prints("", r#"{"count":3}"#);
}

#[test]
fn the_registry_parses_a_text_that_the_library_refuses() {
    Field::new("t", b"\0\0\0\0\x0a\0").prints("", "{}");
}

#[test]
fn ids_of_eight_bytes_get_one_warning() {
    let field = Field::new("t", b"\0\0\0\0\0\0\0\0\x01\x02");
    produce(&field.broker, "t --raw", b"\0\0\0\0\0\0\0\0\x02\x02\ntext\n").ok();
    let ran = field.consume("");
    assert!(ran.stderr.lines().count() == 1 && ran.stderr.contains("no schema in a known way"), "{ran:?}");
    let console = Console::start(&field.broker, &format!("--schema-registry {}", field.url));
    for path in ["records?topic=t", "records?topic=t&partition=0", "record?topic=t&partition=0&offset=0"] {
        assert!(console.get(path, "").1.contains("no schema in a known way"), "{path}");
    }
}

#[test]
fn encrypted_data_does_not_pass_for_plain() {
    for (value, printed) in [("\0\0\0\0\x08\x02x", "\"x\"\n"), ("\0\0\0\0\x09\x02x", "\0\0\0\0\x09\x02x\n")] {
        let field = Field::new("t", value.as_bytes());
        let ran = field.consume("");
        assert!(ran.stderr.contains("encrypted") && field.page().contains("encrypted"), "{ran:?}");
        assert_eq!(ran.ok(), printed);
    }
}

#[test]
fn a_login_comes_from_a_provider_or_from_that_of_the_brokers() {
    let mut field = Field::new("t", INVOICE);
    field.url += "/guarded";
    let (source, issuer) = ("-X bearer.auth.credentials.source", format!("{}/token", field.url));
    let oauth = format!(
        "{source}=OAUTHBEARER -X bearer.auth.issuer.endpoint.url={issuer} -X bearer.auth.client.id=ann"
    );
    field.prints(&format!("{oauth} -X bearer.auth.client.secret=pw"), r#"{"number":1}"#);
    field.consume(&oauth).fails(1, "needs bearer.auth.client.secret");
    let ran = field.consume(&format!("{oauth} -X bearer.auth.client.secret=hush")).fails(1, "no token from");
    assert!(!ran.stderr.contains("hush"), "{ran:?}");
    field.consume(&format!("{source}=CUSTOM")).fails(1, "CUSTOM is not supported");
    for inherited in [
        format!("{source}=SASL_OAUTHBEARER_INHERIT -X sasl.oauthbearer.token=issued"),
        "-X basic.auth.credentials.source=SASL_INHERIT -X sasl.username=ann -X sasl.password=pw".to_owned(),
        format!(
            "{source}=SASL_OAUTHBEARER_INHERIT -X sasl.oauthbearer.token.endpoint.url={issuer} \
             -X sasl.oauthbearer.client.id=ann -X sasl.oauthbearer.client.secret=pw"
        ),
    ] {
        assert!(
            field.consume(&format!("-X security.protocol=PLAINTEXT {inherited}")).ok().contains("number")
        );
    }
}

#[test]
fn a_file_that_turns_decoding_on_is_announced() {
    let (field, file) = (Field::new("t", INVOICE), tempfile::NamedTempFile::new().unwrap());
    std::fs::write(&file, format!("schema.registry.url={}\n", field.url)).unwrap();
    for command in
        ["consume t -e", "topic records t", "topic record t/0 --offset 0", "topic search t --text n"]
    {
        let line = format!("{command} --command-config {}", file.path().display());
        assert!(field.broker.run(&line).stderr.contains("--no-decode"), "{command}");
        assert!(
            !field.broker.run(&format!("{line} --no-decode")).stderr.contains("--no-decode"),
            "{command}"
        );
    }
}

#[test]
fn warnings_that_are_not_shown_are_counted() {
    let field = Field::new("t", INVOICE);
    // Twelve schemas have the same rule, and twelve are missing.
    let mut lines: Vec<u8> = (20..44).flat_map(|id| [0, 0, 0, 0, id, 0, b'\n']).collect();
    lines.extend(b"\x01\xff\n");
    produce(&field.broker, "t --raw", &lines).ok();
    let said = field.consume("-f %o").stderr;
    assert_eq!(said.lines().filter(|it| it.contains("encrypted")).count(), 1, "{said}");
    assert!(said.contains("no schema in a known way") && said.contains("only counted"), "{said}");
    assert!(said.contains("13 more warnings"), "{said}");
}

#[test]
fn a_warning_does_not_hide_a_failure() {
    let field = Field::new("t", b"\0\0\0\0\x08\x02x");
    produce(&field.broker, "t --file -", b"\0\0\0\0\x63\0").ok();
    let has_both = |text: &str| text.contains("encrypted") && text.contains("does not have it");
    for command in ["records t", "search t --text x", "search t/0 --text x"] {
        let ran = field.broker.run(&format!("topic {command} -o json --schema-registry {}", field.url));
        assert!(has_both(&ran.stderr), "{ran:?}");
        let view = ran.data();
        assert!(view["undecoded"].as_str().unwrap().starts_with("offset 1 "), "{view}");
        assert!(view["warning"].as_str().unwrap().starts_with("offset 0 "), "{view}");
    }
    let console = Console::start(&field.broker, &format!("--schema-registry {}", field.url));
    for path in ["records?topic=t", "records?topic=t&partition=0"] {
        assert!(has_both(&console.get(path, "").1), "{path}");
    }
}

#[test]
fn a_search_ignores_what_show_schema_adds() {
    let field = Field::new("t", b"\0\0\0\0\x0b\x02\0");
    field.prints("", r#""CLUB""#);
    assert!(field.consume("--show-schema").ok().contains(r#"{"@type":"Suit","value":"CLUB"}"#));
    for (text, count) in [("schema_id", 0), ("Suit", 0), ("value", 0), ("CLUB", 1)] {
        let line =
            format!("topic search t --text {text} --show-schema -o json --schema-registry {}", field.url);
        let view = field.broker.run(&line).data();
        assert_eq!(view["matches"].as_array().unwrap().len(), count, "{text}");
    }
}

#[test]
fn a_refused_subject_is_given_up_with_a_warning() {
    for topic in ["refused-401", "refused-403", "refused-422"] {
        let ran = Field::new(topic, INVOICE).consume("");
        assert!(ran.stderr.contains("refuses the subject"), "{ran:?}");
        assert!(ran.ok().contains("number"));
    }
}

#[test]
fn an_incomplete_login_does_not_matter_if_the_registry_answers() {
    let (mut field, oauth) = (Field::new("t", INVOICE), "-X bearer.auth.credentials.source=OAUTHBEARER");
    field.prints(oauth, r#"{"number":1}"#);
    field.url += "/guarded";
    field.prints(&format!("{oauth} -X basic.auth.user.info=ann:pw"), r#"{"number":1}"#);
}

#[test]
fn a_counted_import_refuses_a_pipe_that_ends_inside_a_line() {
    let (broker, file) = (Broker::start(), tempfile::NamedTempFile::new().unwrap());
    let import = "t --transactional-id x --expect-count 2";
    produce(&broker, import, b"a\nhal").fails(1, "line 2 ends without its delimiter");
    produce(&broker, &format!("{import} -D ::"), b"a::b:").fails(1, "line 2 ends without its delimiter");
    produce(&broker, import, b"c\r\nd\r\n").ok();
    std::fs::write(&file, "e\nf").unwrap();
    broker.run(&format!("produce {import} --from-file {}", file.path().display())).ok();
    broker.ok("wait lso t");
    assert_eq!(broker.ok("consume t -e"), "c\nd\ne\nf\n");
}
