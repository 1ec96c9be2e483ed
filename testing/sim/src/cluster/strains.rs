//! Faults under which no process, disk or link to a controller fails. Apache Kafka moves no leader under any of them.

use std::rc::Rc;

use fencepost_kit::{Cluster, QUORUM, Rng, Verdict};
use fencepost_protocol::messages::BrokerHeartbeatRequest;

use super::{BROKERS, ClusterWorld, FAULTS_MS};

/// The marks of a broker that asks the controller to fence itself, and another.
pub(crate) const HANDOVER: &str = "broker: hands over";
pub(crate) const PEER_FENCE: &str = "broker: fences a peer";
/// The longest strain outlasts the lag time and every diagnosis.
const STRAIN_MS: (u64, u64) = (300, 5_000);
const BREAK_MS_MAX: u64 = 1_000;

#[derive(Clone, Copy, Debug)]
enum Strain {
    Bandwidth,
    Delay,
    Cut,
    OneWay,
    Refusal,
    SlowDisk,
}

/// Each with its name on the command line.
const STRAINS: [(Strain, &str); 6] = [
    (Strain::Bandwidth, "limited-bandwidth"),
    (Strain::Delay, "slow-link"),
    (Strain::Cut, "cut-link"),
    (Strain::OneWay, "one-way-link"),
    (Strain::Refusal, "refusing-link"),
    (Strain::SlowDisk, "slow-disk"),
];

/// Strains the cluster for a while, in up to four ways that may overlap, and then repairs everything.
pub(crate) async fn strain(world: Rc<ClusterWorld>, mut rng: Rng) {
    let cluster = &world.cluster;
    let notebook = world.trace.borrow().notebook();
    let kinds: Vec<_> = (0..rng.range(1, 5)).map(|_| rng.pick(&STRAINS)).collect();
    let news_delay_ms = rng.pick(&[0, 0, 40]);
    let end_ms = cluster.elapsed_ms() + FAULTS_MS;
    let mut steps = 0..notebook.cut.steps(u64::MAX);
    while cluster.elapsed_ms() < end_ms && steps.next().is_some() {
        note_fences(&world);
        // A leader that hears late of its successor goes on acknowledging. This delay is far from ending a session.
        BROKERS.into_iter().for_each(|id| cluster.delay(QUORUM, id, news_delay_ms));
        world.sleep(rng.below(BREAK_MS_MAX)).await;
        let overlapping = rng.pick(&[1, 1, 2]);
        for _ in 0..overlapping {
            let (kind, name) = rng.pick(&kinds);
            let own_rng = rng.fork();
            if notebook.cut.keeps(name) {
                notebook.mark(&format!("fault: {name}"));
                world.note(&format!("fault: {name}: {}", kind.inject(cluster, own_rng)));
            }
            world.sleep(rng.range(STRAIN_MS.0, STRAIN_MS.1) / overlapping).await;
        }
        world.note("fault: all healed");
        cluster.heal();
        BROKERS.into_iter().for_each(|id| cluster.delay_syncs(id, 0));
    }
    note_fences(&world);
    world.note("peace");
    world.is_at_peace.set(true);
}

impl Strain {
    /// Returns what it has done.
    fn inject(self, cluster: &Cluster, mut rng: Rng) -> String {
        let id = rng.pick(&BROKERS);
        let links = draw_links(id, &mut rng);
        let on_links = |change: &dyn Fn(i32, i32)| {
            links.iter().for_each(|(from, to)| change(*from, *to));
            format!("{links:?}")
        };
        match self {
            Self::Bandwidth => {
                let rate = rng.pick(&[2_000, 4_000, 16_000]);
                // The records travel in the responses.
                let limited = on_links(&|from, to| cluster.limit_bandwidth(to, from, rate));
                format!("{rate} bytes/s for the responses on {limited}")
            }
            Self::Delay => {
                let delay_ms = rng.pick(&[80, 400, 1_200]);
                format!("{delay_ms} ms on {}", on_links(&|from, to| cluster.delay(from, to, delay_ms)))
            }
            Self::Cut => on_links(&|from, to| cluster.cut(from, to)),
            Self::OneWay => on_links(&|from, to| cluster.block(from, to)),
            Self::Refusal => on_links(&|from, to| cluster.refuse(from, to)),
            Self::SlowDisk => {
                let delay_ms = rng.pick(&[100, 300]);
                cluster.delay_syncs(id, delay_ms);
                format!("{delay_ms} ms on broker {id}")
            }
        }
    }
}

/// The links to broker `id`, those from it, both, one of them, or all of the cluster.
fn draw_links(id: i32, rng: &mut Rng) -> Vec<(i32, i32)> {
    let shape = rng.below(6);
    let other = rng.pick(&[id % 3 + 1, (id + 1) % 3 + 1]);
    let is_drawn = |from, to| match shape {
        0 | 1 => to == id,
        2 => from == id,
        3 => from == id || to == id,
        4 => from == id && to == other,
        _ => true,
    };
    let all = BROKERS.into_iter().flat_map(|from| BROKERS.map(|to| (from, to)));
    all.filter(|(from, to)| from != to && is_drawn(*from, *to)).collect()
}

/// Marks each request for a fence and puts it into the story, until the next repair.
fn note_fences(world: &Rc<ClusterWorld>) {
    // The cluster owns the closure, so a strong reference would leak the world.
    let weak = Rc::downgrade(world);
    world.cluster.intercept::<BrokerHeartbeatRequest>(move |seen| {
        if let Some(world) = weak.upgrade().filter(|_| seen.request.want_fence) {
            let fenced = seen.request.broker_id;
            world.note(&format!("fault: broker {} asks for the fence of broker {fenced}", seen.from));
            world.trace.borrow().notebook().mark(if fenced == seen.from { HANDOVER } else { PEER_FENCE });
        }
        Verdict::Pass
    });
}
