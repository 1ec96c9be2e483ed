//! The commands on share groups.

use std::io::{BufRead, BufReader};
use std::process::{Command, Stdio};

use fencepost_testkit::TestBroker;
use serde_json::{Value, json};

use crate::console::Console;
use crate::support::{Broker, Ran, column};

/// The share group `g` is at the start of the topic `t`, which holds `records`.
fn queue(records: &str) -> Broker {
    let broker = Broker(TestBroker::builder().topic("t", 1).topic("wide", 2).start().unwrap());
    broker.ok(&format!("produce t {records}"));
    broker.ok("group seek g t --share --to earliest -y");
    broker
}

/// The values, each followed by its delivery count.
#[track_caller]
fn take(broker: &Broker, options: &str) -> String {
    broker.ok(&format!("consume t --share-group g -f %s%c --timeout 1m {options}"))
}

fn described(broker: &Broker) -> Value {
    broker.json("group describe g")["groups"][0].take()
}

/// The records are one batch, so each response also holds those that were not asked for.
#[test]
fn a_count_takes_no_more_than_it_prints() {
    let broker = queue("a b c d");
    assert_eq!(take(&broker, "-c 1"), "a1");
    assert_eq!(take(&broker, "-c 2 --release"), "b1c1");
    let group = described(&broker);
    assert_eq!(
        json!([group["group_type"], group["state"], group["lag_to_high_watermark"]]),
        json!(["share", "Empty", 3])
    );
    assert_eq!(take(&broker, "-e"), "b2c2d1");
    assert_eq!(take(&broker, "-e"), "");
    assert_eq!(broker.json("group list")["groups"][0]["lag_to_high_watermark"], 0);
}

#[test]
fn a_closed_pipe_accepts_nothing() {
    let broker = queue("a b");
    let (reader, writer) = std::io::pipe().unwrap();
    drop(reader);
    Ran::of(broker.command("consume t --share-group g").stdout(writer)).ok();
    assert_eq!(described(&broker)["state"], "Empty");
    assert_eq!(take(&broker, "-c 2"), "a2b2");
}

#[test]
fn a_member_outlasts_a_restart_and_leaves_at_a_signal() {
    let broker = queue("a");
    let mut member =
        broker.command("consume t --share-group g --timeout 1m").stdout(Stdio::piped()).spawn().unwrap();
    let mut lines = BufReader::new(member.stdout.take().unwrap()).lines().map(Result::unwrap);
    assert_eq!(lines.next().unwrap(), "a");
    assert_eq!(column(&described(&broker)["members"][0]["assignment"], "topic"), json!(["t"]));
    for line in ["group seek g --to 0 -y", "group delete-offsets g t -y", "group delete g -y"] {
        broker.run(line).fails(4, "NON_EMPTY_GROUP");
    }
    broker.crash().unwrap();
    broker.restart().unwrap();
    broker.ok("produce t b");
    assert!(lines.any(|line| line == "b"));
    assert!(
        Command::new("sh").args(["-c", &format!("kill -INT {}", member.id())]).status().unwrap().success()
    );
    assert!(member.wait().unwrap().success());
    let group = described(&broker);
    assert_eq!(json!([group["state"], group["lag_to_high_watermark"]]), json!(["Empty", 0]));
}

#[test]
fn offsets_are_moved_and_deleted() {
    let broker = queue("a b c");
    broker.ok("group seek g --shift-by 2 -y");
    assert_eq!(broker.ok("group seek g --shift-by 0 --export"), "t,0,2\n");
    assert!(broker.ok("group describe g").contains(" START "));
    assert!(Console::start(&broker, "").get("group?id=g", "").1.contains("Start offset"));
    assert_eq!(take(&broker, "-e"), "c1");
    broker.ok("group seek g t wide --to earliest -y");
    assert_eq!(take(&broker, "-c 3"), "a1b1c1");
    broker.run("group delete-offsets g wide/0 -y").fails(2, "only for whole topics");
    broker.ok("group delete-offsets g t -y");
    assert_eq!(column(&described(&broker)["offsets"], "topic"), json!(["wide", "wide"]));
    broker.ok("group delete g -y");
    assert_eq!(broker.json("group list")["total"], 0);
}

