//! Finds the intact batches of damaged files.

use fencepost_records::{Batch, BatchHeader, HEADER_BYTES};
use fencepost_types::{Offset, TopicPartition};

use crate::disk::{Disk, DiskErrorKind, DiskResult};
use crate::error::StorageError;
use crate::log::recovery::{Boundary, Files, Source};
use crate::log::torn::{SEARCHED_BYTES_MAX, whole_batch_after};
use crate::scan::Scan;

/// A missing directory has no files.
pub(super) fn files_of(disk: &dyn Disk, directory: &str) -> DiskResult<Files> {
    match disk.list(directory) {
        Err(error) if error.kind == DiskErrorKind::NotFound => Ok(Files::default()),
        listed => Files::survey(disk, directory, &listed?),
    }
}

impl Source {
    /// Visits the batches that have a valid checksum, with their positions, and skips whatever lies between them.
    pub(super) fn for_each_intact(&self, visit: &mut dyn FnMut(u64, &Batch)) -> DiskResult<()> {
        let mut walk = Scan::walk(&*self.file, 0, self.bytes);
        while walk.position() < self.bytes {
            let position = walk.position();
            if let Some(placed) = walk.next()?
                && walk.is_intact(&placed)?
            {
                walk.batch(&placed)?.inspect(|batch| visit(position, batch));
                continue;
            }
            let next = self.resume(Boundary { position, offset: self.base_offset }, Offset(i64::MAX))?;
            walk.seek(next.map_or(self.bytes, |next| next.position));
        }
        Ok(())
    }

    /// The first intact batch after the `broken` one, with an offset from that one's up to `end_bound`.
    pub(super) fn resume(&self, broken: Boundary, end_bound: Offset) -> DiskResult<Option<Boundary>> {
        let mut scan = Scan::search(&*self.file, broken.position, self.bytes);
        let declared_end = scan.next()?.map(|batch| batch.end());
        let mut from = broken.position + 1;
        while from < self.bytes {
            let Some((position, offset)) = whole_batch_after(&*self.file, from, self.bytes, broken.offset)?
            else {
                from += SEARCHED_BYTES_MAX;
                continue;
            };
            // A record's value may be a batch too. The rest of that record follows it, and no header or unwritten sector.
            scan.seek(position);
            let end = scan.next()?.map_or(self.bytes, |batch| batch.end());
            let is_followed = self.header_at(end)?.is_some() || end == self.bytes || self.is_zeroed(end)?;
            let is_inside =
                declared_end.is_some_and(|declared| end < declared) && self.is_start(declared_end, broken)?;
            if offset < end_bound && (declared_end == Some(position) || (is_followed && !is_inside)) {
                return Ok(Some(Boundary { position, offset }));
            }
            from = position + 1;
        }
        Ok(None)
    }

    /// The header at `position`, unverified.
    pub(super) fn header_at(&self, position: u64) -> DiskResult<Option<BatchHeader>> {
        Ok(BatchHeader::parse(&self.file.read(position, HEADER_BYTES)?).ok())
    }

    /// Whether the `broken` batch's own successor begins at `position`, which confirms its length.
    fn is_start(&self, position: Option<u64>, broken: Boundary) -> DiskResult<bool> {
        let Some((position, own)) = position.zip(self.header_at(broken.position)?) else { return Ok(false) };
        Ok(self.header_at(position)?.is_some_and(|next| next.base_offset == own.next_offset()))
    }

    fn is_zeroed(&self, position: u64) -> DiskResult<bool> {
        Ok(self.file.read(position, HEADER_BYTES)?.ends_with(&[0; HEADER_BYTES / 2]))
    }
}

/// Visits every batch of a partition's files that has a valid checksum, even after damage. It changes nothing.
///
/// Errors: a read fails.
pub fn for_each_intact_batch(
    disk: &dyn Disk,
    partition: &TopicPartition,
    visit: &mut dyn FnMut(&Batch),
) -> Result<(), StorageError> {
    let files = files_of(disk, &partition.to_string())?;
    Ok(files.segments.iter().try_for_each(|source| source.for_each_intact(&mut |_, batch| visit(batch)))?)
}
