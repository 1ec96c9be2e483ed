//! A damaged replica copies its leader again, and a replica with a full disk makes way.

use std::rc::Rc;

use fencepost_kit::{Cluster, QUORUM, Verdict, plain_batch, requests, single_batch};
use fencepost_metadata::image::LOST;
use fencepost_protocol::messages::{AlterPartitionRequest, AssignReplicasToDirsRequest, FetchRequest};
use fencepost_types::{BrokerId, ErrorCode};

use crate::outages::{count, lines_of};

const SEGMENT: &str = "t-0/00000000000000000000.log";
const VALUES: [&str; 3] = ["a", "b", "c"];

/// Broker 1 leads `t`, which has three batches on every broker.
fn cluster(brokers: i32, min_isr: &str) -> Rc<Cluster> {
    let cluster = Cluster::new(brokers);
    cluster.create_topic("t", &[&cluster.ids()], &[("min.insync.replicas", min_isr)]);
    for value in VALUES {
        assert_eq!(cluster.produce("t", 0, -1, &[value]), 0);
    }
    cluster
}

fn is_lost(cluster: &Cluster, id: i32) -> bool {
    cluster.partition("t", 0).directory(BrokerId(id)) == Some(LOST)
}

fn is_in_sync(cluster: &Cluster, id: i32) -> bool {
    cluster.isr("t", 0).contains(&id)
}

/// Waits until the broker is a full member again.
fn heals(cluster: &Cluster, id: i32) {
    cluster.run_until(|| is_in_sync(cluster, id) && !is_lost(cluster, id));
    cluster.advance_ms(1_000);
    cluster.assert_replicas_equal("t", 0);
    cluster.check();
}

/// The first segment of each copy that has been set aside.
fn kept(cluster: &Cluster, id: i32) -> Vec<Vec<u8>> {
    let disk = cluster.disk(id, 0);
    let paths = disk.files().into_iter().filter(|path| path.ends_with("-stray/00000000000000000000.log"));
    paths.map(|path| disk.content(&path)).collect()
}

/// Stops a broker, and cuts its log in half. Returns what is left.
fn shorten(cluster: &Cluster, id: i32) -> Vec<u8> {
    cluster.stop(id);
    let mut content = cluster.disk(id, 0).content(SEGMENT);
    content.truncate(content.len() / 2);
    cluster.disk(id, 0).put(SEGMENT, &content);
    content
}

/// Overwrites the log of a running broker, and has it read.
fn ruin(cluster: &Cluster, id: i32) {
    let disk = cluster.disk(id, 0);
    disk.put(SEGMENT, &vec![0xff; disk.content(SEGMENT).len()]);
    cluster.client(id).call(12, &requests::fetch("t", 0, 0, 0));
    cluster.settle();
}

/// A flipped bit, a torn batch below the checkpoint, and whole batches that are missing.
#[test]
fn a_follower_that_starts_damaged_copies_its_leader() {
    let damages: [fn(&mut Vec<u8>); 3] =
        [|log| log[65] ^= 1, |log| log.truncate(log.len() - 5), |log| log.truncate(log.len() / 3)];
    for damage in damages {
        let cluster = cluster(3, "2");
        cluster.stop(3);
        let mut damaged = cluster.disk(3, 0).content(SEGMENT);
        damage(&mut damaged);
        cluster.disk(3, 0).put(SEGMENT, &damaged);
        let lines = lines_of(|| {
            cluster.start(3);
            heals(&cluster, 3);
        });
        for text in ["ERROR message=a log is damaged", "is copied again from its leader", "is complete again"]
        {
            assert_eq!(count(&lines, text), 1, "{text} in {lines:#?}");
        }
        assert_eq!(kept(&cluster, 3), [damaged]);
        let broker = cluster.node(3).broker();
        assert_eq!((broker.damaged_partitions(), broker.incomplete_replicas(), broker.recopies()), (0, 0, 1));
        drop(broker);
        cluster.stop(3);
        cluster.start(3);
        heals(&cluster, 3);
        cluster.move_leader("t", 0, 3);
        assert_eq!(cluster.values("t", 0), VALUES);
        assert_eq!(kept(&cluster, 3).len(), 1);
    }
}

