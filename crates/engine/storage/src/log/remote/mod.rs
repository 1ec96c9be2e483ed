//! What a tiered log knows of its segments in the remote store (KIP-405). This crate never calls that store.
//!
//! ```text
//! log start          local log start                        log end
//!     ├──── only remote ────┼──── in both tiers ────┼── only local ──┤
//! ```
//!
//! Differs from Kafka, which keeps this list in a topic. Here it lies beside the segments, so retention needs no store, and a disk
//! that is restored from a copy never reads the uploads of the history that it has lost.

mod beginning;
mod export;
mod file;
mod recall;
mod restart;
mod retention;

use std::collections::VecDeque;
use std::ops::Range;

use fencepost_partition::AbortedTxn;
use fencepost_types::{Millis, Now, Offset};

use super::Log;
use super::write::sync::SyncStep;
use crate::disk::{Disk, DiskResult, join, read_whole, remove_if_there, replace_unsynced, unless_shortage};
use crate::error::StorageError;
use crate::file_name::{OFFSET_MAX, REMOTE_FILE, TIERED_FILE};
use file::{FILE_BYTES_MAX, RECORD_BYTES, Record};

pub use beginning::Beginning;
pub use export::{ClosedSegment, ProducerFiles, SegmentExport, SnapshotPlace};
pub use recall::RecalledSegment;
pub use restart::RemoteStart;

/// The file is rewritten when its records exceed twice the live ones by this number.
const SPARE_RECORDS: u64 = 64;
/// How often each late abort is written. A damaged record of an upload leaves a hole, which is noticed and
/// filled, but nothing would show the loss of a late abort.
const LATE_ABORT_COPIES: usize = 2;

/// One upload of a segment.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RemoteSegment {
    /// Its first offset.
    pub base_offset: Offset,
    /// The base offset of the next segment.
    pub end_offset: Offset,
    /// The size of its batches.
    pub bytes: u64,
    /// The largest timestamp of its records; negative if there is none.
    pub largest_timestamp: Millis,
    /// When the upload began.
    pub uploaded_at: Millis,
    /// Random bits that tell it from other uploads of these offsets.
    pub id: u64,
}

impl RemoteSegment {
    /// `None` if no segment can have these offsets or this size.
    pub fn new(
        offsets: Range<Offset>,
        bytes: u64,
        (largest_timestamp, uploaded_at): (Millis, Millis),
        id: u64,
    ) -> Option<Self> {
        let Range { start: base_offset, end: end_offset } = offsets;
        let is_possible = Offset(0) <= base_offset && base_offset < end_offset && end_offset.0 <= OFFSET_MAX;
        (is_possible && bytes <= u64::from(u32::MAX)).then_some(Self {
            base_offset,
            end_offset,
            bytes,
            largest_timestamp,
            uploaded_at,
            id,
        })
    }
}

/// Where the log started at some time. What lay below may leave the store once a delay has passed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Sweep {
    /// The log start offset then.
    pub log_start_offset: Offset,
    /// The time.
    pub at: Millis,
}

/// The remote part of a log.
#[derive(Clone, Debug)]
pub struct RemoteLog {
    origin: Offset,
    /// The log start offset. It is at most the local one.
    start: Offset,
    /// The start that the file has.
    noted_start: Offset,
    /// The uploads that end above the log start, by base offset. Where two overlap, the later one counts.
    segments: VecDeque<RemoteSegment>,
    /// See [`Self::last_expired`].
    last_expired: Option<RemoteSegment>,
    sweep: Option<Sweep>,
    /// See [`Log::add_late_abort`].
    pub(in crate::log) late_aborts: Vec<AbortedTxn>,
    /// The number of records in the file, damaged ones included.
    records: u64,
    /// Whether the file may differ from the list.
    must_rewrite: bool,
}

impl RemoteLog {
    fn starting_at(start: Offset) -> Self {
        let (segments, late_aborts) = Default::default();
        Self {
            origin: start,
            start,
            noted_start: start,
            segments,
            last_expired: None,
            sweep: None,
            late_aborts,
            records: 0,
            must_rewrite: false,
        }
    }

