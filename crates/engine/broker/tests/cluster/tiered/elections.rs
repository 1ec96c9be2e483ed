//! Unclean elections, and leaders that wake up late.

use fencepost_config::TRANSACTION_STATE_TOPIC;
use fencepost_kit::{Producer, QUORUM, Verdict};

use fencepost_storage::Disk;
use fencepost_types::Now;

use super::*;

/// Lets a stopped broker take a shorter log for whole.
fn forget_checkpoints(rig: &Rig, id: i32) {
    let disk = rig.cluster.disk(id, 0);
    let vouches = |path: &String| !path.contains('/') && path.contains("-checkpoint");
    disk.files().into_iter().filter(vouches).for_each(|path| Disk::remove(&disk, &path).unwrap());
}

#[test]
fn nobody_reads_the_uploads_of_a_lost_branch() {
    // The branches part inside an upload, at the end of one, and inside the first.
    for common in [7, 6, 2] {
        let (rig, till) = (Rig::new(), Writer::new(IDEMPOTENT));
        rig.write_as(&till, 2, "kept");
        rig.write(common - 2, "kept");
        rig.kill(3);
        rig.write(10, "lost");
        rig.pass(2);
        assert!(rig.offsets(2)[1] > common as i64);
        rig.elect_unclean(3);
        // Broker 2 must keep the common records even if it cannot fetch them again.
        rig.cluster.intercept::<FetchRequest>(|it| {
            let is_empty =
                it.request.topics.iter().flat_map(|it| &it.partitions).all(|it| it.fetch_offset > 9);
            if it.to == 3 && !is_empty { Verdict::Lose } else { Verdict::Pass }
        });
        rig.cluster.start(2);
        rig.cluster.run_until(|| rig.offsets(2)[2] < 10);
        let [start, _, end] = rig.offsets(2);
        assert_eq!((start, end), (0, common as i64));
        rig.cluster.heal();
        rig.write(12, "new");
        rig.pass(2);
        rig.cluster.start(1);
        rig.await_isr(&[1, 2, 3]);
        rig.pass(2);
        for id in 1..=3 {
            assert_eq!(
                rig.read(id),
                repeated(&[(common, "kept"), (12, "new")]),
                "broker {id}, after {common}"
            );
            assert!(rig.offsets(id)[1] > common as i64 + 6);
        }
        rig.cluster.move_leader("t", 0, 2);
        rig.pass(1);
        assert_eq!(rig.send(till.0, 0, "kept"), (ErrorCode::None, 0));
    }
}

/// Returns a cluster whose leader 3 has the records of a transaction only in the store, which shows them as committed, and lacks
/// its marker.
fn reopened(settings: &[(&str, &str)], write: impl FnOnce(&Rig) -> Box<dyn FnOnce(&Rig)>) -> Rig {
    let settings = [settings, &[("fencepost.durability", "page-cache")]].concat();
    let rig = Rig::on(Cluster::with(3, &settings), &[1, 3]);
    rig.write(1, "a");
    let commit = write(&rig);
    rig.write(3, "b");
    commit(&rig);
    rig.pass(2);
    assert_eq!(rig.offsets(3), [0, 6, 7]);
    rig.kill(3);
    rig.kill(1);
    rig.cluster.disk(3, 0).put(&format!("t-0/{:020}.log", 6), &[]);
    forget_checkpoints(&rig, 3);
    rig.cluster.start(3);
    rig.cluster.elect_unclean("t", 0);
    rig.cluster.run_until(|| rig.leader() == 3);
    rig
}