/// A leader hands over first.
#[test]
fn damage_heals_while_the_broker_runs() {
    for (id, leader) in [(1, 2), (2, 1)] {
        let cluster = cluster(2, "1");
        cluster.advance_ms(1_000);
        ruin(&cluster, id);
        heals(&cluster, id);
        assert_eq!((cluster.leader("t", 0), kept(&cluster, id).len()), (leader, 1));
        cluster.move_leader("t", 0, id);
        assert_eq!(cluster.values("t", 0), VALUES);
    }
}

/// Only the cleaner reads the old segments of a follower.
#[test]
fn damage_that_the_cleaner_finds_heals() {
    let cluster = Cluster::with(2, &[("log.cleaner.backoff.ms", "1000")]);
    cluster.create_topic("t", &[&[1, 2]], &[("segment.ms", "1")]);
    for key in VALUES {
        let batch = single_batch(cluster.wall(), Some(key.as_bytes()), b"value");
        let call = cluster.client(1).send(12, &requests::produce(None, -1, vec![("t", 0, batch)]));
        cluster.run_until(|| call.is_done());
        cluster.advance_ms(100);
    }
    cluster.disk(2, 0).flip_bits(SEGMENT, 68, 1);
    cluster.set_config(2, "t", "cleanup.policy", "compact");
    cluster.run_until(|| !kept(&cluster, 2).is_empty());
    heals(&cluster, 2);
}

/// The damaged log may be the best that is left, so it stays in place until another replica leads.
#[test]
fn nothing_is_set_aside_without_a_leader() {
    let cluster = cluster(2, "1");
    cluster.stop(2);
    let damaged = shorten(&cluster, 1);
    cluster.start_all(&[1, 2]);
    cluster.advance_ms(60_000);
    assert_eq!((cluster.leader("t", 0), cluster.disk(1, 0).content(SEGMENT)), (-1, damaged.clone()));
    assert_eq!(cluster.elect_unclean("t", 0), 0);
    heals(&cluster, 1);
    assert_eq!(kept(&cluster, 1), [damaged]);
}

/// Until the controller knows, it may elect this replica.
#[test]
fn nothing_is_set_aside_before_the_controller_knows() {
    let cluster = cluster(2, "1");
    cluster.advance_ms(1_000);
    cluster.intercept::<AssignReplicasToDirsRequest>(|_| Verdict::Hold);
    ruin(&cluster, 2);
    cluster.advance_ms(5_000);
    assert_eq!((is_in_sync(&cluster, 2), kept(&cluster, 2).len()), (true, 0));
    cluster.heal();
    cluster.run_until(|| kept(&cluster, 2).len() == 1);
    heals(&cluster, 2);
}

/// The replica is among the eligible leaders, and has copied nothing when the leader stops. It is not elected, whether it
/// keeps running, stops cleanly or loses power.
#[test]
fn an_incomplete_copy_is_never_elected() {
    let interruptions: [fn(&Cluster); 3] = [|_| {}, |it| it.stop(2), |it| it.power_cut(2, 1)];
    for interrupt in interruptions {
        let cluster = cluster(2, "2");
        cluster.advance_ms(1_000);
        cluster.cut(1, 2);
        ruin(&cluster, 2);
        cluster.run_until(|| kept(&cluster, 2).len() == 1);
        cluster.advance_ms(2_000);
        assert_eq!(cluster.partition("t", 0).eligible_leader_replicas, [BrokerId(2)]);
        assert_eq!(cluster.node(2).broker().incomplete_replicas(), 1);
        cluster.stop(1);
        interrupt(&cluster);
        if !cluster.is_running(2) {
            cluster.start(2);
        }
        cluster.advance_ms(30_000);
        assert_eq!(cluster.leader("t", 0), -1);
        cluster.heal();
        cluster.start(1);
        heals(&cluster, 2);
        assert_eq!(cluster.values("t", 0), VALUES);
    }
}

