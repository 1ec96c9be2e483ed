//! Finds and checks the batches of a read in a segment's file. It needs no log, and so no lock.

use std::cell::RefCell;

use fencepost_records::{BatchHeader, HEADER_BYTES};
use fencepost_types::{LeaderEpoch, Offset};

use super::slice::ReadSlice;
use crate::checked_range::{BrokenAt, intact_bytes};
use crate::disk::{DiskError, DiskFile, DiskResult};
use crate::error::StorageError;
use crate::file_part::{self, Checked};
use crate::index::OffsetEntry;
use crate::index_block::Lookup;
use crate::scan::{PlacedBatch, Scan};
use crate::segment::Segment;

/// Bytes read at a time to check the headers of small batches.
const WINDOW_BYTES: usize = 256 * 1024;
/// Batches of this average size get a short read each, which is cheaper than copying their records.
const LARGE_BATCH_BYTES: usize = 8 * 1024;
/// That read also covers a few transaction markers and the header behind them.
const GLIMPSE_BYTES: usize = 512;

thread_local! {
    /// A buffer of this size would be mapped and zeroed anew for each read.
    static WINDOW: RefCell<Vec<u8>> = const { RefCell::new(Vec::new()) };
}

/// What a segment held at one moment, between its known damage. Appends do not change those bytes.
#[derive(Clone, Copy, Debug)]
pub(in crate::log) struct Extent {
    pub(in crate::log) base_offset: Offset,
    end_offset: Offset,
    first_position: u64,
    pub(in crate::log) bytes: u64,
    ends_at_damage: bool,
}

/// Why a segment cannot be read.
#[derive(Debug)]
pub(in crate::log) enum Fault {
    Disk(DiskError),
    NoBatchAt(u64),
}

impl From<DiskError> for Fault {
    fn from(error: DiskError) -> Self {
        Self::Disk(error)
    }
}

impl Fault {
    pub(in crate::log) fn in_segment(self, segment: &Segment) -> StorageError {
        match self {
            Self::Disk(error) => error.into(),
            Self::NoBatchAt(position) => StorageError::Corrupt {
                path: segment.log_path().to_owned(),
                problem: format!("there is no batch at byte {position}, before the end at {}", segment.bytes),
            },
        }
    }
}

/// The range to read from a segment.
#[derive(Clone, Copy)]
pub(in crate::log) struct Wanted {
    pub(in crate::log) offset: Offset,
    pub(in crate::log) end_bound: Offset,
    /// A batch with a higher leader epoch is damaged; the checksum does not cover that field.
    pub(in crate::log) epoch_max: LeaderEpoch,
    pub(in crate::log) first: FirstBatch,
    /// The maximum number of bytes to read.
    pub(in crate::log) available: usize,
    /// Whether to read only emptied batches, or only others.
    pub(in crate::log) is_one_run: bool,
}

impl Wanted {
    /// The part before a damaged batch. A read fails only once it begins there, so that no intact batch is held back.
    fn before(&self, BrokenAt(position): BrokenAt) -> Result<Self, Fault> {
        match (position - self.first.position) as usize {
            0 => Err(Fault::NoBatchAt(position)),
            available => Ok(Self { available, ..*self }),
        }
    }
}

/// The batch with which a range begins. A read fails if the file shows another one.
#[derive(Clone, Copy, Debug)]
pub(in crate::log) struct FirstBatch {
    pub(in crate::log) position: u64,
    pub(in crate::log) bytes: usize,
    pub(in crate::log) base_offset: Offset,
    pub(in crate::log) is_emptied: bool,
}

impl From<PlacedBatch> for FirstBatch {
    fn from(PlacedBatch { position, header, .. }: PlacedBatch) -> Self {
        let (bytes, base_offset) = (header.total_bytes(), header.base_offset);
        Self { position, bytes, base_offset, is_emptied: is_emptied(&header) }
    }
}

