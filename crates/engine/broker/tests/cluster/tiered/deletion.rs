//! What leaves the store, and how tiering is turned off.

use fencepost_kit::Verdict;
use fencepost_types::Offset;

use super::*;

/// Any replica may be elected, and would then need the objects above its own log start.
#[test]
fn expired_segments_stay_until_every_replica_has_let_them_go() {
    let rig = Rig::new();
    rig.write(10, "a");
    rig.pass(2);
    rig.kill(3);
    rig.delete_records(6);
    rig.pass(5);
    assert_eq!(rig.uploads().len(), 3);
    // It is alive, but has not heard of the new start.
    rig.cluster.block(3, 1);
    rig.cluster.start(3);
    rig.pass(5);
    assert_eq!((rig.uploads().len(), rig.offsets(3)[0], rig.read(3).len() >= 9), (3, 0, true));
    rig.cluster.heal();
    rig.pass(40);
    assert_eq!(rig.uploads(), [(6, 9)]);
    rig.cluster.power_cut(3, 0);
    rig.elect_unclean(3);
    assert_eq!(rig.read(3).len(), 4);
}

#[test]
fn a_deleted_topic_leaves_the_store_even_if_its_only_broker_is_away() {
    let rig = Rig::on(Cluster::with(3, &BROKER), &[1]);
    rig.write(10, "a");
    rig.pass(2);
    rig.kill(1);
    rig.cluster.delete_topic("t");
    rig.pass(5);
    assert_eq!(rig.uploads().len(), 3);
    rig.cluster.start(1);
    rig.pass(5);
    assert_eq!(rig.uploads(), []);
}

/// A snapshot of the metadata gives no reason for what it lacks.
#[test]
fn a_topic_that_is_merely_missing_keeps_its_objects() {
    let rig = Rig::on(Cluster::with(3, &BROKER), &[1]);
    rig.write(10, "a");
    rig.pass(2);
    rig.cluster.isolate(1);
    rig.cluster.delete_topic("t");
    rig.cluster.snapshot_metadata();
    rig.cluster.heal();
    rig.cluster.run_until(|| rig.cluster.node(1).broker().image().topic_by_name("t").is_none());
    rig.pass(5);
    assert_eq!(rig.uploads().len(), 3);
}

#[test]
fn a_follower_that_has_missed_the_return_to_the_disk_makes_up_for_it() {
    let rig = Rig::new();
    rig.write(10, "a");
    rig.pass(2);
    rig.kill(3);
    rig.cluster.set_config(4, "", "fencepost.remote.log.recall.topics", "t");
    rig.pass(2);
    rig.set(&[("remote.storage.enable", "false"), ("remote.log.delete.on.disable", "true")]);
    rig.cluster.set_config(4, "", "fencepost.remote.log.recall.topics", "");
    rig.pass(5);
    assert_eq!(rig.uploads().len(), 3, "broker 3 still needs them");
    rig.cluster.start(3);
    rig.pass(5);
    assert_eq!([1, 2, 3].map(|id| rig.offsets(id)), [[0, 0, 10]; 3]);
    assert_eq!(rig.uploads(), []);
    rig.cluster.assert_replicas_equal("t", 0);
    assert!(rig.cluster.disk(3, 0).files().iter().all(|it| !it.contains("tiered")));
}

/// The command may have looked at a leader that had not yet heard of it, or at its predecessor.
#[test]
fn a_leader_gives_up_nothing_of_a_topic_that_is_being_brought_back() {
    let rig = Rig::new();
    rig.write(10, "a");
    rig.pass(2);
    rig.cluster.store().hang();
    rig.cluster.set_config(4, "", "fencepost.remote.log.recall.topics", "t");
    rig.set(&[("remote.storage.enable", "false"), ("remote.log.delete.on.disable", "true")]);
    rig.pass(2);
    rig.cluster.store().repair();
    rig.pass(5);
    assert_eq!(([1, 2, 3].map(|id| rig.offsets(id)), rig.uploads()), ([[0, 0, 10]; 3], vec![]));
}

/// The description of a later upload proves that the expired ones are of the same history.
#[test]
fn a_new_replica_deletes_what_had_expired_before_it_came() {
    let rig = Rig::on(Cluster::with(3, &BROKER), &[1]);
    rig.write(13, "a");
    rig.pass(2);
    rig.cluster.store().fail(|call, _| (call == StoreCall::Delete).then_some(StoreFault::Error));
    rig.delete_records(9);
    rig.cluster.reassign("t", 0, &[3]);
    rig.await_isr(&[3]);
    rig.cluster.store().repair();
    rig.pass(5);
    assert_eq!(rig.uploads(), [(9, 12)]);
}

