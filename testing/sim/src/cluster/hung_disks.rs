//! Disks whose syncs hang, and the reports of the edge that notices it.

use std::rc::Rc;

use fencepost_kit::Rng;

use super::{BROKERS, ClusterWorld, FAULTS_MS};

/// The longest that a hang goes unnoticed, and that it lasts afterwards.
const UNNOTICED_MS_MAX: u64 = 300;
const NOTICED_MS_MAX: u64 = 1_500;
/// The longest time between two hangs.
const BREAK_MS_MAX: u64 = 1_500;

/// Hangs the disk of one broker after the other. The last hang ends before the other faults do.
pub(crate) async fn hang_disks(world: Rc<ClusterWorld>, mut rng: Rng) {
    let cluster = &world.cluster;
    let last_ms =
        cluster.elapsed_ms() + FAULTS_MS - (BREAK_MS_MAX + UNNOTICED_MS_MAX + NOTICED_MS_MAX) as i64;
    let report = |id, paths: &[&str]| {
        world.note(&format!("fault: broker {id} finds that {paths:?} hang"));
        if cluster.is_running(id) {
            let node = cluster.node(id);
            node.broker().report_hung_directories(node.now(), paths);
        }
    };
    while cluster.elapsed_ms() < last_ms {
        world.sleep(rng.below(BREAK_MS_MAX)).await;
        let id = rng.pick(&BROKERS);
        cluster.hold_syncs(id, true);
        world.sleep(rng.below(UNNOTICED_MS_MAX)).await;
        report(id, &["/a"]);
        world.sleep(rng.pick(&[1, 100, NOTICED_MS_MAX])).await;
        cluster.hold_syncs(id, false);
        report(id, &[]);
    }
}
