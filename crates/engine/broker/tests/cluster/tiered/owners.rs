//! Who may delete a remote record, and what proves that it may go.

use super::*;

fn strays(rig: &Rig, id: i32) -> Vec<String> {
    let report = rig.cluster.node(id).broker().tiered_report().unwrap();
    report.strays.into_iter().map(|(it, _)| it.sentence).collect()
}

#[test]
fn a_follower_expires_nothing_by_its_own_retention() {
    let rig = Rig::new();
    rig.write(20, "a");
    rig.pass(2);
    rig.cluster.set_config(4, "2", "log.retention.bytes", "300");
    rig.pass(3);
    rig.cluster.set_config(4, "2", "log.retention.bytes", "-1");
    rig.cluster.move_leader("t", 0, 2);
    rig.pass(5);
    assert_eq!((rig.offsets(2)[0], rig.read(2).len(), rig.uploads().len()), (0, 20, 6));
}

/// Broker 1 has uploaded offsets 3 to 11, and never returns to tell.
#[test]
fn what_an_unclean_election_gives_up_stays_and_is_named() {
    for ending in ["expiry", "recall"] {
        let rig = Rig::on(Cluster::with(3, &BROKER), &[1, 2]);
        rig.write(4, "a");
        rig.pass(2);
        rig.kill(2);
        rig.write(9, "lost");
        rig.pass(2);
        let lost = rig.uploads()[1..].to_vec();
        rig.elect_unclean(2);
        rig.cluster.reassign("t", 0, &[2]);
        rig.write(14, "new value");
        rig.pass(4);
        assert!(
            strays(&rig, 2)[0].contains(&format!("{} stray segments", lost.len())),
            "{:?}",
            strays(&rig, 2)
        );
        if ending == "expiry" {
            rig.delete_records(18);
        } else {
            rig.cluster.set_config(4, "", "fencepost.remote.log.recall.topics", "t");
            rig.set(&[("remote.storage.enable", "false"), ("remote.log.delete.on.disable", "true")]);
        }
        rig.pass(10);
        rig.cluster.stop(2);
        rig.cluster.start(2);
        rig.pass(8);
        assert_eq!((rig.uploads(), strays(&rig, 2).len()), (lost, 1), "{ending}");
        let store = rig.cluster.store();
        store.objects().keys().filter(|it| !it.starts_with("cluster/")).for_each(|it| store.put(it, None));
        rig.pass(4);
        assert_eq!(strays(&rig, 2), [""; 0], "{ending}");
    }
}

#[test]
fn expired_uploads_of_earlier_leaders_are_no_strays() {
    let rig = Rig::new();
    rig.cluster.store().fail(|call, name| {
        (call == StoreCall::Delete && !name.starts_with("cluster/")).then_some(StoreFault::Error)
    });
    for (leader, start) in [(2, 6), (3, 13), (1, 21)] {
        rig.write(7, "a");
        rig.pass(2);
        rig.delete_records(start);
        rig.cluster.move_leader("t", 0, leader);
    }
    rig.pass(2);
    assert_eq!(strays(&rig, 1), [""; 0]);
    rig.cluster.store().repair();
    rig.pass(5);
    assert_eq!(rig.uploads(), []);
}

#[test]
fn a_broker_with_a_restored_disk_is_vouched_for_and_sweeps_again() {
    let rig = Rig::new();
    rig.write(10, "a");
    rig.pass(2);
    let snapshot = rig.cluster.disk(1, 0).copy();
    rig.cluster.stop(1);
    rig.cluster.start(1);
    rig.pass(2);
    rig.kill(1);
    rig.cluster.disk(1, 0).restore(&snapshot);
    rig.cluster.start(1);
    rig.cluster.run_until(|| rig.cluster.isr("t", 0).len() == 3);
    rig.cluster.move_leader("t", 0, 1);
    rig.delete_records(6);
    rig.pass(8);
    assert_eq!(
        (rig.cluster.node(1).broker().tiered_report().unwrap().copy, rig.uploads()),
        (None, vec![(6, 9)])
    );
}

/// The order to delete them was on the disk of broker 1.
#[test]
fn the_objects_of_a_deleted_topic_go_although_its_tiering_was_off() {
    let rig = Rig::on(Cluster::with(3, &BROKER), &[1, 2]);
    rig.write(10, "a");
    rig.pass(2);
    rig.cluster.set_config(4, "", "fencepost.remote.log.delete.delay.ms", "86400000");
    rig.set(&[("remote.storage.enable", "false"), ("remote.log.delete.on.disable", "true")]);
    rig.pass(3);
    rig.kill(1);
    rig.cluster.delete_topic("t");
    rig.pass(6);
    assert_eq!(rig.uploads(), []);
}

/// Broker 2 has begun after the transaction's first records were deleted, so its index shows a later beginning.
#[test]
fn a_recall_ends_on_a_replica_that_has_missed_the_beginning_of_an_abort() {
    let (rig, till) = (Rig::on(Cluster::with(3, &BROKER), &[1]), Writer::new(7));
    rig.write_as(&till, 2, "void");
    rig.write(4, "a");
    rig.delete_records(4);
    rig.cluster.reassign("t", 0, &[1, 2]);
    rig.await_isr(&[1, 2]);
    rig.write(9, "a");
    rig.write_as(&till, 1, "void");
    rig.end(&till, false);
    rig.pass(3);
    rig.cluster.set_config(4, "", "fencepost.remote.log.recall.topics", "t");
    rig.pass(3);
    assert_eq!((rig.offsets(2)[..2].to_vec(), rig.read(2)), (vec![4, 4], repeated(&[(11, "a")])));
}

/// Broker 3 has no claim yet, and the store has those of another cluster's brokers 1 and 2.
#[test]
fn a_new_broker_of_a_copied_cluster_deletes_nothing() {
    let rig = Rig::on(Cluster::with(3, &BROKER), &[1, 2, 3]);
    rig.write(10, "a");
    rig.pass(2);
    let (store, uploads) = (rig.cluster.store(), rig.uploads());
    [1, 2, 3].into_iter().for_each(|id| rig.cluster.stop(id));
    store.objects().keys().filter(|it| it.contains("/claim-3-")).for_each(|it| store.put(it, None));
    let founder = String::from_utf8(store.objects()["cluster/founder"].to_vec()).unwrap();
    assert!(!founder.starts_with('3'), "{founder}");
    [1, 2, 3].into_iter().for_each(|id| {
        fencepost_storage::Disk::remove(&rig.cluster.disk(id, 0), "fencepost.remote-claim").unwrap()
    });
    rig.cluster.start_all(&[1, 2, 3]);
    rig.cluster.delete_topic("t");
    rig.pass(8);
    assert_eq!(rig.uploads(), uploads);
    assert!(rig.cluster.node(3).broker().tiered_report().unwrap().copy.is_some());
}
