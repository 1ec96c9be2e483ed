//! A backup that is far from its source.

use std::future::poll_fn;
use std::pin::pin;
use std::time::Duration;

use fencepost_backup::Options;
use fencepost_config::OFFSETS_TOPIC;
use fencepost_kit::{Cluster, Verdict};
use fencepost_protocol::messages::ListOffsetsRequest;

use super::{Case, PLAIN};
use crate::actors::join_all;
use crate::backup::poll_once;
use crate::cast::producer::{Dialect, ENDLESS_MS};
use crate::cast::teller::{Habits, TRANSFERS_MAX, teller};
use crate::cluster::BROKERS;

const DISTANCES_MS: [u64; 2] = [30, 100];

impl Case {
    /// Takes two points, each at the first attempt, beside transactions that never pause for as long as a cut from afar.
    fn take_under_load(&self, distance_ms: u64) {
        self.transfer(PLAIN, Dialect::V2);
        self.gate.distance_ms.set(distance_ms);
        let tellers = [Dialect::V1, Dialect::V2].map(|dialect| {
            let usual = Habits::new("teller", self.number(), PLAIN, dialect, TRANSFERS_MAX - 1, ENDLESS_MS);
            teller(&self.stage, Habits { is_steady: true, pause_ms_max: 8, ..usual }).expect("nothing is cut")
        });
        let mut load = pin!(join_all(tellers.into_iter()));
        let mut process = self.process.borrow_mut();
        for _ in 0..2 {
            let mut taking = pin!(process.take(0, 0));
            let taken = self.run(poll_fn(|context| {
                assert!(poll_once(&mut load).is_pending(), "the load has ended too early");
                taking.as_mut().poll(context)
            }));
            taken.unwrap_or_else(|error| panic!("no point from {distance_ms} ms away: {error}"));
        }
        self.site.audit();
    }
}

fn assert_short((count, held): (u64, Duration)) {
    assert!(held <= Duration::from_millis(20 * count), "{count} holds have taken {held:?}");
}

/// Keeps back what broker 1, which conducts first, asks the others about the groups' logs.
fn hold_readings(cluster: &Cluster) {
    cluster.intercept::<ListOffsetsRequest>(|seen| {
        if seen.from == 1 && seen.request.topics[0].name == OFFSETS_TOPIC {
            Verdict::Hold
        } else {
            Verdict::Pass
        }
    });
}

#[test]
fn a_distant_node_under_load_gives_points_with_short_holds() {
    for distance_ms in DISTANCES_MS {
        let case = Case::alone(Options::new(None));
        case.gate.hides_conductors.set(false);
        case.take_under_load(distance_ms);
        assert_short(case.stage.handle.with_world(|world| world.broker().unwrap().backup_holds()));
    }
}

#[test]
fn a_distant_cluster_under_load_gives_points_with_short_holds() {
    for distance_ms in DISTANCES_MS {
        let (case, cluster) = Case::in_cluster();
        case.gate.hides_conductors.set(false);
        case.take_under_load(distance_ms);
        BROKERS.into_iter().for_each(|id| assert_short(cluster.node(id).broker().backup_holds()));
    }
}

#[test]
fn brokers_that_conduct_no_cuts_are_asked_directly() {
    let (case, _) = Case::in_cluster();
    case.gate.hides_conductors.set(true);
    case.take_under_load(10);
}

/// The conductor waits for the groups' logs, while the holds expire and a plain group and transactions go on.
#[test]
fn a_conductor_that_stalls_gives_no_torn_point() {
    for has_transactions in [false, true] {
        let (case, cluster) = Case::in_cluster();
        case.transfer(PLAIN, Dialect::V2);
        case.gate.distance_ms.set(30);
        case.gate.hides_conductors.set(false);
        hold_readings(&cluster);
        let mut process = case.process.borrow_mut();
        let mut taking = pin!(process.take_in_peace());
        while BROKERS.into_iter().all(|id| cluster.node(id).broker().backup_holds().0 == 0) {
            assert!(poll_once(&mut taking).is_pending());
            case.wait(1);
        }
        case.wait(120);
        case.relay();
        if has_transactions {
            (0..3).for_each(|_| case.transfer(PLAIN, Dialect::V2));
        }
        cluster.heal();
        case.run(taking);
        case.site.audit();
    }
}
