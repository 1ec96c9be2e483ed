//! Reading records, and the aborted transactions that go with them.

use std::convert::Infallible;
use std::sync::Arc;

use bytes::Bytes;
use fencepost_partition::{AbortedTxn, collect_aborted};
use fencepost_records::{BatchHeader, HEADER_BYTES};
use fencepost_types::{LeaderEpoch, Offset};

use super::Log;
use crate::disk::{DiskError, DiskResult, FilePart, Lease};
use crate::error::{ReadError, StorageError};
use crate::scan::{PlacedBatch, Scan};
use crate::segment::Segment;

/// The most reads of emptied batches that one Fetch of a partition skips, and their most bytes. The next Fetch goes on.
const SKIPPED_READS_MAX: usize = 4_096;
const SKIPPED_BYTES_MAX: usize = 16 * 1024 * 1024;

/// Batches in their on-disk form.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum LogRecords {
    /// In memory.
    Held(Bytes),
    /// Left in the segment file.
    File(FilePart),
}

impl LogRecords {
    /// The size in bytes.
    pub fn bytes(&self) -> usize {
        match self {
            Self::Held(bytes) => bytes.len(),
            Self::File(part) => part.bytes(),
        }
    }
}

/// Whole batches from one segment.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ReadSlice<R = Bytes> {
    /// The batches. Empty if none is below the bound or none fits.
    pub records: R,
    /// Base offset of the first batch, which may be below the requested offset. `None` if there are no batches.
    pub base_offset: Option<Offset>,
    /// The next offset to read: the one after the last batch, or the requested offset if there are no batches.
    pub next_offset: Offset,
    /// The base of the segment they came from.
    segment_base: Offset,
    /// The byte position where the read stopped. It can be inside a batch that did not fit and is not in `records`.
    end_position: u64,
    /// Whether any of the batches has a record. A cleaner leaves some without.
    has_records: bool,
}

impl<R> ReadSlice<R> {
    fn empty(records: R, offset: Offset, segment_base: Offset, end_position: u64) -> Self {
        Self {
            records,
            base_offset: None,
            next_offset: offset,
            segment_base,
            end_position,
            has_records: false,
        }
    }

    fn with<T>(self, records: impl FnOnce(R) -> T) -> ReadSlice<T> {
        let Self { records: all, base_offset, next_offset, segment_base, end_position, has_records } = self;
        ReadSlice { records: records(all), base_offset, next_offset, segment_base, end_position, has_records }
    }
}

impl Log {
    /// Reads whole batches from one segment, starting with the batch that holds `offset` and staying below `end_bound`.
    /// Returns at most `bytes_max` bytes, except that `min_one_message` always allows the first batch. After compaction
    /// the first batch may start above `offset`.
    ///
    /// Errors: [`ReadError::OffsetOutOfRange`] below the log start and above the log end.
    ///
    /// Source: Kafka LocalLog.read, LogSegment.read.
    pub fn read(
        &self,
        offset: Offset,
        bytes_max: usize,
        end_bound: Offset,
        min_one_message: bool,
    ) -> Result<ReadSlice, ReadError> {
        let slice = self.find(offset, bytes_max, end_bound, min_one_message, usize::MAX)?;
        Ok(slice.with(|records| match records {
            LogRecords::Held(bytes) => bytes,
            LogRecords::File(_) => unreachable!("an unlimited held_bytes_max always reads into memory"),
        }))
    }

    /// Like [`Log::read`], but if the result may exceed `held_bytes_max`, reads only the headers and returns a file
    /// range.
    ///
    /// Errors: as [`Log::read`].
    pub fn find(
        &self,
        offset: Offset,
        bytes_max: usize,
        end_bound: Offset,
        min_one_message: bool,
        held_bytes_max: usize,
    ) -> Result<ReadSlice<LogRecords>, ReadError> {
        self.check_range(offset)?;
        if offset >= end_bound {
            return Ok(self.nothing_at(offset));
        }
        for segment in self.segments_from(offset) {
            if let Some(first) = find_batch(segment, offset)? {
                let first_bytes = first.header.total_bytes();
                let limit = if min_one_message { bytes_max.max(first_bytes) } else { bytes_max };
                let available = (segment.bytes - first.position).min(limit as u64) as usize;
                let epoch_max = self.epochs.latest().unwrap_or(LeaderEpoch(i32::MAX));
                let wanted = Wanted { offset, end_bound, epoch_max, position: first.position, available };
                let may_be_held = available <= held_bytes_max;
                return if may_be_held {
                    hold(segment, &wanted)
                } else {
                    leave(segment, &wanted, &self.lease)
                };
            }
        }
        Ok(self.nothing_at(offset))
    }

