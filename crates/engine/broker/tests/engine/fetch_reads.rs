//! How a Fetch reads its files: how often, and on which thread.

use std::rc::Rc;

use fencepost_kit::requests::{READ_COMMITTED, READ_UNCOMMITTED, fetch, long_poll, produce};
use fencepost_kit::{Call, Producer, World, plain_batch, values_of};
use fencepost_protocol::messages::{FetchRequest, fetch_response};
use fencepost_types::ErrorCode;

const SEGMENT: &str = "t-0/00000000000000000000.log";

/// Appends `count` batches of one record to `t`, and returns the size of one.
fn write(world: &Rc<World>, count: usize, value_bytes: usize) -> usize {
    let records = plain_batch(world.now().wall, &[&"x".repeat(value_bytes)]);
    let client = world.client();
    for _ in 0..count {
        let produced = client.send(9, &produce(None, -1, vec![("t", 0, records.clone())]));
        world.sync_until(|| produced.is_done());
    }
    records.len()
}

fn world_with_topic() -> Rc<World> {
    let world = World::new();
    world.create_topic_with("t", 1, &[("segment.bytes", "2000000"), ("retention.ms", "60000")]);
    world
}

fn row(call: &Call<FetchRequest>) -> fetch_response::Partitions {
    call.response().responses.remove(0).partitions.remove(0)
}

/// The headers of 1 MiB of small, fresh batches take a handful of reads, and those of large batches few bytes.
#[test]
fn headers_take_few_reads() {
    for (count, value_bytes, reads_max, bytes_max) in [(1_000, 1_000, 6, 1_100_000), (8, 130_000, 9, 16_000)]
    {
        let world = world_with_topic();
        write(&world, count, value_bytes);
        let faults = &world.disk.faults;
        faults.set_fresh(true);
        let (reads_before, bytes_before) = (faults.reads(), faults.read_bytes());
        let call = world.client().send(12, &fetch("t", 0, 0, READ_UNCOMMITTED));
        let (reads, bytes) = (faults.reads() - reads_before, faults.read_bytes() - bytes_before);
        assert!(reads <= reads_max && bytes <= bytes_max, "{reads} reads of {bytes} bytes");
        assert!(row(&call).records.unwrap().len() > 1_000_000);
    }
}

/// Every header is checked on every read, also one that was right before, and on either kind of thread.
#[test]
fn a_header_that_is_damaged_later_is_not_served() {
    for (count, value_bytes) in [(500, 1_000), (6, 130_000)] {
        let world = world_with_topic();
        let batch_bytes = write(&world, count, value_bytes);
        let from = |offset| row(&world.client().send(12, &fetch("t", 0, offset as i64, READ_UNCOMMITTED)));
        assert_eq!(from(0).records.unwrap().len(), count * batch_bytes);
        let damaged = count - 2;
        world.disk.flip_bits(SEGMENT, damaged * batch_bytes + 7, 4);
        for (offset, expected) in [(0, Some(damaged * batch_bytes)), (damaged, None)] {
            let cached = from(offset);
            world.disk.faults.miss_cache(1);
            assert!(from(offset) == cached);
            assert_eq!((cached.error_code == 0).then(|| cached.records.unwrap().len()), expected);
        }
    }
}

/// A Fetch whose records are not in the page cache reads nothing on its own thread, and gets the same response.
#[test]
fn a_miss_moves_the_read_to_another_thread() {
    let world = world_with_topic();
    let producer = Producer::start(world.client(), "x");
    producer.produce(12, "t", 0, &["aborted"]);
    producer.end(5, false);
    write(&world, 100, 1_000);
    let request = FetchRequest { min_bytes: 50_000, ..long_poll("t", 0, 0, READ_COMMITTED, 60_000) };
    let expected = row(&world.client().send(12, &request));
    assert_eq!(expected.aborted_transactions.as_ref().map(Vec::len), Some(1));
    world.hold_works();
    world.disk.faults.miss_cache(1);
    let reads_before = world.disk.faults.reads();
    let call = world.client().send(12, &request);
    assert!(!call.is_done() && world.disk.faults.reads() == reads_before);
    world.work_one().unwrap();
    assert_eq!(row(&call), expected);
}

/// `min_bytes` is counted from the index while the headers are not in memory.
#[test]
fn a_cold_fetch_still_waits_for_its_minimum() {
    let world = world_with_topic();
    write(&world, 50, 1_000);
    world.disk.faults.miss_cache(1);
    let request = FetchRequest { min_bytes: 40_000, ..long_poll("t", 0, 30, READ_UNCOMMITTED, 60_000) };
    let call = world.client().send(12, &request);
    write(&world, 10, 1_000);
    assert!(!call.is_done());
    write(&world, 8, 1_000);
    assert!(call.is_done());
}

/// Retention removes a segment and its list of aborted transactions while a Fetch is about to read it. Without that list its
/// records must not be served.
#[test]
fn a_segment_that_goes_during_a_read_is_not_served() {
    let world = world_with_topic();
    let producer = Producer::start(world.client(), "x");
    producer.produce(12, "t", 0, &["aborted"]);
    producer.end(5, false);
    world.disk.faults.miss_cache(1);
    world.hold_works();
    let call = world.client().send(12, &fetch("t", 0, 0, READ_COMMITTED));
    let read = world.edge.take_work().unwrap();
    for _ in 0..2 {
        world.advance_ms(300_000);
        world.settle();
    }
    read.run(world.now());
    let row = row(&call);
    assert_eq!(
        (row.error_code, values_of(&row.records.unwrap())),
        (ErrorCode::OffsetOutOfRange.code(), vec![])
    );
}
