//! Retention over both tiers, and what leaves the store.

use super::*;

/// Keys: fencepost.remote.log.delete.delay.ms
#[test]
fn an_expired_segment_leaves_the_store_after_the_delay() {
    let rig = Rig::with(&[("fencepost.remote.log.delete.delay.ms", "10000")], &[]);
    rig.write(13);
    rig.pass(2);
    rig.set(&[("retention.bytes", "400")]);
    rig.pass(1);
    assert_eq!(rig.offsets_read(), Vec::from_iter(6..13));
    rig.pass(9);
    assert_eq!(rig.uploaded(), [0, 3, 6, 9]);
    // The delay does not begin again.
    rig.world.stop_and_start();
    rig.pass(11);
    assert_eq!((rig.uploaded(), rig.objects().len(), rig.offset(EARLIEST)), (vec![6, 9], 4, 6));
}

#[test]
fn a_deletion_that_fails_is_reported_and_repeated() {
    let rig = Rig::with(&[("fencepost.remote.log.delete.delay.ms", "0")], &[]);
    rig.write(7);
    rig.pass(1);
    rig.world.store.fail(|call, _| (call == StoreCall::Delete).then_some(StoreFault::Error));
    rig.delete_records("t", 3);
    rig.pass(3);
    let report = rig.report();
    assert!(report.topics.values().all(|it| it.counters.failed_deletions > 0) && report.stalled.len() == 1);
    rig.world.store.repair();
    rig.pass(2);
    assert_eq!((rig.uploaded(), rig.report().stalled.len()), (vec![3], 0));
}

#[test]
fn retention_by_time_needs_no_store() {
    let rig = Rig::with(&[], &[("retention.ms", "10000")]);
    rig.write(6);
    rig.pass(5);
    rig.write(7);
    rig.pass(1);
    rig.outage();
    rig.pass(5);
    assert_eq!(rig.offset(EARLIEST), 6);
    rig.pass(5);
    rig.crash(6);
    assert_eq!((rig.offset(EARLIEST), rig.local_bases()), (13, vec![13]));
}

/// The segments that retention has removed were never uploaded. A start below them would name offsets that are in neither tier.
#[test]
fn no_power_cut_leaves_a_hole_between_the_tiers() {
    let rig = Rig::new();
    rig.write(7);
    rig.pass(1);
    rig.outage();
    rig.write(12);
    rig.set(&[("retention.bytes", "300")]);
    let before = rig.world.disk.copy();
    for calls in 0.. {
        rig.world.disk.faults.power_off_at(calls, true);
        rig.world.advance_ms(1_000);
        (0..40).for_each(|_| _ = rig.world.sync_one());
        let is_done = !rig.world.disk.faults.is_off();
        rig.world.kill();
        rig.world.disk.crash(calls);
        rig.world.disk.faults.power_on();
        rig.world.store.repair();
        rig.world.start();
        // Retention goes on as soon as the world settles.
        let offset = |timestamp| {
            rig.world.client().send(11, &list_offsets("t", timestamp, -1, 0)).response().topics[0].partitions
                [0]
            .offset
        };
        let (start, local_start) = (offset(EARLIEST), offset(EARLIEST_LOCAL));
        assert!(local_start <= start.max(6), "{start} and {local_start} after {calls} calls");
        rig.settle();
        assert_eq!(rig.offsets_read(), Vec::from_iter(rig.offset(EARLIEST)..19), "after {calls} calls");
        if is_done {
            return assert_eq!(rig.offset(EARLIEST), 12);
        }
        rig.world.kill();
        rig.world.disk.restore(&before);
        rig.outage();
        rig.world.start();
    }
}