/// The marker is finished, and the released record before it is not.
#[test]
fn a_shift_warns_of_finished_offsets() {
    let broker = queue("a --transactional-id x");
    let warns = || broker.run("group seek g --shift-by 1 --dry-run").stderr.contains("has finished records");
    assert!(!warns());
    assert_eq!(take(&broker, "-e --release"), "a1");
    assert!(warns());
}

#[test]
fn only_a_read_committed_group_waits_for_a_transaction() {
    let broker = queue("aborted --transactional-id x --end abort");
    broker.ok("config set --group g share.isolation.level=read_committed");
    broker.ok("group seek eager t --share --to earliest -y");
    broker.ok("produce t committed --transactional-id x");
    broker.ok("produce t open --transactional-id x --end open");
    assert_eq!(take(&broker, "-e"), "committed1");
    let held = broker.json("txn who-holds t");
    assert_eq!(column(&held["partitions"][0]["waiting_groups"], "group_id"), json!(["g"]));
    let row = &described(&broker)["offsets"][0];
    assert_eq!(
        json!([row["lag_to_last_stable_offset"], row["note"]]),
        json!([0, "1 behind an open transaction"])
    );
    let eager = broker.run("consume t --share-group eager -c 3 --timeout 1m");
    assert!(eager.stderr.contains("also gets aborted records"), "{eager:?}");
    assert_eq!(eager.ok(), "aborted\ncommitted\nopen\n");
}

#[test]
fn doctor_finds_what_keeps_a_dead_letter_from_its_topic() {
    let broker = queue("a");
    let doctor = || broker.run("doctor");
    broker.ok("config set --group g errors.deadletterqueue.topic.name=wide");
    doctor().fails(1, "begins with `dlq.`");
    broker.ok("config set --group g errors.deadletterqueue.topic.name=dlq.t errors.deadletterqueue.copy.record.enable=true");
    doctor().fails(1, "create dlq.t");
    broker.ok("topic create dlq.t");
    doctor().fails(1, "=true on dlq.t");
    broker.ok("config set --topic dlq.t errors.deadletterqueue.group.enable=true");
    assert!(doctor().ok().contains("g sends dead letters to dlq.t"));
    assert_eq!(take(&broker, "-c 1 --reject"), "a1");
    assert_eq!(broker.ok("consume dlq.t -c 1 --timeout 1m"), "a\n");
}

#[test]
fn what_a_share_group_cannot_do_is_explained() {
    let broker = queue("a");
    broker.ok("group seek classic t --to 0 -y");
    for (line, code, text) in [
        ("consume t -g g", 4, "--share-group joins it"),
        ("consume t --share-group classic", 4, "another type"),
        ("consume t --share-group g --from-beginning", 2, "group seek g"),
        ("consume t --share-group g --isolation read_committed", 2, "share.isolation.level"),
        ("consume t/0 --share-group g", 2, "whole topics"),
        ("consume t -g classic --release", 2, "need --share-group"),
        ("group seek classic --share --to 0 -y", 2, "not a share group"),
        ("group tasks g", 4, "no streams group"),
        ("topic delete __share_group_state -y", 2, "is internal"),
    ] {
        broker.run(line).fails(code, text);
    }
    broker.ok("cluster set-feature share.version 0 -y");
    broker.run("consume t --share-group g").fails(4, "set-feature share.version");
    broker.ok("cluster set-feature share.version 1 -y");
    assert_eq!(take(&broker, "-c 1"), "a1");
}

#[test]
fn a_prebuilt_load_counts_each_accept_once() {
    let broker = Broker::start();
    let load = |line: &str| broker.json(&format!("bench load t -y -d 5m --warm-up 0s {line}"));
    load("--batch 10 -n 9");
    let run = load("--mode share --max-records 20");
    assert_eq!([&run["operations"], &run["records"]], [5, 90]);
    assert_eq!(load("--mode share --max-records 10 -c 3 -n 4")["records"], 40);
    assert_eq!(broker.json("group list")["total"], 0);
}
