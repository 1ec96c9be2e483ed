//! Reads partitions round by round, from a start to an optional end.

use std::collections::BTreeMap;
use std::ops::ControlFlow;
use std::time::Duration;

use fencepost_client::committed::{Classified, classify};
use fencepost_client::consumer::{EARLIEST, Isolation, LATEST};
use fencepost_client::types::{Offset, TopicPartition};
use fencepost_client::{ClientError, Cluster, ErrorKind};

use crate::prelude::*;

/// How long a leader may hold a fetch when no partition had records. A round lasts until all leaders have answered.
const IDLE_WAIT_MS: i32 = 200;
/// The pause between idle rounds, in case a broker does not hold the fetch.
const IDLE_PAUSE: Duration = Duration::from_millis(5);

pub(super) type Offsets = BTreeMap<TopicPartition, Offset>;
type Visit<'a> = &'a mut dyn FnMut(&TopicPartition, Classified) -> ControlFlow<()>;

/// Where to start in each partition.
#[derive(Clone, Copy)]
pub(super) enum Start {
    /// At this offset, or at the log start if that is later.
    At(i64),
    /// This many offsets before the end.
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
            ("beginning" | "start" | "earliest", _) => Ok(Self::At(0)),
            ("end" | "latest", _) => Ok(Self::BeforeEnd(0)),
            (_, Ok(count)) if text.starts_with('-') => Ok(Self::BeforeEnd(count.saturating_neg())),
            (_, Ok(offset)) => Ok(Self::At(offset)),
            (_, Err(_)) => parse::time_ms(text).map(Self::Time).map_err(|_| {
                "expected beginning, end, an offset, -COUNT, or a time such as @2h or @2026-03-01T12:00Z"
                    .to_owned()
            }),
        }
    }
}

pub(super) struct Reader {
    cluster: Cluster,
    isolation: Isolation,
    /// The next offset of each partition that is still being read.
    positions: Offsets,
    /// The same of the other partitions.
    stopped: Offsets,
    /// How far each partition could be read at the start, or has been read past that.
    pub(super) ends: Offsets,
    /// Whether to go on past `ends`.
    follows: bool,
    /// Whether a read_uncommitted reader tells committed from aborted records, which takes more fetches.
    pub(super) needs_outcomes: bool,
    is_idle: bool,
}

impl Reader {
    pub(super) async fn new(
        cluster: Cluster,
        partitions: &[TopicPartition],
        start: Start,
        isolation: Isolation,
        follows: bool,
    ) -> Result<Self, Failure> {
        let ends = offsets(&cluster, partitions, LATEST, isolation).await?;
        let time = if let Start::Time(time) = start { time } else { EARLIEST };
        let mut positions = offsets(&cluster, partitions, time, Isolation::ReadUncommitted).await?;
        for (position, end) in positions.values_mut().zip(ends.values()) {
            position.0 = match start {
                Start::At(offset) => offset.max(position.0),
                Start::BeforeEnd(count) => end.0.saturating_sub(count).max(position.0),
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
            is_idle: false,
        };
        reader.resume(&Offsets::new());
        Ok(reader)
    }

    /// Lowers the ends to `limits`. [`Self::resume`] must follow.
    pub(super) fn end_before(&mut self, limits: &BTreeMap<TopicPartition, i64>) {
        for (partition, end) in &mut self.ends {
            end.0 = end.0.min(limits[partition]);
        }
    }

    /// Moves the partitions that `offsets` has to those offsets.
    pub(super) fn resume(&mut self, offsets: &Offsets) {
        self.positions.append(&mut self.stopped);
        for (partition, position) in &mut self.positions {
            *position = *offsets.get(partition).unwrap_or(position);
        }
        let has_ended =
            |partition: &TopicPartition, at: &mut Offset| !self.follows && *at >= self.ends[partition];
        self.stopped = self.positions.extract_if(.., has_ended).collect();
    }

    /// The next offset of each partition. One that was given beyond the end is left out until a broker has accepted it.
    pub(super) fn reached(&self) -> Offsets {
        let all = self.positions.iter().chain(&self.stopped);
        let read = all.filter(|(partition, at)| **at <= self.ends[*partition]);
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
    pub(super) async fn round(&mut self, visit: Visit<'_>) -> Result<(), Failure> {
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

    async fn fetch(
        &mut self,
        asked: &Offsets,
        isolation: Isolation,
        wait_ms: i32,
        visit: Visit<'_>,
    ) -> Result<(), Failure> {
        for (partition, answer) in self.cluster.fetch(asked, isolation, wait_ms).await {
            let (answer, from) = (answer.map_err(|error| failure(&partition, error))?, asked[&partition]);
            // The outcome has become known, and the next round will tell it.
            if self.needs_outcomes
                && isolation == Isolation::ReadUncommitted
                && from.0 < answer.last_stable_offset
            {
                continue;
            }
            let end = if self.follows { Offset(i64::MAX) } else { self.ends[&partition] };
            let mut flow = ControlFlow::Continue(());
            let next = classify(&answer, from, &mut |record| {
                if record.offset >= end {
                    return ControlFlow::Break(());
                }
                flow = visit(&partition, record);
                flow
            });
            let next = next
                .map_err(|why| Failure::found(format!("{} after offset {from}: {why}", name(&partition))))?;
            if self.follows {
                self.ends.entry(partition.clone()).and_modify(|end| *end = next.max(*end));
            }
            if next < end {
                self.positions.insert(partition, next);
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
