//! `topic record` and `topic search`.

use std::io::{BufRead, BufReader, Read};
use std::process::Stdio;

use serde_json::json;

use crate::conventions::on_terminal;
use crate::support::{Broker, Ran, column};
use crate::traffic::shell;

#[test]
fn a_record_is_shown_whole_and_found() {
    let broker = Broker::start();
    let long = "é".repeat(300) + "needle";
    broker.ok("produce orders/0 needle --timestamp 2026-03-01T10:00:00Z");
    broker.ok(&format!(
        "produce orders/0 {long} -k 'k\x1b[2J' -H trace=7 -H flag --timestamp 2026-03-01T12:00:00Z"
    ));

    let record = broker.json("topic record orders/0 --offset 1");
    assert_eq!(record["value"], json!({"data": long, "size_bytes": 606, "truncated": false}));
    assert_eq!(column(&column(&record["headers"], "key"), "data"), json!(["trace", "flag"]));
    assert_eq!(record["headers"][1]["value"], json!(null));
    let table = broker.ok("topic record orders/0 --offset 1");
    assert!(table.contains(&long) && table.contains("trace") && !table.contains('\x1b'), "{table}");
    broker.run("topic record orders/0 --offset 2").fails(4, "the log has the offsets 0 to 1");

    let found = |options: &str| {
        let matches = broker.json(&format!("topic search orders/0 {options}"))["matches"].take();
        column(&column(&matches, "record"), "offset")
    };
    assert_eq!(found("--text needle"), json!([0, 1]));
    assert_eq!(found("--text needle --from @2026-03-01T11:00:00Z"), json!([1]));
    assert_eq!(found("--text needle --from earliest --count 1"), json!([0]));
    assert_eq!(found("--text flag"), json!([1]));
    broker.run("topic search orders/0 --text ''").fails(2, "empty");
}

#[test]
fn a_time_is_read_or_refused() {
    let broker = Broker::start();
    broker.ok("produce orders a --timestamp @1772366400000");
    assert_eq!(broker.ok("consume orders -e -f %T --from '1000weeks 1h30m'"), "1772366400000");
    let huge = "18446744073709551615s1000ms";
    broker.run(&format!("produce orders a --timestamp {huge}")).fails(2, "expected a date");
    broker.run(&format!("topic create t -c retention.ms={huge}")).fails(2, "expected a number");
    let parameters = [("delay".to_owned(), huge.to_owned())].into();
    assert!(fencepost_testkit::Fault::parse("delay-markers", parameters).is_err());
}

#[test]
fn a_search_covers_the_newest_records_behind_an_open_transaction() {
    let broker = Broker::start();
    broker.ok("produce orders/0 open --transactional-id x --end open");
    broker.ok(&format!("produce orders/0 a b c d {}-needle-tail", "x".repeat(300)));
    assert!(broker.ok("topic search orders/0 --text needle --count 2").contains("-tail"));
}

/// More offsets and more matches than one window of a search has. The name could also be that of a partition.
#[test]
fn a_search_covers_a_whole_topic() {
    let broker = Broker::start();
    broker.ok("topic create t-1 -p 3");
    shell(&broker, "(seq -f hit%g 60; seq 10000) | fencepost produce t-1/0").ok();
    broker.ok("produce t-1/2 hit --transactional-id x --end abort");
    let view = broker.json("topic search t-1 --text hit");
    assert_eq!(column(&view["matches"], "partition"), json!([vec![0; 60], vec![2]].concat()));
    assert_eq!(
        [&view["matches"][60]["record"]["outcome"], &view["unsearched"]],
        [&json!("aborted"), &json!([])]
    );
    broker.run("topic search t-1 --text hit --from 1772366400000").fails(2, "@");
    let cut = broker.run("topic search t-1 --text hit --limit 2 -o json");
    assert!(cut.stderr.contains("raise --limit"), "{cut:?}");
    assert_eq!(column(&cut.data()["unsearched"], "from_offset"), json!([2, 0]));
    assert_eq!(column(&broker.json("topic search t-1-2 --text hit")["matches"], "partition"), json!([2]));
}

/// Each record is on exactly one page, also where the timestamps are out of order.
#[test]
fn the_records_of_a_topic_are_paged_from_the_newest() {
    let broker = Broker::start();
    broker.ok("topic create t -p 3");
    for (partition, time) in [(0, 1), (2, 2), (0, 9), (0, 3), (2, 4)] {
        broker.ok(&format!("produce t/{partition} {time} --timestamp {time} --transactional-id x"));
    }
    let (mut pages, mut before) = (Vec::new(), Some(String::new()));
    while let Some(option) = before {
        let ran = broker.run(&format!("topic records t --count 2 -o json {option}"));
        pages.push(column(&column(&ran.data()["records"], "record"), "timestamp_ms"));
        before = ran.stderr.split(' ').nth(2).map(|offsets| format!("--before {offsets}"));
    }
    assert_eq!(json!(pages), json!([[3, 9], [4, 2], [1]]));
}