#[test]
fn a_reopened_transaction_holds_readers_back_and_its_abort_reaches_a_new_follower() {
    // The new marker is on the leader's disk, or has left it too.
    for later in [0, 6] {
        let rig = reopened(&BROKER, |rig| {
            let till = Writer::new(1);
            rig.write_as(&till, 2, "doubtful");
            Box::new(move |rig| rig.end(&till, true))
        });
        rig.pass(1);
        assert_eq!((rig.offsets(3), rig.read(3)), ([0, 6, 6], repeated(&[(1, "a")])));
        rig.end(&Writer::new(1), false);
        rig.write(later, "c");
        rig.pass(2);
        rig.cluster.replace_disks(1);
        rig.cluster.start(1);
        rig.await_isr(&[1, 3]);
        rig.write(6, "d");
        rig.pass(2);
        assert_eq!(
            [1, 3].map(|id| rig.read(id)),
            [(); 2].map(|()| repeated(&[(1, "a"), (3, "b"), (later, "c"), (6, "d")]))
        );
    }
}

#[test]
fn a_recall_ends_although_an_election_has_turned_an_abort_into_a_commit() {
    let rig = reopened(&BROKER, |rig| {
        let till = Writer::new(1);
        rig.write_as(&till, 2, "doubtful");
        Box::new(move |rig| rig.end(&till, false))
    });
    rig.end(&Writer::new(1), true);
    rig.cluster.set_config(4, "", "fencepost.remote.log.recall.topics", "t");
    rig.pass(3);
    assert_eq!((rig.offsets(3)[1], rig.read(3)), (0, repeated(&[(1, "a"), (2, "doubtful"), (3, "b")])));
}

/// R2. The store has two uploads of the same records. That of the lost branch shows them as committed, and the other is damaged.
#[test]
fn an_upload_of_a_lost_branch_brings_back_no_aborted_records() {
    for lost in [".0000", ".description"] {
        let (rig, till) = (Rig::on(Cluster::with(3, &BROKER), &[1, 2]), Writer::new(1));
        rig.write(1, "a");
        rig.write_as(&till, 2, "aborted");
        rig.write(3, "b");
        rig.kill(2);
        rig.end(&till, true);
        rig.pass(2);
        let (store, committed) = (rig.cluster.store(), rig.cluster.store().objects());
        rig.elect_unclean(2);
        rig.end(&till, false);
        rig.write(9, "c");
        rig.pass(2);
        rig.cluster.replace_disks(1);
        rig.cluster.start(1);
        rig.await_isr(&[1, 2]);
        let name = store.objects().into_keys().find(|it| it.ends_with(lost) && !committed.contains_key(it));
        store.put(&name.unwrap(), None);
        if lost == ".description" {
            // With a hole in its list, the leader searches the store before any consumer has met the damage.
            rig.cluster.stop(1);
            rig.cluster.stop(2);
            let (disk, list) = (rig.cluster.disk(2, 0), "t-0/fencepost.remote-segments");
            let mut records = disk.content(list);
            let first_upload = records.chunks_mut(56).find(|record| record[3] == 3).unwrap();
            first_upload[4] ^= 1;
            disk.put(list, &records);
            rig.cluster.start_all(&[2, 1]);
            rig.await_isr(&[1, 2]);
            rig.pass(3);
        }
        for id in [2, 1] {
            let _noticed = rig.cluster.client(id).call(12, &requests::fetch("t", 0, 0, READ_COMMITTED));
            rig.pass(5);
            assert_eq!(rig.read(id), repeated(&[(1, "a"), (3, "b"), (9, "c")]), "{lost}, broker {id}");
            // Without a listing, the follower takes the substitute from its leader.
            store.fail(|call, _| (call == StoreCall::List).then_some(StoreFault::Error));
        }
    }
}

