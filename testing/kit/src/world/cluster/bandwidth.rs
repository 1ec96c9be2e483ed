//! Links with limited bandwidth. The frames that are on such a link share it equally, as TCP connections do,
//! so a short response overtakes a long one.

use super::Cluster;

/// A frame on its way.
#[derive(Clone, Copy)]
pub(super) struct Transfer {
    /// The sender and the receiver.
    pub(super) ends: (i32, i32),
    /// When its first byte arrives.
    pub(super) begins_ms: i64,
    /// What has not arrived yet. In this unit, a link carries its bytes per second in each millisecond.
    pub(super) millibytes_left: u64,
}

impl Transfer {
    /// When its last byte arrives, if the frames on the network stay the same.
    pub(super) fn end_ms(self, cluster: &Cluster, all: impl Iterator<Item = Self>) -> i64 {
        let Some(share) = self.bytes_per_s(cluster, all) else { return self.begins_ms };
        self.begins_ms.max(cluster.elapsed_ms()) + self.millibytes_left.div_ceil(share) as i64
    }

    /// How much of it a limited link has carried in the last `span_ms`.
    pub(super) fn carried_millibytes(self, cluster: &Cluster, all: &[Self], span_ms: i64) -> u64 {
        let flowing_ms = (cluster.elapsed_ms() - self.begins_ms).clamp(0, span_ms);
        let share = self.bytes_per_s(cluster, all.iter().copied()).unwrap_or(0);
        share.saturating_mul(flowing_ms as u64).min(self.millibytes_left)
    }

    /// Its share of its link; `None` if that has no limit.
    fn bytes_per_s(self, cluster: &Cluster, all: impl Iterator<Item = Self>) -> Option<u64> {
        let limit = cluster.script.borrow().link(self.ends.0, self.ends.1).bytes_per_s?;
        let sharers = all.filter(|other| other.ends == self.ends && other.millibytes_left > 0).count();
        Some((limit / sharers.max(1) as u64).max(1))
    }
}
