//! Reads partitions round by round, from a start to an optional end.

use std::collections::BTreeMap;
use std::ops::ControlFlow;
use std::sync::Arc;
use std::time::Duration;

use fencepost_client::committed::{Classified, Status, classify};
use fencepost_client::consumer::{
    Answers, EARLIEST, Isolation, LATEST, ReadAhead, TopicIds, positions_after,
};
use fencepost_client::group::Offsets;
use fencepost_client::{ClientError, Cluster, ErrorKind};
use fencepost_inspect::decoding::{Decoder, Registry};
use fencepost_protocol::messages::fetch_response::Partitions;
use fencepost_records::{BatchError, Batches};
use fencepost_types::{ErrorCode, Offset, TopicPartition};
use futures_util::future::{join, try_join};

use crate::prelude::*;

/// How long a leader may hold a fetch when no partition had records. A round lasts until all leaders have answered.
const IDLE_WAIT_MS: i32 = 200;
/// The pause between idle rounds, in case a broker does not hold the fetch.
const IDLE_PAUSE: Duration = Duration::from_millis(5);
/// With a shorter round trip, the fresh memory for a second response costs more than reading ahead saves.
const READ_AHEAD_ROUND_TRIP_MIN: Duration = Duration::from_millis(2);
/// The offsets of each partition in the first look for its last records. Each further look takes eight times as many.
const LOOK_BACK_OFFSETS_MIN: i64 = 16;
/// The offsets of all partitions in one such look.
const LOOK_BACK_OFFSETS_MAX: i64 = 1 << 22;

type Visit<'a> = &'a mut dyn FnMut(&TopicPartition, Classified, &Decoder) -> ControlFlow<()>;

/// Where to start in each partition.
#[derive(Clone, Copy)]
pub enum Start {
    /// At this offset, or at the log start if that is later.
    At(i64),
    /// At the end, from where `Reader::go_back` passes this many records.
    BeforeEnd(i64),
    /// At the first record of this time or later.
    Time(i64),
}

impl Start {
    pub(super) fn parse(text: &str) -> Result<Self, String> {
        if let Some(("" | "s", time)) = text.split_once('@') {
            return parse::time_ms(time).map(Self::Time);
        }
        match (text, text.parse::<i64>()) {
            ("beginning" | "start" | "earliest" | "oldest", _) => Ok(Self::At(0)),
            ("end" | "latest" | "newest", _) => Ok(Self::BeforeEnd(0)),
            (_, Ok(count)) if text.starts_with('-') => Ok(Self::BeforeEnd(count.saturating_neg())),
            (_, Ok(offset)) => Ok(Self::At(offset)),
            (_, Err(_)) if text.starts_with(|c: char| c.is_ascii_digit()) => {
                parse::time_ms(text).map(Self::Time)
            }
            (_, Err(_)) => parse::time_ms(text).map(Self::Time).map_err(|_| {
                "expected beginning, end, an offset, -COUNT, or a time such as @2h or @2026-03-01T12:00Z"
                    .to_owned()
            }),
        }
    }
}

pub struct Reader {
    cluster: Cluster,
    isolation: Isolation,
    /// The next offset of each partition that is still being read.
    positions: Offsets,
    /// The same of the other partitions.
    stopped: Offsets,
    /// How far each partition could be read at the start, or has been read past that.
    pub ends: Offsets,
    /// Whether to go on past `ends`.
    follows: bool,
    /// Whether a read_uncommitted reader tells committed from aborted records, which takes more fetches.
    pub(super) needs_outcomes: bool,
    /// Where to go on from an offset that is out of range. `None` makes that a failure.
    pub(super) reset: Option<Start>,
    /// The partitions of one Fetch are visited in the order of this number.
    pub rank: fn(&TopicPartition) -> usize,
    pub(super) registry: Option<Arc<dyn Registry>>,
    pub(super) topic_ids: TopicIds,
    /// Whether the last round has moved no position.
    pub is_idle: bool,
    /// Many readers want only a few records, so the first Fetch has no other behind it.
    has_fetched: bool,
    ahead: Option<ReadAhead>,
}

