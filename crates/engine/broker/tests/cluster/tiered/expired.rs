//! Expired uploads leave the store, whatever happens to their partition before the sweep.

use fencepost_kit::Verdict;
use fencepost_types::Offset;

use super::*;

impl Rig {
    /// Three uploads, and no sweep succeeds until [`Self::assert_swept`].
    fn unswept(cluster: Rc<Cluster>, replicas: &[i32]) -> Self {
        let rig = Self::on(cluster, replicas);
        rig.write(10, "a");
        rig.pass(2);
        rig.cluster.store().fail(|call, _| (call == StoreCall::Delete).then_some(StoreFault::Error));
        rig
    }

    /// Broker 2 takes over at offset 4, and its own uploads expire too.
    fn assert_swept_by_next_leader(&self) {
        self.cluster.move_leader("t", 0, 2);
        self.pass(1);
        self.write(6, "b");
        self.pass(10);
        self.delete_records(10);
        self.assert_swept(2, &[]);
    }

    fn move_to(&self, replicas: &[i32]) {
        self.cluster.reassign("t", 0, replicas);
        self.await_isr(replicas);
    }

    /// `others` decides the fate of all other questions.
    fn hold_answers_about_the_last_expired(&self, others: fn() -> Verdict<ListTransactionsResponse>) {
        self.cluster.intercept::<ListTransactionsRequest>(move |it| {
            let mut questions = it.request.event_filter.iter().flat_map(|filter| &filter.names);
            if questions.any(|text| text.ends_with(&i64::MAX.to_string())) {
                Verdict::HoldResponse
            } else {
                others()
            }
        });
    }

    fn strays(&self) -> usize {
        self.cluster.node(self.leader()).broker().tiered_report().unwrap().strays.len()
    }

    #[track_caller]
    fn assert_swept(&self, waiting: usize, left: &[(i64, i64)]) {
        assert_eq!(self.uploads().len(), waiting);
        self.cluster.store().repair();
        self.pass(15);
        assert_eq!((&self.uploads()[..], self.strays()), (left, 0));
    }
}

/// Each move ends as soon as the new replica has fetched, long before its first task interval.
#[test]
fn they_go_after_moves_to_brokers_that_never_listed_one() {
    let rig = Rig::unswept(Cluster::with(3, &BROKER), &[1]);
    rig.delete_records(10);
    rig.move_to(&[2]);
    rig.move_to(&[3]);
    rig.cluster.power_cut(3, 0);
    rig.cluster.start(3);
    rig.pass(15);
    rig.assert_swept(3, &[]);
}

#[test]
fn they_go_with_a_topic_that_is_deleted_after_a_move() {
    let rig = Rig::unswept(Cluster::with(3, &BROKER), &[1]);
    rig.delete_records(10);
    rig.move_to(&[3]);
    rig.cluster.delete_topic("t");
    rig.pass(1);
    assert_eq!(rig.uploads().len(), 3);
    rig.cluster.store().repair();
    rig.pass(5);
    assert_eq!(rig.uploads(), []);
}

/// The follower returns with its log end at the leader's start, or below it, and the move that has waited for it ends with its next
/// Fetch. Its question is slower than that Fetch would be.
#[test]
fn they_go_if_the_only_remaining_replica_has_missed_the_expiry() {
    for (missed, uploads) in [(0, 3), (6, 5)] {
        let settings = [&BROKER[..], &[("metadata.log.max.record.bytes.between.snapshots", "1")]].concat();
        let rig = Rig::unswept(Cluster::with(3, &settings), &[1, 2]);
        [2, 1].into_iter().for_each(|id| rig.cluster.move_leader("t", 0, id));
        rig.pass(2);
        // After a kill its high watermark would be behind, and it would start over in both cases.
        rig.cluster.stop(2);
        rig.await_isr(&[1]);
        rig.write(missed, "b");
        rig.pass(2);
        rig.delete_records(10 + missed as i64);
        rig.cluster.reassign("t", 0, &[2]);
        rig.cluster.intercept::<ListTransactionsRequest>(|_| Verdict::Hold);
        rig.cluster.start(2);
        rig.cluster.run_until(|| rig.offsets(2)[0] == 10 + missed as i64);
        rig.pass(1);
        rig.cluster.heal();
        rig.await_isr(&[2]);
        rig.assert_swept(uploads, &[]);
    }
}

