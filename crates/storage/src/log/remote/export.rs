//! What the upload of a segment needs from its log. The files are read without the log's lock.

use std::sync::Arc;

use bytes::Bytes;
use fencepost_types::{LeaderEpoch, Millis, Offset};

use super::{Log, RemoteSegment};
use crate::disk::{Disk, DiskResult, FilePart, join, read_whole};
use crate::error::StorageError;
use crate::file_name::{FileKind, offset_file};
use crate::log::AbortSearch;
use crate::log::snapshots::{SNAPSHOT_BYTES_MAX, WINDOW_BYTES_MAX};

/// A local segment that is no longer the active one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct ClosedSegment {
    /// Its first offset.
    pub base_offset: Offset,
    /// The base offset of the next segment.
    pub end_offset: Offset,
    /// The size of its batches.
    pub bytes: u64,
    /// The largest timestamp of its records; negative if there is none.
    pub largest_timestamp: Millis,
}

impl ClosedSegment {
    /// Whether `upload` has its offsets and its size.
    pub fn is(&self, upload: &RemoteSegment) -> bool {
        (self.base_offset, self.end_offset, self.bytes)
            == (upload.base_offset, upload.end_offset, upload.bytes)
    }
}

/// The content of a `.snapshot` and its `.window`. A missing file is empty.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct ProducerFiles {
    /// Producer state in Kafka's format.
    pub snapshot: Bytes,
    /// The producers' earlier batches.
    pub windows: Bytes,
}

/// A segment on its way to the store. It stays readable if retention removes the segment.
#[derive(Debug)]
#[non_exhaustive]
pub struct SegmentExport {
    /// Its batches.
    pub records: FilePart,
    /// The leader epochs up to its end.
    pub leader_epochs: Vec<(LeaderEpoch, Offset)>,
    /// Finds every aborted transaction that overlaps it, wherever the marker lies.
    pub aborts: AbortSearch,
    disk: Arc<dyn Disk>,
    directory: String,
    end_offset: Offset,
}

impl SegmentExport {
    /// Reads the producer state at its end. Errors: the disk fails.
    pub fn producer_files(&self) -> DiskResult<ProducerFiles> {
        let read = |kind, bytes_max| {
            let path = join(&self.directory, &offset_file(self.end_offset, kind));
            read_whole(&*self.disk, &path, bytes_max).map(Option::unwrap_or_default)
        };
        Ok(ProducerFiles {
            snapshot: read(FileKind::Snapshot, SNAPSHOT_BYTES_MAX)?,
            windows: read(FileKind::Window, WINDOW_BYTES_MAX)?,
        })
    }
}

impl Log {
    /// The closed segments from the one that holds `offset` on, or from the first.
    pub fn closed_segments_from(&self, offset: Offset) -> impl Iterator<Item = ClosedSegment> {
        self.segments[self.floor_index(offset).unwrap_or(0)..].windows(2).map(|pair| ClosedSegment {
            base_offset: pair[0].base_offset,
            end_offset: pair[1].base_offset,
            bytes: pair[0].bytes,
            largest_timestamp: pair[0].largest.timestamp,
        })
    }

    pub(super) fn closed_segment_at(&self, offset: Offset) -> Option<ClosedSegment> {
        self.closed_segments_from(offset).next().filter(|it| it.base_offset <= offset)
    }

    /// Begins the upload of `closed`. `None` if the log no longer has it, or if a transaction in it is undecided: its list of aborted
    /// transactions could then still grow.
    ///
    /// Errors: the log is offline.
    pub fn export(&self, closed: &ClosedSegment) -> Result<Option<SegmentExport>, StorageError> {
        self.check_online()?;
        let is_decided = closed.end_offset <= self.last_stable_offset();
        let is_there = self.closed_segment_at(closed.base_offset) == Some(*closed);
        let Some(at) = self.floor_index(closed.base_offset).filter(|_| is_decided && is_there) else {
            return Ok(None);
        };
        let epochs = self.leader_epochs().iter().take_while(|(_, start)| *start < closed.end_offset);
        let file = Arc::clone(&self.segments[at].log);
        Ok(Some(SegmentExport {
            records: FilePart::new(file, 0, closed.bytes as usize, self.lease.clone(), false),
            leader_epochs: epochs.copied().collect(),
            aborts: AbortSearch::of_offsets(self, closed.base_offset, closed.end_offset),
            disk: Arc::clone(&self.disk),
            directory: self.directory.clone(),
            end_offset: closed.end_offset,
        }))
    }
}
