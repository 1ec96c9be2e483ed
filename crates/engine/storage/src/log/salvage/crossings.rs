//! Follows the transactions of a log across its holes, and collects the [`Evidence`] about each.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use fencepost_partition::{ABORTED_TXN_BYTES, AbortedTxn, BatchContent, BatchFacts, ProducerStates};
use fencepost_types::{
    CoordinatorEpoch, Millis, Offset, ProducerEpoch, ProducerId, Sequence, TransactionResult,
};

use super::markers::Evidence;
use super::mend::Remains;
use super::survey::{Hole, Rules, Survey};
use crate::disk::{Disk, DiskResult, join, read_whole};
use crate::file_name::{FileKind, FileStage};
use crate::log::read_snapshot;
use crate::scan::{Scan, facts_of};

const TXN_INDEX_BYTES_MAX: u64 = i32::MAX as u64;

/// A transaction that is open at a hole, up to its producer's next batch.
#[derive(Clone, Debug)]
pub(super) struct Crossing {
    pub(super) producer_id: ProducerId,
    pub(super) producer_epoch: ProducerEpoch,
    pub(super) coordinator_epoch: CoordinatorEpoch,
    pub(super) timestamp: Millis,
    pub(super) first_offset: Offset,
    /// The indexes of the holes that may have had its marker.
    pub(super) holes: Vec<usize>,
    /// Its lost records, as far as a header tells.
    pub(super) records: u64,
    pub(super) evidence: Evidence,
    /// The offset and epoch of its producer's next batch, and whether that has records.
    successor: Option<(Offset, ProducerEpoch, bool)>,
}

/// A replay of the valid batches.
struct Replay {
    producers: ProducerStates,
    crossings: Vec<Crossing>,
    /// The indexes of the crossings that await their producer's next marker.
    waiting: BTreeMap<ProducerId, Vec<usize>>,
    /// The start of the last hole with unknown content, and the producers that have written since.
    last_unknown: Option<(Offset, BTreeSet<ProducerId>)>,
}

/// `remains` has one entry for each hole.
pub(super) fn crossings(
    disk: &dyn Disk,
    rules: Rules<'_>,
    survey: &Survey,
    remains: &[Remains],
) -> DiskResult<Vec<Crossing>> {
    let mut replay = Replay::before(disk, rules, survey.holes[0].offsets.start)?;
    let from = replay.producers.map_end_offset();
    let mut holes = survey.holes.iter().zip(remains).enumerate().peekable();
    let first = rules.files.holding(from).clamp(survey.first, survey.holes[0].segment);
    for (at, source) in rules.files.segments.iter().enumerate().take(survey.end.0 + 1).skip(first) {
        let end = if at == survey.end.0 { survey.end.1 } else { source.bytes };
        let mut walk = Scan::walk(&*source.file, 0, end);
        loop {
            let here = (at, walk.position());
            if let Some((index, (hole, remains))) =
                holes.next_if(|(_, (it, _))| (it.segment, it.bytes.start) == here)
            {
                replay.take_hole(index, hole, remains);
                walk.seek(hole.bytes.end);
                continue;
            }
            let Some(batch) = walk.next()? else { break };
            if batch.header.base_offset >= from {
                replay.take(&walk.facts(&batch)?);
            }
        }
    }
    let mut crossings = replay.crossings;
    ask_transaction_indexes(disk, rules, survey, &mut crossings)?;
    ask_snapshots(disk, rules, survey, &mut crossings)?;
    Ok(crossings)
}

impl Replay {
    /// Begins at the newest readable snapshot up to `offset`.
    fn before(disk: &dyn Disk, rules: Rules<'_>, offset: Offset) -> DiskResult<Self> {
        let mut producers = ProducerStates::new(Offset(0));
        for at in rules.files.snapshots().range(..=offset).rev() {
            if let Some(snapshot) = read_snapshot(disk, rules.directory, *at)?
                && producers.load_snapshot(&snapshot.encode(), *at, Millis(0), i64::MAX).is_ok()
            {
                break;
            }
        }
        Ok(Self { producers, crossings: Vec::new(), waiting: BTreeMap::new(), last_unknown: None })
    }