impl Reader {
    pub(super) async fn new(
        cluster: Cluster,
        partitions: &[TopicPartition],
        start: Start,
        isolation: Isolation,
        follows: bool,
    ) -> Result<Self, Failure> {
        let ends = offsets(&cluster, partitions, LATEST, isolation);
        let starts = |time| offsets(&cluster, partitions, time, Isolation::ReadUncommitted);
        let (ends, mut positions) = match start {
            // A search that finds nothing starts at the end, which must therefore be older than the search.
            Start::Time(time) => (ends.await?, starts(time).await?),
            Start::At(_) | Start::BeforeEnd(_) => try_join(ends, starts(EARLIEST)).await?,
        };
        for (position, end) in positions.values_mut().zip(ends.values()) {
            position.0 = match start {
                Start::At(offset) => offset.max(position.0),
                Start::BeforeEnd(_) => end.0.max(position.0),
                Start::Time(_) if *position == Offset::NONE => end.0,
                Start::Time(_) => position.0,
            };
        }
        let stopped = Offsets::new();
        let mut reader = Self {
            cluster,
            isolation,
            positions,
            stopped,
            ends,
            follows,
            needs_outcomes: false,
            reset: None,
            rank: |_| 0,
            registry: None,
            topic_ids: TopicIds::default(),
            is_idle: false,
            has_fetched: false,
            ahead: None,
        };
        reader.resume(&Offsets::new());
        Ok(reader)
    }

    /// Moves each partition that is not `resumed` to the last `count` records of a status that `counts`. Markers, aborted
    /// records and compaction leave gaps of any size, so it reads back from the end until it has them.
    pub(super) async fn go_back(
        &mut self,
        count: i64,
        resumed: &Offsets,
        counts: impl Fn(Status) -> bool,
    ) -> Result<(), Failure> {
        let partitions: Vec<_> = self.ends.keys().filter(|it| !resumed.contains_key(it)).cloned().collect();
        let mut scout =
            Self::new(self.cluster.clone(), &partitions, Start::At(0), self.isolation, false).await?;
        let mut log_starts = std::mem::take(&mut scout.stopped);
        log_starts.append(&mut scout.positions);
        let mut missing: BTreeMap<_, _> = partitions.into_iter().map(|it| (it, count)).collect();
        let (mut starts, mut step) = (self.ends.clone(), count.max(LOOK_BACK_OFFSETS_MIN));
        loop {
            for (partition, _) in missing
                .extract_if(.., |it, count| starts[it].0 - log_starts[it].0 <= *count)
                .collect::<Vec<_>>()
            {
                starts.insert(partition.clone(), log_starts[&partition]);
            }
            missing.retain(|_, count| *count > 0);
            if missing.is_empty() {
                self.resume(&starts);
                return Ok(());
            }
            step = step.min(LOOK_BACK_OFFSETS_MAX / missing.len() as i64).max(1);
            scout.ends = starts.clone();
            scout.positions = missing
                .keys()
                .map(|it| (it.clone(), Offset(starts[it].0 - step).max(log_starts[it])))
                .collect();
            starts.extend(scout.positions.clone());
            let found = scout.offsets_of(&counts).await?;
            for (partition, count) in &mut missing {
                let offsets = found.get(partition).map_or(&[][..], Vec::as_slice);
                if let Some(first) = offsets.iter().nth_back(*count as usize - 1) {
                    starts.insert(partition.clone(), *first);
                }
                *count = (*count - offsets.len() as i64).max(0);
            }
            step *= 8;
        }
    }

    async fn offsets_of(
        &mut self,
        counts: impl Fn(Status) -> bool,
    ) -> Result<BTreeMap<TopicPartition, Vec<Offset>>, Failure> {
        let mut found = BTreeMap::<_, Vec<_>>::new();
        while !self.is_done() {
            self.round(&mut |partition, record, _| {
                found
                    .entry(partition.clone())
                    .or_default()
                    .extend(counts(record.status).then_some(record.offset));
                ControlFlow::Continue(())
            })
            .await?;
        }
        Ok(found)
    }

    /// Lowers the ends to `limits`. [`Self::resume`] must follow.
    pub(super) fn end_before(&mut self, limits: &BTreeMap<TopicPartition, i64>) {
        for (partition, end) in &mut self.ends {
            end.0 = end.0.min(limits[partition]);
        }
    }

    /// Moves the partitions that `offsets` has to those offsets.
    pub fn resume(&mut self, offsets: &Offsets) {
        self.positions.append(&mut self.stopped);
        for (partition, position) in &mut self.positions {
            *position = *offsets.get(partition).unwrap_or(position);
        }
        let has_ended =
            |partition: &TopicPartition, at: &mut Offset| !self.follows && *at >= self.ends[partition];
        self.stopped = self.positions.extract_if(.., has_ended).collect();
    }

