//! Which elections may have lost committed records. A snapshot keeps none of this, so all before one are in doubt.

use core::hash::{Hash, Hasher};

use fencepost_types::{LeaderEpoch, PartitionIndex, SharedMap, Uuid};

use super::Image;

/// For each partition the last leader epoch that began with an unclean election, or with one that this image has not seen.
#[derive(Clone, Debug, Default)]
pub(super) struct DoubtfulElections(SharedMap<(Uuid, PartitionIndex), LeaderEpoch>);

/// Images are equal whichever way they came about.
impl PartialEq for DoubtfulElections {
    fn eq(&self, _: &Self) -> bool {
        true
    }
}

impl Eq for DoubtfulElections {}

impl Hash for DoubtfulElections {
    fn hash<H: Hasher>(&self, _: &mut H) {}
}

impl DoubtfulElections {
    /// A partition's first epoch has no earlier records to lose.
    pub(super) fn note(&mut self, topic_id: Uuid, index: PartitionIndex, epoch: LeaderEpoch) {
        if epoch > LeaderEpoch(0) {
            self.0.insert((topic_id, index), epoch);
        }
    }

    pub(super) fn forget(&mut self, topic_id: Uuid, index: PartitionIndex) {
        self.0.remove(&(topic_id, index));
    }
}

impl Image {
    /// Whether the records behind this image show that each leader after `epoch` was elected with all that was committed.
    #[doc(hidden)]
    pub fn has_only_clean_elections_after(
        &self,
        topic_id: Uuid,
        index: PartitionIndex,
        epoch: LeaderEpoch,
    ) -> bool {
        self.doubtful_elections.0.get(&(topic_id, index)).is_none_or(|doubtful| *doubtful <= epoch)
    }
}