/// A listing leaves the description out, and one read misses it.
#[test]
fn records_without_a_description_go_only_after_two_reads_have_missed_it() {
    let rig = Rig::with(&[("fencepost.remote.log.delete.delay.ms", "3000")], &[]);
    rig.write(4);
    rig.pass(1);
    let folder = rig.objects()[0].split_once('/').unwrap().0.to_owned();
    let name = |id: u8, suffix: &str| format!("{folder}/{:020}-{:020}-{:013}-{id:016x}.{suffix}", 3, 6, 1);
    let foreign = format!("{folder}/notes.txt");
    for name in [name(1, "0000"), name(1, "0001#1"), name(2, "0000"), foreign.clone()] {
        rig.world.store.put(&name, Some("x".into()));
    }
    let (late, store) = (name(2, "description"), &rig.world.store);
    let is_missed = |_: &usize| {
        rig.world.advance_ms(100);
        rig.settle();
        store.take_calls().contains(&(StoreCall::Read, late.clone()))
    };
    (0..100).find(is_missed).expect("a sweep looks for the description");
    store.put(&late, Some("x".into()));
    rig.pass(10);
    assert_eq!(rig.objects()[2..], [name(2, "0000"), late, foreign]);
}

#[test]
fn a_deleted_topic_leaves_the_store_also_after_an_outage_and_a_restart() {
    let rig = Rig::new();
    rig.orders();
    let folder = rig.objects()[0].split_once('/').unwrap().0.to_owned();
    rig.outage();
    assert_eq!(rig.world.delete_topic("t"), 0);
    rig.world.create_topic_with("t", 1, &TOPIC);
    rig.write(4);
    rig.crash(7);
    let mut is_blank = true;
    rig.world.store.fail(move |call, name| {
        (call == StoreCall::List && name == folder && std::mem::take(&mut is_blank))
            .then_some(StoreFault::Blank)
    });
    rig.pass(DISPUTE_INTERVALS + 6);
    assert_eq!((rig.uploaded(), rig.offsets_read()), (vec![0], vec![0, 1, 2, 3]));
    assert!(!rig.world.disk.files().contains(&"fencepost.remote-deletions".to_owned()));
}

/// Keys: topic:remote.log.delete.on.disable
#[test]
fn turning_tiering_off_gives_up_the_remote_records_but_no_later_ones() {
    let rig = Rig::with(&[("fencepost.remote.log.delete.delay.ms", "5000")], &[]);
    rig.write(7);
    rig.pass(1);
    rig.set(&[("remote.storage.enable", "false"), ("topic:remote.log.delete.on.disable", "true")]);
    rig.pass(1);
    assert_eq!((rig.offset(EARLIEST), rig.offset(EARLIEST_PENDING), rig.uploaded()), (6, -1, vec![0, 3]));
    rig.set(&[("remote.storage.enable", "true")]);
    rig.write(6);
    rig.pass(6);
    assert_eq!((rig.uploaded(), rig.offsets_read()), (vec![6, 9], Vec::from_iter(6..13)));
}

/// Without both of these files the log starts at its first local segment, but that is no evidence that the earlier ones have expired.
#[test]
fn the_uploads_of_a_log_that_has_lost_its_list_stay_in_the_store() {
    let rig = Rig::with(&[("fencepost.remote.log.delete.delay.ms", "0")], &[]);
    rig.write(7);
    rig.pass(1);
    rig.world.kill();
    for path in [LIST_FILE, "t-0/fencepost.tiered"] {
        fencepost_storage::Disk::remove(&rig.world.disk, path).unwrap();
    }
    rig.world.start();
    rig.write(3);
    rig.pass(DISPUTE_INTERVALS + 5);
    assert_eq!(rig.uploaded(), [0, 3, 6]);
}

#[test]
fn a_power_cut_in_a_topics_deletion_leaves_all_of_it_or_nothing() {
    let rig = Rig::new();
    let orders = rig.orders();
    rig.world.stop_and_start();
    rig.pass(1);
    let (disk, objects) = (rig.world.disk.copy(), rig.world.store.objects());
    let request =
        DeleteTopicsRequest { topic_names: vec!["t".into()], timeout_ms: 1_000, ..Default::default() };
    let mut outcomes = BTreeSet::new();
    for calls in 0..12 {
        rig.world.disk.faults.power_off_at(calls, true);
        let _call = rig.world.client().send(5, &request);
        (0..10).for_each(|_| _ = rig.world.sync_one());
        rig.world.kill();
        rig.world.disk.crash(calls);
        rig.world.disk.faults.power_on();
        rig.world.start();
        rig.pass(DISPUTE_INTERVALS + 4);
        let is_deleted = rig.search("t", EARLIEST) == Err(ErrorCode::UnknownTopicOrPartition);
        if is_deleted {
            assert_eq!(rig.objects(), [""; 0], "after {calls} calls");
        } else {
            assert_eq!(rig.read(), orders, "after {calls} calls");
        }
        outcomes.insert(is_deleted);
        rig.world.kill();
        rig.world.disk.restore(&disk);
        rig.world.store.restore(objects.clone());
        rig.world.start();
        rig.settle();
    }
    assert!(outcomes.contains(&true));
}

