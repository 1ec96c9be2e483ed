//! The name of a file on the first line, and its content on the rest. `dump-log` reads it with each decoder of records, and what it
//! prints as JSON is JSON.
#![no_main]

use fencepost_dump::render::{JsonText, KafkaText};
use fencepost_dump::{Decoder, DumpOptions, dump};
use fencepost_kit::TestDisk;
use libfuzzer_sys::fuzz_target;

const DECODERS: [Decoder; 5] = [
    Decoder::Text,
    Decoder::Offsets,
    Decoder::TransactionLog,
    Decoder::ClusterMetadata,
    Decoder::ShareGroupState,
];

fuzz_target!(|input: &[u8]| {
    let Some(end) = input.iter().position(|byte| *byte == b'\n') else { return };
    let name = String::from_utf8_lossy(&input[..end]).replace('/', "");
    if name.trim_matches('.').is_empty() {
        return;
    }
    let mut content = input[end + 1..].to_vec();
    if name.ends_with(".log") || name.ends_with(".checkpoint") {
        fencepost_fuzz::seal_batches(&mut content);
    } else if name.ends_with(".snapshot") || name.ends_with(".window") {
        fencepost_fuzz::seal(&mut content, 2);
    }
    let disk = TestDisk::new();
    disk.put(&name, &content);
    let paths = [name];
    for decoder in DECODERS {
        let options = DumpOptions { print_data_log: true, decoder: Some(decoder), ..DumpOptions::default() };
        let mut json = String::new();
        dump(&disk, &paths, &options, &mut JsonText::new(&mut json)).unwrap();
        serde_json::from_str::<serde::de::IgnoredAny>(&json).expect("the output is JSON");
        let options = DumpOptions { like_kafka: true, ..options };
        dump(&disk, &paths, &options, &mut KafkaText::new(&mut String::new(), &mut String::new(), &options))
            .unwrap();
    }
});