    fn take(&mut self, facts: &BatchFacts) {
        let marker = match facts.content {
            BatchContent::Data => None,
            BatchContent::Marker(marker) => Some(marker.result),
            BatchContent::OtherControl => return,
        };
        if let Some((start, seen)) = &mut self.last_unknown
            && facts.is_transactional
            && seen.insert(facts.producer_id)
            && let start = *start
            && self.lacks_beginning(facts)
        {
            let crossing = self.crossing(facts.producer_id, start);
            crossing.records = crossing.records.max(1);
        }
        for at in self.waiting.get(&facts.producer_id).into_iter().flatten() {
            self.crossings[*at].take(facts, marker);
        }
        if marker.is_some() {
            self.waiting.remove(&facts.producer_id);
        }
        self.producers.replay(None, facts);
        self.producers.on_high_watermark(facts.next_offset());
    }

    /// Whether a transactional batch continues a transaction of which nothing was seen.
    fn lacks_beginning(&self, facts: &BatchFacts) -> bool {
        let entry = self.producers.producer(facts.producer_id);
        let last =
            entry.filter(|it| it.producer_epoch == facts.producer_epoch).and_then(|it| it.batches.last());
        let is_next =
            [Some(Sequence(0)), last.map(|it| it.last_sequence.next())].contains(&Some(facts.base_sequence));
        entry.is_none_or(|it| it.current_txn_first_offset.is_none()) && !is_next
    }

    fn take_hole(&mut self, index: usize, hole: &Hole, remains: &Remains) {
        match remains {
            Remains::Mended(batches) => batches.iter().for_each(|batch| self.take(&facts_of(batch))),
            Remains::Records(headers) => {
                for header in headers.iter().filter(|header| header.is_transactional()) {
                    let records = i64::from(header.record_count).clamp(1, hole.offset_count());
                    self.crossing(header.producer_id, hole.offsets.start).records += records as u64;
                }
            }
            Remains::Unknown => {
                self.last_unknown = Some((hole.offsets.start, BTreeSet::new()));
                let open: Vec<_> = self.producers.open_producers().collect();
                open.into_iter()
                    .for_each(|producer_id| self.crossing(producer_id, hole.offsets.start).holes.push(index));
            }
        }
    }

    /// The crossing that this producer is in, or a new one.
    fn crossing(&mut self, producer_id: ProducerId, hole_start: Offset) -> &mut Crossing {
        let waiting = self.waiting.entry(producer_id).or_default();
        let current = waiting.last().copied().filter(|at| self.crossings[*at].successor.is_none());
        let at = current.unwrap_or(self.crossings.len());
        if current.is_none() {
            let entry = self.producers.producer(producer_id);
            waiting.push(at);
            self.crossings.push(Crossing {
                producer_id,
                producer_epoch: entry.map_or(ProducerEpoch(0), |it| it.producer_epoch),
                coordinator_epoch: CoordinatorEpoch(entry.map_or(0, |it| it.coordinator_epoch.0.max(0))),
                timestamp: entry.map_or(Millis::NONE, |it| it.last_timestamp),
                first_offset: entry.and_then(|it| it.current_txn_first_offset).unwrap_or(hole_start),
                holes: Vec::new(),
                records: 0,
                evidence: Evidence::default(),
                successor: None,
            });
        }
        &mut self.crossings[at]
    }
}

impl Crossing {
    fn take(&mut self, facts: &BatchFacts, marker: Option<TransactionResult>) {
        let (_, epoch, has_records) =
            *self.successor.get_or_insert((facts.base_offset, facts.producer_epoch, marker.is_none()));
        let evidence = &mut self.evidence;
        evidence.has_successor = true;
        evidence.next_marker = marker;
        evidence.has_ended = i32::from(epoch.0) > i32::from(self.producer_epoch.0) + i32::from(!has_records);
        // Only under KIP-890 does a commit raise the epoch, and then an epoch has one transaction.
        let is_bumped = marker == Some(TransactionResult::Commit) && facts.producer_epoch > epoch;
        evidence.went_on = has_records && epoch == self.producer_epoch && is_bumped;
    }

    /// From the start of its first hole to the end of its last.
    fn span(&self, survey: &Survey) -> Option<Range<Offset>> {
        Some(survey.holes[*self.holes.first()?].offsets.start..survey.holes[*self.holes.last()?].offsets.end)
    }

    fn successor_offset(&self) -> Offset {
        self.successor.map_or(Offset(i64::MAX), |(offset, ..)| offset)
    }
}