    /// What the file says, its origin if it has one, and whether it is damaged.
    pub(super) fn read(disk: &dyn Disk, directory: &str) -> DiskResult<(Self, Option<Offset>, bool)> {
        let content = read_whole(disk, &join(directory, REMOTE_FILE), FILE_BYTES_MAX)?;
        let (mut remote, mut origin) = (Self::starting_at(Offset(0)), None);
        let (records, rest) = content.as_deref().unwrap_or_default().as_chunks::<RECORD_BYTES>();
        let mut is_damaged = content.is_none() || !rest.is_empty();
        for record in records {
            match Record::decode(record) {
                Some(Record::Origin(offset)) => origin = Some(offset),
                Some(Record::Start(offset)) => remote.noted_start = offset,
                Some(Record::Segment(segment)) => remote.insert(segment),
                Some(Record::Sweep(sweep)) => remote.sweep = Some(sweep),
                Some(Record::LateAbort(txn)) if remote.late_aborts.contains(&txn) => {}
                Some(Record::LateAbort(txn)) => remote.late_aborts.push(txn),
                None => is_damaged = true,
            }
        }
        remote.records = records.len() as u64;
        Ok((remote, origin, is_damaged))
    }

    /// The log start offset when tiering was turned on. Uploads that end at or below it are of an earlier time.
    pub fn origin(&self) -> Offset {
        self.origin
    }

    /// The last [`Log::note_sweep`].
    pub fn sweep(&self) -> Option<Sweep> {
        self.sweep
    }

    /// The segments that may hold `offset` or later ones, in order.
    pub fn segments_from(&self, offset: Offset) -> impl DoubleEndedIterator<Item = &RemoteSegment> {
        let after = self.segments.partition_point(|it| it.base_offset <= offset);
        let holds = after.checked_sub(1).filter(|at| offset < self.segments[*at].end_offset);
        self.segments.range(holds.unwrap_or(after)..)
    }

    /// The segment that holds `offset`.
    pub fn segment_at(&self, offset: Offset) -> Option<&RemoteSegment> {
        self.segments_from(offset).next().filter(|it| it.base_offset <= offset)
    }

    /// The segments from which `offsets` are read.
    pub fn segments_in(&self, offsets: Range<Offset>) -> impl Iterator<Item = &RemoteSegment> {
        self.segments_from(offsets.start)
            .take_while(move |it| it.base_offset.max(offsets.start) < offsets.end)
    }

    /// The earliest segment that holds `offset`, and the one before it if no hole lies between them. Uploads of successive leaders can
    /// overlap, and only the end of one has a producer snapshot.
    pub fn earliest_at(&self, offset: Offset) -> Option<(RemoteSegment, Option<RemoteSegment>)> {
        let at = self.segments.partition_point(|it| it.end_offset <= offset);
        let holder = *self.segments.get(at).filter(|it| it.base_offset <= offset)?;
        let before = at.checked_sub(1).map(|at| self.segments[at]);
        Some((holder, before.filter(|it| it.end_offset >= holder.base_offset)))
    }

    /// See [`Log::add_late_abort`].
    pub fn late_aborts(&self) -> &[AbortedTxn] {
        &self.late_aborts
    }

    /// The offset after the last upload.
    pub fn end_offset(&self) -> Option<Offset> {
        self.segments.back().map(|last| last.end_offset)
    }

    /// [`Self::end_offset`], which like Kafka's stays for a while when all uploads have expired.
    pub fn highest_end_offset(&self) -> Option<Offset> {
        self.end_offset().or(self.last_expired.map(|it| it.end_offset))
    }

    /// The last upload that has expired. Its description has the leader epochs that the log has dropped, and they tell this log's
    /// expired uploads from those that an unclean election has given up.
    pub fn last_expired(&self) -> Option<&RemoteSegment> {
        self.last_expired.as_ref()
    }

    /// The first offset in `offsets` that no segment holds. Below the local start, only damage to the file leaves one.
    pub fn first_hole(&self, offsets: Range<Offset>) -> Option<Offset> {
        let mut next = offsets.start;
        for segment in self.segments_from(next) {
            if next >= offsets.end || segment.base_offset > next {
                break;
            }
            next = segment.end_offset;
        }
        (next < offsets.end).then_some(next)
    }

    fn insert(&mut self, new: RemoteSegment) {
        let from = self.segments.partition_point(|it| it.base_offset < new.base_offset);
        let is_replaced =
            |it: &RemoteSegment| it.base_offset == new.base_offset || it.end_offset <= new.end_offset;
        while self.segments.get(from).is_some_and(is_replaced) {
            self.segments.remove(from);
        }
        self.segments.insert(from, new);
    }

