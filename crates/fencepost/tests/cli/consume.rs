//! `consume` in a group, within bounds, and by pattern.

use std::io::{BufRead, BufReader};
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
    assert!(std::process::Command::new("kill").arg(reader.id().to_string()).status().unwrap().success());
    assert_eq!(reader.wait().unwrap().code(), Some(1));
}
