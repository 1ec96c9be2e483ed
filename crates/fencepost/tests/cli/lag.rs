//! A lag that is not what the group has left to read.

use serde_json::json;

use crate::support::{Broker, column};

#[test]
fn each_lag_that_misleads_has_a_note() {
    let broker = Broker::start();
    for line in [
        "topic create uneven -p 3",
        "produce expired 1 2 3",
        "produce mirrored 1",
        "produce mixed 1 2 3 --transactional-id a",
        "produce mixed 4 5 --transactional-id a --end abort",
        "produce open 1 2 --transactional-id b --end open",
        "produce uneven/0 1",
        "produce uneven/1 1 2",
        "wait lso mixed",
        "group seek g expired mixed open --to 1 -y",
        "group seek g uneven/0 --to 0 -y",
        "topic delete-records expired --before latest -y",
        r#"raw OffsetCommit@8 '{"group_id":"g","topics":[{"name":"mirrored","partitions":[{"committed_offset":70}]}]}'"#,
    ] {
        broker.ok(line);
    }
    let ran = broker.run("group describe g -o json");
    let notes = json!([
        "0 records left; 2 deleted unread",
        "69 past the end",
        "2 records left; 2 aborted, 2 markers",
        "1 past the LSO: reads uncommitted, or was moved",
        "1 other partition with records and no commit"
    ]);
    assert_eq!(column(&ran.data()["groups"][0]["offsets"], "note"), notes);
    assert!(
        ran.stderr.contains("partial: it leaves out the partitions") && !ran.stderr.contains("holds back"),
        "{ran:?}"
    );
    assert!(broker.run("group list").stderr.contains("the total lag of g is partial"));
}

/// The count is exact only if every partition's is.
#[test]
fn a_total_says_how_many_of_its_offsets_are_records() {
    let broker = Broker::start();
    for line in [
        "produce mixed 1 2 3 --transactional-id a",
        "produce mixed 4 5 --transactional-id a --end abort",
        "produce marker 1 --transactional-id a",
        "produce plain 1 2",
        "produce open 1 2 --transactional-id b --end open",
        "wait lso mixed",
        "wait lso marker",
        "group seek exact mixed open --to 0 -y",
        "group seek exact marker --to 1 -y",
        "group seek bounded mixed plain open --to 1 -y",
    ] {
        broker.ok(line);
    }
    let notes = broker.run("group list").stderr;
    assert!(notes.contains("of exact is 10 offsets, of which 3 are records"), "{notes}");
    assert!(notes.contains("of bounded is 8 offsets, of which at most 4 are records"), "{notes}");
    assert!(broker.run("group describe exact").stderr.contains("10 offsets, of which 3 are records"));
}
