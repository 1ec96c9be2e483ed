//! Snapshots of one broker's disks, to which they later go back. The broker cannot tell: the files keep their identity.

use fencepost_kit::{Cluster, Rng, TestDisk};

use super::BROKERS;

/// The snapshots of a run. They are all of one broker, so that each acknowledged record keeps a copy.
pub(super) struct Snapshots {
    pub(super) broker_id: i32,
    /// Each has all of its log directories.
    taken: Vec<Vec<TestDisk>>,
}

impl Snapshots {
    pub(super) fn new(rng: &mut Rng) -> Self {
        Self { broker_id: rng.pick(&BROKERS), taken: Vec::new() }
    }

    pub(super) fn take(&mut self, cluster: &Cluster) {
        self.taken.push(cluster.disks(self.broker_id).iter().map(TestDisk::copy).collect());
    }

    /// Takes the disks of the stopped broker back to a random snapshot, and returns its number.
    pub(super) fn go_back(&self, cluster: &Cluster, rng: &mut Rng) -> usize {
        let number = rng.up_to(self.taken.len() - 1);
        for (disk, earlier) in cluster.disks(self.broker_id).iter().zip(&self.taken[number]) {
            disk.restore(earlier);
        }
        number
    }
}