#[test]
fn a_store_without_its_disk_is_not_taken_for_a_new_one_after_the_last_topic() {
    let rig = Rig::new();
    rig.orders();
    let objects = rig.world.store.objects();
    rig.world.store.restore(Default::default());
    assert_eq!(rig.world.delete_topic("t"), 0);
    rig.pass(3);
    rig.crash(1);
    rig.pass(5);
    assert!(rig.world.store.objects().is_empty());
    rig.world.store.restore(objects);
    rig.pass(DISPUTE_INTERVALS + 5);
    assert_eq!(rig.objects(), [""; 0]);
}

#[test]
fn a_clock_that_was_ahead_does_not_stop_the_deletions() {
    const YEAR_MS: i64 = 365 * 86_400_000;
    let rig = Rig::with(&[("fencepost.remote.log.delete.delay.ms", "2000")], &[("retention.ms", "-1")]);
    rig.write(7);
    for step_ms in [YEAR_MS, -YEAR_MS] {
        rig.pass(3);
        rig.world.step_wall_ms(step_ms);
    }
    rig.delete_records("t", 3);
    rig.pass(7);
    assert_eq!(rig.uploaded(), [3]);
}

/// The tombstone of a key must stay while its old value is in the store.
#[test]
fn a_default_of_compaction_leaves_a_log_with_remote_records_alone() {
    let rig = Rig::with(&[("log.cleaner.backoff.ms", "1000"), ("log.cleaner.min.cleanable.ratio", "0")], &[]);
    rig.write(4);
    rig.pass(1);
    rig.outage();
    // These records have no key, so a cleaner would drop them.
    rig.write(9);
    rig.try_set("", &[("log.cleanup.policy", "compact")]).unwrap();
    rig.world.store.repair();
    rig.pass(40);
    assert_eq!(rig.offsets_read(), Vec::from_iter(0..13));
}

#[test]
fn no_object_expires_before_the_list_is_durable() {
    let rig = Rig::with(&[("fencepost.remote.log.delete.delay.ms", "0")], &[]);
    rig.write(7);
    rig.pass(2);
    rig.delete_records("t", 3);
    // This runs no sync.
    rig.world.advance_ms(4_000);
    assert_eq!(rig.uploaded(), [0, 3]);
    rig.pass(3);
    assert_eq!(rig.uploaded(), [3]);
}

/// Kafka's ListOffsetsTest expects this.
#[test]
fn the_last_tiered_offset_outlasts_the_uploads() {
    let rig = Rig::new();
    rig.write(7);
    rig.pass(2);
    rig.delete_records("t", 6);
    rig.pass(2);
    assert_eq!([LATEST_TIERED, EARLIEST_PENDING].map(|it| rig.offset(it)), [5, 6]);
}

#[test]
fn a_read_that_a_deletion_overtakes_reports_no_damage() {
    let rig = Rig::new();
    rig.write(7);
    rig.pass(2);
    rig.world.store.hang();
    let _parked = rig.world.client().send(12, &requests::fetch("t", 0, 0, READ_COMMITTED));
    rig.delete_records("t", 6);
    rig.objects().iter().for_each(|name| rig.world.store.put(name, None));
    rig.world.store.take_calls();
    rig.world.store.repair();
    rig.settle();
    assert!(rig.calls(StoreCall::Read) > 0);
    assert!(rig.report().damaged.is_empty());
}