    /// Like [`Log::find`], but skips reads that hold only emptied batches, unless nothing follows them below `end_bound`.
    /// librdkafka takes a response without a record for a batch that did not fit, and gives up after ten of them. A follower
    /// needs those batches, and must use [`Log::find`].
    ///
    /// Errors: as [`Log::read`].
    pub fn find_for_consumer(
        &self,
        offset: Offset,
        bytes_max: usize,
        end_bound: Offset,
        min_one_message: bool,
        held_bytes_max: usize,
    ) -> Result<ReadSlice<LogRecords>, ReadError> {
        let mut slice = self.find(offset, bytes_max, end_bound, min_one_message, held_bytes_max)?;
        let mut skipped_bytes = 0;
        for _ in 0..SKIPPED_READS_MAX {
            skipped_bytes += slice.records.bytes();
            if slice.has_records || slice.base_offset.is_none() || skipped_bytes > SKIPPED_BYTES_MAX {
                break;
            }
            let later = self.find(slice.next_offset, bytes_max, end_bound, true, held_bytes_max)?;
            if later.base_offset.is_none() {
                break;
            }
            if !min_one_message && later.records.bytes() > bytes_max {
                return Ok(self.nothing_at(offset));
            }
            slice = later;
        }
        Ok(slice)
    }

    fn nothing_at(&self, offset: Offset) -> ReadSlice<LogRecords> {
        ReadSlice::empty(LogRecords::Held(Bytes::new()), offset, self.floor_base(offset), 0)
    }

    /// The I/O error of a range that [`Log::find`] has left in its file, if one could not be read since the last truncation.
    pub fn failed_read(&self) -> Option<&DiskError> {
        self.lease.failed_read()
    }

    /// The aborted transactions for `slice`, which [`Log::read`] returned for `offset`, ordered by first offset. May
    /// include some beyond the data.
    ///
    /// Source: Kafka LocalLog.addAbortedTransactions.
    pub fn aborted_transactions<R>(&self, offset: Offset, slice: &ReadSlice<R>) -> Vec<AbortedTxn> {
        let upper_bound = self.upper_bound(slice);
        let from = self.segments.partition_point(|segment| segment.base_offset < slice.segment_base);
        self.collect(offset, upper_bound, from)
    }

    /// The aborted transactions that overlap `[from, to)`, ordered by first offset.
    pub fn aborted_transactions_in(&self, from: Offset, to: Offset) -> Vec<AbortedTxn> {
        self.collect(from, to, self.floor_index(from).unwrap_or(0))
    }

    fn collect(&self, from: Offset, upper_bound: Offset, first_segment: usize) -> Vec<AbortedTxn> {
        let segments = self.segments.get(first_segment..).unwrap_or(&[]);
        // Binary search skips transactions that ended before the range, so a read does not scan a long index.
        let entries = segments.iter().flat_map(|segment| {
            let entries = segment.txn_index.entries();
            entries.split_at(entries.partition_point(|entry| entry.last_offset < from)).1
        });
        let entries = entries.copied();
        let Ok(found) = collect_aborted(from, upper_bound, entries.map(Ok::<_, Infallible>));
        found
    }

    /// An exclusive upper bound for the offsets in `slice`. As in Kafka, it is derived from byte positions, not from
    /// the batches (producer-state trap 28).
    fn upper_bound<R>(&self, slice: &ReadSlice<R>) -> Offset {
        let at = self.segments.partition_point(|segment| segment.base_offset < slice.segment_base);
        let Some(segment) = self.segments.get(at).filter(|found| found.base_offset == slice.segment_base)
        else {
            return slice.next_offset;
        };
        let entry = segment.offset_index.ceiling_position(slice.end_position);
        let next_base = self.segments.get(at + 1).map_or(self.log_end_offset, |next| next.base_offset);
        let bound = entry.map(|entry| segment.base_offset.plus(i64::from(entry.relative_offset)));
        bound.unwrap_or(next_base).max(slice.next_offset)
    }

