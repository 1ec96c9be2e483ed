//! A schema from a registry and a record for it: either is refused, or the result is one line of JSON. Encoding does not panic.
//!
//! The input is `FORMAT`, `SCHEMA` and any pairs of a reference's name and text, separated by the byte 1. The record follows a zero byte.
#![no_main]

use fencepost_inspect::decoding::{Model, Reading};
use fencepost_registry::fuzzing::compile;
use libfuzzer_sys::fuzz_target;
use serde::de::IgnoredAny;

fuzz_target!(|input: &[u8]| {
    let Some(end) = input.iter().position(|&byte| byte == 0) else { return };
    let texts = String::from_utf8_lossy(&input[..end]);
    let texts: Vec<&str> = texts.split('\x01').collect();
    let [format, root, references @ ..] = &texts[..] else { return };
    let references: Vec<_> = references.as_chunks().0.iter().map(|&[a, b]| (a, b)).collect();
    let (Ok(schema), record) = (compile(format, root, &references), &input[end + 1..]) else { return };
    let _refused = schema.write(&String::from_utf8_lossy(record), Model::New(None), &mut Vec::new());
    if let Ok(Reading { json, .. }) = schema.read(record, None) {
        assert!(serde_json::from_str::<IgnoredAny>(&json).is_ok() && !json.contains(['\r', '\n']), "{json}");
        let _refused = schema.write(&json, Model::Stored(record, None), &mut Vec::new());
    }
});