/// A Fetch from before the damage puts the replica back into the ISR, although it has nothing.
#[test]
fn a_late_fetch_does_not_complete_a_copy() {
    let cluster = cluster(2, "1");
    cluster.advance_ms(1_000);
    let mut late = requests::fetch("t", 0, 3, 0);
    late.replica_id = 2;
    cluster.intercept::<FetchRequest>(|seen| {
        if seen.from == 2 && seen.to == 1 { Verdict::Lose } else { Verdict::Pass }
    });
    cluster.advance_ms(1_000);
    ruin(&cluster, 2);
    cluster.run_until(|| kept(&cluster, 2).len() == 1);
    let epoch = cluster.partition("t", 0).partition_epoch;
    cluster.client(1).send(12, &late);
    cluster.advance_ms(2_000);
    assert!(cluster.partition("t", 0).partition_epoch > epoch, "the leader has taken it back");
    assert_eq!((is_in_sync(&cluster, 2), is_lost(&cluster, 2)), (false, true));
    cluster.heal();
    heals(&cluster, 2);
}

/// One metadata update puts the replica in the ISR and stops its leader. No other replica can be elected.
#[test]
fn a_complete_copy_is_elected_although_its_leader_is_gone() {
    let cluster = cluster(2, "1");
    rejoin_unawares(&cluster);
    cluster.begin_stop(1);
    cluster.run_until(|| cluster.leader("t", 0) == -1);
    assert_eq!((cluster.isr("t", 0), cluster.node(2).broker().incomplete_replicas()), (vec![2], 1));
    cluster.heal();
    cluster.run_until(|| cluster.leader("t", 0) == 2);
    cluster.advance_ms(1_000);
    assert_eq!(cluster.values("t", 0), VALUES);
}

/// Broker 2 copies its log again, and joins the ISR while it gets no metadata.
fn rejoin_unawares(cluster: &Cluster) {
    cluster.advance_ms(1_000);
    cluster.intercept::<AlterPartitionRequest>(|_| Verdict::Hold);
    ruin(cluster, 2);
    cluster.run_until(|| kept(cluster, 2).len() == 1);
    cluster.advance_ms(1_000);
    cluster.heal();
    cluster.cut(2, QUORUM);
    cluster.run_until(|| is_in_sync(cluster, 2));
}

/// Broker 2 is fenced, and stays eligible. Then broker `leader` goes for good, and broker 2 gets all the updates as one.
fn outlive(cluster: &Cluster, leader: i32) {
    cluster.run_until(|| !is_in_sync(cluster, 2));
    cluster.kill(leader);
    cluster.run_until(|| cluster.leader("t", 0) == -1);
    assert!(cluster.partition("t", 0).eligible_leader_replicas.contains(&BrokerId(2)));
    assert_eq!(cluster.node(2).broker().incomplete_replicas(), 1);
    cluster.heal();
    cluster.run_until(|| cluster.leader("t", 0) == 2);
    cluster.advance_ms(1_000);
    assert_eq!(cluster.values("t", 0), VALUES);
}

/// The replica never sees itself in the ISR. Its leader has written nothing, so the copy has no batch of that leader's epoch.
#[test]
fn a_copy_that_has_become_eligible_is_elected() {
    let cluster = cluster(3, "2");
    cluster.move_leader("t", 0, 3);
    rejoin_unawares(&cluster);
    cluster.stop(1);
    outlive(&cluster, 3);
}

/// The replica is eligible before and after its time in the ISR, so no update shows that it was there.
#[test]
fn a_copy_that_has_stayed_eligible_is_elected() {
    let cluster = cluster(2, "2");
    rejoin_unawares(&cluster);
    outlive(&cluster, 1);
}

/// Below the minimum ISR, a new leader keeps the high watermark that it had as a follower. A copy that has reached it lacks `d`.
#[test]
fn a_copy_up_to_an_outdated_high_watermark_is_not_elected() {
    let cluster = Cluster::stopped(3, &[("replica.fetch.max.bytes", "1")]);
    cluster.start_all(&[1, 2, 3]);
    cluster.create_topic("t", &[&[1, 3, 2]], &[("min.insync.replicas", "3")]);
    VALUES.into_iter().for_each(|value| assert_eq!(cluster.produce("t", 0, -1, &[value]), 0));
    cluster.advance_ms(1_000);
    let first_three = cluster.disk(1, 0).content(SEGMENT);
    let starts_at = |fetch: &FetchRequest, offset| {
        fetch.topics.iter().flat_map(|it| &it.partitions).any(|it| it.fetch_offset == offset)
    };
    cluster.intercept::<FetchRequest>(move |seen| match (seen.from, seen.to) {
        (3, 1) if starts_at(&seen.request, 4) => Verdict::HoldResponse,
        (2, 3) if starts_at(&seen.request, 3) => Verdict::Lose,
        _ => Verdict::Pass,
    });
    assert_eq!(cluster.produce("t", 0, -1, &["d"]), 0);
    cluster.kill(1);
    cluster.run_until(|| cluster.leader("t", 0) == 3);
    ruin(&cluster, 2);
    cluster.run_until(|| kept(&cluster, 2).len() == 1);
    cluster.advance_ms(2_000);
    assert_eq!(cluster.disk(2, 0).content(SEGMENT), first_three);
    cluster.stop(3);
    cluster.advance_ms(30_000);
    assert!(cluster.partition("t", 0).eligible_leader_replicas.contains(&BrokerId(2)));
    assert_eq!(cluster.leader("t", 0), -1);
    cluster.heal();
    cluster.start_all(&[1, 3]);
    heals(&cluster, 2);
    assert_eq!(cluster.values("t", 0), ["a", "b", "c", "d"]);
}