    /// The next offset of each partition. One that was given beyond the end is left out until a broker has accepted it.
    pub fn reached(&self) -> Offsets {
        let all = self.positions.iter().chain(&self.stopped);
        let read = all.filter(|(partition, at)| {
            **at <= self.ends[*partition] && !self.topic_ids.recreated.contains(&partition.topic)
        });
        read.map(|(partition, at)| (partition.clone(), *at)).collect()
    }

    pub(super) fn is_done(&self) -> bool {
        self.positions.is_empty()
    }

    /// The number of offsets between the positions and the ends.
    pub(super) fn offsets_left(&self) -> u64 {
        let left = self.positions.iter().map(|(partition, at)| self.ends[partition].0.saturating_sub(at.0));
        left.fold(0, |sum, left| sum.saturating_add(left.max(0) as u64))
    }

    /// Visits the next records of every partition, of any status. A break ends all reading.
    pub async fn round(&mut self, visit: Visit<'_>) -> Result<(), Failure> {
        let (before, wait_ms) = (self.positions.clone(), if self.is_idle { IDLE_WAIT_MS } else { 0 });
        let mut asked = before.clone();
        if self.needs_outcomes && self.isolation == Isolation::ReadUncommitted {
            self.fetch(&asked, Isolation::ReadCommitted, 0, visit).await?;
            asked.retain(|partition, at| self.positions.get(partition) == Some(at));
        }
        self.fetch(&asked, self.isolation, wait_ms, visit).await?;
        self.is_idle = self.positions == before;
        if before.is_empty() && self.follows {
            // No broker has held this round. It happens to a member of a group that is given no partition.
            tokio::time::sleep(Duration::from_millis(IDLE_WAIT_MS as u64)).await;
        } else if self.is_idle && wait_ms > 0 {
            tokio::time::sleep(IDLE_PAUSE).await;
        }
        Ok(())
    }

    /// Fetches, and then checks the ids of the topics.
    async fn answers(
        &mut self,
        asked: &Offsets,
        isolation: Isolation,
        wait_ms: i32,
    ) -> Result<Answers, Failure> {
        let answers = if let Some(ahead) = self.ahead.take()
            && isolation == self.isolation
            && let Some(answers) = ahead.finish(asked).await
        {
            answers
        } else {
            self.cluster.fetch(asked, isolation, wait_ms).await
        };
        let next = self.next_positions(asked, &answers);
        self.has_fetched = true;
        let is_quiet = |it: &Partitions| it.records.clone().unwrap_or_default().into_bytes().is_empty();
        if self.topic_ids.is_due() || !answers.values().all(|it| it.as_ref().is_ok_and(is_quiet)) {
            // If no broker has answered, asking again would only double the wait.
            if !answers.values().all(|it| it.as_ref().is_err_and(|error| error.code().is_none())) {
                // The check is sent first, so that its response does not wait behind the next records.
                let ahead =
                    async { next.map(|next| ReadAhead::start(self.cluster.clone(), next, isolation)) };
                let (checked, ahead) = join(self.topic_ids.check(&self.cluster), ahead).await;
                checked?;
                self.ahead = ahead;
            }
        }
        Ok(answers)
    }

    /// Where to read ahead. A round that alternates between the isolation levels cannot be guessed.
    fn next_positions(&self, asked: &Offsets, answers: &Answers) -> Option<Offsets> {
        let alternates = self.needs_outcomes && self.isolation == Isolation::ReadUncommitted;
        if !self.has_fetched || alternates || self.topic_ids.round_trip? < READ_AHEAD_ROUND_TRIP_MIN {
            return None;
        }
        let mut next = positions_after(asked, answers)?;
        next.retain(|partition, at| self.follows || *at < self.ends[partition]);
        (!next.is_empty()).then_some(next)
    }

