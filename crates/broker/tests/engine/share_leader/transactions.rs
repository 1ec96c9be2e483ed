//! Share groups under read_committed.

use super::*;

fn committed_only() -> (Queue, Producer) {
    let queue = Queue::with(&[], &[("group:share.isolation.level", "read_committed")]);
    let producer = Producer::start(queue.world.client(), "x");
    (queue, producer)
}

/// Keys: group:share.isolation.level
/// Covers: share-groups trap 9
#[test]
fn aborted_records_are_filtered_at_every_delivery() {
    let queue = Queue::new();
    let (member, producer) = (queue.member("a"), Producer::start(queue.world.client(), "x"));
    for commits in [true, false, true] {
        producer.produce(12, "t", 0, &["x"; 2]);
        producer.end(5, commits);
    }
    producer.produce(12, "t", 0, &["undecided"]);
    assert_eq!(member.fetch(), [(0, 9, 1)]);
    member.acknowledge(0, 9, RELEASE);
    queue.configure(&[("group:share.isolation.level", "read_committed")]);
    assert_eq!(member.fetch(), [(0, 2, 2), (5, 8, 2)]);
    let poll = member.poll();
    producer.end(5, false);
    assert_eq!(acquired(&poll), [(10, 10, 1)]);
}

/// The thread that has read the request lists one fetch's worth of it, and a disk thread the rest.
#[test]
fn a_long_aborted_transaction_is_passed_in_one_fetch() {
    let (queue, producer) = committed_only();
    let member = queue.member("a");
    (0..10).for_each(|_| producer.produce(12, "t", 0, &["x"; 500]));
    assert_eq!(member.fetch(), []);
    producer.end(5, false);
    queue.write(&["y"; 3]);
    queue.world.hold_works();
    let fetch = member.client.send(2, &member.request());
    assert!(!fetch.is_done());
    while queue.world.work_one().is_some() {}
    assert_eq!(acquired(&fetch), [(5_000, 5_003, 1)]);
    queue.world.settle();
    let stored = queue.world.client().call(0, &share_state::read("g", queue.topic, 99));
    assert_eq!(stored.results[0].partitions[0].start_offset, 5_000);
}

#[test]
fn a_start_inside_an_aborted_batch_is_passed() {
    let (queue, producer) = committed_only();
    producer.produce(12, "t", 0, &["x"; 5]);
    queue.write(&["y"]);
    producer.end(5, false);
    queue.reset(2, 2);
    assert_eq!(queue.member("a").fetch(), [(5, 6, 1)]);
}