#[test]
fn a_lost_marker_is_written_again_although_the_first_offset_is_remote() {
    let settings = [&BROKER[..7], &[("fencepost.hanging.transactions", "heal")]].concat();
    let rig = reopened(&settings, |rig| {
        rig.cluster.create_topic(TRANSACTION_STATE_TOPIC, &[&[2]], &[("min.insync.replicas", "1")]);
        let till = Producer::start(rig.cluster.client(2), "till");
        (0..2).for_each(|_| {
            assert_eq!(crate::coordinators::write(&rig.cluster, &till, 12, "paid"), ErrorCode::None)
        });
        Box::new(move |_| till.end(5, true))
    });
    assert_eq!(rig.offsets(3), [0, 6, 6]);
    rig.pass(120);
    assert_eq!(rig.read(3), repeated(&[(1, "a"), (2, "paid"), (3, "b")]));
}

/// Two replicas, whose leader is about to delete the uploads below offset 12.
fn with_a_sweep_due() -> Rig {
    let rig = Rig::on(Cluster::with(3, &BROKER), &[1, 2]);
    rig.write(13, "a");
    rig.pass(1);
    rig.delete_records(12);
    let replica = rig.cluster.node(1).broker().replica(&TopicPartition::new("t", 0)).unwrap();
    let long_ago = Now { wall: rig.cluster.wall().plus(-60_000), ..rig.cluster.node(1).now() };
    replica.with(|it| it.log.note_sweep(long_ago).unwrap()).unwrap();
    rig
}

/// It has begun to delete below offset 12, where its successor has new records by now.
#[test]
fn a_frozen_leader_deletes_nothing_of_its_successor() {
    let rig = with_a_sweep_due();
    // The other replica agrees to a sweep, but the leader freezes before it hears that, and lists the store only afterwards.
    rig.cluster.intercept::<ListTransactionsRequest>(|it| {
        if it.from == 1 { Verdict::HoldResponse } else { Verdict::Pass }
    });
    rig.pass(1);
    // With its clock, so that it takes its session for valid when it wakes.
    rig.cluster.set_clock_speed(1, 0);
    rig.cluster.pause(1);
    rig.cluster.heal();
    rig.cluster.power_cut(2, 0);
    Disk::remove_all(&rig.cluster.disk(2, 0), "t-0").unwrap();
    forget_checkpoints(&rig, 2);
    rig.cluster.run_until(|| rig.cluster.is_fenced(1) && rig.cluster.is_fenced(2));
    rig.cluster.set_config(2, "t", "unclean.leader.election.enable", "true");
    rig.cluster.start(2);
    assert_eq!(rig.leader(), 2);
    rig.pass(1);
    rig.write(10, "new");
    rig.pass(2);
    assert_eq!(rig.offsets(2), [0, 9, 10]);
    rig.cluster.block(1, QUORUM);
    rig.cluster.store().take_deleted();
    rig.cluster.set_clock_speed(1, 100);
    rig.cluster.resume(1);
    rig.pass(5);
    assert_eq!(rig.cluster.store().take_deleted(), [""; 0]);
    assert_eq!(rig.read(2), repeated(&[(10, "new")]));
}

/// R8. The leader may have been frozen between an earlier answer and the listing.
#[test]
fn a_sweep_needs_answers_from_after_its_listing() {
    let rig = with_a_sweep_due();
    let (store, mut has_listed) = (rig.cluster.store(), false);
    store.take_calls();
    store.take_deleted();
    rig.cluster.intercept::<ListTransactionsRequest>(move |it| {
        has_listed |= store.take_calls().iter().any(|(call, _)| *call == fencepost_kit::StoreCall::List);
        if it.from == 1 && has_listed { Verdict::Lose } else { Verdict::Pass }
    });
    rig.pass(5);
    assert_eq!(rig.cluster.store().take_deleted(), [""; 0]);
    rig.cluster.heal();
    rig.cluster.run_until(|| !rig.cluster.store().take_deleted().is_empty());
}

