//! Apicurio's addresses, framings and two kinds of id, and ids that belong to another topic.

mod mock;

use serde_json::{Value, json};

use crate::console::Console;
use crate::copy::produce;
use crate::support::{Broker, Ran};

const CELSIUS: &str = r#"{"celsius":21}"#;
const FAHRENHEIT: &str = r#"{"fahrenheit":21}"#;

struct Lab {
    broker: Broker,
    url: String,
}

impl Lab {
    fn new(path: &str) -> Self {
        Self { broker: Broker::start(), url: mock::start() + path }
    }

    /// Appends the record, and consumes it alone.
    fn read(&self, topic: &str, record: &Value, more: &str) -> Ran {
        produce(&self.broker, &format!("{topic} -i ndjson"), record.to_string().as_bytes()).ok();
        self.broker
            .run(format!("consume {topic} -e --offset -1 --schema-registry {} {more}", self.url).trim())
    }

    #[track_caller]
    fn prints(&self, topic: &str, record: &Value, expected: &str) {
        assert_quiet(self.read(topic, record, ""), expected);
    }

    #[track_caller]
    fn warns(&self, topic: &str, record: &Value, warning: &str) -> String {
        let ran = self.read(topic, record, "");
        assert!(ran.stderr.contains(warning), "{ran:?}");
        ran.ok().trim_end().to_owned()
    }

    #[track_caller]
    fn is_ambiguous(&self, topic: &str, record: &Value, warning: &str) {
        assert_eq!(self.warns(topic, record, warning), record["value"]);
    }
}

#[track_caller]
fn assert_quiet(ran: Ran, expected: &str) {
    assert!(ran.stderr.is_empty(), "{ran:?}");
    assert_eq!(ran.ok().trim_end(), expected);
}

fn eight_bytes(id: u8) -> String {
    format!("\0\0\0\0\0\0\0{}", char::from(id))
}

fn short(id: u8, bytes: &str) -> Value {
    json!({ "value": format!("\0\0\0\0{}{bytes}", char::from(id)) })
}

fn long(id: u8, bytes: &str) -> Value {
    json!({ "value": format!("\0{}{bytes}", eight_bytes(id)) })
}

fn header(id: u8, bytes: &str) -> Value {
    json!({ "value": bytes, "headers": { "apicurio.value.globalId": eight_bytes(id) } })
}

fn with(mut record: Value, header: &str, value: &str) -> Value {
    record["headers"][format!("apicurio.{header}")] = value.into();
    record
}

#[test]
fn every_framing_is_read_at_every_address() {
    let Lab { broker, url } = Lab::new("");
    let by_content = with(json!({ "value": "*" }), "value.contentId", &eight_bytes(2));
    let records = [short(3, "*"), short(2, "*"), long(3, "*"), long(2, "*"), header(3, "*"), by_content];
    produce(&broker, "rooms -i ndjson", records.map(|it| it.to_string()).join("\n").as_bytes()).ok();
    let expected = [CELSIUS; 6].join("\n");
    let of_two = ["", "//", "/apis", "/ui/", "/apis/registry/v2/", "/apis/registry/v3", "/apis/ccompat/v6"];
    let of_three = ["/three", "/three/apis/registry/v3", "/three/apis/ccompat/v7/"];
    let others = [url.replace("http://", ""), format!("{url}/closed/apis/registry/v2,{url},")];
    for address in of_two.iter().chain(&of_three).map(|path| format!("{url}{path}")).chain(others) {
        assert_quiet(broker.run(&format!("consume rooms -e --schema-registry {address}")), &expected);
    }
    assert_quiet(broker.run(&format!("consume rooms -e --property apicurio.registry.url={url}")), &expected);
    let with_login = url.replace("http://", "ann:pw@");
    broker.run(&format!("consume rooms -e --schema-registry {with_login}")).fails(2, "https://");
}

