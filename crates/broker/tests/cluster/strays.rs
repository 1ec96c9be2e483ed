//! A `-stray` directory is deleted after its time, but only if it is known to be needless.

use std::rc::Rc;

use fencepost_kit::{Cluster, QUORUM};
use fencepost_storage::Disk;

const SETTINGS: [(&str, &str); 1] = [("fencepost.stray.retention.ms", "40000")];

/// Broker 3 has a record of `t`, and is stopped.
fn with_stopped_replica() -> Rc<Cluster> {
    let c = Cluster::with(3, &SETTINGS);
    c.create_topic("t", &[&[1, 2, 3]], &[]);
    assert_eq!(c.produce("t", 0, -1, &["a"]), 0);
    c.stop(3);
    c
}

fn has_stray(c: &Cluster) -> bool {
    c.disk(3, 0).list("").unwrap().iter().any(|it| it.name.starts_with("t-0.") && it.name.ends_with("-stray"))
}

/// The broker learns of the deletion from the log or from a snapshot. A restart forgets neither that nor the time.
/// Keys: fencepost.stray.retention.ms
#[test]
fn a_topic_that_was_deleted_meanwhile_goes_after_the_retention() {
    for has_snapshot in [false, true] {
        let c = with_stopped_replica();
        c.delete_topic("t");
        c.create_topic("t", &[&[1, 3]], &[]);
        assert_eq!(c.produce("t", 0, -1, &["new"]), 0);
        if has_snapshot {
            c.snapshot_metadata();
        }
        c.start(3);
        let due_ms = c.elapsed_ms() + 40_000;
        c.advance_ms(20_000);
        c.stop(3);
        c.start(3);
        c.advance_ms(due_ms - 1_000 - c.elapsed_ms());
        assert!(has_stray(&c));
        c.advance_ms(10_000);
        assert!(!has_stray(&c));
        assert_eq!(c.batches(3, "t", 0), c.batches(1, "t", 0));
    }
}

/// Another replica is away when the time is up, or this broker cannot know.
#[test]
fn a_moved_replica_goes_only_while_the_partition_is_known_to_be_whole() {
    let doubts: [fn(&Cluster); 2] = [|c| c.stop(2), |c| c.cut(3, QUORUM)];
    for doubt in doubts {
        let c = with_stopped_replica();
        assert_eq!(c.reassign("t", 0, &[1, 2]), 0);
        c.start(3);
        c.advance_ms(30_000);
        doubt(&c);
        c.advance_ms(60_000);
        assert!(has_stray(&c));
        c.heal();
        if !c.is_running(2) {
            c.start(2);
        }
        c.advance_ms(15_000);
        assert!(!has_stray(&c));
    }
}

/// The new controllers have the cluster's id, a longer log, and a topic of the same name.
#[test]
fn nothing_goes_under_controllers_that_were_formatted_again() {
    let old = with_stopped_replica();
    let c = Cluster::stopped(3, &SETTINGS);
    c.start_all(&[1, 2]);
    c.create_topic("other", &[&[1][..]; 50], &[]);
    assert_ne!(c.create_topic("t", &[&[1, 2]], &[]), old.image().topic_by_name("t").unwrap().id);
    c.delete_topic("other");
    c.snapshot_metadata();
    c.disk(3, 0).restore(&old.disk(3, 0));
    for _ in 0..2 {
        c.start(3);
        c.advance_ms(60_000);
        assert!(has_stray(&c));
        c.stop(3);
    }
}

#[test]
fn deletion_can_be_turned_off() {
    let c = with_stopped_replica();
    c.delete_topic("t");
    c.set(3, "fencepost.stray.retention.ms", "-1");
    c.start(3);
    c.advance_ms(60_000);
    assert!(has_stray(&c));
}