/// Two leaders have written, and all that is now only in the store. Returns the epoch of each offset on broker 1.
fn two_epochs(rig: &Rig) -> impl Fn() -> Vec<Option<i32>> {
    rig.write(3, "a");
    rig.cluster.move_leader("t", 0, 2);
    rig.write(7, "b");
    rig.pass(2);
    assert_eq!(rig.offsets(1), [0, 9, 10]);
    || {
        let replica = rig.cluster.node(1).broker().replica(&TopicPartition::new("t", 0)).unwrap();
        let epoch = |at| replica.with(|it| it.log.leader_epoch_for(fencepost_types::Offset(at))).unwrap();
        (0..9).map(|at| epoch(at).map(|it| it.0)).collect()
    }
}

/// No local batch could rebuild them, and a follower needs them to find where it diverges.
#[test]
fn the_leader_epochs_of_remote_offsets_outlast_a_power_cut() {
    for seed in 0..8 {
        let rig = Rig::new();
        let epochs = two_epochs(&rig);
        let epoch_file = |rig: &Rig| rig.cluster.disk(1, 0).content("t-0/leader-epoch-checkpoint");
        let (before, written) = (epochs(), epoch_file(&rig));
        rig.cluster.hold_syncs(1, true);
        rig.cluster.move_leader("t", 0, 3);
        assert_eq!(rig.cluster.produce("t", 0, 1, &["c"]), 0);
        rig.cluster.run_until(|| epoch_file(&rig) != written);
        // The rename reaches the disk, whatever becomes of the content.
        Disk::sync_dir(&rig.cluster.disk(1, 0), "t-0").unwrap();
        rig.cluster.power_cut(1, seed);
        rig.cluster.hold_syncs(1, false);
        rig.cluster.store().fail(|_, _| Some(StoreFault::Error));
        rig.cluster.start(1);
        assert_eq!(epochs(), before, "seed {seed}");
    }
}

#[test]
fn a_lost_epoch_file_is_mended_from_the_store() {
    let rig = Rig::new();
    let epochs = two_epochs(&rig);
    let before = epochs();
    assert!(before[0].is_some() && before[0] < before[8]);
    rig.cluster.stop(1);
    Disk::remove(&rig.cluster.disk(1, 0), "t-0/leader-epoch-checkpoint").unwrap();
    rig.cluster.start(1);
    rig.pass(1);
    assert_eq!(epochs(), before);
}

/// Its next release would otherwise take the lost branch's upload for a copy of the new records.
#[test]
fn a_truncation_takes_the_uploads_beyond_it_off_the_list() {
    let rig = Rig::on(Cluster::with(3, &BROKER), &[1, 2]);
    rig.set(&[("local.retention.bytes", "-1")]);
    rig.write(4, "a");
    rig.kill(2);
    rig.write(6, "lost");
    rig.pass(2);
    rig.elect_unclean(2);
    rig.cluster.start(1);
    rig.cluster.run_until(|| rig.cluster.isr("t", 0).len() == 2);
    let replica = rig.cluster.node(1).broker().replica(&TopicPartition::new("t", 0)).unwrap();
    let uploaded = replica.with(|it| it.log.remote().and_then(|remote| remote.end_offset())).unwrap();
    assert_eq!((rig.offsets(1)[2], uploaded.map(|it| it.0)), (4, Some(3)));
}

/// The snapshot is so old that the witness has the missing records only in the store.
#[test]
fn a_restored_leader_takes_remote_records_from_its_witness() {
    let rig = Rig::new();
    rig.write(2, "early");
    let snapshot = rig.cluster.disk(1, 0).copy();
    rig.write(12, "late");
    rig.pass(3);
    assert!(rig.offsets(2)[1] > 2);
    for id in [3, 2, 1] {
        rig.cluster.power_cut(id, 0);
        rig.cluster.run_until(|| rig.cluster.is_fenced(id));
    }
    rig.cluster.disk(1, 0).restore(&snapshot);
    rig.cluster.start_all(&[1, 2]);
    rig.await_isr(&[1, 2]);
    rig.pass(3);
    assert_eq!((rig.leader(), rig.read(1)), (1, repeated(&[(2, "early"), (12, "late")])));
}
