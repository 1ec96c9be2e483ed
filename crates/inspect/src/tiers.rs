//! Where the offsets of tiered partitions lie, by the special timestamps of ListOffsets. Source: KIP-405, KIP-1005, KIP-1023.

use std::collections::BTreeMap;

use fencepost_client::ClientError;
use fencepost_client::requests::Isolation;
use fencepost_types::TopicPartition;

use crate::inspector::Inspector;

/// An offset that only a tiered partition has apart from its ends.
#[doc(hidden)]
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum TierBound {
    /// The first offset on the leader's disk.
    LocalStart,
    /// The last offset in the remote store.
    LastUploaded,
    /// The first offset that has yet to be uploaded.
    FirstPending,
}

impl Inspector {
    /// That offset of each partition; `None` if it has none.
    #[doc(hidden)]
    pub async fn tier_offsets(
        &self,
        partitions: &[TopicPartition],
        bound: TierBound,
    ) -> BTreeMap<TopicPartition, Result<Option<i64>, ClientError>> {
        let (timestamp, version_min) = match bound {
            TierBound::LocalStart => (-4, 8),
            TierBound::LastUploaded => (-5, 9),
            TierBound::FirstPending => (-6, 11),
        };
        let cluster = self.cluster.at_versions(version_min..=i16::MAX);
        let listed = cluster.list_offsets(partitions, timestamp, Isolation::ReadUncommitted).await;
        listed
            .into_iter()
            .map(|(partition, offset)| (partition, offset.map(|it| Some(it.0).filter(|it| *it >= 0))))
            .collect()
    }
}
