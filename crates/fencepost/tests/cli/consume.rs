//! `consume` in a group, within bounds, and by pattern.

use std::io::{BufRead, BufReader};
use std::os::unix::fs::FileExt;
use std::process::Child;
use std::time::Duration;

use fencepost_testkit::TestBroker;
use serde_json::{Value, json};

use crate::support::{Broker, column};
use crate::traffic::{shell, spawn};

fn with_topic(partitions: i32) -> Broker {
    let builder = TestBroker::builder().set("group.initial.rebalance.delay.ms", "0");
    Broker(builder.topic("t", partitions).start().unwrap())
}

fn group(broker: &Broker) -> Value {
    broker.json("group describe g")["groups"][0].take()
}

fn lines(child: &mut Child) -> impl Iterator<Item = String> + use<> {
    BufReader::new(child.stdout.take().unwrap()).lines().map(Result::unwrap)
}

/// Exactly what was printed is committed, also in the middle of a batch and before an open transaction.
#[test]
fn a_group_goes_on_where_it_stopped() {
    let broker = with_topic(1);
    broker.ok("produce t a b c d e");
    broker.ok("produce t open --transactional-id x --end open --transaction-timeout 15m");
    let closed = std::io::pipe().unwrap().1;
    assert!(broker.command("consume t -g g -e").stdout(closed).status().unwrap().success());
    assert_eq!(broker.ok("consume t -g g -c 2"), "a\nb\n");
    assert_eq!(broker.ok("consume t -g g --until 3 --offset end"), "c\n");
    broker.ok("topic delete-records t --before 4 -y");
    let ran = broker.run("consume t -g g -e");
    assert!(ran.stdout == "e\n" && ran.stderr.contains("offset 3 up to 4"), "{ran:?}");
    assert_eq!(broker.ok("consume t -g g -e"), "");
    let group = group(&broker);
    assert_eq!(
        [&group["members"], &column(&group["offsets"], "committed_offset")],
        [&json!([]), &json!([5])]
    );
    broker.run("consume t/0 -g g").fails(2, "whole topics");
    broker.run("consume t -g new --offset 99").fails(4, "OFFSET_OUT_OF_RANGE");
    assert_eq!(broker.ok("consume t -g new -e"), "e\n");
}

/// A second member takes over one partition without a repeated record, and gives it back when it is interrupted.
#[test]
fn members_share_the_partitions() {
    let broker = with_topic(2);
    let mut first = spawn(&broker, "consume t -g g -X client.id=a --timeout 5m");
    let mut first_lines = lines(&mut first);
    broker.ok("produce t/1 before");
    assert_eq!(first_lines.next().unwrap(), "before");
    let mut second = spawn(&broker, "consume t -g g -X client.id=b --timeout 5m");
    let shares = json!([[{ "topic": "t", "partition": 0 }], [{ "topic": "t", "partition": 1 }]]);
    let is_shared = (0..1200).any(|_| {
        std::thread::sleep(Duration::from_millis(100));
        column(&group(&broker)["members"], "assignment") == shares
    });
    assert!(is_shared && broker.ok("group list").ends_with("  2\n"));
    broker.ok("produce t/1 shared");
    assert_eq!(lines(&mut second).next().unwrap(), "shared");
    shell(&broker, &format!("kill -INT {}", second.id())).ok();
    assert!(second.wait().unwrap().success());
    broker.ok("produce t/1 after");
    assert_eq!(first_lines.next().unwrap(), "after");
    shell(&broker, &format!("kill {}", first.id())).ok();
    assert!(first.wait().unwrap().success());
    assert_eq!(column(&group(&broker)["offsets"], "committed_offset"), json!([0, 3]));
}

#[test]
fn reading_stops_before_an_offset_or_a_time() {
    let broker = with_topic(1);
    for (value, time) in [("a", "2026-03-01"), ("b", "2026-03-01T12:00"), ("c", "2026-03-02T01:00+01:00")] {
        broker.ok(&format!("produce t {value} --timestamp {time}"));
    }
    for (bounds, values) in [
        ("--offset 1 --until 2", "b"),
        ("--until 0", ""),
        ("--until 99", "abc"),
        ("--from 2026-03-01 --until 2026-03-02", "ab"),
        ("--from '@2026-03-01 13:00 +0100' --to @2999-01-01", "bc"),
        ("--until @2026-03-01T07:00:01-05:00", "ab"),
    ] {
        assert_eq!(broker.ok(&format!("consume t -f %s {bounds}")), values, "{bounds}");
    }
    broker.run("consume t --until 01/03/2026").fails(2, "2026-03-01");
}

/// A pattern matches whole names, no internal topic, and topics that are created later.
#[test]
fn topics_are_matched_by_pattern() {
    let broker = with_topic(1);
    broker.ok("produce eu-orders eu --transactional-id x");
    broker.ok("produce eu-orders-old old");
    assert_eq!(broker.ok("consume -r '.*' -e -f '%t '"), "eu-orders eu-orders-old ");
    broker.run("consume -r orders").fails(4, "whole name");
    broker.run("consume -r '*orders'").fails(2, "not a regular expression");
    let mut readers = ["", "-g g"]
        .map(|group| spawn(&broker, &format!("consume -r '.*-orders' -c 2 --timeout 5m {group}")));
    let mut outputs = readers.each_mut().map(lines);
    outputs.iter_mut().for_each(|lines| assert_eq!(lines.next().unwrap(), "eu"));
    broker.ok("produce us-orders us");
    outputs.iter_mut().for_each(|lines| assert_eq!(lines.next().unwrap(), "us"));
    readers.iter_mut().for_each(|reader| assert!(reader.wait().unwrap().success()));
}