    pub(super) fn check_range(&self, offset: Offset) -> Result<(), ReadError> {
        self.check_online()?;
        if offset < self.log_start_offset || offset > self.log_end_offset {
            return Err(ReadError::OffsetOutOfRange {
                offset,
                log_start_offset: self.log_start_offset,
                log_end_offset: self.log_end_offset,
            });
        }
        Ok(())
    }

    /// The index of the segment whose range holds `offset`.
    pub(super) fn floor_index(&self, offset: Offset) -> Option<usize> {
        self.segments.partition_point(|segment| segment.base_offset <= offset).checked_sub(1)
    }

    fn floor_base(&self, offset: Offset) -> Offset {
        self.floor_index(offset).map_or(offset, |at| self.segments[at].base_offset)
    }

    /// The segments with data that may hold `offset` or what comes after it.
    pub(super) fn segments_from(&self, offset: Offset) -> impl Iterator<Item = &Segment> {
        let from = self.floor_index(offset).unwrap_or(0);
        self.segments.get(from..).unwrap_or(&[]).iter().filter(|segment| segment.bytes > 0)
    }
}

/// The first batch of `segment` that ends at or after `offset`; `None` if all end before. An index entry is trusted
/// only if it matches the batch it points to; otherwise the scan begins at the segment's start (L5).
pub(super) fn find_batch(segment: &Segment, offset: Offset) -> Result<Option<PlacedBatch>, StorageError> {
    let relative = offset.0.saturating_sub(segment.base_offset.0);
    if let Some(entry) = segment.offset_index.floor(relative) {
        let named = segment.base_offset.plus(i64::from(entry.relative_offset));
        let mut scan = segment.ordered_search_from(entry.position as u64);
        if let Some(first) = scan.next()?.filter(|first| first.header.last_offset() == named) {
            return walk_to(segment, scan, Some(first), offset);
        }
    }
    walk_to(segment, segment.ordered_search_from(0), None, offset)
}

/// Scans headers up to the batch for `offset`. Headers are not verified, and the checksum would not cover the base
/// offset or length anyway, so a result that skips offsets gets extra checks. The batch before the gap must have a
/// valid checksum, and the batch after it must not overlap its successor.
fn walk_to(
    segment: &Segment,
    mut scan: Scan<'_>,
    first: Option<PlacedBatch>,
    offset: Offset,
) -> Result<Option<PlacedBatch>, StorageError> {
    let is_named = first.is_some();
    let mut previous: Option<PlacedBatch> = None;
    let mut next = first.map_or_else(|| scan.next(), |first| Ok(Some(first)))?;
    while let Some(batch) = next.filter(|batch| batch.header.last_offset() < offset) {
        previous = Some(batch);
        next = scan.next()?;
    }
    if next.is_none() && scan.position() < segment.bytes {
        return Err(damaged(segment, scan.position()));
    }
    let begins = next.map_or(segment.end_offset, |batch| batch.header.base_offset);
    if let Some(previous) = previous.filter(|_| offset < begins)
        && !scan.is_intact(&previous)?
    {
        return Err(damaged(segment, previous.position));
    }
    let Some(batch) = next else { return Ok(None) };
    let expected = previous.map_or(segment.base_offset, |previous| previous.header.next_offset());
    let is_leap = begins > expected && (previous.is_some() || !is_named);
    if is_leap && scan.next()?.is_none() && scan.position() < segment.bytes {
        return Err(damaged(segment, batch.position));
    }
    Ok(Some(batch))
}

pub(super) fn damaged(segment: &Segment, position: u64) -> StorageError {
    StorageError::Corrupt {
        path: segment.log_path().to_owned(),
        problem: format!("there is no batch at byte {position}, before the end at {}", segment.bytes),
    }
}

/// The error for durable offsets that are missing after the segment's `end`.
pub(super) fn missing(segment: &Segment, end: Offset, durable_end: Offset) -> StorageError {
    StorageError::Corrupt {
        path: segment.log_path().to_owned(),
        problem: format!("offsets {end} to {} are missing, which were durable", durable_end.0 - 1),
    }
}

