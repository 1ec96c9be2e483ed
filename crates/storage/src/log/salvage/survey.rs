//! Finds the first damage in a log. It applies recovery's rules, but to every batch.

use std::fmt::Display;

use fencepost_records::{BatchHeader, MAGIC};
use fencepost_types::{LeaderEpoch, Offset};

use super::sources::{Source, Sources};
use crate::batch_order::BatchOrder;
use crate::disk::read_whole;
use crate::error::StorageError;
use crate::leader_epochs::LeaderEpochs;
use crate::log::old_format::refuse_old_file;
use crate::log::torn::{has_unwritten_start, is_torn_tail};
use crate::log::{EPOCH_FILE, Log, Recovery};
use crate::scan::{PlacedBatch, Scan};
use crate::text_file::{TEXT_FILE_BYTES_MAX, parse_epochs};

/// What is wrong with a log, and how much of it can stay.
#[derive(Debug, Default)]
pub(super) struct Survey {
    pub(super) problem: Option<String>,
    /// The index of the first segment that is not entirely below the log start.
    pub(super) first: usize,
    /// Whether everything after `last` goes.
    pub(super) is_cut: bool,
    /// The last batch that stays.
    pub(super) last: Option<Place>,
    /// Where the log ends afterwards.
    pub(super) end_offset: Offset,
    /// Batches that are intact but for their magic byte.
    pub(super) wrong_magic: Vec<Place>,
    /// The batch before `last`.
    previous: Option<Place>,
    /// Whether `last` skips offsets or raises the leader epoch. No checksum covers either, so only its successor confirms it.
    is_last_doubtful: bool,
}

/// A batch, and the index of its segment.
#[derive(Clone, Copy, Debug)]
pub(super) struct Place {
    pub(super) segment: usize,
    pub(super) batch: PlacedBatch,
}

/// The log and what is known about it.
#[derive(Clone, Copy)]
struct Rules<'a> {
    log: &'a Log,
    segments: &'a [Source],
    recovery: Recovery,
    epoch_max: Option<LeaderEpoch>,
}

impl Survey {
    pub(super) fn of(
        log: &Log,
        sources: &Sources,
        recovery: Recovery,
        epoch_max: Option<LeaderEpoch>,
    ) -> Result<Self, StorageError> {
        let rules = Rules { log, segments: &sources.segments, recovery, epoch_max };
        let start = recovery.log_start_offset;
        let first = rules.segments.partition_point(|it| it.base_offset <= start).saturating_sub(1);
        let first_base = rules.segments.get(first).map_or(Offset(0), |it| it.base_offset);
        let mut survey = Self { first, end_offset: first_base, ..Self::default() };
        for at in first..rules.segments.len() {
            if !survey.continues_with(rules, at) || !survey.walk(rules, at)? {
                break;
            }
        }
        let durable_end = recovery.durable_end();
        if !survey.is_cut && survey.end_offset < durable_end {
            let problem = format!(
                "offsets {} to {} are missing, which were durable",
                survey.end_offset,
                durable_end.0 - 1
            );
            survey.cut(&log.directory, problem);
        }
        if survey.is_cut {
            let restart = start.max(first_base);
            survey.last = survey.last.filter(|last| last.batch.header.next_offset() > restart);
            survey.end_offset = survey.last.map_or(restart, |last| last.batch.header.next_offset());
        }
        // Damage below the log start costs no record, because those segments go anyway.
        for at in 0..first {
            let mut deleted = Self::default();
            deleted.walk(rules, at)?;
            survey.problem = survey.problem.or(deleted.problem);
        }
        survey.check_last_epoch(rules)?;
        Ok(survey)
    }

    /// The log restarts empty at `offset`.
    pub(super) fn nothing_kept(offset: Offset) -> Self {
        Self { is_cut: true, end_offset: offset, ..Self::default() }
    }

    /// Records a problem, unless one is known.
    pub(super) fn note(&mut self, path: &str, problem: impl Display) {
        self.problem.get_or_insert_with(|| format!("{path}: {problem}"));
    }

    /// Records the problem at which the log ends.
    fn cut(&mut self, path: &str, problem: impl Display) {
        self.problem = Some(format!("{path}: {problem}"));
        self.is_cut = true;
    }