/// Its first question gets no answer.
#[test]
fn a_follower_asks_again_for_the_last_of_them() {
    let rig = Rig::unswept(Cluster::with(3, &BROKER), &[1]);
    rig.delete_records(10);
    rig.cluster.intercept::<ListTransactionsRequest>(|_| Verdict::Lose);
    rig.move_to(&[1, 2]);
    rig.cluster.heal();
    rig.pass(45);
    rig.move_to(&[2]);
    rig.assert_swept(3, &[]);
}

/// The upload, its expiry and the election all fall between two turns of the follower.
#[test]
fn they_go_if_the_follower_leads_before_it_has_heard_of_them() {
    let settings = [&BROKER[..], &[("remote.log.manager.task.interval.ms", "5000")]].concat();
    let rig = Rig::on(Cluster::with(3, &settings), &[1, 2]);
    rig.write(4, "a");
    rig.cluster.run_until(|| rig.offsets(1)[1] == 3);
    assert_eq!(rig.offsets(2), [0, 0, 4]);
    rig.cluster.store().fail(|call, _| (call == StoreCall::Delete).then_some(StoreFault::Error));
    rig.delete_records(4);
    rig.assert_swept_by_next_leader();
}

/// One unanswered question and one thread stand for thousands of partitions on a slow link.
#[test]
fn a_question_for_the_last_of_them_holds_up_no_other_topic() {
    let settings = [&BROKER[..], &[("remote.log.manager.copier.thread.pool.size", "1")]].concat();
    let rig = Rig::on(Cluster::with(3, &settings), &[1, 2]);
    rig.cluster.create_topic("u", &[&[2]], &TOPIC);
    rig.write(1, "a");
    rig.pass(2);
    rig.cluster.intercept::<ListTransactionsRequest>(|_| Verdict::HoldResponse);
    rig.delete_records(1);
    (0..10).for_each(|_| assert_eq!(rig.cluster.produce("u", 0, -1, &["a"]), 0));
    rig.pass(1);
    assert_eq!(rig.uploads(), [(0, 3), (3, 6), (6, 9)]);
}

#[test]
fn a_new_replica_asks_the_successor_of_a_leader_that_has_died() {
    let rig = Rig::unswept(Cluster::with(3, &BROKER), &[1, 2]);
    rig.delete_records(10);
    rig.pass(1);
    rig.cluster
        .intercept::<ListTransactionsRequest>(|it| if it.to == 1 { Verdict::Lose } else { Verdict::Pass });
    rig.cluster.reassign("t", 0, &[3]);
    rig.pass(1);
    assert_eq!((rig.offsets(3)[0], rig.cluster.isr("t", 0)), (10, vec![1, 2]));
    rig.kill(1);
    rig.await_isr(&[3]);
    rig.assert_swept(3, &[]);
}

#[test]
fn a_new_replica_asks_a_leader_that_was_silent_a_moment_ago() {
    let rig = Rig::unswept(Cluster::with(3, &BROKER), &[1]);
    rig.delete_records(10);
    rig.cluster.intercept::<ListTransactionsRequest>(|_| Verdict::Lose);
    rig.move_to(&[1, 2]);
    rig.cluster.heal();
    rig.move_to(&[1]);
    rig.move_to(&[2]);
    rig.assert_swept(3, &[]);
}

/// The log start passes the fourth upload while its description is written, so no replica ever lists it.
#[test]
fn one_that_has_expired_on_its_way_to_the_store_goes_too() {
    let rig = Rig::unswept(Cluster::with(3, &BROKER), &[1, 2]);
    let leader = rig.cluster.node(1).broker().replica(&TopicPartition::new("t", 0)).unwrap();
    rig.cluster.store().fail(move |call, name| {
        if call == StoreCall::Create && name.ends_with(".description") {
            leader.with(|it| it.log.delete_records(Offset(13)).unwrap()).unwrap();
        }
        (call == StoreCall::Delete).then_some(StoreFault::Error)
    });
    rig.write(3, "b");
    rig.pass(2);
    rig.move_to(&[2]);
    rig.assert_swept(4, &[]);
}