impl FirstBatch {
    pub(in crate::log) fn end(&self) -> u64 {
        self.position + self.bytes as u64
    }

    fn matches(&self, header: &BatchHeader) -> bool {
        (header.base_offset, header.total_bytes()) == (self.base_offset, self.bytes)
            && header.last_offset_delta >= 0
    }
}

/// Whether a cleaner has removed all its records. The size shows that the count is not merely damaged.
pub(in crate::log) fn is_emptied(header: &BatchHeader) -> bool {
    header.record_count == 0 && header.total_bytes() == HEADER_BYTES
}

/// The search for `offset` begins at the index entry before it.
pub(in crate::log) fn entries_around(segment: &Segment, offset: Offset) -> Lookup<OffsetEntry> {
    segment.offset_index.around(offset.0.saturating_sub(segment.base_offset.0))
}

impl Extent {
    /// The part of `segment` in which a search for `offset` begins.
    pub(in crate::log) fn of(segment: &Segment, offset: Offset) -> Self {
        let (before, after) = segment.damage.around(offset);
        Self {
            base_offset: segment.base_offset,
            end_offset: segment.end_offset,
            first_position: before.map_or(0, |damage| damage.bytes.end),
            bytes: after.map_or(segment.bytes, |damage| damage.bytes.start),
            ends_at_damage: after.is_some(),
        }
    }

    /// The first batch that ends at or after `offset`; `None` if all end before. The index `entry` is trusted only if it
    /// matches the batch it points to; otherwise the scan begins at the segment's start (L5).
    pub(in crate::log) fn find_batch(
        &self,
        file: &dyn DiskFile,
        entry: Option<OffsetEntry>,
        offset: Offset,
    ) -> Result<Option<PlacedBatch>, Fault> {
        self.find_batch_with(&mut Scan::search(file, self.first_position, self.bytes), entry, offset)
    }

    /// Does the same as [`Self::find_batch`], but reads through the caller's `scan`. The caller can then read the following headers
    /// from that scan's buffer, without reading the same bytes from the file again.
    pub(in crate::log) fn find_batch_with(
        &self,
        scan: &mut Scan<'_>,
        entry: Option<OffsetEntry>,
        offset: Offset,
    ) -> Result<Option<PlacedBatch>, Fault> {
        if let Some(entry) = entry.filter(|entry| entry.position as u64 >= self.first_position) {
            if entry.position as u64 >= self.bytes && self.ends_at_damage {
                return Err(Fault::NoBatchAt(self.bytes));
            }
            let named = self.base_offset.plus(i64::from(entry.relative_offset));
            self.restart(scan, entry.position as u64);
            if let Some(first) = scan.next()?.filter(|first| first.header.last_offset() == named) {
                return self.walk_to(scan, Some(first), offset);
            }
        }
        self.restart(scan, self.first_position);
        self.walk_to(scan, None, offset)
    }

    /// Whether all of `batch` lies between the known damage.
    pub(in crate::log) fn contains(&self, batch: &FirstBatch) -> bool {
        self.first_position <= batch.position && batch.end() <= self.bytes
    }

    /// Reads the whole batches of the range, up to a damaged one.
    pub(in crate::log) fn read(&self, file: &dyn DiskFile, wanted: &Wanted) -> Result<ReadSlice, Fault> {
        let read = file.read(wanted.first.position, wanted.available)?;
        if read.len() < wanted.available {
            return Err(Fault::NoBatchAt(wanted.first.position + read.len() as u64));
        }
        let header_at = |at| Ok(read.get(at..).and_then(|rest| rest.first_chunk().copied()));
        let slice = match self.whole_batches(file, wanted, header_at)? {
            Ok(slice) => slice,
            Err(broken) => return self.read(file, &wanted.before(broken)?),
        };
        match intact_bytes(&read[..slice.records]) {
            intact if intact == slice.records => Ok(slice.with(|whole| read.slice(..whole))),
            intact => self.read(file, &wanted.before(BrokenAt(wanted.first.position + intact as u64))?),
        }
    }