    async fn fetch(
        &mut self,
        asked: &Offsets,
        isolation: Isolation,
        wait_ms: i32,
        visit: Visit<'_>,
    ) -> Result<(), Failure> {
        let mut answers = Vec::from_iter(self.answers(asked, isolation, wait_ms).await?);
        answers.sort_by_key(|(partition, _)| (self.rank)(partition));
        if !self.topic_ids.recreated.is_empty() {
            return Ok(());
        }
        for (partition, answer) in answers {
            let from = asked[&partition];
            let code = answer.as_ref().err().and_then(ClientError::code);
            if let Some(start) = self.reset.filter(|_| code == Some(ErrorCode::OffsetOutOfRange)) {
                let fresh = Self::new(self.cluster.clone(), &[partition], start, isolation, true).await?;
                self.positions.extend(fresh.positions);
                self.ends.extend(fresh.ends);
                continue;
            }
            let answer = answer.map_err(|error| match error.code() {
                Some(code @ ErrorCode::KafkaStorageError) => {
                    Failure::refused(format!("cannot read offset {from} of {}", name(&partition)), code, None)
                }
                Some(_) | None => failure(&partition, error),
            })?;
            // The outcome has become known, and the next round will tell it.
            if self.needs_outcomes
                && isolation == Isolation::ReadUncommitted
                && from.0 < answer.last_stable_offset
            {
                continue;
            }
            let end = if self.follows { Offset(i64::MAX) } else { self.ends[&partition] };
            let decoder = decoder(self.registry.as_deref(), &partition, &answer, from.0..end.0).await?;
            let mut flow = ControlFlow::Continue(());
            let next = classify(&answer, from, &mut |record| {
                if record.offset >= end {
                    return ControlFlow::Break(());
                }
                flow = visit(&partition, record, &decoder);
                flow
            });
            let (next, damage) = match next {
                Ok(next) => (next, None),
                Err(why) => (end_of_intact(&answer, from), Some(why)),
            };
            if self.follows {
                self.ends.entry(partition.clone()).and_modify(|end| *end = next.max(*end));
            }
            if next < end {
                self.positions.insert(partition.clone(), next);
                damage.map_or(Ok(()), |why| Err(damaged(&partition, next, &why)))?;
            } else {
                self.positions.remove(&partition);
                self.stopped.insert(partition, end);
            }
            if flow.is_break() {
                self.stopped.append(&mut self.positions);
                break;
            }
        }
        Ok(())
    }
}

pub(super) async fn decoder(
    registry: Option<&dyn Registry>,
    partition: &TopicPartition,
    answer: &Partitions,
    offsets: std::ops::Range<i64>,
) -> Result<Decoder, Failure> {
    let Some(registry) = registry else { return Ok(Decoder::default()) };
    let decoder = Decoder::load_of(registry, Some(&*partition.topic), answer, offsets, usize::MAX).await;
    match decoder.outage() {
        Some(why) => Err(Failure::local(why).hint("--no-decode prints the records as they are stored")),
        None => Ok(decoder),
    }
}

/// Where the first batch begins that cannot be read.
pub(super) fn end_of_intact(answer: &Partitions, from: Offset) -> Offset {
    let mut next = from;
    for batch in Batches::new(answer.records.clone().unwrap_or_default().into_bytes()).map_while(Result::ok) {
        let alone = Partitions { records: Some(batch.bytes().clone().into()), ..Partitions::default() };
        match classify(&alone, next, &mut |_| ControlFlow::Continue(())) {
            Ok(end) => next = end,
            Err(_) => return next.max(batch.header().base_offset),
        }
    }
    next
}

pub(super) fn damaged(partition: &TopicPartition, offset: Offset, why: &BatchError) -> Failure {
    Failure::damaged(format!("cannot read the batch at offset {offset} of {}: {why}", name(partition)))
}

pub(super) async fn offsets(
    cluster: &Cluster,
    partitions: &[TopicPartition],
    time: i64,
    isolation: Isolation,
) -> Result<Offsets, Failure> {
    let mut offsets = Offsets::new();
    for (partition, offset) in cluster.list_offsets(partitions, time, isolation).await {
        let offset = offset.map_err(|error| failure(&partition, error))?;
        offsets.insert(partition, offset);
    }
    Ok(offsets)
}

pub(super) fn name(partition: &TopicPartition) -> String {
    format!("{}/{}", partition.topic, partition.partition)
}

fn failure(partition: &TopicPartition, error: ClientError) -> Failure {
    match error.code().filter(|_| error.kind() == ErrorKind::Refused) {
        Some(code) => Failure::refused(format!("cannot read {}", name(partition)), code, None),
        None => error.into(),
    }
}

#[cfg(test)]
mod tests {
    use fencepost_records::BatchBuilder;
    use fencepost_types::{LeaderEpoch, Millis};

    use super::*;

    /// Kafka serves a batch with a wrong checksum.
    #[test]
    fn reading_ends_at_a_damaged_batch() {
        let batch = |offset| {
            let mut builder = BatchBuilder::new(Offset(offset), LeaderEpoch(0));
            builder.append(Millis(0), None, Some(b"value"), &[]);
            builder.build().unwrap().into_bytes()
        };
        let mut bytes = [batch(0), batch(2)].concat();
        *bytes.iter_mut().nth_back(2).unwrap() ^= 1;
        let answer = Partitions { records: Some(bytes::Bytes::from(bytes).into()), ..Partitions::default() };
        assert_eq!(end_of_intact(&answer, Offset(0)), Offset(2));
    }
}