#[test]
fn an_upload_waits_only_a_while_for_the_description_of_the_last_of_them() {
    for (mut failures, left) in [(2, 0), (u32::MAX, 3)] {
        let rig = Rig::unswept(Cluster::with(3, &BROKER), &[1, 2]);
        rig.cluster.move_leader("t", 0, 2);
        rig.delete_records(10);
        // No sweep reads it while broker 1 is away.
        rig.kill(1);
        rig.pass(2);
        rig.cluster.store().fail(move |call, name| {
            let is_failing =
                call == StoreCall::Read && name.contains("/00000000000000000006-") && failures > 0;
            failures -= u32::from(is_failing);
            is_failing.then_some(StoreFault::Error)
        });
        rig.write(4, "b");
        rig.pass(3);
        assert_eq!(rig.uploads()[3..], [(10, 13)]);
        rig.delete_records(14);
        rig.cluster.store().repair();
        rig.cluster.start(1);
        rig.pass(15);
        assert_eq!(rig.uploads().len(), left);
    }
}

/// The log has dropped the epoch of the first uploads before it makes the next.
#[test]
fn they_go_if_uploads_of_later_epochs_expire_too() {
    for left in [&[][..], &[(26, 29)]] {
        let rig = Rig::unswept(Cluster::with(3, &BROKER), &[1, 2]);
        for (leader, end) in [(2, 10), (1, 20)] {
            rig.cluster.move_leader("t", 0, leader);
            rig.delete_records(end);
            rig.pass(2);
            rig.write(10, "b");
            rig.pass(2);
        }
        rig.delete_records(if left.is_empty() { 30 } else { 26 });
        rig.assert_swept(9, left);
    }
}

/// The lost upload ends between the last expired one and the log start, so a later description must not reach over it.
#[test]
fn their_epochs_vouch_for_no_lost_upload() {
    let rig = Rig::unswept(Cluster::with(3, &BROKER), &[1, 2]);
    rig.kill(2);
    rig.write(3, "lost");
    rig.pass(2);
    rig.cluster.store().fail(|_, _| Some(StoreFault::Error));
    rig.elect_unclean(2);
    rig.write(5, "b");
    rig.delete_records(15);
    rig.pass(2);
    rig.cluster.store().repair();
    rig.write(7, "c");
    rig.pass(15);
    assert!(rig.uploads().iter().any(|(base, _)| *base >= 15), "{:?}", rig.uploads());
    rig.delete_records(22);
    [1, 3].into_iter().for_each(|id| rig.cluster.start(id));
    rig.move_to(&[3]);
    rig.pass(15);
    assert_eq!((rig.uploads(), rig.strays()), (vec![(9, 12)], 1));
}

/// The leader is too slow for the questions about `t`, as with many partitions on a slow link. Broker 2 must still learn the uploads of `u`.
#[test]
fn unanswered_questions_for_the_last_of_them_hold_up_no_local_retention() {
    let rig = Rig::on(Cluster::with(3, &BROKER), &[1, 2]);
    rig.cluster.create_topic("u", &[&[1, 2]], &TOPIC);
    rig.write(1, "a");
    rig.hold_answers_about_the_last_expired(|| Verdict::Pass);
    rig.delete_records(1);
    let replica = rig.cluster.node(2).broker().replica(&TopicPartition::new("u", 0)).unwrap();
    // The question waits during the first rounds, and has timed out in the later ones.
    for round in 1..5 {
        (0..6).for_each(|_| assert_eq!(rig.cluster.produce("u", 0, -1, &["a"]), 0));
        rig.pass(2);
        assert_eq!(replica.with(|it| it.log.local_log_start_offset()), Ok(Offset(6 * round - 3)));
    }
}

/// The answer to the question after the first DeleteRecords is under way while the second expires the upload, which the follower has
/// never listed.
#[test]
fn they_go_if_they_expire_during_a_question() {
    let settings = [&BROKER[..], &[("remote.log.manager.task.interval.ms", "5000")]].concat();
    let rig = Rig::on(Cluster::with(3, &settings), &[1, 2]);
    rig.hold_answers_about_the_last_expired(|| Verdict::Respond(ListTransactionsResponse::default()));
    rig.write(4, "a");
    rig.cluster.run_until(|| rig.offsets(1)[1] == 3);
    rig.cluster.store().fail(|call, _| (call == StoreCall::Delete).then_some(StoreFault::Error));
    for offset in [1, 4] {
        rig.delete_records(offset);
        rig.pass(1);
    }
    rig.cluster.heal();
    rig.cluster.advance_ms(100);
    rig.assert_swept_by_next_leader();
}