    /// Like [`Self::read`], but returns only the number of bytes. Of [fresh](DiskFile::is_fresh) batches it reads only the headers.
    pub(in crate::log) fn measure(
        &self,
        file: &dyn DiskFile,
        wanted: &Wanted,
    ) -> Result<ReadSlice<(usize, Checked)>, Fault> {
        let slice = WINDOW.with_borrow_mut(|buffer| {
            let mut headers = Headers { file, wanted, buffer, buffer_at: 0, buffered: 0, count: 0 };
            self.whole_batches(file, wanted, |at| headers.at(at))
        })?;
        let slice = match slice {
            Ok(slice) => slice,
            Err(broken) => return self.measure(file, &wanted.before(broken)?),
        };
        let start = wanted.first.position;
        match file_part::check(file, start..start + slice.records as u64)? {
            Ok(checked) => Ok(slice.with(|bytes| (bytes, checked))),
            Err(broken) => self.measure(file, &wanted.before(broken)?),
        }
    }

    /// Makes `scan` continue at `position`, and stop at a batch that is out of order.
    pub(in crate::log) fn restart(&self, scan: &mut Scan<'_>, position: u64) {
        scan.restart(position, self.base_offset, self.end_offset);
    }

    /// Scans headers up to the batch for `offset`. Headers are not verified, and the checksum would not cover the base
    /// offset or length anyway, so a result that skips offsets gets extra checks. The batch before the gap must have a
    /// valid checksum, and the batch after it must not overlap its successor.
    fn walk_to(
        &self,
        scan: &mut Scan<'_>,
        first: Option<PlacedBatch>,
        offset: Offset,
    ) -> Result<Option<PlacedBatch>, Fault> {
        let is_named = first.is_some();
        let mut previous: Option<PlacedBatch> = None;
        let mut next = first.map_or_else(|| scan.next(), |first| Ok(Some(first)))?;
        while let Some(batch) = next.filter(|batch| batch.header.last_offset() < offset) {
            previous = Some(batch);
            next = scan.next()?;
        }
        if next.is_none() && (scan.position() < self.bytes || self.ends_at_damage) {
            return Err(Fault::NoBatchAt(scan.position()));
        }
        let begins = next.map_or(self.end_offset, |batch| batch.header.base_offset);
        if let Some(previous) = previous.filter(|_| offset < begins)
            && !scan.is_intact(&previous)?
        {
            return Err(Fault::NoBatchAt(previous.position));
        }
        let Some(batch) = next else { return Ok(None) };
        let expected = previous.map_or(self.base_offset, |previous| previous.header.next_offset());
        let is_leap = begins > expected && (previous.is_some() || !is_named);
        if is_leap && scan.next()?.is_none() && scan.position() < self.bytes {
            return Err(Fault::NoBatchAt(batch.position));
        }
        Ok(Some(batch))
    }