/// Whether a batch after an offset gap, such as compaction leaves, is plausible: it overlaps neither `previous` nor the
/// next batch. Only this case makes a read examine an extra header.
fn follows_leap(
    segment: &Segment,
    header: &BatchHeader,
    previous: Option<BatchHeader>,
    position: u64,
) -> Result<bool, StorageError> {
    if previous.is_some_and(|previous| header.base_offset < previous.next_offset()) {
        return Ok(false);
    }
    let mut scan = segment.ordered_search_from(position);
    let is_there = scan.next()?.is_some();
    Ok(is_there && (scan.next()?.is_some() || scan.position() == segment.bytes))
}

/// The range to read from a segment.
struct Wanted {
    offset: Offset,
    end_bound: Offset,
    /// A batch with a higher leader epoch is damaged; the checksum does not cover that field.
    epoch_max: LeaderEpoch,
    /// Where its first batch begins.
    position: u64,
    /// The maximum number of bytes to read.
    available: usize,
}

fn hold(segment: &Segment, wanted: &Wanted) -> Result<ReadSlice<LogRecords>, ReadError> {
    let read = segment.log.read(wanted.position, wanted.available)?;
    if read.len() < wanted.available {
        return Err(damaged(segment, wanted.position + read.len() as u64).into());
    }
    let header_at = |at| Ok(read.get(at..).and_then(|rest| rest.first_chunk().copied()));
    let slice = whole_batches(segment, wanted, header_at)?;
    Ok(slice.with(|whole| LogRecords::Held(read.slice(..whole))))
}

fn leave(segment: &Segment, wanted: &Wanted, lease: &Lease) -> Result<ReadSlice<LogRecords>, ReadError> {
    let mut scan = segment.search_from(wanted.position);
    let end = wanted.position + wanted.available as u64;
    let slice = whole_batches(segment, wanted, |at| scan.header_at(wanted.position + at as u64, end))?;
    let part = |whole| FilePart::new(Arc::clone(&segment.log), wanted.position, whole, lease.clone());
    Ok(slice.with(|whole| LogRecords::File(part(whole))))
}

/// The number of bytes in the range that form whole batches below the bound. `header_at` returns the header at a
/// position relative to the first batch, or `None` if it extends past the range.
fn whole_batches(
    segment: &Segment,
    wanted: &Wanted,
    mut header_at: impl FnMut(usize) -> DiskResult<Option<[u8; HEADER_BYTES]>>,
) -> Result<ReadSlice<usize>, ReadError> {
    let end_position = wanted.position + wanted.available as u64;
    let mut slice = ReadSlice::empty(0, wanted.offset, segment.base_offset, end_position);
    let mut previous = None::<BatchHeader>;
    let mut old_messages = segment.search_from(wanted.position);
    loop {
        let (whole, position) = (slice.records, wanted.position + slice.records as u64);
        let header = match header_at(whole)?.map(|bytes| BatchHeader::parse(&bytes)) {
            Some(Ok(header)) => header,
            unparsed => match old_messages.old_message_at(position, end_position)? {
                Some(header) => header,
                None if unparsed.is_none() => break,
                None => return Err(damaged(segment, position).into()),
            },
        };
        // The checksum does not cover the base offset, so a client could not detect this corruption.
        let goes_on = previous.is_none_or(|previous| header.base_offset == previous.next_offset())
            || previous == Some(header)
            || follows_leap(segment, &header, previous, position)?;
        if !goes_on || header.last_offset() >= segment.end_offset || header.leader_epoch > wanted.epoch_max {
            return Err(damaged(segment, position).into());
        }
        previous = Some(header);
        if header.last_offset() >= wanted.end_bound {
            slice.end_position = position;
            break;
        }
        if header.total_bytes() > wanted.available - whole {
            break;
        }
        slice.base_offset.get_or_insert(header.base_offset);
        slice.next_offset = slice.next_offset.max(header.next_offset());
        slice.records += header.total_bytes();
        slice.has_records |= header.record_count != 0;
    }
    Ok(slice)
}