#[test]
fn a_group_reads_a_new_topic_from_its_start() {
    let broker = Broker::start();
    broker.ok("produce eu-orders old eu");
    let mut reader = spawn(&broker, "consume -g g -r '.*-orders' --offset -1 -c 2 --timeout 5m");
    let mut output = lines(&mut reader);
    assert_eq!(output.next().unwrap(), "eu");
    broker.ok("produce us-orders first second");
    assert_eq!(output.next().unwrap(), "first");
    assert!(reader.wait().unwrap().success());
}

#[test]
fn a_signal_ends_a_member_whose_output_is_blocked() {
    let broker = Broker::start();
    for _ in 0..4 {
        broker.ok(&format!("produce orders/0 first {}", "x".repeat(100_000)));
    }
    let mut reader = spawn(&broker, "consume -g g orders");
    let mut output = lines(&mut reader);
    assert_eq!(output.next().unwrap(), "first");
    let kill = format!("kill {}", reader.id());
    assert!(std::process::Command::new("sh").args(["-c", &kill]).status().unwrap().success());
    assert_eq!(reader.wait().unwrap().code(), Some(1));
}

#[test]
fn the_last_records_are_counted_without_markers_and_aborted_ones() {
    let broker = with_topic(2);
    broker.ok("produce t a b c -p 0 --transactional-id x");
    shell(&broker, "seq 200 | fencepost produce t/0 --transactional-id x --end abort").ok();
    broker.ok("produce t/0 d --transactional-id x");
    broker.ok("produce t/1 e");
    for (options, values) in
        [("-1", "de"), ("-3", "bcde"), ("-9", "abcde"), ("-0", ""), ("-2 --isolation uncommitted", "200de")]
    {
        assert_eq!(broker.ok(&format!("consume t -e -f %s --offset {options}")), values, "{options}");
    }
}

/// The markers have the time of the commit, and the records that of their events.
#[test]
fn event_times_are_positions_and_their_disorder_is_named() {
    let broker = with_topic(1);
    for day in [1, 2, 4, 3] {
        broker.ok(&format!("produce t {day} --timestamp 2026-05-0{day} --transactional-id x"));
    }
    let ran = broker.run("consume t -f %s --until 2026-05-04");
    assert!(ran.stdout == "12" && ran.stderr.contains("offset 6 is earlier"), "{ran:?}");
    let ran = broker.run("consume t -f %s -e --from 2026-05-04");
    assert!(ran.stdout == "43" && ran.stderr.contains("offset 6 of t/0 has an earlier"), "{ran:?}");
    let ran = broker.run("consume t -f %s --from 2026-05-02 --until 2026-05-03");
    assert_eq!((&*ran.stdout, &*ran.stderr), ("2", ""));
}

/// The new topic ends before, at or after the reader's offset.
#[test]
fn a_recreated_topic_is_read_from_its_start() {
    for (group, values) in [("", "x"), ("", "x y"), ("", "x y z"), ("-g g", "x y z")] {
        let broker = with_topic(1);
        broker.ok("produce t a b");
        let mut reader = spawn(&broker, &format!("consume t -c 3 --timeout 2m {group}"));
        let mut output = lines(&mut reader);
        assert_eq!(output.nth(1).unwrap(), "b");
        let pid = reader.id();
        shell(&broker, &format!("kill -STOP {pid}; fencepost topic delete t -y; fencepost produce t {values}; kill -CONT {pid}")).ok();
        assert_eq!(output.collect::<Vec<_>>(), ["x"], "{group} {values}");
        assert!(reader.wait().unwrap().success());
    }
}

#[test]
fn a_cooperative_group_is_joined() {
    let broker = with_topic(2);
    broker.ok("produce t/1 a");
    let options =
        "-X client.id=a -X partition.assignment.strategy=cooperative-sticky -X enable.auto.commit=false";
    let mut first = spawn(&broker, &format!("consume t -g g --timeout 2m {options}"));
    let mut output = lines(&mut first);
    assert_eq!(output.next().unwrap(), "a");
    assert_eq!(broker.ok("consume t -g g -e -X client.id=b"), "a\n");
    first.kill().and_then(|()| first.wait()).unwrap();
}

#[test]
fn the_session_timeout_is_a_property() {
    let builder = TestBroker::builder().set("group.initial.rebalance.delay.ms", "0");
    let broker = Broker(builder.set("group.max.session.timeout.ms", "30000").start().unwrap());
    broker.ok("produce t a");
    broker.run("consume t -g g -e").fails(4, "-X session.timeout.ms");
    assert_eq!(broker.ok("consume t -g g -e -X session.timeout.ms=30000"), "a\n");
}

#[test]
fn a_damaged_batch_is_named_by_its_offset() {
    let directory = tempfile::tempdir().unwrap();
    let broker = Broker(TestBroker::builder().data(directory.path()).start().unwrap());
    broker.ok("produce t a b");
    broker.ok("produce t damaged");
    let log = directory.path().join("t-0/00000000000000000000.log");
    let at = std::fs::read(&log).unwrap().windows(7).position(|it| it == b"damaged").unwrap();
    std::fs::File::options().write(true).open(log).unwrap().write_all_at(b"D", at as u64).unwrap();
    let ran = broker.run("consume t -e --timeout 5s").fails(4, "offset 2 of t/0: KAFKA_STORAGE_ERROR");
    assert_eq!(ran.stdout, "a\nb\n");
    broker.run("topic search t --text a --timeout 5s").fails(4, "KAFKA_STORAGE_ERROR");
}
