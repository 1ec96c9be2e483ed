//! The API versions of earlier Apache Kafka releases.

use crate::error::Error;

/// Each release with the highest stable version of every API in which it differs from the row above.
///
/// Source: the message definitions in each release's kafka-clients jar.
const RELEASES: [(&str, &str); 10] = [
    ("4.4", ""),
    (
        "4.3",
        "ApiVersions:4 TxnOffsetCommit:5 DeleteGroups:2 StreamsGroupHeartbeat:0 StreamsGroupDescribe:0 \
         StreamsGroupTopologyDescriptionUpdate:none UnregisterController:none",
    ),
    ("4.2", "DescribeLogDirs:4"),
    (
        "4.1",
        "ListOffsets:10 OffsetCommit:9 OffsetFetch:9 WriteTxnMarkers:1 ShareFetch:1 ShareAcknowledge:1 \
         AddRaftVoter:0 WriteShareGroupState:0 ReadShareGroupStateSummary:0 StreamsGroupHeartbeat:none \
         StreamsGroupDescribe:none DescribeShareGroupOffsets:0",
    ),
    (
        "4.0",
        "Produce:12 Fetch:17 AlterPartitionReassignments:0 ListTransactions:1 ListConfigResources:0 \
         ShareGroupHeartbeat:none ShareGroupDescribe:none ShareFetch:none ShareAcknowledge:none \
         InitializeShareGroupState:none ReadShareGroupState:none WriteShareGroupState:none \
         DeleteShareGroupState:none ReadShareGroupStateSummary:none DescribeShareGroupOffsets:none \
         AlterShareGroupOffsets:none DeleteShareGroupOffsets:none",
    ),
    (
        "3.9",
        "Produce:11 ListOffsets:9 Metadata:12 DescribeGroups:5 EndTxn:4 TxnOffsetCommit:4 \
         UpdateFeatures:1 DescribeCluster:1 ConsumerGroupHeartbeat:0 ConsumerGroupDescribe:0",
    ),
    (
        "3.8",
        "Fetch:16 ListOffsets:8 FindCoordinator:5 ApiVersions:3 DescribeQuorum:1 AddRaftVoter:none \
         RemoveRaftVoter:none",
    ),
    (
        "3.7",
        "Produce:10 FindCoordinator:4 ListGroups:4 InitProducerId:4 AddPartitionsToTxn:4 \
         AddOffsetsToTxn:3 EndTxn:3 TxnOffsetCommit:3 ListTransactions:0 ConsumerGroupDescribe:none \
         DescribeTopicPartitions:none",
    ),
    (
        "3.6",
        "Produce:9 Fetch:15 OffsetCommit:8 OffsetFetch:8 DescribeCluster:0 ConsumerGroupHeartbeat:none \
         ListConfigResources:none",
    ),
    ("3.5", "AddPartitionsToTxn:3"),
];

/// The value of `fencepost.api.versions.max` for a release such as `3.9` or `3.9.1`.
pub(crate) fn api_versions_max(release: &str) -> Result<String, Error> {
    let is_meant = |name: &str| release.split('.').take(2).eq(name.split('.'));
    let Some(row) = RELEASES.iter().position(|(name, _)| is_meant(name)) else {
        let known = RELEASES.map(|(name, _)| name).join(", ");
        return Err(Error::Invalid(format!("unknown Kafka release {release:?}; choose one of {known}")));
    };
    // A later limit of an API replaces an earlier one.
    let limits: Vec<_> = RELEASES[..=row].iter().flat_map(|(_, limits)| limits.split_whitespace()).collect();
    Ok(limits.join(","))
}
