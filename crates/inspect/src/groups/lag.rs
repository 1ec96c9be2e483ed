//! A group's lag to both ends of a partition, and what the lag consists of. Source: operator §3.

use std::collections::{BTreeMap, BTreeSet};

use fencepost_client::ClientError;
use fencepost_client::consumer::Isolation;
use fencepost_client::requests::code;
use fencepost_records::Batches;
use fencepost_types::{ErrorCode, Offset, TopicPartition};

use crate::error::Omissions;
use crate::inspector::Inspector;
use crate::limits::{MARKER_LAG_MAX, MARKER_PROBES_MAX};
use crate::partitions::{Ends, leaders_in};
use crate::view::{Group, GroupOffset, Scope};

/// The size of a batch with one marker.
const MARKER_BATCH_BYTES: i32 = 78;

impl Inspector {
    pub(super) async fn add_lag(
        &self,
        groups: &mut [Group],
        omissions: &mut Omissions,
    ) -> Result<(), ClientError> {
        let partitions: BTreeSet<_> = groups.iter().flat_map(|it| &it.offsets).map(key).collect();
        let topics: BTreeSet<String> = partitions.iter().map(|it| it.topic.to_string()).collect();
        let mut metadata = self.cluster.metadata(Some(&Vec::from_iter(topics))).await?;
        // Offsets and assignments can outlive their topic.
        metadata.topics.retain(|it| code(it.error_code) != ErrorCode::UnknownTopicOrPartition);
        let mut leaders = leaders_in(&metadata, &Scope::default(), omissions);
        leaders.retain(|partition, _| partitions.contains(partition));
        let ends = self.ends(&leaders, omissions).await;
        let mut small_lags = BTreeMap::<i64, BTreeSet<TopicPartition>>::new();
        for row in groups.iter_mut().flat_map(|it| &mut it.offsets) {
            let Some(ends) = ends.get(&key(row)) else { continue };
            let lag = |end: i64| row.committed_offset.map(|offset| (end - offset).max(0));
            (row.last_stable_offset, row.high_watermark) =
                (Some(ends.last_stable_offset), Some(ends.high_watermark));
            row.lag_to_high_watermark = lag(ends.high_watermark);
            row.lag_to_last_stable_offset = lag(ends.last_stable_offset);
            if let Some(lag @ 1..=MARKER_LAG_MAX) = row.lag_to_last_stable_offset {
                small_lags.entry(lag).or_default().insert(key(row));
            }
        }
        for (lag, partitions) in &mut small_lags {
            *partitions = self.ending_in_markers(partitions, *lag, &ends).await;
        }
        for group in groups {
            for row in &mut group.offsets {
                let Some((to_stable, to_high)) = row.lag_to_last_stable_offset.zip(row.lag_to_high_watermark)
                else {
                    continue;
                };
                group.lag_to_last_stable_offset = group.lag_to_last_stable_offset.saturating_add(to_stable);
                group.lag_to_high_watermark = group.lag_to_high_watermark.saturating_add(to_high);
                let has_read_all = row.committed_offset == row.last_stable_offset
                    || small_lags.get(&to_stable).is_some_and(|it| it.contains(&key(row)));
                row.note = note(to_stable, to_high - to_stable).filter(|_| has_read_all);
            }
        }
        Ok(())
    }

    /// The partitions whose last `count` stable offsets are known to be markers.
    async fn ending_in_markers(
        &self,
        partitions: &BTreeSet<TopicPartition>,
        count: i64,
        ends: &BTreeMap<TopicPartition, Ends>,
    ) -> BTreeSet<TopicPartition> {
        let position = |it: &TopicPartition| (it.clone(), Offset(ends[it].last_stable_offset - count));
        let positions = partitions.iter().take(MARKER_PROBES_MAX).map(position).collect();
        let bytes = MARKER_BATCH_BYTES * count as i32;
        let mut found = BTreeSet::new();
        for (partition, answer) in
            self.cluster.fetch_at_most(&positions, Isolation::ReadUncommitted, 0, bytes).await
        {
            let batches =
                Batches::new(answer.ok().and_then(|it| it.records).unwrap_or_default().into_bytes());
            if batches.map_while(Result::ok).take_while(|it| it.header().is_control()).count() as i64 >= count
            {
                found.insert(partition);
            }
        }
        found
    }
}

fn key(row: &GroupOffset) -> TopicPartition {
    TopicPartition::new(row.topic.as_str(), row.partition)
}

/// For a group that has read every stable record.
fn note(markers: i64, undecided: i64) -> Option<String> {
    match (markers, undecided) {
        (0, 0) => None,
        (1, 0) => Some("1 left: marker only".into()),
        (_, 0) => Some(format!("{markers} left: markers only")),
        _ => Some(format!("{undecided} behind an open transaction")),
    }
}