#[test]
fn the_topic_or_the_bytes_choose_between_two_kinds_of_id() {
    let lab = Lab::new("/apis/ccompat/v6");
    for topic in ["rooms", "us.eu.rooms", "rooms-retry"] {
        lab.prints(topic, &short(3, "*"), CELSIUS);
    }
    lab.prints("ovens", &short(3, "*"), FAHRENHEIT);
    lab.prints("events", &short(12, "*"), r#"{"event":21}"#);
    for id in [4, 5] {
        lab.prints("any", &short(id, "\x02x"), r#"{"name":"x"}"#);
    }
    assert!(lab.warns("disabled", &short(13, "*"), "is disabled").starts_with('\0'));
}

#[test]
fn a_schema_named_after_its_record_type_is_not_ruled_out_by_the_topic() {
    let lab = Lab::new("/apis/ccompat/v6");
    let at_host = Lab::new("");
    for topic in ["sales", "eu.sales", "sales-refunds"] {
        lab.is_ambiguous(topic, &short(15, "*"), "use-id");
        at_host.is_ambiguous(topic, &short(15, "*"), "use-id");
    }
}

#[test]
fn an_id_that_stays_ambiguous_shows_the_stored_bytes_in_every_reader() {
    let lab = Lab::new("");
    lab.is_ambiguous("copy", &short(3, "*"), "use-id");
    lab.is_ambiguous("ways", &short(6, "*"), "use-id");
    let option = format!("--schema-registry {}", lab.url);
    for command in ["records ways", "record ways/0 --offset 0", "search ways --text 21"] {
        assert!(lab.broker.run(&format!("topic {command} {option}")).stderr.contains("use-id"), "{command}");
    }
    assert!(Console::start(&lab.broker, &option).get("records?topic=ways", "").1.contains("use-id"));
    let read = |kind: &str| lab.read("ways", &short(6, "*"), &format!("-X apicurio.registry.use-id={kind}"));
    assert_quiet(read("globalId"), r#"{"miles":21}"#);
    assert_quiet(read("contentId"), r#"{"km":21}"#);
    read("other").fails(2, "expected globalId or contentId");
}

#[test]
fn an_id_of_another_topic_gets_a_warning_if_the_topic_has_a_subject() {
    let lab = Lab::new("/plain");
    let warning = "registered for ovens-value and not for rooms-value";
    for topic in ["rooms", "old.rooms"] {
        lab.warns(topic, &short(3, "*"), warning);
    }
    for topic in ["ovens", "old.ovens", "copy"] {
        lab.prints(topic, &short(3, "*"), FAHRENHEIT);
    }
    lab.prints("rooms", &short(4, "\x02x"), r#"{"name":"x"}"#);
    assert_eq!(lab.warns("rooms", &header(3, "*"), "only Apicurio's own API"), "*");
    Lab::new("").warns("rooms", &header(4, "*"), warning);
}

#[test]
fn the_compatible_api_serves_alone_if_the_other_is_refused() {
    let mut lab = Lab::new("/closed/apis/ccompat/v7");
    lab.is_ambiguous("copy", &short(3, "*"), "global ids");
    assert_quiet(lab.read("copy", &short(3, "*"), "-X apicurio.registry.use-id=contentId"), FAHRENHEIT);
    lab.url = lab.url.replace("ccompat/v7", "registry/v2");
    lab.read("rooms", &header(3, "*"), "").fails(1, "403");
}

#[test]
fn a_gateway_without_apicurios_paths_stops_no_reader() {
    // Kafka Streams writes the key of a window as a number and a time, which looks like an id of eight bytes.
    let mut windowed = short(2, "*");
    windowed["key"] = [7, 1].map(eight_bytes).concat().into();
    for lab in ["/403", "/503"].map(Lab::new) {
        for record in [&windowed, &header(4, "\0\0\0\0\x02*")] {
            assert_eq!(lab.read("rooms", record, "").ok().trim_end(), CELSIUS);
        }
    }
}

#[test]
fn headers_serve_keys_references_and_json() {
    for lab in ["", "/three"].map(Lab::new) {
        // The key has the global id of the same schema in another artifact.
        let mut keyed = with(header(3, "*"), "key.globalId", &eight_bytes(2));
        keyed["key"] = "\x02".into();
        assert_quiet(lab.read("rooms", &keyed, "-K="), r#"{"id":1}={"celsius":21}"#);
        lab.prints("t", &header(9, "*"), r#"{"leg":{"way":{"miles":21}}}"#);
        lab.prints("t", &long(11, CELSIUS), CELSIUS);
        lab.prints("t", &with(header(3, CELSIUS), "value.encoding", "JSON"), CELSIUS);
        assert_eq!(lab.warns("rooms", &long(3, CELSIUS), "not binary Avro"), CELSIUS);
    }
}

#[test]
fn a_protobuf_message_is_named_by_a_header_or_a_prefix() {
    let lab = Lab::new("");
    let named = |bytes, name| with(header(8, bytes), "protobuf.type", name);
    for record in [
        named("\x08\x01", "B"),
        named("\x03\x0a\x01B\x08\x01", "B"),
        with(header(8, "\x08\x01"), "value.msgType", "shop.Outer$B"),
        long(8, "\x03\x0a\x01B\x08\x01"),
        short(7, "\x03\x0a\x01B\x02\x02\x08\x01"),
    ] {
        lab.prints("t", &record, r#"{"b":1}"#);
    }
    lab.prints("t", &named("\x08\x01", "C"), r#"{"c":1}"#);
    lab.warns("t", &named("\x08\x01", "D"), "does not have");
    lab.warns("t", &header(8, "\x08\x01"), "may be another message");
}

#[test]
fn stale_or_broken_headers_mislead_no_reader() {
    let lab = Lab::new("");
    lab.prints("rooms", &header(4, "\0\0\0\0\x02*"), CELSIUS);
    lab.is_ambiguous("rooms", &header(17, "\0\0\0\0\x02*"), "fits too");
    assert_eq!(lab.warns("rooms", &header(3, "text"), "cannot decode"), "text");
    assert_eq!(lab.warns("rooms", &with(header(3, "*"), "value.globalId", "3"), "no valid globalId"), "*");
    for record in [header(99, "*"), long(99, "*")] {
        lab.warns("rooms", &record, "schema 99: the registry does not have it");
    }
}

#[test]
fn a_stale_header_is_noticed_among_values_that_only_begin_like_an_id() {
    let Lab { broker, url } = Lab::new("");
    let record = |id: u8| header(17, &format!("\0\0\0\0{}*", char::from(id))).to_string();
    let records: Vec<_> = (100..120).chain([2]).map(record).collect();
    produce(&broker, "rooms -i ndjson", records.join("\n").as_bytes()).ok();
    let ran = broker.run(&format!("consume rooms -e --schema-registry {url}"));
    assert!(ran.stderr.contains("fits too"), "{ran:?}");
    assert_eq!(ran.ok().lines().last(), Some("\0\0\0\0\x02*"));
}
