//! The internal topics of MirrorMaker and Connect.

use serde_json::json;

use crate::console::Console;
use crate::copy::{produce, records};
use crate::support::Broker;

/// A topic, Kafka's formatter, a key and a value with `=` between them, and what that formatter prints.
const SAMPLES: [[&str; 4]; 3] = [
    [
        "old.heartbeats",
        "HeartbeatFormatter",
        "\0\x03old\0\x03new=\0\0\0\0\0\0\0\0\x01\0",
        "Heartbeat{sourceClusterAlias=old, targetClusterAlias=new, timestamp=256}\n",
    ],
    [
        "old.checkpoints.internal",
        "CheckpointFormatter",
        "\0\x02g\"\0\x05old.t\0\0\0\x02=\0\0\0\0\0\0\0\0\0\x07\0\0\0\0\0\0\0\x05\0\x01m",
        "Checkpoint{consumerGroupId=g\", topicPartition=old.t-2, upstreamOffset=7, downstreamOffset=5, metadata=m}\n",
    ],
    [
        "mm2-offset-syncs.new.internal",
        "OffsetSyncFormatter",
        "\0\x01t\0\0\0\x02=\0\0\0\0\0\0\0\x07\0\0\0\0\0\0\0\x05",
        "OffsetSync{topicPartition=t-2, upstreamOffset=7, downstreamOffset=5}\n",
    ],
];

fn filled() -> Broker {
    let broker = Broker::start();
    for [topic, _, record, _] in SAMPLES {
        produce(&broker, &format!("{topic} --raw -K="), record.as_bytes()).ok();
    }
    broker
}

#[test]
fn a_formatter_prints_what_kafkas_does_and_a_pipe_gets_the_bytes_without_one() {
    let broker = filled();
    // This registry refuses every request, and the keys look like schema ids.
    let registry = format!("--schema-registry http://{}", super::registry());
    for [topic, class, record, line] in SAMPLES {
        let formatter = format!("--formatter org.apache.kafka.connect.mirror.formatters.{class}");
        for options in [&formatter, &format!("--formatter {class} --property print.key=true"), &registry] {
            let ran = broker.run(&format!("consume --topic {topic} --from-beginning -e {options}"));
            assert_eq!(ran.stderr, "");
            assert_eq!(ran.ok(), line);
        }
        let ran = broker.run(&format!("consume {topic} -eK="));
        assert!(ran.stderr.contains("--formatter"), "{ran:?}");
        assert_eq!(ran.ok(), format!("{record}\n"));
    }
}

#[test]
fn every_reader_shows_a_checkpoint_as_json_and_a_copy_keeps_the_bytes() {
    let broker = filled();
    let topic = "old.checkpoints.internal";
    let consume = format!("consume {topic} -e --formatter checkpoints");
    let key = json!({ "consumerGroupId": "g\"", "topic": "old.t", "partition": 2 });
    assert_eq!(broker.json(&consume)[0]["key"]["decoded"], key);
    produce(&broker, "copy -i ndjson", broker.ok(&format!("{consume} -o ndjson")).as_bytes()).ok();
    assert_eq!(records(&broker, "copy"), records(&broker, topic));
    for command in ["records T", "record T/0 --offset 0", "search T --text old"] {
        let line = format!("topic {} -o json", command.replace('T', topic));
        assert!(broker.ok(&line).contains("upstreamOffset"), "{line}");
        assert!(!broker.ok(&format!("{line} --no-decode")).contains("upstreamOffset"), "{line}");
    }
    assert!(
        Console::start(&broker, "").get(&format!("records?topic={topic}"), "").1.contains("upstreamOffset")
    );
}

#[test]
fn a_record_of_another_layout_is_printed_as_stored() {
    let broker = Broker::start();
    let valid = SAMPLES[0][2];
    let newer = valid.replace("=\0\0", "=\0\x01");
    let lines = format!("pump=alive\n{newer}\n{valid}x\n{}\n{}\n", &valid[..15], SAMPLES[1][2]);
    produce(&broker, "heartbeats --raw -K=", lines.as_bytes()).ok();
    let ran = broker.run("consume heartbeats -eK= --formatter heartbeats");
    assert!(ran.stderr.contains("not one of MirrorMaker's heartbeats"), "{ran:?}");
    assert_eq!(ran.ok(), lines);
    assert_eq!(broker.run("consume heartbeats -e").stderr, "");
}

#[test]
fn the_topics_of_connect_stay_text() {
    let broker = Broker::start();
    let key = r#"["files",{"filename":"a"}]"#;
    let lines =
        [json!(r#"{"position":4}"#), json!(null)].map(|it| json!({ "key": key, "value": it }).to_string());
    produce(&broker, "connect-offsets -i ndjson", lines.join("\n").as_bytes()).ok();
    let options = format!("--property print.key=true --schema-registry http://{}", super::registry());
    let ran = broker.run(&format!("consume connect-offsets -e {options}"));
    assert_eq!(ran.stderr, "");
    assert_eq!(ran.ok(), format!("{key}\t{{\"position\":4}}\n{key}\tnull\n"));
}
