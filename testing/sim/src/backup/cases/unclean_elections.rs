//! Brokers 1 and 2 agree on a layout without broker 3, which is out of sync.

use std::rc::Rc;

use fencepost_kit::{Cluster, QUORUM, Verdict};
use fencepost_protocol::messages::FetchRequest;

use super::{Case, ELECTION_MS, PLAIN};
use crate::cluster::{BROKERS, Promise};

/// Only [`Promise::Convergence`] allows unclean elections.
fn without_third_broker(promise: Promise) -> (Case, Rc<Cluster>) {
    let (case, cluster) = Case::in_cluster_with(promise);
    cluster.begin_stop(3);
    case.wait(ELECTION_MS);
    case.append(PLAIN);
    case.take();
    (case, cluster)
}

/// The other two learn nothing of it.
fn elect_third_broker(case: &Case, cluster: &Cluster) {
    for id in [1, 2] {
        cluster.cut(id, QUORUM);
        cluster.cut(id, 3);
    }
    cluster.start(3);
    case.wait(ELECTION_MS);
    assert_eq!(cluster.leader(PLAIN, 0), 3);
}

fn refusal(case: &Case) -> String {
    let taken = case.run(case.process.borrow_mut().take(0, 0));
    case.site.audit();
    taken.unwrap_err().to_string()
}

#[test]
fn brokers_that_are_cut_off_give_no_point() {
    let (case, cluster) = without_third_broker(Promise::Convergence);
    elect_third_broker(&case, &cluster);
    let why = refusal(&case);
    assert!(why.contains("in an unclean election, and broker 1 may be cut off"), "{why}");
    cluster.heal();
    case.take();
}

/// Their other requests reach the controllers again.
#[test]
fn brokers_with_old_metadata_give_no_point() {
    let (case, cluster) = without_third_broker(Promise::Convergence);
    elect_third_broker(&case, &cluster);
    cluster.heal();
    cluster.cut(1, 3);
    cluster.cut(2, 3);
    cluster.intercept::<FetchRequest>(|seen| {
        if seen.from != 3 && !BROKERS.contains(&seen.to) { Verdict::Hold } else { Verdict::Pass }
    });
    let why = refusal(&case);
    assert!(why.ends_with("its metadata is behind theirs"), "{why}");
    cluster.heal();
    case.take();
}

#[test]
fn without_unclean_elections_a_point_needs_no_controller() {
    let (case, cluster) = without_third_broker(Promise::OnePowerCut);
    cluster.stop_controllers();
    case.wait(ELECTION_MS);
    case.take();
}
