//! A topic comes back to the disk, and other brokers are let into the directory again.

use fencepost_storage::{Disk, TIERED_DIRECTORY};

use super::*;

const RECALL: [(&str, &str); 1] = [("fencepost.remote.log.recall.topics", "other,t")];

/// The names and contents of the files that hold the batches and the aborts of `t`.
fn segment_files(rig: &Rig) -> Vec<(Vec<u8>, String)> {
    let is_compared =
        |path: &String| path.starts_with("t-0/") && (path.ends_with(".log") || path.ends_with(".txnindex"));
    rig.world
        .disk
        .files()
        .into_iter()
        .filter(is_compared)
        .map(|path| (rig.world.disk.content(&path), path))
        .collect()
}

/// Keys: fencepost.remote.log.recall.topics
#[test]
fn a_recalled_topic_has_the_files_that_it_had() {
    let rig = Rig::with(&[], &[("local.retention.bytes", "-2")]);
    let [long, short] = ["long", "short"].map(|id| rig.producer(id));
    for round in 0..6 {
        long.produce(12, "t", 0, &["void"]);
        short.produce(12, "t", 0, &["either"]);
        short.end(5, round % 2 == 0);
    }
    long.end(5, false);
    rig.write(4);
    let (files, records) = (segment_files(&rig), rig.read());
    rig.set(&[("local.retention.bytes", "1")]);
    rig.pass(1);
    assert_eq!(rig.local_bases().len(), 1);
    rig.try_set("", &[("fencepost.remote.log.recall.topics", "other,t")]).unwrap();
    rig.pass(1);
    assert_eq!((rig.offset(EARLIEST_LOCAL), segment_files(&rig)), (0, files));
    assert!(rig.world.disk.list(TIERED_DIRECTORY).is_ok());
    rig.set(&[("remote.storage.enable", "false"), ("remote.log.delete.on.disable", "true")]);
    rig.pass(1);
    assert!(rig.world.disk.list(TIERED_DIRECTORY).is_err());
    rig.world.kill();
    let plain = Rig { world: World::on(&rig.world.disk, &BROKER[2..]), topic_id: rig.topic_id };
    assert_eq!(plain.read(), records);
}

#[test]
fn a_power_cut_at_any_call_of_a_recall_loses_nothing() {
    let rig = Rig::new();
    let orders = rig.orders();
    rig.outage();
    rig.try_set("", &RECALL).unwrap();
    let before = rig.world.disk.copy();
    for calls in (0..).step_by(3) {
        rig.world.store.repair();
        rig.world.disk.faults.power_off_at(calls, true);
        rig.world.advance_ms(1_000);
        let is_done = !rig.world.disk.faults.is_off();
        rig.world.kill();
        rig.world.disk.crash(calls);
        rig.world.disk.faults.power_on();
        rig.world.start();
        rig.pass(1);
        rig.outage();
        assert_eq!((rig.offset(EARLIEST_LOCAL), rig.read()), (0, orders.clone()), "after {calls} calls");
        if is_done {
            return assert!(calls > 50);
        }
        rig.world.kill();
        rig.world.disk.restore(&before);
        rig.world.start();
        rig.world.settle();
    }
}

#[test]
fn a_recall_stops_at_a_damaged_segment_and_names_it() {
    let rig = Rig::new();
    rig.write(10);
    rig.pass(1);
    let name = rig.objects().remove(2);
    rig.world.store.put(&name, None);
    rig.try_set("", &RECALL).unwrap();
    rig.pass(2);
    assert_eq!((rig.offset(EARLIEST), rig.local_bases()), (0, vec![6, 9]));
    assert!(rig.report().stalled[0].sentence.contains(&name));
    assert!(!rig.world.disk.files().iter().any(|path| path.starts_with("t-0/") && path.ends_with(".tmp")));
}

/// `topic untier` was interrupted, so the disk grows.
#[test]
fn a_topic_that_stays_on_the_list_is_reported() {
    let rig = Rig::new();
    rig.try_set("", &RECALL).unwrap();
    rig.write(4);
    rig.pass(2);
    assert!(rig.report().stalled[0].sentence.contains("topic untier"));
}

/// Kafka wrote these before 0.11, and a topic that keeps its records for ever still has them.
#[test]
fn messages_of_the_formats_0_and_1_go_to_the_store_and_come_back() {
    let message = |offset: i64, magic: u8, value: &[u8]| {
        let timestamp = &[0; 8][..8 * usize::from(magic)];
        let body = [&[magic, 0], timestamp, &[0xff; 4], &(value.len() as i32).to_be_bytes(), value].concat();
        let by_bit = |crc: u32, _| if crc & 1 == 1 { crc >> 1 ^ 0xedb8_8320 } else { crc >> 1 };
        let crc = !body.iter().fold(!0, |crc, byte| (0..8).fold(crc ^ u32::from(*byte), by_bit));
        [&offset.to_be_bytes()[..], &(body.len() as i32 + 4).to_be_bytes(), &crc.to_be_bytes(), &body]
            .concat()
    };
    let rig = Rig::with(&[], &[("remote.storage.enable", "false"), ("retention.ms", "-1")]);
    rig.write(4);
    rig.world.stop_and_start();
    rig.world.kill();
    let (path, now) = (format!("t-0/{:020}.log", 0), rig.world.now().wall);
    let batches = rig.world.disk.content(&path);
    let last = &batches[batches.len() / 3 * 2..];
    let first = message(0, 0, b"");
    // The segment keeps its size, and ends with a batch of today.
    let padding = vec![7; batches.len() - last.len() - first.len() - message(1, 1, b"").len()];
    let segment = [&first, &message(1, 1, &padding), last].concat();
    rig.world.disk.put(&path, &segment);
    // The kit's check of the replay reads only batches.
    let rig = Rig { world: Rc::new(World::bare(rig.world.disk.copy(), &BROKER, now)), ..rig };
    rig.world.start();
    rig.set(&[("remote.storage.enable", "true")]);
    rig.pass(2);
    assert_eq!((rig.offset(EARLIEST_LOCAL), rig.offset(now.0)), (3, 2));
    let fetched = |offset| rig.fetch("t", offset, 1 << 20).records.unwrap().into_bytes();
    assert_eq!([fetched(0), fetched(1)], [&segment[..], &segment[first.len()..]]);
    rig.try_set("", &RECALL).unwrap();
    rig.pass(1);
    assert_eq!(rig.world.disk.content(&path), segment);
}

