//! Faults that stop a broker, or its background work, for longer than its session.

use std::rc::Rc;

use fencepost_kit::Rng;

use super::{ClusterWorld, FAULTS_MS};

/// The range of a pause. A session lasts 600 or 1,200 ms.
const PAUSE_MS: (u64, u64) = (700, 3_500);
/// The longest time between two pauses.
const BREAK_MS_MAX: u64 = 2_500;
/// The longest that a piece of background work waits.
const DELAY_MS_MAX: u64 = 3_000;

/// Freezes one leader after the other, as a stalled machine does. Each wakes with its input queued and its clocks advanced,
/// and does not know yet that it was deposed. The last pause ends before the other faults do.
pub(crate) async fn pause_brokers(world: Rc<ClusterWorld>, mut rng: Rng) {
    let cluster = &world.cluster;
    let end_ms = cluster.elapsed_ms() + FAULTS_MS;
    let partitions = world.watch.borrow().partitions();
    loop {
        world.sleep(rng.below(BREAK_MS_MAX)).await;
        let pause_ms = rng.range(PAUSE_MS.0, PAUSE_MS.1);
        if cluster.elapsed_ms() + pause_ms as i64 >= end_ms {
            return;
        }
        let name = &partitions[rng.up_to(partitions.len() - 1)];
        let id = cluster.leader(&name.topic, name.partition.0);
        if id < 0 || !cluster.is_ready(id) {
            continue;
        }
        world.note(&format!("fault: broker {id}, the leader of {name}, pauses for {pause_ms} ms"));
        world.long_paused.set(Some(id));
        cluster.pause(id);
        world.sleep(pause_ms).await;
        world.note(&format!("fault: broker {id} resumes"));
        world.long_paused.set(None);
        cluster.resume(id);
    }
}

/// Delays each piece of a coordinator's load or a log's recovery, some by seconds, for as long as the faults last.
pub(crate) fn delay_loads(world: &Rc<ClusterWorld>, mut rng: Rng) {
    let is_long_one_in = rng.pick(&[2, 6]);
    // The cluster owns the closure, so a strong reference would leak the world.
    let weak = Rc::downgrade(world);
    world.cluster.delay_background_work(move || {
        let Some(world) = weak.upgrade().filter(|world| !world.is_at_peace.get()) else { return 0 };
        let delay_ms_max = if rng.one_in(is_long_one_in) { DELAY_MS_MAX } else { 50 };
        let delay_ms = rng.below(delay_ms_max);
        world.note(&format!("fault: background work waits for {delay_ms} ms"));
        delay_ms as i64
    });
}
