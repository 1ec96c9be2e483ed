//! The records of all partitions of a topic: the newest, or those that contain a text.

use std::cmp::Reverse;
use std::collections::VecDeque;
use std::time::Instant;

use fencepost_client::ClientError;
use fencepost_client::consumer::Isolation;
use fencepost_protocol::ApiKey;
use fencepost_types::{ErrorCode, TopicPartition};

use super::scan::Purpose;
use crate::error::{Omissions, Result};
use crate::inspector::Inspector;
use crate::limits::{LOOKS_BACK_MAX, RECORDS_MAX, TOPIC_TIME_MAX, WINDOW_MATCHES_MAX};
use crate::partitions::{Bound, keys, successes};
use crate::text::now_ms;
use crate::view::{Extent, Outcome, Query, Record, Scope, Search, TopicRecord, TopicRecords};

impl Inspector {
    /// A search that has read nothing yet. It is to cover each partition of a topic from the first record of `from_ms` or
    /// later, or else whole. The caller may narrow `unsearched`.
    pub async fn plan_search(&self, scope: &Scope, from_ms: Option<i64>) -> Result<Search> {
        let mut omissions = Omissions::default();
        let mut unsearched = self.extents(scope, &mut omissions).await?;
        if let Some(time_ms) = from_ms {
            let starts = self.offsets_at(&unsearched, time_ms).await?;
            unsearched.iter_mut().zip(starts).for_each(|(it, start)| it.from_offset = start);
        }
        let extent = Extent { end_offset: unsearched[0].from_offset, ..unsearched[0].clone() };
        Ok(Search { unsearched, omissions: omissions.0, ..Search::new(extent) })
    }

    /// Goes on with a search, partition by partition, for a few seconds or until it has `matches_max` matches. It skips
    /// the records that were deleted since the search began. After an error, `search` still says what is left.
    pub async fn search_on(&self, search: &mut Search, query: Query<'_>, matches_max: usize) -> Result<()> {
        query.check()?;
        let (began, mut omissions) = (Instant::now(), Omissions(search.omissions.clone()));
        let mut left = VecDeque::from(search.unsearched.clone());
        left.retain(|it| it.from_offset < it.end_offset);
        let mut searched = Ok(());
        while search.matches.len() < matches_max
            && began.elapsed() < TOPIC_TIME_MAX
            && let Some(asked) = left.pop_front()
        {
            let purpose =
                Purpose::Search(query, (matches_max - search.matches.len()).min(WINDOW_MATCHES_MAX));
            let rest = match self.scan_or_local(&asked, purpose, &mut omissions).await {
                Ok(scan) => {
                    let found = scan.into_search();
                    let rest = Extent { from_offset: found.extent.end_offset, ..asked };
                    search.add(found);
                    rest
                }
                Err(error) => match self.log_start_beyond(&asked, &error).await {
                    Some(start) => Extent { log_start_offset: start, from_offset: start, ..asked },
                    None => {
                        omissions.partition(&key(&asked), &error);
                        left.push_front(asked);
                        searched = Err(error.into());
                        break;
                    }
                },
            };
            if rest.from_offset < rest.end_offset {
                left.push_front(rest);
            }
        }
        (search.unsearched, search.omissions) = (left.into(), omissions.0);
        searched
    }

    /// The new log start, if the read of `extent` has failed because retention or DeleteRecords has overtaken it.
    async fn log_start_beyond(&self, extent: &Extent, error: &ClientError) -> Option<i64> {
        if error.code() != Some(ErrorCode::OffsetOutOfRange) {
            return None;
        }
        let start = self.offsets(&[key(extent)], Bound::LogStart).await.into_values().next()?.ok()?;
        (start.0 > extent.from_offset).then_some(start.0)
    }

    /// The newest `count` records of a topic, whatever their outcome, without markers. They end before the first record of
    /// `until_ms` or later, and in partition N before the offset `before[N]`. Needs READ on the topic.
    pub async fn topic_records(
        &self,
        topic: &str,
        until_ms: Option<i64>,
        before: &[i64],
        count: usize,
    ) -> Result<TopicRecords> {
        let (mut omissions, count) = (Omissions::default(), count.clamp(1, RECORDS_MAX));
        let mut extents = self.extents(&Scope::topic(topic), &mut omissions).await?;
        if let Some(time_ms) = until_ms {
            let ends = self.offsets_at(&extents, time_ms).await?;
            extents.iter_mut().zip(ends).for_each(|(it, end)| it.end_offset = end);
        }
        let (began, mut newest, mut undecoded, mut warning) = (Instant::now(), Vec::new(), None, None);
        for at in 0..extents.len() {
            let extent = &mut extents[at];
            let end = before.get(extent.partition as usize).unwrap_or(&i64::MAX);
            extent.end_offset = extent.end_offset.min(*end).max(extent.log_start_offset);
            extent.from_offset = extent.end_offset;
            if began.elapsed() > self.cluster.timeout().max(TOPIC_TIME_MAX) {
                let what = format!("partition {topic}/{}", extent.partition);
                omissions.add(what, "there was no time left to read it".to_owned(), None);
                continue;
            }
            let records = self.read_back(extent, count, [&mut undecoded, &mut warning], &mut omissions).await;
            let records = records.inspect_err(|error| omissions.partition(&key(extent), error));
            // A record is at least as new as those before it, even if its timestamp is old or missing.
            let mut rank_ms = i64::MIN;
            for record in records.unwrap_or_default().into_iter().rev() {
                rank_ms = rank_ms.max(record.timestamp_ms);
                newest.push((rank_ms, at, record));
            }
            newest.sort_by_key(|(rank_ms, at, record)| Reverse((*rank_ms, *at, record.offset)));
            for (_, at, record) in newest.drain(count.min(newest.len())..) {
                extents[at].from_offset = extents[at].from_offset.max(record.offset + 1);
            }
        }
        let records = newest
            .into_iter()
            .map(|(_, at, record)| TopicRecord { partition: extents[at].partition, record });
        Ok(TopicRecords {
            at_ms: now_ms(),
            records: records.collect(),
            extents,
            undecoded,
            warning,
            omissions: omissions.0,
        })
    }