/// A node with `count` remote segments of one large record each.
fn with_large_segments(count: usize) -> Rig {
    let rig = Rig::with(&[], &[("internal.segment.bytes", "70000")]);
    (0..=count).for_each(|_| rig.write_to("t", rig.world.now().wall, &"x".repeat(60_000)));
    rig.pass(2);
    assert_eq!(rig.offset(EARLIEST_LOCAL), count as i64);
    rig
}

/// Another program takes all but `free_bytes` of the disk.
fn leave(rig: &Rig, free_bytes: usize, total_bytes: u64) {
    rig.world.disk.put("other", &vec![0; free_bytes]);
    rig.world.disk.set_capacity(total_bytes);
    rig.world.disk.fill();
    rig.world.disk.remove("other").unwrap();
}

#[test]
fn a_recall_stops_when_producers_take_its_room() {
    let rig = with_large_segments(1);
    rig.world.store.hang();
    rig.try_set("", &RECALL).unwrap();
    rig.pass(1);
    while !rig.world.disk.files().iter().any(|path| path.ends_with(".log.tmp")) {
        rig.world.store.release_one(0);
        rig.settle();
    }
    leave(&rig, 1 << 20, 1 << 30);
    rig.world.store.repair();
    rig.pass(2);
    assert!(rig.report().stalled[0].sentence.contains("no room"));
}

/// The ten segments have 0.6 MB together.
#[test]
fn a_recall_leaves_a_twentieth_of_the_disk_free_or_takes_only_a_twentieth_of_what_is_free() {
    for (free_bytes, total_bytes, local_start) in
        [(16 << 20, 1 << 40, 0), (4 << 20, 1 << 40, 7), (2 << 20, 20 << 20, 0), (1 << 20, 20 << 20, 10)]
    {
        let rig = with_large_segments(10);
        leave(&rig, free_bytes, total_bytes);
        rig.try_set("", &RECALL).unwrap();
        rig.pass(60);
        let lacks_room = rig.report().stalled.iter().any(|it| it.sentence.contains("no room"));
        let found = (rig.offset(EARLIEST_LOCAL), lacks_room);
        assert_eq!(found, (local_start, local_start > 0), "{free_bytes} of {total_bytes}");
    }
}

/// `topic untier` withdraws its consent as soon as the log has no remote part.
#[test]
fn an_upload_that_outlasts_the_tiering_of_its_topic_does_not_begin_it_again() {
    for steps in 0..8 {
        let rig = Rig::with(&[], &[("local.retention.bytes", "-2")]);
        rig.world.store.hang();
        rig.write(4);
        rig.pass(1);
        for _ in 0..steps {
            rig.world.store.release_one(rig.world.store.held() - 1);
            rig.settle();
        }
        rig.set(&[("remote.storage.enable", "false"), ("remote.log.delete.on.disable", "true")]);
        rig.pass(1);
        rig.set(&[("remote.log.delete.on.disable", "false")]);
        rig.world.store.repair();
        rig.pass(3);
        assert!(rig.world.disk.list(TIERED_DIRECTORY).is_err(), "after {steps} steps");
    }
}

/// An index is rebuilt from the snapshot before its segment, which must know the transactions that began in the store.
#[test]
fn an_index_that_is_rebuilt_during_a_recall_exposes_no_aborted_record() {
    for loses_snapshots in [false, true] {
        let rig = Rig::new();
        let orders = rig.orders();
        let failing = format!("/{:020}-", if loses_snapshots { 9 } else { 12 });
        rig.world.store.fail(move |_, name| name.contains(&failing).then_some(StoreFault::Error));
        rig.try_set("", &RECALL).unwrap();
        rig.pass(2);
        rig.world.kill();
        for path in rig.world.disk.files().into_iter().filter(|path| path.starts_with("t-0/")) {
            if path.ends_with(".txnindex") || (loses_snapshots && path.ends_with(".snapshot")) {
                rig.world.disk.remove(&path).unwrap();
            }
        }
        rig.world.store.repair();
        rig.world.start();
        rig.pass(3);
        assert_eq!(rig.read(), orders);
        assert_eq!(rig.offset(EARLIEST_LOCAL) > 0, loses_snapshots);
    }
}