#[test]
fn a_replica_that_has_started_over_deletes_what_had_expired_meanwhile() {
    let rig = Rig::new();
    rig.kill(3);
    rig.write(10, "a");
    rig.pass(2);
    rig.cluster.store().fail(|call, _| (call == StoreCall::Delete).then_some(StoreFault::Error));
    rig.delete_records(10);
    rig.cluster.start(3);
    rig.await_isr(&[1, 2, 3]);
    // What lies below its start at a restart could be the uploads of a lost list.
    rig.cluster.stop(3);
    rig.cluster.start(3);
    rig.await_isr(&[1, 2, 3]);
    rig.cluster.move_leader("t", 0, 3);
    rig.cluster.store().repair();
    rig.pass(5);
    assert_eq!(rig.uploads(), []);
}

/// Only the leader of that time has the order.
#[test]
fn the_objects_of_a_topic_that_is_no_longer_tiered_go_after_a_move() {
    for is_deleted in [false, true] {
        let rig = Rig::on(Cluster::with(3, &BROKER), &[1, 2]);
        rig.write(10, "a");
        rig.pass(2);
        rig.cluster.store().fail(|call, _| (call == StoreCall::Delete).then_some(StoreFault::Error));
        rig.set(&[("remote.storage.enable", "false"), ("remote.log.delete.on.disable", "true")]);
        rig.pass(1);
        rig.cluster.reassign("t", 0, &[2, 3]);
        rig.await_isr(&[2, 3]);
        rig.kill(2);
        rig.cluster.store().repair();
        rig.pass(5);
        assert_eq!(rig.uploads().len(), 3, "broker 2 may still list them");
        if is_deleted {
            rig.cluster.delete_topic("t")
        } else {
            rig.cluster.start(2)
        }
        rig.pass(15);
        assert_eq!(rig.uploads(), []);
    }
}

#[test]
fn a_follower_that_needs_a_lost_store_says_how_to_go_on() {
    let rig = Rig::new();
    rig.write(10, "a");
    rig.pass(2);
    rig.kill(2);
    rig.cluster.set_config(4, "", "fencepost.remote.log.recall.topics", "t");
    rig.pass(2);
    rig.cluster.store().restore(Default::default());
    rig.set(&[("remote.storage.enable", "false"), ("remote.log.delete.on.disable", "true")]);
    rig.cluster.set_config(4, "", "fencepost.remote.log.recall.topics", "");
    rig.cluster.start(2);
    rig.pass(3);
    assert!(rig.troubles(2).contains("delete-records --before 9"), "{}", rig.troubles(2));
    rig.delete_records(9);
    rig.pass(3);
    assert!(rig.cluster.disk(2, 0).files().iter().all(|it| !it.contains("tiered")));
}

/// No sweep asks a former replica, and one that is down keeps its copy.
#[test]
fn a_former_replica_takes_the_log_start_before_it_is_in_sync_again() {
    let rig = Rig::new();
    rig.write(10, "a");
    rig.pass(2);
    rig.kill(3);
    rig.cluster.reassign("t", 0, &[1, 2]);
    rig.delete_records(6);
    rig.pass(40);
    assert_eq!(rig.uploads(), [(6, 9)]);
    rig.cluster.reassign("t", 0, &[1, 2, 3]);
    rig.cluster.block(3, 1);
    rig.cluster.start(3);
    rig.pass(2);
    assert_eq!((rig.offsets(3)[0], rig.cluster.isr("t", 0)), (0, vec![1, 2]));
    rig.cluster.heal();
    rig.await_isr(&[1, 2, 3]);
    assert_eq!((rig.offsets(3)[0], rig.read(3).len()), (6, 4));
}

#[test]
fn a_log_start_that_keeps_moving_keeps_no_follower_out_of_the_isr() {
    let rig = Rig::on(Cluster::with(3, &BROKER), &[1, 2]);
    rig.write(40, "a");
    rig.pass(2);
    rig.kill(2);
    let leader = rig.cluster.node(1).broker().replica(&TopicPartition::new("t", 0)).unwrap();
    rig.cluster.intercept::<FetchRequest>(move |it| {
        if it.from == 2 && it.to == 1 {
            leader
                .with(|it| it.log.delete_records(it.log.log_start_offset().next().min(Offset(30))).unwrap())
                .unwrap();
        }
        Verdict::Pass
    });
    rig.cluster.start(2);
    rig.await_isr(&[1, 2]);
    assert!((1..30).contains(&rig.offsets(1)[0]), "{:?}", rig.offsets(1));
}

