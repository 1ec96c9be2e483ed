//! Lists the headers of consecutive batches, for a reader that chooses among them by offset. The file is read without the log's lock.

use std::ops::Range;
use std::sync::Arc;

use fencepost_records::BatchHeader;
use fencepost_types::{LeaderEpoch, Offset};

use super::abort_search::AbortSearch;
use super::extent::{Extent, Fault, entries_around};
use super::slice::ReadSlice;
use crate::cached_reads::without_waiting;
use crate::checked_range::BrokenAt;
use crate::disk::DiskFile;
use crate::error::ReadError;
use crate::file_part::{self, Checked, FilePart, Lease};
use crate::index::OffsetEntry;
use crate::index_block::Lookup;
use crate::log::Log;
use crate::scan::{PlacedBatch, Scan};

/// The most batches of one listing.
const BATCHES_MAX: usize = 4_096;

/// Batches of one segment: [`Self::begin`], then [`Self::read`] or [`Self::try_read`], then [`Self::finish`].
#[derive(Debug)]
pub struct BatchListing {
    wanted: Range<Offset>,
    end_bound: Offset,
    bytes_max: usize,
    file: Arc<dyn DiskFile>,
    extent: Extent,
    entries: Lookup<OffsetEntry>,
    epoch_max: LeaderEpoch,
    lease: Lease,
    is_replicated: bool,
    batches: Vec<PlacedBatch>,
    checked: Checked,
    next_offset: Offset,
    fault: Option<Fault>,
}

impl BatchListing {
    /// Prepares to list the batches that hold `wanted` and end below `end_bound`. The first one may exceed `bytes_max`. `None` if
    /// the log has no batch from there on.
    ///
    /// Errors: as [`Log::read`].
    pub fn begin(
        log: &Log,
        wanted: Range<Offset>,
        end_bound: Offset,
        bytes_max: usize,
    ) -> Result<Option<Self>, ReadError> {
        log.check_range(wanted.start)?;
        let mut segments = log.segments_from(wanted.start);
        Ok(segments.next().map(|segment| Self {
            end_bound: segments.next().map_or(log.log_end_offset, |next| next.base_offset).min(end_bound),
            bytes_max,
            file: Arc::clone(&segment.log),
            extent: Extent::of(segment, wanted.start),
            entries: entries_around(segment, wanted.start),
            epoch_max: log.epochs.latest().unwrap_or(LeaderEpoch(i32::MAX)),
            lease: log.lease.clone(),
            is_replicated: log.config.is_replicated,
            batches: Vec::new(),
            checked: Checked::default(),
            next_offset: wanted.start,
            fault: None,
            wanted,
        }))
    }

    /// Reads the headers, and verifies the batches that are not [fresh](DiskFile::is_fresh). It may wait for the device.
    pub fn read(&mut self) {
        self.entries.narrow();
        self.fault = self.walk(&*Arc::clone(&self.file)).err();
    }

    /// [`Self::read`], or false if that might wait.
    pub fn try_read(&mut self) -> bool {
        self.entries.try_narrow()
            && without_waiting(&*Arc::clone(&self.file), |file| self.fault = self.walk(file).err()).is_some()
    }

    /// Whether the listing is valid. It is not if its segment was truncated, cleaned, moved or removed meanwhile.
    ///
    /// Errors: the segment is damaged, or the disk fails.
    pub fn finish(&mut self, log: &Log) -> Result<bool, ReadError> {
        let segment = log.floor_index(self.extent.base_offset).map(|at| &log.segments[at]);
        match segment.filter(|it| Arc::ptr_eq(&it.log, &self.file) && !self.lease.is_revoked()) {
            Some(segment) => {
                self.fault.take().map_or(Ok(true), |fault| Err(fault.in_segment(segment).into()))
            }
            None => Ok(false),
        }
    }

    /// Begins the search for its aborted transactions. `log` must not have changed since [`Self::finish`].
    pub fn abort_search(&self, log: &Log) -> AbortSearch {
        let end_position = self.batches.last().map_or(0, PlacedBatch::end);
        let slice = ReadSlice::empty((), self.next_offset, self.extent.base_offset, end_position);
        AbortSearch::new(log, self.wanted.start, &slice)
    }

    /// The offsets that it accounts for. Those outside its batches hold no record.
    pub fn offsets(&self) -> Range<Offset> {
        self.wanted.start..self.next_offset.max(self.wanted.start)
    }

    /// The headers, in order.
    pub fn headers(&self) -> impl ExactSizeIterator<Item = &BatchHeader> {
        self.batches.iter().map(|batch| &batch.header)
    }

    /// The bytes of the batches at these indexes; `None` if there are none.
    pub fn part(&self, indexes: Range<usize>) -> Option<FilePart> {
        let batches = self.batches.get(indexes)?;
        let position = batches.first()?.position;
        let bytes = (batches.last()?.end() - position) as usize;
        // An empty verification is not shared, because a part would fill it for its own batches only.
        let checked = self.checked.get().map(|_| Arc::clone(&self.checked)).unwrap_or_default();
        let (file, lease) = (Arc::clone(&self.file), self.lease.clone());
        Some(FilePart::new(file, position, bytes, lease, !self.is_replicated, Some(checked)))
    }

    fn walk(&mut self, file: &dyn DiskFile) -> Result<(), Fault> {
        self.batches.clear();
        let mut scan = Scan::search(file, 0, self.extent.bytes);
        let Some(first) = self.extent.find_batch_with(&mut scan, self.entries.before, self.wanted.start)?
        else {
            self.next_offset = self.end_bound;
            return Ok(());
        };
        self.next_offset = first.header.base_offset.min(self.end_bound);
        self.extent.restart(&mut scan, first.position);
        let mut next = scan.next()?;
        while let Some(batch) = next.filter(|batch| batch.header.last_offset() < self.end_bound) {
            // No checksum covers a header's offset and length. The next header confirms both. Without it, the previous batch must
            // confirm the offset, and the checksum the length.
            next = scan.next()?;
            let is_before_gap = next.is_some_and(|next| next.header.base_offset > batch.header.next_offset());
            let is_before_damage = next.is_none() && scan.position() < self.extent.bytes;
            if batch.header.leader_epoch > self.epoch_max
                || (is_before_damage && batch.header.base_offset != self.next_offset)
                || ((is_before_gap || is_before_damage) && !scan.is_intact(&batch)?)
            {
                if self.batches.is_empty() {
                    return Err(Fault::NoBatchAt(batch.position));
                }
                break;
            }
            self.batches.push(batch);
            self.next_offset = batch.header.next_offset();
            let has_room = self.next_offset < self.wanted.end && self.batches.len() < BATCHES_MAX;
            next = next.filter(|next| has_room && next.end() - first.position <= self.bytes_max as u64);
        }
        self.check(file, first.position)
    }

    /// Ends the listing before a batch with a wrong checksum, and fails if that is the first.
    fn check(&mut self, file: &dyn DiskFile, start: u64) -> Result<(), Fault> {
        loop {
            let end = self.batches.last().map_or(start, PlacedBatch::end);
            let BrokenAt(position) = match file_part::check(file, start..end)? {
                Ok(checked) => {
                    self.checked = checked;
                    return Ok(());
                }
                Err(broken) => broken,
            };
            self.batches.retain(|batch| batch.end() <= position);
            self.next_offset = self.batches.last().ok_or(Fault::NoBatchAt(position))?.header.next_offset();
        }
    }
}