/// Python escapes all but ASCII in JSON, and a key is also the beginning of other keys.
#[test]
fn a_search_sees_through_escapes_and_matches_a_whole_key() {
    let broker = Broker::start();
    let lines = [
        r#"order-13={"name": "M\u00fcller \"\ud83d\ude00\""}"#,
        "order-137=Müller",
        r#""order-13"=x"#,
        "x=order-13",
    ];
    crate::copy::produce(&broker, "t -K=", lines.join("\n").as_bytes()).ok();
    for (options, offsets) in [
        ("--text Müller", vec![0, 1]),
        (r#"--text 'ller "😀"'"#, vec![0]),
        ("--text u00fc", vec![0]),
        ("--key order-13", vec![0, 2]),
        ("--key order-13 --text Müller", vec![0]),
    ] {
        let matches = &broker.json(&format!("topic search t {options}"))["matches"];
        let found = matches.as_array().unwrap().iter().map(|it| it["record"]["offset"].as_i64().unwrap());
        assert_eq!(Vec::from_iter(found), offsets, "{options}");
    }
}

/// Persian and joined emoji are spelled with characters that have no width.
#[test]
fn joiners_are_text() {
    let (broker, key) = (Broker::start(), "می\u{200c}خواهم👩\u{200d}💻");
    broker.ok(&format!("produce t v -k {key} --transactional-id {key}"));
    for command in ["topic records t", "txn list", "txn records t/0"] {
        assert!(broker.ok(command).contains(key), "{command}");
    }
}

/// The matches come in several parts, and each format still has one header and every match once.
#[test]
fn a_long_search_is_printed_as_it_goes() {
    let broker = Broker::start();
    shell(&broker, "seq -f hit%g 10100 | fencepost produce t/0").ok();
    let search = |format: &str| broker.ok(&format!("topic search t --text hit --limit 10050 -o {format}"));
    let expected = Vec::from_iter((0..10_050).map(|offset| offset.to_string()));
    for (format, separator) in [("table", ' '), ("csv", ',')] {
        let printed = search(format);
        let offsets = printed.lines().skip(1).map(|line| line.split(separator).next().unwrap());
        assert!(offsets.eq(&expected), "{format}");
    }
    assert_eq!(search("ndjson").lines().count(), expected.len());
    let document = broker.json("topic search t --text hit --limit 10050");
    assert_eq!(document["matches"].as_array().unwrap().len(), expected.len());
    let yaml: serde_json::Value = fencepost_input::read_yaml(&search("yaml")).unwrap();
    assert_eq!(yaml["data"]["matches"], document["matches"]);
}

/// A part of JSON ends within a line, into which no progress bar may be drawn.
#[test]
fn a_long_search_leaves_its_json_whole_on_a_terminal() {
    let broker = Broker::start();
    shell(&broker, "seq -f hit%g 5100 | fencepost produce t/0").ok();
    let line = "stty cols 80 rows 24; fencepost topic search t --text hit --limit 9999 -o json";
    let screen = on_terminal(&broker, line, "").stdout;
    let document: serde_json::Value = serde_json::from_str(&screen[screen.find('{').unwrap()..]).unwrap();
    assert_eq!(document["data"]["matches"].as_array().unwrap().len(), 5_100);
}

/// Searches two partitions with 5,100 matches each, and runs `change` while the first part of the output waits for its reader.
fn search_during(change: &str) -> Ran {
    let broker = Broker::start();
    broker.ok("topic create t -p 2");
    shell(&broker, "for it in 0 1; do seq -f hit%g 5100 | fencepost produce t/$it; done").ok();
    let mut search = broker.command("topic search t --text hit --limit 99999 --timeout 3s -o json");
    let mut search = search.stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap();
    let (mut printed, mut stdout) = (BufReader::new(search.stdout.take().unwrap()), String::new());
    printed.read_line(&mut stdout).unwrap();
    shell(&broker, change).ok();
    printed.read_to_string(&mut stdout).unwrap();
    let ended = search.wait_with_output().unwrap();
    Ran { code: ended.status.code().unwrap(), stdout, stderr: String::from_utf8(ended.stderr).unwrap() }
}

/// Retention does the same to any search that takes long enough.
#[test]
fn a_search_goes_on_behind_records_that_are_deleted_meanwhile() {
    let ran = search_during("fencepost topic delete-records t --before 5090 --yes");
    let view = ran.data();
    let offsets = Vec::from_iter((0..5_000).chain(5_090..5_100).chain(5_090..5_100));
    assert_eq!(column(&column(&view["matches"], "record"), "offset"), json!(offsets));
    assert_eq!((ran.code, &view["unsearched"], &view["omissions"]), (0, &json!([]), &json!([])));
}

/// A script can go on from `unsearched`, without a gap or a repetition. Only the second partition is gone, so the search gets
/// further after its first part, and then fails.
#[test]
fn a_search_that_fails_midway_ends_its_document_with_what_is_left() {
    let ran = search_during("fencepost topic delete t --yes && seq -f hit%g 5100 | fencepost produce t/0");
    let view = ran.data();
    assert_eq!((ran.code, view["matches"].as_array().unwrap().len()), (4, 5_100));
    assert_eq!(column(&view["unsearched"], "partition"), json!([1]));
    assert_eq!(column(&view["omissions"], "what"), json!(["partition t/1"]));
}
