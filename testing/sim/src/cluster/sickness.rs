//! Faults that leave a broker alive: links that work one way or refuse, a lost controller, a slow disk.

use std::rc::Rc;

use fencepost_kit::{Cluster, QUORUM, Rng};

use super::{BROKERS, ClusterWorld, FAULTS_MS};

/// What a sync of a slow disk takes.
const SLOW_SYNC_MS: i64 = 300;
/// The longest sickness among other faults, and the longest time between two.
const SICK_MS_MAX: u64 = 4_000;
const BREAK_MS_MAX: u64 = 1_000;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Sickness {
    /// The connections of the other brokers to it fail.
    Inbound,
    /// Its own to them do.
    Outbound,
    /// Both, as when its proxy has died.
    BothWays,
    /// Its connections to one other broker fail, and perhaps those in the other direction.
    OneLink,
    NoController,
    /// Only clients reach it.
    Isolated,
    SlowDisk,
}

impl Sickness {
    pub(crate) const ALL: [Self; 7] = [
        Self::Inbound,
        Self::Outbound,
        Self::BothWays,
        Self::OneLink,
        Self::NoController,
        Self::Isolated,
        Self::SlowDisk,
    ];

    /// Makes broker `id` sick. Connections that fail either lose their packets or are refused.
    pub(crate) fn inject(self, world: &ClusterWorld, id: i32, rng: &mut Rng) {
        let (cluster, refuses, mut others) = (&*world.cluster, rng.one_in(2), [id % 3 + 1, (id + 1) % 3 + 1]);
        others.rotate_left(rng.up_to(1));
        let (inbound, outbound) = (others.map(|other| (other, id)), others.map(|other| (id, other)));
        let mut links = Vec::new();
        match self {
            Self::Inbound => links.extend(inbound),
            Self::Outbound => links.extend(outbound),
            Self::BothWays => links.extend(inbound.into_iter().chain(outbound)),
            Self::OneLink => links.extend([outbound[0], inbound[0]].into_iter().take(rng.pick(&[1, 2]))),
            Self::NoController => cluster.cut(id, QUORUM),
            Self::Isolated => cluster.isolate(id),
            Self::SlowDisk => cluster.delay_syncs(id, SLOW_SYNC_MS),
        }
        world.note(&format!("fault: broker {id} is sick: {self:?}, links {links:?}, refusing: {refuses}"));
        world.trace.borrow().notebook().mark(&format!("sickness: {self:?}"));
        let fail = if refuses { Cluster::refuse } else { Cluster::block };
        links.into_iter().for_each(|(from, to)| fail(cluster, from, to));
    }

    /// Ends every sickness of broker `id`, and repairs all links.
    pub(crate) fn cure(world: &ClusterWorld, id: i32) {
        world.note(&format!("fault: broker {id} is well"));
        world.cluster.heal();
        world.cluster.delay_syncs(id, 0);
    }
}

/// Makes one broker after the other sick. The last sickness ends before the other faults do.
pub(crate) async fn sicken_brokers(world: Rc<ClusterWorld>, mut rng: Rng) {
    let last_ms = world.cluster.elapsed_ms() + FAULTS_MS - (BREAK_MS_MAX + SICK_MS_MAX) as i64;
    while world.cluster.elapsed_ms() < last_ms {
        world.sleep(rng.below(BREAK_MS_MAX)).await;
        let id = rng.pick(&BROKERS);
        rng.pick(&Sickness::ALL).inject(&world, id, &mut rng);
        world.sleep(rng.below(SICK_MS_MAX)).await;
        Sickness::cure(&world, id);
    }
}