    /// Whether the segment at `at` belongs to the log. See [`Log::settle_gap`].
    fn continues_with(&mut self, Rules { log, segments, recovery, .. }: Rules<'_>, at: usize) -> bool {
        let (end, base) = (self.end_offset, segments[at].base_offset);
        if !log.is_gap(end, base) || log.may_be_cleaned(base) {
            return base >= end;
        }
        if end < recovery.durable_end() {
            self.cut(&segments[at - 1].path, format!("offsets {end} to {} are missing", base.0 - 1));
            return false;
        }
        base <= recovery.high_watermark && !log.config.is_replicated
    }

    /// Checks the batches of the segment at `at`. Returns whether all its bytes are valid.
    fn walk(&mut self, rules: Rules<'_>, at: usize) -> Result<bool, StorageError> {
        let (source, durable_end) = (&rules.segments[at], rules.recovery.durable_end());
        refuse_old_file(&*source.file, &source.path)?;
        let next_base = rules.segments.get(at + 1).map(|next| next.base_offset);
        let gaps = rules.log.gaps_between(source.base_offset, next_base, durable_end);
        let mut order = BatchOrder::new(source.base_offset, gaps);
        let mut walk = Scan::walk(&*source.file, 0, source.bytes);
        self.end_offset = source.base_offset;
        while walk.position() < source.bytes {
            let position = walk.position();
            let (problem, blames_last) = match walk.next()? {
                None => ("is no batch", false),
                Some(batch) if !walk.is_intact(&batch)? => ("is a batch with a wrong checksum", false),
                Some(batch) if rules.epoch_max.is_some_and(|max| batch.header.leader_epoch > max) => {
                    self.cut(
                        &source.path,
                        format!("the batch at byte {position} has a leader epoch above the partition's"),
                    );
                    return Ok(false);
                }
                Some(batch) if order.admits(&batch.header) && !self.lowers_epoch(&batch.header) => {
                    order.pass(&batch.header);
                    self.pass(source, Place { segment: at, batch });
                    continue;
                }
                Some(_) => ("is a batch whose offset or leader epoch does not follow", self.is_last_doubtful),
            };
            let lacks_start =
                !self.is_last_doubtful && has_unwritten_start(&*source.file, position, self.end_offset)?;
            if self.end_offset < durable_end
                || !(lacks_start || is_torn_tail(&*source.file, position, source.bytes, self.end_offset)?)
            {
                self.cut(&source.path, format!("at byte {position} there {problem}"));
                if blames_last {
                    self.last = self.previous;
                }
            }
            return Ok(false);
        }
        Ok(true)
    }

    fn lowers_epoch(&self, header: &BatchHeader) -> bool {
        self.last.is_some_and(|last| {
            (LeaderEpoch(0)..last.batch.header.leader_epoch).contains(&header.leader_epoch)
        })
    }

    fn pass(&mut self, source: &Source, place: Place) {
        let header = place.batch.header;
        let raises_epoch = self.last.is_none_or(|last| header.leader_epoch > last.batch.header.leader_epoch);
        self.is_last_doubtful = header.base_offset > self.end_offset || raises_epoch;
        self.previous = self.last.replace(place);
        self.end_offset = header.next_offset();
        if place.batch.magic != MAGIC as u8 {
            self.note(
                &source.path,
                format!("the batch at byte {} has a wrong magic byte", place.batch.position),
            );
            self.wrong_magic.push(place);
        }
    }

    /// Startup refuses a last batch that alone contradicts the epoch file. The batch is within the partition's epochs, so
    /// rebuilding the file loses nothing.
    fn check_last_epoch(&mut self, Rules { log, recovery, .. }: Rules<'_>) -> Result<(), StorageError> {
        let Some(header) = self.last.map(|last| last.batch.header) else { return Ok(()) };
        let path = log.path(EPOCH_FILE);
        let content = read_whole(&*log.disk, &path, TEXT_FILE_BYTES_MAX)?.unwrap_or_default();
        let entries = std::str::from_utf8(&content).ok().and_then(parse_epochs).unwrap_or_default();
        let listed = LeaderEpochs::new(entries).epoch_for(header.base_offset);
        let was_durable = recovery.clean || header.base_offset < recovery.durable_end();
        if was_durable && listed.is_some_and(|listed| listed < header.leader_epoch) {
            self.note(&path, format!("it lacks leader epoch {} of the last batch", header.leader_epoch));
        }
        Ok(())
    }
}