    /// Lowers the start of `extent` until it has `count` records, and returns them, the last first.
    async fn read_back(
        &self,
        extent: &mut Extent,
        count: usize,
        [undecoded, warning]: [&mut Option<String>; 2],
        omissions: &mut Omissions,
    ) -> Result<Vec<Record>, ClientError> {
        let (mut records, mut end_offset, mut step) = (Vec::new(), extent.end_offset, count as i64);
        for _ in 0..LOOKS_BACK_MAX {
            if records.len() >= count || end_offset <= extent.log_start_offset {
                break;
            }
            let start = (end_offset - step).max(extent.log_start_offset);
            let (mut window, mut found) =
                (Extent { from_offset: start, end_offset, ..extent.clone() }, Vec::new());
            let mut first_read = None;
            while window.from_offset < end_offset {
                let mut scan = self.scan_or_local(&window, Purpose::Records, omissions).await?;
                *undecoded = undecoded.take().or(scan.undecoded.take());
                *warning = warning.take().or(scan.warning.take());
                let (read, some) = scan.into_records();
                first_read.get_or_insert(read.from_offset);
                window.from_offset = read.end_offset;
                found.extend(some);
            }
            found.retain(|it| {
                !matches!(it.outcome, Outcome::CommitMarker | Outcome::AbortMarker | Outcome::Control)
            });
            records.extend(found.into_iter().rev());
            if let Some(local_start) = first_read.filter(|first| *first > start) {
                end_offset = end_offset.min(local_start);
                break;
            }
            (end_offset, step) = (start, (2 * step).min(RECORDS_MAX as i64));
        }
        extent.from_offset = end_offset;
        Ok(records)
    }

    /// The whole log of each partition that answers; at least one.
    async fn extents(&self, scope: &Scope, omissions: &mut Omissions) -> Result<Vec<Extent>> {
        let leaders = self.leaders(scope, omissions).await?;
        let ends = self.ends(&leaders, omissions).await;
        let starts = successes(self.after(omissions).offsets(&keys(&ends), Bound::LogStart).await, omissions);
        if starts.is_empty() {
            let code = omissions.0.iter().find_map(|it| ErrorCode::from_code(it.error_code?));
            let code = code.unwrap_or(ErrorCode::LeaderNotAvailable);
            return Err(ClientError::Refused { api_key: ApiKey::ListOffsets, code }.into());
        }
        let extents = starts.into_iter().map(|(key, start)| {
            let ends = &ends[&key];
            let log_start_offset = start.0.clamp(0, ends.high_watermark);
            Extent {
                topic: key.topic.to_string(),
                partition: key.partition.0,
                log_start_offset,
                last_stable_offset: ends.last_stable_offset,
                high_watermark: ends.high_watermark,
                from_offset: log_start_offset,
                end_offset: ends.high_watermark,
            }
        });
        Ok(extents.collect())
    }

    /// For each extent, the first record of this time or later, or else its end.
    async fn offsets_at(&self, extents: &[Extent], time_ms: i64) -> Result<Vec<i64>> {
        let keys: Vec<_> = extents.iter().map(key).collect();
        let found = self.cluster.list_offsets(&keys, time_ms.max(0), Isolation::ReadUncommitted).await;
        let mut offsets = Vec::new();
        for (offset, it) in found.into_values().zip(extents) {
            match offset {
                Ok(offset) => {
                    offsets.push(if offset.0 < 0 { it.end_offset } else { offset.0.min(it.end_offset) })
                }
                Err(error) => return Err(self.blame_store(it, error).await),
            }
        }
        Ok(offsets)
    }
}

impl Search {
    pub(super) fn new(extent: Extent) -> Self {
        Self {
            at_ms: now_ms(),
            extent,
            matches: Vec::new(),
            searched: Vec::new(),
            unsearched: Vec::new(),
            undecoded: None,
            warning: None,
            omissions: Vec::new(),
        }
    }

    /// The number of offsets in `unsearched`.
    pub fn offsets_left(&self) -> u64 {
        self.unsearched.iter().map(|it| it.end_offset.abs_diff(it.from_offset)).fold(0, u64::saturating_add)
    }

    fn add(&mut self, found: Self) {
        match self.searched.last_mut().filter(|it| it.partition == found.extent.partition) {
            Some(last) => last.end_offset = found.extent.end_offset,
            None => self.searched.push(found.extent),
        }
        self.extent = self.searched[0].clone();
        self.matches.extend(found.matches);
        self.undecoded = self.undecoded.take().or(found.undecoded);
        self.warning = self.warning.take().or(found.warning);
    }
}

impl TopicRecords {
    /// The `before` of the records that precede these, joined by `separator`. `None` if there are none.
    pub fn earlier(&self, separator: &str) -> Option<String> {
        let count = self.extents.iter().zip(0..).take_while(|(it, index)| it.partition == *index).count();
        let has_more = self.extents.iter().any(|it| it.from_offset > it.log_start_offset);
        let offsets: Vec<_> = self.extents.iter().map(|it| it.from_offset.to_string()).collect();
        // The list cannot leave out a partition that did not answer.
        (has_more && count == offsets.len()).then(|| offsets.join(separator))
    }
}

fn key(extent: &Extent) -> TopicPartition {
    TopicPartition::new(extent.topic.as_str(), extent.partition)
}