/// The index of a missing segment counts too.
fn ask_transaction_indexes(
    disk: &dyn Disk,
    rules: Rules<'_>,
    survey: &Survey,
    crossings: &mut [Crossing],
) -> DiskResult<()> {
    let first_base = rules.files.segments[survey.holes[0].segment].base_offset;
    let indexes = rules
        .files
        .named
        .iter()
        .filter(|it| (it.file.kind, it.file.stage) == (FileKind::TxnIndex, FileStage::Live));
    // For each readable index, the offset of its last marker.
    let mut last_aborts = BTreeMap::new();
    for index in indexes.filter(|it| it.file.offset >= first_base) {
        let content =
            read_whole(disk, &join(rules.directory, &index.name), TXN_INDEX_BYTES_MAX)?.unwrap_or_default();
        let (entries, rest) = content.as_chunks::<ABORTED_TXN_BYTES>();
        let (mut is_sound, mut last) = (rest.is_empty(), None);
        for entry in entries.iter().map(|entry| AbortedTxn::decode(entry).ok()) {
            let entry = entry.filter(|it| Some(it.last_offset) > last && it.last_offset > it.first_offset);
            is_sound &= entry.is_some();
            let Some(AbortedTxn { producer_id, first_offset, last_offset, .. }) = entry else { continue };
            last = Some(last_offset);
            for crossing in crossings.iter_mut().filter(|it| it.producer_id == producer_id) {
                let Some(span) = crossing.span(survey).filter(|span| last_offset >= span.start) else {
                    continue;
                };
                if first_offset >= span.start {
                    crossing.evidence.has_ended |= first_offset <= crossing.successor_offset();
                } else if last_offset < span.end {
                    crossing.evidence.was_aborted = true;
                } else {
                    crossing.evidence.went_on = true;
                }
            }
        }
        last_aborts.extend(last.filter(|_| is_sound).map(|last| (index.file.offset, last)));
    }
    let is_covered = |hole: &Hole| {
        let last_abort = last_aborts.get(&rules.files.segments[hole.segment].base_offset);
        let was_synced = hole.has_synced_indexes(rules, survey);
        hole.is_within_file(rules) && last_abort.is_some_and(|last| was_synced || *last >= hole.offsets.end)
    };
    for crossing in crossings {
        crossing.evidence.was_not_aborted = crossing.holes.iter().all(|at| is_covered(&survey.holes[*at]));
    }
    Ok(())
}

fn ask_snapshots(
    disk: &dyn Disk,
    rules: Rules<'_>,
    survey: &Survey,
    crossings: &mut [Crossing],
) -> DiskResult<()> {
    let snapshots = rules.files.snapshots();
    for crossing in crossings {
        let Some(span) = crossing.span(survey) else { continue };
        let Some(offset) = snapshots.range(span.end..).next().copied() else { continue };
        let Some(snapshot) = read_snapshot(disk, rules.directory, offset)? else { continue };
        let entry = snapshot.entries.iter().find(|entry| entry.producer_id == crossing.producer_id);
        let open_since =
            entry.map(|entry| entry.current_txn_first_offset).filter(|first| *first >= Offset(0));
        if open_since.is_some_and(|first| first < span.start) {
            crossing.evidence.went_on = true;
        } else {
            crossing.evidence.has_ended |= open_since.unwrap_or(offset) <= crossing.successor_offset();
        }
    }
    Ok(())
}

impl Hole {
    /// Whether no later segment can be missing in it.
    fn is_within_file(&self, rules: Rules<'_>) -> bool {
        self.bytes.end < rules.files.segments[self.segment].bytes
            || (!self.bytes.is_empty() && self.offset_count() == 1)
    }

    /// The recovery point covers the active segment's indexes only if the log was closed or recovered there, which leaves a snapshot.
    fn has_synced_indexes(&self, rules: Rules<'_>, survey: &Survey) -> bool {
        let recovery = rules.table.recovery;
        let settled_end =
            || rules.files.snapshots().contains(&survey.end_offset).then_some(survey.end_offset);
        recovery.clean
            || rules
                .files
                .next_base(self.segment)
                .or_else(settled_end)
                .is_some_and(|end| end <= recovery.recovery_point)
    }

    /// Whether its segment has the files of one without aborts: durable indexes, and none for transactions.
    pub(super) fn needed_no_txn_index(&self, rules: Rules<'_>, survey: &Survey) -> bool {
        let base = rules.files.segments[self.segment].base_offset;
        let has = |kind| rules.files.named.iter().any(|it| (it.file.offset, it.file.kind) == (base, kind));
        self.is_within_file(rules)
            && self.has_synced_indexes(rules, survey)
            && has(FileKind::TimeIndex)
            && !has(FileKind::TxnIndex)
    }
}
