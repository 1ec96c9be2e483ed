//! Schemas and data that no serializer writes. The tests of the command line have the bytes of Confluent's serializers.

use prost_reflect::prost::Message;
use prost_reflect::prost_types::Any;

use crate::cache::compile;
use crate::client::Sources;

fn decode(format: &str, root: &str, references: &[(&str, &str)], bytes: &[u8]) -> String {
    let references = references.iter().map(|(name, text)| (name.to_string(), text.to_string())).collect();
    let (sources, bytes) =
        (Sources { format: format.to_owned(), root: root.to_owned(), references }, bytes.to_vec());
    let thread = std::thread::Builder::new().stack_size(crate::STACK_BYTES);
    let decoded = thread.spawn(move || compile(&sources)?.to_json(&bytes)).unwrap().join().unwrap();
    decoded.unwrap_or_else(|why| format!("error: {why}"))
}

#[track_caller]
fn assert_fails(result: String, why: &str) {
    assert!(result.starts_with("error: ") && result.contains(why), "{result:.300}");
}

#[test]
fn avro_schemas_are_read_as_leniently_as_registries_take_them() {
    let unit = r#"{"type":"enum","name":"Unit","symbols":["KG","L"]}"#;
    let record = |name| {
        format!(
            r#"{{"type":"record","name":"my-shop.{name}","fields":[{{"name":"u","type":{unit},"default":7}}]}}"#
        )
    };
    let references = [("a", &*record("A")), ("b", &*record("B"))];
    assert_eq!(decode("AVRO", r#"["my-shop.A","my-shop.B"]"#, &references, &[2, 2]), r#"{"u":"L"}"#);
    assert_eq!(decode("AVRO", r#"{"type":"string","logicalType":"uuid"}"#, &[], b"\x02x"), r#""x""#);
    assert_eq!(decode("AVRO", r#""double""#, &[], &f64::NEG_INFINITY.to_le_bytes()), r#""-Infinity""#);
    assert_fails(decode("AVRO", r#""shop.Missing""#, &[], &[]), "shop.Missing is not defined");
}

/// SC1, SC2.
#[test]
fn avro_that_is_cut_too_long_too_large_or_too_deep_is_refused() {
    let huge = [0xfe, 0xff, 0xff, 0xff, 0x0f];
    let endless = r#"{"type":"record","name":"R","fields":[{"name":"r","type":"R"}]}"#;
    let deep = r#"{"type":"array","items":"#.repeat(110) + r#""int""# + &"}".repeat(110);
    let decimal = r#"{"type":"bytes","logicalType":"decimal","precision":2000000000,"scale":2000000000}"#;
    for (schema, bytes, why) in [
        (r#""string""#, &b"\x08ab"[..], "does not fit"),
        (r#"["null","int"]"#, b"", "does not fit"),
        (r#""int""#, b"\x02ab", "2 bytes more"),
        (r#""string""#, &huge, "allocate"),
        (r#"{"type":"array","items":"null"}"#, &huge, "allocate"),
        (endless, b"", "recursion"),
        (&deep, b"\0", "deeper"),
        (decimal, b"\x02\x01", "digits"),
    ] {
        assert_fails(decode("AVRO", schema, &[], bytes), why);
    }
    let deepest = r#"{"type":"array","items":"#.repeat(99) + r#""int""# + &"}".repeat(99);
    assert_eq!(decode("AVRO", &deepest, &[], b"\0"), "[]");
}

const NODE: &str = r#"syntax = "proto3"; import "google/protobuf/any.proto"; import "confluent/meta.proto";
    message Node {
      repeated Node children = 1 [(confluent.field_meta) = { doc: "x" }];
      google.protobuf.Any any = 2;
      map<string, int32> counts = 3;
      message Leaf { int32 n = 1; }
    }"#;

#[test]
fn a_nested_message_is_found_with_and_without_the_entries_of_maps() {
    assert_eq!(decode("PROTOBUF", NODE, &[], &[4, 0, 0, 8, 5]), r#"{"n":5}"#);
    assert_eq!(decode("PROTOBUF", NODE, &[], &[4, 0, 2, 8, 5]), r#"{"n":5}"#);
    assert_fails(decode("PROTOBUF", NODE, &[], &[2, 2]), "does not have");
}

#[test]
fn every_implied_file_can_be_imported() {
    let names = include_str!("implied.txt").lines().filter_map(|line| line.split(' ').next());
    let imports: String = names.map(|name| format!("import {name:?};")).collect();
    let schema = format!(r#"syntax = "proto3"; {imports} message M {{ google.type.Month m = 1; }}"#);
    assert_eq!(decode("PROTOBUF", &schema, &[], &[0, 8, 5]), r#"{"m":"MAY"}"#);
}

/// SC1, SC2.
#[test]
fn protobuf_that_is_cut_unknown_too_large_or_too_deep_is_reported() {
    let node = |bytes: &[u8]| decode("PROTOBUF", NODE, &[], &[&[0], bytes].concat());
    assert_eq!(node(&[72, 1]), r#"{"@unknown_fields":["Node.9"]}"#);
    assert_fails(node(&[10, 9, 1]), "does not fit");
    assert_fails(node(&[10, 0].repeat(200_000)), "memory");
    let wrap = |value, _| {
        [
            vec![18],
            Any { type_url: "type.googleapis.com/Node".to_owned(), value }.encode_length_delimited_to_vec(),
        ]
        .concat()
    };
    assert!(node(&(0..50).fold(Vec::new(), wrap)).starts_with(r#"{"any":{"@type""#));
    assert_fails(node(&(0..51).fold(Vec::new(), wrap)), "deeper");
    let circle = r#"import "a.proto";"#;
    assert_fails(decode("PROTOBUF", circle, &[("a.proto", circle)], &[0]), "imports itself");
}
