//! When a broker refuses the controllers, and when it must not.

use fencepost_kit::QUORUM;
use fencepost_protocol::messages::{AllocateProducerIdsRequest, FetchRequest};

use super::*;

/// The mistake is undone, and all is as before.
#[test]
fn an_empty_quorum_is_refused_until_the_real_one_returns() {
    for removed in REMOVALS {
        let c = cluster(&[]);
        stop_all(&c, removed);
        let real = c.back_up_controllers();
        c.restore_controllers(&c.empty_controllers());
        assert_refuse(&c, &ALL);
        c.restore_controllers(&real);
        start_all(&c);
        assert_eq!(c.values("t", 0), ["a"]);
    }
}

fn assert_loss_is_refused(since_backup: fn(&Cluster)) {
    for removed in REMOVALS {
        for bytes in ["20971520", "300"] {
            println!("without {removed:?}, and a snapshot every {bytes} bytes");
            let c = cluster(&[("metadata.log.max.record.bytes.between.snapshots", bytes)]);
            let backup = c.back_up_controllers();
            since_backup(&c);
            stop_all(&c, removed);
            c.restore_controllers(&backup);
            assert_refuse(&c, &ALL);
        }
    }
}

/// New producers would pass for retries of old ones.
/// Covers: cluster/F16
#[test]
fn lost_producer_ids_are_refused() {
    assert_loss_is_refused(|c| send(c, "b"));
}

/// The logs are not blamed.
#[test]
fn lost_leader_epochs_are_refused() {
    assert_loss_is_refused(elect_often);
}

#[test]
fn lost_topics_are_refused() {
    assert_loss_is_refused(|c| {
        c.create_topic("u", &[&ALL], &[]);
        assert_eq!(c.produce("u", 0, -1, &["b"]), 0);
    });
}

/// The restored log has reached the brokers' offset in the brokers' epoch, so a Fetch shows no divergence.
#[test]
fn a_log_that_has_grown_again_is_refused() {
    for removed in REMOVALS {
        for is_trimmed in [false, true] {
            let c = cluster(&[]);
            let backup = c.back_up_controllers();
            c.elect_controller(100);
            c.advance_ms(1_000);
            send(&c, "b");
            stop_all(&c, removed);
            c.restore_controllers(&backup);
            c.advance_ms(60_000);
            if is_trimmed {
                c.snapshot_metadata();
            }
            assert_refuse(&c, &ALL);
        }
    }
}

/// The restored epoch is above, at or below the brokers'. One broker is cut off meanwhile, and one is frozen.
#[test]
fn running_brokers_stop() {
    for elections in 0..3 {
        let c = cluster(&[]);
        let backup = c.back_up_controllers();
        (0..elections).for_each(|_| c.elect_controller(100));
        c.set_config(2, "t", "retention.ms", "-1");
        c.advance_ms(1_000);
        c.cut(2, QUORUM);
        c.pause(3);
        c.advance_ms(600);
        c.stop_controllers();
        c.advance_ms(1_000);
        c.restore_controllers(&backup);
        c.advance_ms(30_000);
        c.heal();
        c.resume(3);
        c.advance_ms(30_000);
        ALL.into_iter().for_each(|id| assert_has_refused(&c, id));
        assert_refuse(&c, &ALL);
    }
}

/// Clients may invent producer ids, topics are deleted, and a leader's last records may never be committed.
#[test]
fn a_healthy_quorum_is_accepted() {
    for removed in REMOVALS {
        for is_trimmed in [false, true] {
            let c = cluster(&[]);
            c.create_topic("gone", &[&ALL], &[]);
            assert_eq!(c.produce("gone", 0, -1, &["x"]), 0);
            send_as(&c, if removed.len() < 2 { 4_242 } else { 1 << 40 }, "b");
            c.leave_uncommitted();
            stop_all(&c, removed);
            c.restore_controllers(&c.back_up_controllers());
            c.delete_topic("gone");
            if is_trimmed {
                c.snapshot_metadata();
            }
            start_all(&c);
            assert_eq!(c.values("t", 0), ["a", "b"]);
        }
    }
}

/// The broker reaches only controllers that have missed an election, and still name the old leader.
#[test]
fn a_lagging_controller_is_no_lost_quorum() {
    let c = cluster(&[]);
    c.elect_controller(101);
    c.advance_ms(1_000);
    [100, 101].into_iter().for_each(|id| c.cut(1, id));
    c.rewrite::<FetchRequest>(|seen, response| {
        if (seen.from, seen.to) == (1, 102) {
            let leader = &mut response.responses[0].partitions[0].current_leader;
            (leader.leader_id, leader.leader_epoch) = (100, 1);
        }
    });
    c.advance_ms(60_000);
    c.heal();
    c.run_until(|| c.isr("t", 0) == ALL);
}

/// The request reaches restored controllers before the broker's next Fetch does.
#[test]
fn a_block_that_another_broker_has_had_is_not_used() {
    let c = cluster(&[]);
    send(&c, "b");
    c.settle();
    c.rewrite::<AllocateProducerIdsRequest>(|_, response| response.producer_id_start = 0);
    let request = InitProducerIdRequest { transactional_id: None, ..requests::init("", 1_000) };
    assert_eq!(c.client(2).call(4, &request).producer_id, -1);
}

/// The leader that the brokers remember is now a follower, and names the leader of a past epoch. A random search could miss that
/// one for long.
#[test]
fn a_broker_goes_straight_to_the_leader_of_a_past_epoch() {
    let ([_, new, old], c) = (fencepost_kit::CONTROLLERS, cluster(&[]));
    (0..4).for_each(|_| c.elect_controller(old));
    c.advance_ms(2_000);
    c.stop_controllers();
    c.restore_controllers(&c.empty_controllers());
    c.elect_controller(new);
    c.advance_ms(1_000);
    c.clear_seen();
    c.run_until(|| !c.is_running(1));
    let fetches = c.seen::<fencepost_protocol::messages::FetchRequest>();
    let asked: Vec<_> = fetches.iter().filter(|it| it.from == 1 && it.to > 3).map(|it| it.to).collect();
    assert!(asked.len() > 10 && asked.windows(2).all(|pair| pair.contains(&new)), "{asked:?}");
}
