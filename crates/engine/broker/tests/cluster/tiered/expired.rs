//! Expired uploads leave the store, whatever happens to their partition before the sweep.

use fencepost_kit::Verdict;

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

    fn move_to(&self, replicas: &[i32]) {
        self.cluster.reassign("t", 0, replicas);
        self.await_isr(replicas);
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

/// The follower returns with its log end at the leader's start, or below it, and the move that has waited for it ends at once.
#[test]
fn they_go_if_the_only_remaining_replica_has_missed_the_expiry() {
    for (missed, uploads) in [(0, 3), (6, 5)] {
        let settings = [&BROKER[..], &[("metadata.log.max.record.bytes.between.snapshots", "1")]].concat();
        let rig = Rig::unswept(Cluster::with(3, &settings), &[1, 2]);
        [2, 1].into_iter().for_each(|id| rig.cluster.move_leader("t", 0, id));
        rig.pass(2);
        rig.kill(2);
        rig.write(missed, "b");
        rig.pass(2);
        rig.delete_records(10 + missed as i64);
        rig.cluster.reassign("t", 0, &[2]);
        rig.cluster.start(2);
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