/// The replica has left the ISR by then, so no change of the metadata prompts the second attempt.
#[test]
fn a_copy_that_lacked_space_is_tried_again() {
    let cluster = cluster(2, "1");
    cluster.advance_ms(1_000);
    let disk = cluster.disk(2, 0);
    disk.faults.fail_renames(true);
    ruin(&cluster, 2);
    cluster.advance_ms(5_000);
    assert_eq!((is_in_sync(&cluster, 2), cluster.node(2).broker().recopies()), (false, 0));
    disk.faults.fail_renames(false);
    heals(&cluster, 2);
    cluster.move_leader("t", 0, 2);
    assert_eq!(cluster.values("t", 0), VALUES);
}

/// The power fails at each call to the disk, from the damage to the end of the copy.
#[test]
fn a_crash_at_any_point_heals() {
    for calls in 0.. {
        let cluster = cluster(2, "2");
        // So that the checkpoints have the log's end.
        cluster.stop(2);
        cluster.start(2);
        heals(&cluster, 2);
        let disk = cluster.disk(2, 0);
        cluster.intercept::<AssignReplicasToDirsRequest>(|_| Verdict::Hold);
        disk.flip_bits(SEGMENT, 16, 0x80);
        cluster.client(2).call(12, &requests::fetch("t", 0, 0, 0));
        cluster.settle();
        let damaged = disk.content(SEGMENT);
        disk.faults.power_off_at(calls, false);
        cluster.heal();
        let is_off = || disk.faults.is_off() || !cluster.is_running(2);
        cluster.run_until(|| is_off() || (!kept(&cluster, 2).is_empty() && !is_lost(&cluster, 2)));
        let has_finished = !is_off();
        cluster.power_cut(2, calls);
        disk.faults.power_on();
        cluster.start(2);
        heals(&cluster, 2);
        assert!(kept(&cluster, 2).contains(&damaged), "after {calls} calls");
        if has_finished {
            return assert!(calls > 10);
        }
    }
}

/// A disk that ruins every copy is not filled with them. The second copy is ruined before it is complete.
#[test]
fn a_replica_is_copied_at_most_three_times() {
    let cluster = cluster(2, "1");
    cluster.advance_ms(1_000);
    cluster.intercept::<AlterPartitionRequest>(|_| Verdict::Hold);
    for copies in [1, 2, 3, 3] {
        ruin(&cluster, 2);
        cluster.advance_ms(5_000);
        assert_eq!(kept(&cluster, 2).len(), copies);
    }
    cluster.heal();
    cluster.advance_ms(5_000);
    assert_eq!((cluster.node(2).broker().damaged_partitions(), cluster.isr("t", 0)), (1, vec![1]));
}

/// Its log is intact, so nothing is copied again.
#[test]
fn a_leader_with_a_full_disk_hands_over_and_comes_back() {
    let cluster = cluster(3, "2");
    cluster.disk(1, 0).faults.set_free_bytes(Some(0));
    assert_eq!(cluster.produce("t", 0, -1, &["refused"]), ErrorCode::KafkaStorageError.code());
    assert!(cluster.run_until(|| cluster.leader("t", 0) == 2) < 1_000);
    for _ in 0..10 {
        let before_ms = cluster.elapsed_ms();
        assert_eq!(cluster.produce("t", 0, -1, &["d"]), 0);
        assert!(cluster.elapsed_ms() - before_ms < 1_000);
        cluster.advance_ms(2_000);
        assert!(!is_in_sync(&cluster, 1));
    }
    cluster.disk(1, 0).faults.set_free_bytes(None);
    heals(&cluster, 1);
    assert_eq!((cluster.elect_preferred("t", 0), kept(&cluster, 1).len()), (0, 0));
    assert_eq!((cluster.produce("t", 0, -1, &["e"]), cluster.leader("t", 0)), (0, 1));
    assert_eq!(cluster.values("t", 0).len(), 14);
}