    pub(super) fn start_at(&mut self, offset: Offset) {
        self.start = self.start.max(offset);
        while let Some(expired) = self.segments.pop_front_if(|first| first.end_offset <= self.start) {
            self.last_expired = Some(expired);
        }
        self.late_aborts.retain(|txn| txn.last_offset >= self.start);
    }

    pub(super) fn start(&self) -> Offset {
        self.start
    }
}

impl Log {
    /// The remote part, if the log is tiered.
    pub fn remote(&self) -> Option<&RemoteLog> {
        self.remote.as_deref()
    }

    /// The first offset that is read from this disk. Only in a tiered log can it be above the log start offset.
    pub fn local_log_start_offset(&self) -> Offset {
        self.log_start_offset
    }

    /// Makes the log tiered, durably. It must have a directory. Errors: the disk fails or is full.
    pub fn begin_remote(&mut self) -> Result<(), StorageError> {
        self.begin_remote_from(self.log_start_offset)
    }

    /// [`Self::begin_remote`] for a follower, whose leader has this [`RemoteLog::origin`].
    pub fn begin_remote_from(&mut self, origin: Offset) -> Result<(), StorageError> {
        self.check_online()?;
        if self.remote.is_none() {
            let start = self.log_start_offset;
            self.remote =
                Some(Box::new(RemoteLog { origin: origin.min(start), ..RemoteLog::starting_at(start) }));
            // From now on, the epoch file is synced before it replaces the last.
            self.epochs_changed = true;
            self.write_epochs()
                .and_then(|()| self.rewrite_remote_file())
                .inspect_err(|_| self.remote = None)?;
        }
        Ok(())
    }

    /// Gives up the remote part, durably: the log then starts at its local start. Errors: the disk fails.
    pub fn end_remote(&mut self) -> Result<(), StorageError> {
        self.check_online()?;
        self.remove_remote()?;
        self.start_at(self.log_start_offset);
        Ok(())
    }

    pub(super) fn remove_remote(&mut self) -> DiskResult<()> {
        for name in [TIERED_FILE, REMOTE_FILE].into_iter().filter(|_| self.remote.is_some()) {
            remove_if_there(&*self.disk, &self.path(name))?;
            self.disk.sync_dir(&self.directory)?;
        }
        self.remote = None;
        Ok(())
    }

    /// Durably takes an upload off the list, so that others can hold its offsets. Errors: the disk fails or is full.
    pub fn forget_remote_segment(&mut self, id: u64) -> Result<(), StorageError> {
        self.check_online()?;
        Ok(self.forget(|upload| upload.id == id, Offset(i64::MAX))?)
    }

    /// Durably moves the log start to the log end, for a follower that cannot know whether its uploads are of its leader's history.
    /// None of them becomes [`RemoteLog::last_expired`], which would let a sweep delete them. Errors: the disk fails or is full.
    pub fn expire_unproven_uploads(&mut self) -> Result<(), StorageError> {
        self.check_online()?;
        let Some(remote) = self.remote.as_deref_mut().filter(|it| !it.segments.is_empty()) else {
            return Ok(());
        };
        remote.segments.clear();
        remote.must_rewrite = true;
        self.start_at(self.log_end_offset);
        Ok(self.rewrite_remote_file()?)
    }

    /// Forgets what the list says about a history that a truncation to `end` gives up.
    pub(super) fn forget_remote_beyond(&mut self, end: Offset) -> DiskResult<()> {
        self.forget(|upload| upload.end_offset > end, end)
    }

    fn forget(&mut self, is_gone: impl Fn(&RemoteSegment) -> bool, markers_end: Offset) -> DiskResult<()> {
        let is_kept = |txn: &AbortedTxn| txn.last_offset < markers_end;
        let changes =
            |it: &&mut RemoteLog| it.segments.iter().any(&is_gone) || !it.late_aborts.iter().all(is_kept);
        let Some(remote) = self.remote.as_deref_mut().filter(changes) else { return Ok(()) };
        let before = remote.clone();
        remote.segments.retain(|upload| !is_gone(upload));
        remote.late_aborts.retain(is_kept);
        self.rewrite_remote_file().inspect_err(|_| {
            // The new file may be in place, so the next record must write all of them again.
            self.remote = Some(Box::new(RemoteLog { must_rewrite: true, ..before }));
        })
    }

