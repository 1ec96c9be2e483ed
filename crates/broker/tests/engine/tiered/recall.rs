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