    /// The number of bytes in the range that form whole batches below the bound, or where damage begins in it. `header_at` returns
    /// the header at a position relative to the first batch, or `None` if it extends past the range.
    fn whole_batches(
        &self,
        file: &dyn DiskFile,
        wanted: &Wanted,
        mut header_at: impl FnMut(usize) -> DiskResult<Option<[u8; HEADER_BYTES]>>,
    ) -> DiskResult<Result<ReadSlice<usize>, BrokenAt>> {
        let end_position = wanted.first.position + wanted.available as u64;
        let mut slice = ReadSlice::empty(0, wanted.offset, self.base_offset, end_position);
        let mut previous = None::<BatchHeader>;
        let mut old_messages = Scan::search(file, wanted.first.position, self.bytes);
        // Reads the header after an offset gap, and the one behind that.
        let mut leaps = Scan::search(file, wanted.first.position, self.bytes);
        loop {
            let whole = slice.records;
            let position = wanted.first.position + whole as u64;
            let header = match header_at(whole)?.map(|bytes| BatchHeader::parse(&bytes)) {
                Some(Ok(header)) => header,
                unparsed => match old_messages.old_message_at(position, end_position)? {
                    Some(header) => header,
                    None if unparsed.is_none() => break,
                    None => return self.damage_before(file, position, previous).map(Err),
                },
            };
            // The checksum does not cover the base offset, so a client could not detect this corruption.
            let goes_on = match previous {
                None => wanted.first.matches(&header),
                Some(previous) if header.base_offset == previous.next_offset() || previous == header => true,
                Some(previous) if header.base_offset < previous.next_offset() => false,
                Some(_) => {
                    leaps = leaps.within(self.base_offset, self.end_offset);
                    self.follows_leap(&mut leaps, position)?
                }
            };
            if !goes_on || header.last_offset() >= self.end_offset || header.leader_epoch > wanted.epoch_max {
                return self.damage_before(file, position, previous).map(Err);
            }
            previous = Some(header);
            if header.last_offset() >= wanted.end_bound {
                slice.end_position = position;
                break;
            }
            if header.total_bytes() > wanted.available - whole {
                break;
            }
            if wanted.is_one_run && is_emptied(&header) != wanted.first.is_emptied {
                (slice.end_position, slice.ends_run) = (position, true);
                break;
            }
            slice.base_offset.get_or_insert(header.base_offset);
            slice.next_offset = slice.next_offset.max(header.next_offset());
            slice.records += header.total_bytes();
            slice.has_records |= !is_emptied(&header);
        }
        Ok(Ok(slice))
    }

    /// Where the damage begins if the header at `position` is wrong. The cause may be the length of the `previous` batch.
    fn damage_before(
        &self,
        file: &dyn DiskFile,
        position: u64,
        previous: Option<BatchHeader>,
    ) -> DiskResult<BrokenAt> {
        let Some(previous) = previous else { return Ok(BrokenAt(position)) };
        let start = position - previous.total_bytes() as u64;
        let mut scan = Scan::search(file, start, self.bytes);
        Ok(match scan.next()? {
            Some(batch) if scan.is_intact(&batch)? => BrokenAt(position),
            Some(_) | None => BrokenAt(start),
        })
    }

    /// Whether the batch at `position`, after an offset gap such as compaction leaves, does not overlap the next one.
    fn follows_leap(&self, scan: &mut Scan<'_>, position: u64) -> DiskResult<bool> {
        scan.seek(position);
        let is_there = scan.next()?.is_some();
        Ok(is_there && (scan.next()?.is_some() || scan.position() == self.bytes))
    }
}

/// Reads the headers of a range in order, with few reads for small batches and few bytes for large ones.
struct Headers<'a> {
    file: &'a dyn DiskFile,
    wanted: &'a Wanted,
    buffer: &'a mut Vec<u8>,
    /// Where in the range the buffer begins.
    buffer_at: usize,
    buffered: usize,
    /// The number of headers so far.
    count: usize,
}

impl Headers<'_> {
    fn at(&mut self, at: usize) -> DiskResult<Option<[u8; HEADER_BYTES]>> {
        let left = self.wanted.available - at;
        if left < HEADER_BYTES {
            return Ok(None);
        }
        if at + HEADER_BYTES > self.buffer_at + self.buffered {
            let average = at.checked_div(self.count).unwrap_or(self.wanted.first.bytes);
            let bytes = left.min(if average >= LARGE_BATCH_BYTES { GLIMPSE_BYTES } else { WINDOW_BYTES });
            self.buffer.resize(self.buffer.len().max(bytes), 0);
            let position = self.wanted.first.position + at as u64;
            self.buffered = self.file.read_at(position, &mut self.buffer[..bytes])?;
            self.buffer_at = at;
        }
        self.count += 1;
        Ok(self.buffer[at - self.buffer_at..self.buffered].first_chunk().copied())
    }
}