/// `acks=all` would wait for it for `replica.lag.time.max.ms`.
#[test]
fn a_follower_with_a_full_disk_leaves_the_isr_at_once() {
    let cluster = cluster(3, "2");
    cluster.disk(3, 0).faults.set_free_bytes(Some(0));
    let before_ms = cluster.elapsed_ms();
    assert_eq!(cluster.produce("t", 0, -1, &["d"]), 0);
    assert!(cluster.elapsed_ms() - before_ms < 1_000);
    cluster.disk(3, 0).faults.set_free_bytes(None);
    heals(&cluster, 3);
}

/// It still serves reads.
#[test]
fn the_last_leader_stays_with_a_full_disk() {
    let cluster = cluster(2, "1");
    cluster.stop(2);
    cluster.disk(1, 0).faults.set_free_bytes(Some(0));
    assert_eq!(cluster.produce("t", 0, -1, &["refused"]), ErrorCode::KafkaStorageError.code());
    cluster.advance_ms(5_000);
    assert_eq!(cluster.values("t", 0), VALUES);
}

/// The follower stops while the request to hand over is on its way.
#[test]
fn a_leader_that_finds_no_successor_leads_again() {
    let cluster = cluster(2, "1");
    cluster.intercept::<AssignReplicasToDirsRequest>(|_| Verdict::Hold);
    cluster.disk(1, 0).faults.set_free_bytes(Some(0));
    assert_eq!(cluster.produce("t", 0, -1, &["refused"]), ErrorCode::KafkaStorageError.code());
    cluster.stop(2);
    let epoch = cluster.partition("t", 0).leader_epoch;
    cluster.heal();
    cluster.advance_ms(2_000);
    assert!(cluster.partition("t", 0).leader_epoch > epoch);
    assert_eq!(cluster.values("t", 0), VALUES);
}

/// A late Fetch has put an incomplete copy into the ISR. The controller would not elect it.
#[test]
fn a_leader_with_a_full_disk_does_not_make_way_for_a_lost_replica() {
    let cluster = cluster(2, "1");
    cluster.advance_ms(1_000);
    cluster.cut(1, 2);
    ruin(&cluster, 2);
    cluster.run_until(|| kept(&cluster, 2).len() == 1);
    cluster.cut(2, QUORUM);
    let late = FetchRequest { replica_id: 2, ..requests::fetch("t", 0, 3, 0) };
    cluster.client(1).send(12, &late);
    cluster.run_until(|| is_in_sync(&cluster, 2));
    let epoch = cluster.partition("t", 0).leader_epoch;
    cluster.disk(1, 0).faults.set_free_bytes(Some(0));
    assert_eq!(cluster.produce("t", 0, -1, &["refused"]), ErrorCode::KafkaStorageError.code());
    cluster.advance_ms(2_000);
    assert_eq!((cluster.leader("t", 0), cluster.partition("t", 0).leader_epoch), (1, epoch));
}

/// Each hands over once a minute at most, however often producers retry.
#[test]
fn full_disks_do_not_pass_the_leadership_around() {
    let cluster = cluster(2, "1");
    cluster.ids().into_iter().for_each(|id| cluster.disk(id, 0).faults.set_free_bytes(Some(0)));
    let epoch = cluster.partition("t", 0).leader_epoch;
    for _ in 0..50 {
        let request = requests::produce(None, -1, vec![("t", 0, plain_batch(cluster.wall(), &["refused"]))]);
        cluster.client(cluster.leader("t", 0)).send(12, &request);
        cluster.advance_ms(1_000);
    }
    assert_eq!(cluster.partition("t", 0).leader_epoch.0, epoch.0 + 2);
    assert_eq!(cluster.values("t", 0), VALUES);
}
