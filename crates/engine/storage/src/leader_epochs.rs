//! Which leader epoch began at which offset: Kafka's `leader-epoch-checkpoint`.

use fencepost_types::{LeaderEpoch, Offset};

/// The leader epoch cache. Epochs strictly increase and start offsets never decrease.
///
/// Source: KIP-101, Kafka LeaderEpochFileCache.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(crate) struct LeaderEpochs {
    entries: Vec<(LeaderEpoch, Offset)>,
    /// The file's epoch at the end of an empty log, if recovery has left no entry. It may be outdated, so it must not rank this log
    /// against others. It only lets a leader report a divergence.
    unconfirmed: Option<(LeaderEpoch, Offset)>,
}

impl LeaderEpochs {
    /// Builds the cache from the checkpoint file's entries.
    pub(crate) fn new(entries: Vec<(LeaderEpoch, Offset)>) -> Self {
        Self { entries, unconfirmed: None }
    }

    pub(crate) fn entries(&self) -> &[(LeaderEpoch, Offset)] {
        &self.entries
    }

    /// The newest epoch.
    pub(crate) fn latest(&self) -> Option<LeaderEpoch> {
        self.entries.last().map(|(epoch, _)| *epoch)
    }

    /// Notes the epoch that `listed` has at the log's `end`, if no entry is left.
    pub(crate) fn note_unconfirmed(&mut self, listed: &Self, end: Offset) {
        let is_needed = self.entries.is_empty() && end > Offset(0);
        self.unconfirmed = listed.epoch_for(end).filter(|_| is_needed).map(|epoch| (epoch, end));
    }

    /// That epoch, while the log still ends there.
    pub(crate) fn unconfirmed_at(&self, end: Offset) -> Option<LeaderEpoch> {
        self.unconfirmed.filter(|(_, at)| *at == end).map(|(epoch, _)| epoch)
    }

    /// Records that `epoch` begins at `start`, if it is the newest. Removes entries at or after `start`, which have no
    /// records. Returns whether anything changed.
    pub(crate) fn assign(&mut self, epoch: LeaderEpoch, start: Offset) -> bool {
        if epoch.0 < 0 || self.latest().is_some_and(|latest| epoch <= latest) {
            return false;
        }
        self.entries.retain(|(_, known)| *known < start);
        self.entries.push((epoch, start));
        true
    }

    /// Prepends the entries of `earlier` that begin below `end` and before the first present entry. Returns
    /// whether anything changed.
    pub(crate) fn prepend(&mut self, earlier: &[(LeaderEpoch, Offset)], end: Offset) -> bool {
        let fits = |(epoch, start): &&(LeaderEpoch, Offset)| {
            *start < end && self.entries.first().is_none_or(|first| *epoch <= first.0 && *start < first.1)
        };
        let mut all = Self::default();
        for &(epoch, start) in earlier.iter().filter(fits).chain(&self.entries) {
            all.assign(epoch, start);
        }
        std::mem::replace(self, all).entries != self.entries
    }

    /// Removes entries that start at or after `end`. Returns whether anything changed.
    pub(crate) fn truncate_from_end(&mut self, end: Offset) -> bool {
        let before = self.entries.len();
        self.unconfirmed.take_if(|(_, at)| *at >= end);
        self.entries.retain(|(_, start)| *start < end);
        before != self.entries.len()
    }

    /// Moves the entry that covers `log_start` up to it and removes earlier ones. Returns whether anything changed.
    pub(crate) fn truncate_from_start(&mut self, log_start: Offset) -> bool {
        let Some(covering) = self.entries.iter().rposition(|(_, start)| *start <= log_start) else {
            return false;
        };
        if covering == 0 && self.entries[0].1 == log_start {
            return false;
        }
        self.entries.drain(..covering);
        self.entries[0].1 = log_start;
        true
    }

    /// The OffsetForLeaderEpoch result: the largest known epoch not above `epoch`, and the start offset of the next one
    /// (the log end for the newest). `None` if undefined.
    ///
    /// Source: Kafka LeaderEpochFileCache.endOffsetFor.
    pub(crate) fn end_offset_for(
        &self,
        epoch: LeaderEpoch,
        log_end: Offset,
    ) -> Option<(LeaderEpoch, Offset)> {
        let latest = self.latest()?;
        if epoch == LeaderEpoch::NONE || epoch > latest {
            return None;
        }
        if epoch == latest {
            return Some((epoch, log_end));
        }
        let next = self.entries.partition_point(|(known, _)| *known <= epoch);
        let floor = next.checked_sub(1).map_or(epoch, |at| self.entries[at].0);
        Some((floor, self.entries[next].1))
    }

    /// The epoch under which the record at `offset` was written.
    pub(crate) fn epoch_for(&self, offset: Offset) -> Option<LeaderEpoch> {
        let after = self.entries.partition_point(|(_, start)| *start <= offset);
        after.checked_sub(1).map(|at| self.entries[at].0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn epochs(entries: &[(i32, i64)]) -> LeaderEpochs {
        LeaderEpochs::new(
            entries.iter().map(|(epoch, start)| (LeaderEpoch(*epoch), Offset(*start))).collect(),
        )
    }

    /// Only newer epochs are recorded, and an epoch without data is replaced by the next (storage-formats §7.6).
    #[test]
    fn assigning() {
        let mut cache = epochs(&[]);
        assert!(cache.assign(LeaderEpoch(0), Offset(0)));
        assert!(!cache.assign(LeaderEpoch(0), Offset(5)));
        assert!(!cache.assign(LeaderEpoch(-1), Offset(5)));
        assert!(cache.assign(LeaderEpoch(2), Offset(24)));
        assert_eq!(cache, epochs(&[(0, 0), (2, 24)]));
        assert!(cache.assign(LeaderEpoch(4), Offset(24)));
        assert_eq!(cache, epochs(&[(0, 0), (4, 24)]));
    }

    /// Truncation at both ends (storage-formats §7.6).
    #[test]
    fn truncating() {
        let mut cache = epochs(&[(0, 0), (2, 24), (5, 30)]);
        assert!(cache.truncate_from_end(Offset(30)));
        assert!(!cache.truncate_from_end(Offset(30)));
        assert_eq!(cache, epochs(&[(0, 0), (2, 24)]));
        assert!(cache.truncate_from_start(Offset(26)));
        assert!(!cache.truncate_from_start(Offset(26)));
        assert!(!cache.truncate_from_start(Offset(20)));
        assert_eq!(cache, epochs(&[(2, 26)]));
    }

    /// The four cases of OffsetForLeaderEpoch (storage-formats §7.6).
    #[test]
    fn end_offsets() {
        let cache = epochs(&[(2, 10), (4, 20), (7, 30)]);
        let end = |epoch| cache.end_offset_for(LeaderEpoch(epoch), Offset(42)).map(|(e, o)| (e.0, o.0));
        assert_eq!(end(7), Some((7, 42)));
        assert_eq!(end(8), None);
        assert_eq!(end(-1), None);
        assert_eq!(end(4), Some((4, 30)));
        assert_eq!(end(6), Some((4, 30)));
        assert_eq!(end(1), Some((1, 10)));
        assert_eq!(epochs(&[]).end_offset_for(LeaderEpoch(0), Offset(1)), None);
        assert_eq!(cache.epoch_for(Offset(19)), Some(LeaderEpoch(2)));
        assert_eq!(cache.epoch_for(Offset(9)), None);
    }
}