/// The leader has forgotten the epochs below its log start, so it has the others truncate only to that start.
#[test]
fn a_lost_history_stays_if_the_log_start_has_passed_the_divergence() {
    for (start, loses_power) in [(20, false), (21, false), (21, true)] {
        let rig = Rig::new();
        let names = || BTreeSet::from_iter(rig.cluster.store().objects().into_keys());
        rig.write(10, "a");
        rig.pass(2);
        let common = names();
        rig.kill(3);
        rig.write(20, "lost");
        rig.pass(2);
        let lost = &names() - &common;
        rig.elect_unclean(3);
        rig.write(15, "b");
        rig.delete_records(start);
        [1, 2].into_iter().for_each(|id| rig.cluster.start(id));
        rig.await_isr(&[1, 2, 3]);
        if loses_power {
            rig.cluster.power_cut(1, 0);
            rig.cluster.start(1);
            rig.pass(15);
            rig.cluster.move_leader("t", 0, 1);
        }
        rig.pass(15);
        let uploads = |names: BTreeSet<String>| names.into_iter().filter(|it| it.ends_with(".description"));
        assert_eq!(Vec::from_iter(uploads(&lost - &names())), [""; 0], "log start {start}");
        assert_eq!((uploads(lost).count(), uploads(&common & &names()).count()), (6, 0));
        assert_eq!(rig.read(rig.leader()), repeated(&[(25 - start as usize, "b")]));
    }
}

/// A broker that starts from a snapshot has not seen the earlier elections. The leader answers no question, so only the follower's
/// own list can vouch for the uploads.
#[test]
fn an_idle_topic_leaves_the_store_if_its_leader_is_drained_after_the_expiry() {
    let settings = [&BROKER[..], &[("metadata.log.max.record.bytes.between.snapshots", "1")]].concat();
    let rig = Rig::on(Cluster::with(3, &settings), &[1, 2]);
    rig.write(10, "a");
    rig.pass(2);
    [2, 1].into_iter().for_each(|id| rig.cluster.move_leader("t", 0, id));
    rig.pass(2);
    rig.kill(2);
    rig.cluster.start(2);
    rig.await_isr(&[1, 2]);
    rig.cluster.store().fail(|call, _| (call == StoreCall::Delete).then_some(StoreFault::Error));
    rig.cluster.intercept::<ListTransactionsRequest>(|_| Verdict::Lose);
    rig.delete_records(10);
    rig.cluster.reassign("t", 0, &[2, 3]);
    rig.await_isr(&[2, 3]);
    assert_eq!(rig.uploads().len(), 3);
    rig.cluster.heal();
    rig.cluster.store().repair();
    rig.pass(30);
    assert_eq!((rig.uploads(), rig.troubles(2)), (vec![], String::new()));
}

/// Broker 2 stays up, so it remembers that the old leader has accepted its log.
#[test]
fn a_comparison_before_an_unclean_election_vouches_for_no_lost_upload() {
    let rig = Rig::new();
    let names = || {
        BTreeSet::from_iter(
            rig.cluster.store().objects().into_keys().filter(|it| it.ends_with(".description")),
        )
    };
    rig.write(10, "a");
    rig.pass(2);
    let common = names();
    rig.kill(3);
    rig.write(20, "lost");
    rig.pass(2);
    let lost = &names() - &common;
    [1, 2].into_iter().for_each(|id| rig.cluster.isolate(id));
    rig.cluster.run_until(|| rig.cluster.is_fenced(1) && rig.cluster.is_fenced(2));
    rig.cluster.start(3);
    rig.cluster.elect_unclean("t", 0);
    rig.cluster.run_until(|| rig.leader() == 3);
    rig.pass(1);
    // Offset 30 stays on the leader's disk, or the followers would begin anew in the store.
    rig.write(21, "b");
    rig.delete_records(30);
    rig.cluster.heal();
    rig.await_isr(&[1, 2, 3]);
    rig.pass(15);
    assert_eq!((lost.len(), &lost - &names(), &common & &names()), (6, BTreeSet::new(), BTreeSet::new()));
}