    /// A log start offset below which this replica never reads from the store again, even after a crash.
    ///
    /// Errors: the disk fails or is full.
    pub fn settle_remote_start(&mut self) -> Result<Offset, StorageError> {
        self.check_online()?;
        if self.remote.is_some() && (self.note_remote_start()? || !self.is_retirement_durable()) {
            self.disk.open(&self.path(REMOTE_FILE))?.sync()?;
        }
        Ok(self.log_start_offset())
    }

    /// Notes a finished upload. No segment leaves the disk before a sync has made that durable.
    ///
    /// Errors: the disk fails or is full.
    pub fn add_remote_segment(&mut self, segment: RemoteSegment) -> Result<(), StorageError> {
        self.check_online()?;
        if segment.end_offset > self.log_start_offset() {
            self.append_remote(Record::Segment(segment))?;
            self.remote.iter_mut().for_each(|remote| remote.insert(segment));
        }
        Ok(())
    }

    /// Durably makes an upload that this log never listed its [`RemoteLog::last_expired`], if it has expired here, and the log
    /// knows none that ends as late. Errors: the disk fails or is full.
    pub fn note_expired_upload(&mut self, upload: RemoteSegment) -> Result<(), StorageError> {
        self.check_online()?;
        let end = upload.end_offset;
        let is_last = |it: &&mut RemoteLog| it.highest_end_offset() < Some(end) && end <= it.start;
        let Some(remote) = self.remote.as_deref_mut().filter(is_last) else { return Ok(()) };
        (remote.last_expired, remote.must_rewrite) = (Some(upload), true);
        Ok(self.rewrite_remote_file()?)
    }

    /// Notes a late abort: an aborted transaction that the uploads of its first records do not list, because
    /// the log lost its first marker after they were made. Once the new abort marker has left the disk, only
    /// this note hides those records. No segment leaves the disk before the note is durable.
    ///
    /// Errors: the disk fails or is full.
    pub fn add_late_abort(&mut self, txn: AbortedTxn) -> Result<(), StorageError> {
        self.check_online()?;
        if self.remote().is_some_and(|remote| !remote.late_aborts.contains(&txn)) {
            (0..LATE_ABORT_COPIES).try_for_each(|_| self.append_remote(Record::LateAbort(txn)))?;
            self.remote.iter_mut().for_each(|remote| remote.late_aborts.push(txn));
        }
        Ok(())
    }

    /// Notes where the log starts now. It is durable once [`Self::is_retirement_durable`]. Errors: the disk fails or is full.
    pub fn note_sweep(&mut self, now: Now) -> Result<(), StorageError> {
        self.check_online()?;
        self.note_remote_start()?;
        let sweep = Sweep { log_start_offset: self.log_start_offset(), at: now.wall };
        self.append_remote(Record::Sweep(sweep))?;
        self.remote.iter_mut().for_each(|remote| remote.sweep = Some(sweep));
        Ok(())
    }

    /// Appends the start to the file, unless it is there. Returns whether it has.
    pub(super) fn note_remote_start(&mut self) -> DiskResult<bool> {
        let Some(start) = self.remote().filter(|it| it.noted_start < it.start).map(RemoteLog::start) else {
            return Ok(false);
        };
        self.append_remote(Record::Start(start))?;
        self.remote.iter_mut().for_each(|remote| remote.noted_start = start);
        Ok(true)
    }

    fn append_remote(&mut self, record: Record) -> DiskResult<()> {
        if self.remote().is_some_and(|it| it.must_rewrite) {
            self.rewrite_remote_file()?;
        }
        if self.remote().is_some_and(|it| {
            it.records
                > 2 * (it.segments.len() + LATE_ABORT_COPIES * it.late_aborts.len()) as u64 + SPARE_RECORDS
        }) {
            unless_shortage(self.rewrite_remote_file())?;
        }
        let path = self.path(REMOTE_FILE);
        let Some(remote) = &mut self.remote else { return Ok(()) };
        let file = self.disk.open(&path)?;
        file.write_at(remote.records * RECORD_BYTES as u64, &[&record.encode()])?;
        remote.records += 1;
        self.sync.owe_before_retirement(SyncStep::File(file));
        Ok(())
    }

    /// Replaces the file durably.
    pub(super) fn rewrite_remote_file(&mut self) -> DiskResult<()> {
        let path = self.path(REMOTE_FILE);
        let Some(remote) = &mut self.remote else { return Ok(()) };
        let head = [Record::Origin(remote.origin), Record::Start(remote.start)];
        let records = head.into_iter().chain(remote.sweep.map(Record::Sweep));
        let late_aborts = remote.late_aborts.iter().copied().map(Record::LateAbort);
        let records = records
            .chain(late_aborts.clone())
            .chain(remote.last_expired.iter().chain(&remote.segments).copied().map(Record::Segment))
            .chain(late_aborts);
        let content: Vec<u8> = records.flat_map(Record::encode).collect();
        replace_unsynced(&*self.disk, &path, &content)?;
        (remote.records, remote.noted_start) = ((content.len() / RECORD_BYTES) as u64, remote.start);
        remote.must_rewrite = false;
        self.disk.sync_dir(&self.directory)?;
        if !self.has_tiered_file() {
            // On a full disk, the next start creates it.
            unless_shortage(self.disk.create(&self.path(TIERED_FILE)).map(drop))?;
            self.disk.sync_dir(&self.directory)?;
        }
        Ok(())
    }

    pub(super) fn has_tiered_file(&self) -> bool {
        self.disk.open(&self.path(TIERED_FILE)).is_ok()
    }

    /// Reads the file, once recovery knows the segments, the local start and the log end. `checkpointed` is the start that
    /// DeleteRecords may have left.
    pub(super) fn load_remote(&mut self, checkpointed: Offset) -> DiskResult<()> {
        let path = self.path(REMOTE_FILE);
        let (mut remote, origin, is_damaged) = RemoteLog::read(&*self.disk, &self.directory)?;
        // A power cut under `page-cache` can take the end of a log whose records had all expired.
        let start =
            remote.noted_start.max(origin.unwrap_or_default()).max(checkpointed).min(self.log_end_offset);
        let is_lower = start < remote.noted_start;
        remote.start_at(start);
        remote.origin = origin.unwrap_or(start).min(start);
        remote.sweep = remote.sweep.filter(|sweep| sweep.log_start_offset <= start);
        self.log_start_offset = self.log_start_offset.max(start);
        self.remote = Some(Box::new(remote));
        if is_damaged {
            self.report.rebuilt.push(path.clone());
        }
        if self.forget_foreign_uploads() || is_damaged || is_lower || !self.has_tiered_file() {
            return self.rewrite_remote_file();
        }
        // After a kill, its last records may be only in the page cache.
        self.sync.owe_before_retirement(SyncStep::File(self.disk.open(&path)?));
        Ok(())
    }

    /// Forgets the uploads that begin among the local offsets but match no local segment, as after a repair
    /// has truncated the log. They could otherwise be served in place of the records that get those offsets
    /// next. A replicated log keeps those within its end, because other replicas roll at other offsets.
    /// Returns whether any was forgotten.
    fn forget_foreign_uploads(&mut self) -> bool {
        let first_base = self.first_segment_base();
        let Some(mut remote) = self.remote.take() else { return false };
        let before = remote.segments.len();
        remote.segments.retain(|it| {
            it.base_offset < first_base
                || (self.config.is_replicated && it.end_offset <= self.log_end_offset)
                || self.closed_segment_at(it.base_offset).is_some_and(|own| own.is(it))
        });
        let has_changed = remote.segments.len() < before;
        self.remote = Some(remote);
        has_changed
    }

    /// Lets a copy in another log directory show the start of its original, which its checkpoint must have.
    pub(super) fn show_remote_start(&mut self, start: Option<Offset>) {
        self.remote = start.map(|start| Box::new(RemoteLog::starting_at(start)));
    }

    /// Gives a copy in another log directory the remote part of `source`. The copy has rolled at other offsets, so its segments
    /// are uploaded again.
    pub(super) fn copy_remote(&mut self, source: &Log) {
        self.remote.clone_from(&source.remote);
        self.keep_released();
        self.forget_foreign_uploads();
    }

    /// Undoes the release of segments whose files have not been removed yet, so that they are read from the
    /// disk again.
    fn keep_released(&mut self) {
        if let Some(start) = self.remote().map(RemoteLog::start) {
            self.log_start_offset = start.max(self.first_segment_base());
        }
    }
}
