//! Opens a log: finds its files, decides which to trust and rebuilds the rest from the batches.
//!
//! After a clean shutdown the log is trusted and the indexes get a sanity check. After a crash, the segment that holds
//! the recovery point and all later ones are scanned with checksums. A torn tail is truncated, and other corruption is
//! an error.

use std::sync::Arc;

use fencepost_types::{Millis, Now, Offset, TopicPartition, Uuid};

use super::leftovers::{LiveFiles, settle};
use super::old_format::refuse_old_format;
use super::read::{damaged, missing};
use super::replay::{Verified, repair_magic};
use super::report::Cut;
use super::rewrite::rewrite_after_failed_sync;
use super::sync::SyncStep;
use super::torn::{has_unwritten_start, is_torn_tail};
use super::{EPOCH_FILE, Log, METADATA_FILE, segment_files};
use crate::batch_order::BatchOrder;
use crate::config::LogConfig;
use crate::disk::{Disk, DiskErrorKind, DiskResult, read_whole, remove_if_there};
use crate::error::StorageError;
use crate::file_name::OFFSET_MAX;
use crate::leader_epochs::LeaderEpochs;
use crate::scan::Scan;
use crate::segment::{IndexFaults, Segment};
use crate::text_file::{TEXT_FILE_BYTES_MAX, parse_epochs, parse_partition_metadata};

/// The log directory's checkpointed state for one log.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Recovery {
    /// Whether the clean-shutdown file existed. The metadata log never uses it.
    pub clean: bool,
    /// From the recovery-point checkpoint; 0 if it has no entry.
    pub recovery_point: Offset,
    /// From the log-start checkpoint; 0 if it has no entry.
    pub log_start_offset: Offset,
    /// From the high-watermark checkpoint; 0 if it has no entry.
    pub high_watermark: Offset,
    /// From the cleaner checkpoint; `None` if it has no entry.
    pub cleaner_checkpoint: Option<Offset>,
}

impl Recovery {
    /// The offset below which everything was durable when checkpointed. A crash cannot lose that data, so anything
    /// missing there is damage. The high watermark cannot serve here, because Kafka checkpoints it without syncing.
    pub(crate) fn durable_end(&self) -> Offset {
        self.recovery_point
    }
}

impl Log {
    /// Opens the log of a partition. Without a directory it is empty and stays without one until the first append (L4).
    /// After an unclean shutdown the recovered data is synced before this returns, so the whole log is durable.
    ///
    /// [`Log::recovery_report`] lists what was truncated or rebuilt.
    ///
    /// Errors: [`StorageError::TopicId`] if the directory belongs to another topic; [`StorageError::Corrupt`] if
    /// durable batches are missing or a batch is damaged. Recovery does not truncate damage and leaves the `.log` files
    /// unchanged.
    ///
    /// Source: Kafka LogLoader.load.
    pub fn open(
        disk: Arc<dyn Disk>,
        partition: TopicPartition,
        topic_id: Uuid,
        config: LogConfig,
        recovery: Recovery,
        now: Now,
    ) -> Result<Self, StorageError> {
        let log_start_offset = Offset(recovery.log_start_offset.0.clamp(0, OFFSET_MAX));
        let recovery = Recovery { log_start_offset, ..recovery };
        let mut log = Self::absent(disk, partition, topic_id, config, Offset(0));
        let entries = match log.disk.list(&log.directory) {
            Err(error) if error.kind == DiskErrorKind::NotFound => return Ok(log),
            listed => listed?,
        };
        rewrite_after_failed_sync(&*log.disk, &log.directory, &entries, recovery.recovery_point)?;
        log.cleaner_checkpoint = recovery.cleaner_checkpoint;
        log.cleaner_entries.lock().extend(recovery.cleaner_checkpoint.map(|_| log.partition.clone()));
        log.check_metadata(recovery.durable_end())?;
        let live = settle(&*log.disk, &log.directory)?;
        log.snapshots = live.snapshots.clone();
        log.load(&live, recovery, now)?;
        Ok(log)
    }

    /// Checks the topic id. A missing or unreadable `partition.metadata` is rewritten, unless the log has durable data.
    /// The file is synced before any data, so its loss is then damage.
    fn check_metadata(&mut self, durable_end: Offset) -> Result<(), StorageError> {
        let content = read_whole(&*self.disk, &self.path(METADATA_FILE), TEXT_FILE_BYTES_MAX)?;
        let text = content.map(|content| String::from_utf8_lossy(&content).into_owned());
        match text.as_deref().and_then(parse_partition_metadata) {
            Some(found) if found == self.topic_id => Ok(()),
            Some(found) => {
                let (directory, expected) = (self.directory.clone(), self.topic_id);
                Err(StorageError::TopicId { directory, expected, found })
            }
            None if durable_end > Offset(0) && !self.is_metadata() && self.has_data()? => {
                Err(StorageError::Corrupt {
                    path: self.path(METADATA_FILE),
                    problem: format!("the topic id is missing or unreadable (expected {})", self.topic_id),
                })
            }
            None => Ok(self.write_metadata()?),
        }
    }

    /// Whether this is the metadata log, whose topic id is fixed.
    fn is_metadata(&self) -> bool {
        self.topic_id == Uuid::METADATA_TOPIC
    }

    fn has_data(&self) -> DiskResult<bool> {
        let entries = self.disk.list(&self.directory)?;
        Ok(entries.iter().any(|entry| entry.name.ends_with(".log") && entry.bytes > 0))
    }

    fn load(&mut self, live: &LiveFiles, recovery: Recovery, now: Now) -> Result<(), StorageError> {
        let faults = self.open_segments(live, recovery, now.wall)?;
        let is_epoch_file_lost = !self.load_epochs()?;
        let listed_epochs = self.epochs.clone();
        let first_recovered = if recovery.clean {
            self.segments.len()
        } else {
            self.first_to_recover(recovery.recovery_point)?
        };
        self.repair_positions(&faults, first_recovered, recovery.durable_end())?;
        self.check_contiguous(first_recovered, recovery)?;
        self.read_last_segment(first_recovered, recovery.durable_end())?;
        self.repair_aborts(&faults, first_recovered, now.wall)?;
        self.fold(first_recovered, recovery, now.wall)?;
        self.check_end(recovery)?;
        self.note_unrecorded_gap()?;
        if is_epoch_file_lost || self.lacks_first_epoch(recovery.log_start_offset)? {
            self.rebuild_epochs()?;
        } else if !self.is_metadata() {
            self.check_epochs(&listed_epochs, recovery)?;
        }
        self.settle_offsets(recovery, now)?;
        self.sync_recovered(first_recovered)
    }

    /// Checks that the log reaches the recovery point. If the other evidence (the high watermark, and the newest
    /// snapshot after a clean shutdown) agrees with a shorter log, the checkpoint is assumed to be wrong instead.
    fn check_end(&mut self, recovery: Recovery) -> Result<(), StorageError> {
        let Some(last) = self.segments.last().filter(|last| last.end_offset < recovery.durable_end()) else {
            return Ok(());
        };
        let (end, noted) = (last.end_offset, recovery.high_watermark);
        let newest_snapshot = self.snapshots.last().copied();
        let is_confirmed = if recovery.clean {
            noted.min(recovery.recovery_point) <= end && newest_snapshot == Some(end)
        } else {
            noted > Offset(0) && noted <= end
        };
        if !is_confirmed {
            return Err(missing(last, last.end_offset, recovery.durable_end()));
        }
        self.report.checkpoint_beyond_end = Some(recovery.durable_end());
        Ok(())
    }

    /// Checks that each trusted segment ends where the next begins, using the headers after its last index entry. Gaps
    /// are allowed below the log start and where a cleaner may have left them. An unreadable header is ignored here,
    /// and fails the first read that reaches it.
    ///
    /// Differs from Kafka, which silently serves a log with a missing segment.
    fn check_contiguous(&self, first_recovered: usize, recovery: Recovery) -> Result<(), StorageError> {
        let pairs = self.segments.iter().zip(self.segments.iter().skip(1)).take(first_recovered);
        for (segment, next) in pairs {
            let base = next.base_offset;
            if base <= recovery.log_start_offset || base > recovery.durable_end() || self.may_be_cleaned(base)
            {
                continue;
            }
            if let Some(end) = segment.end_by_headers()?.filter(|end| self.is_gap(*end, base)) {
                return Err(missing(segment, end, base));
            }
        }
        Ok(())
    }

    /// Whether a cleaner may have left a gap that ends at `base`.
    pub(super) fn may_be_cleaned(&self, base: Offset) -> bool {
        self.cleaner_checkpoint.map_or(self.config.cleanup_policy.compact, |clean_end| base <= clean_end)
    }

    fn open_segments(
        &mut self,
        live: &LiveFiles,
        recovery: Recovery,
        now: Millis,
    ) -> Result<Vec<IndexFaults>, StorageError> {
        let bases: Vec<Offset> = live.segments.iter().copied().collect();
        let mut faults = Vec::with_capacity(bases.len());
        for (at, base) in bases.iter().enumerate() {
            let end_bound = bases.get(at + 1).copied();
            let (segment, found) = Segment::open(&*self.disk, &self.directory, *base, end_bound, now)?;
            self.segments.push(segment);
            faults.push(found);
        }
        if self.segments.is_empty() && recovery.durable_end() > Offset(0) {
            let problem = format!(
                "no .log file exists, but offsets up to {} were durable",
                recovery.durable_end().0 - 1
            );
            return Err(StorageError::Corrupt { path: self.directory.clone(), problem });
        }
        if self.segments.is_empty() {
            let segment = self.create_segment(recovery.log_start_offset, now)?;
            self.segments.push(segment);
            faults.push(IndexFaults::default());
        }
        Ok(faults)
    }

    /// Loads the leader epoch file. Returns false if it is missing or unreadable.
    fn load_epochs(&mut self) -> DiskResult<bool> {
        let content = read_whole(&*self.disk, &self.path(EPOCH_FILE), TEXT_FILE_BYTES_MAX)?;
        let parsed = content.and_then(|content| parse_epochs(std::str::from_utf8(&content).ok()?));
        let is_there = parsed.is_some();
        self.epochs = LeaderEpochs::new(parsed.unwrap_or_default());
        Ok(is_there)
    }

    /// The index of the first segment to recover, normally the one that holds the recovery point. The previous segment
    /// is included if its tail is invalid: it may have been active at the checkpoint and then suffered a failed write.
    fn first_to_recover(&self, recovery_point: Offset) -> DiskResult<usize> {
        let holding = self.floor_index(recovery_point).unwrap_or(0);
        let is_contiguous = !self.config.cleanup_policy.compact && self.cleaner_checkpoint.is_none();
        match holding.checked_sub(1) {
            Some(before) if !self.segments[before].ends_whole(is_contiguous)? => Ok(before),
            Some(_) | None => Ok(holding),
        }
    }

    /// Finds the end of a trusted log. Invalid bytes after the last batch are truncated if they are above the recovery
    /// point, even after a clean shutdown.
    fn read_last_segment(&mut self, first_recovered: usize, durable_end: Offset) -> Result<(), StorageError> {
        let count = self.segments.len();
        if first_recovered < count {
            return Ok(());
        }
        let disk = self.disk.clone();
        let gaps = self.gaps_of(count - 1, durable_end);
        let last = &mut self.segments[count - 1];
        let position = last.read_tail(gaps)?;
        if position < last.bytes {
            let end = last.end_offset;
            if end < durable_end {
                return Err(damaged(last, position));
            }
            let mut cut = Cut::new(last, position);
            cut.count(last, position)?;
            self.report.cut = Some(cut);
            last.cut(&*disk, position, end)?;
            let files = segment_files(last, &*disk)?;
            self.sync.owe(files);
        }
        Ok(())
    }

    /// Rebuilds producer state from the newest snapshot in the trusted range, and recovers the untrusted segments along
    /// the way.
    fn fold(&mut self, first_recovered: usize, recovery: Recovery, now: Millis) -> Result<(), StorageError> {
        let is_clean = recovery.clean;
        let end = self.segments.last().map_or(Offset(0), |last| last.end_offset);
        let known_before = self.segments.get(first_recovered).map_or(end, |segment| segment.base_offset);
        let from = self.load_snapshot_below(known_before, now)?;
        self.report.has_replayed = from < end || first_recovered < self.segments.len();
        if !is_clean {
            // These snapshots cover data that is not yet validated. Recovery rewrites them.
            self.remove_snapshots_above(known_before)?;
        }
        let mut at = self.floor_index(from).unwrap_or(0);
        while at < self.segments.len() {
            if at >= first_recovered {
                self.recover_segment(at, recovery.durable_end())?;
            } else {
                self.replay_segment(at, from, Verified::All)?;
            }
            at += 1;
            if at > first_recovered && at < self.segments.len() {
                self.settle_gap(at, recovery)?;
            }
            if let Some(next) = self.segments.get(at).map(|next| next.base_offset)
                && !is_clean
            {
                self.producers.advance_map_end_offset(next);
                self.write_snapshot()?;
            }
        }
        Ok(())
    }

    /// Handles a segment that does not start where the previous one ends.
    ///
    /// - If it starts later, a crash lost the end of the previous segment but kept this one. Nothing after the gap was
    ///   acknowledged, so it is dropped to keep the log a prefix of what was appended.
    /// - However, if the missing data was durable, the log is damaged and nothing is dropped. If it was acknowledged
    ///   but not durable, the later data is kept and the gap is reported. Gaps below the log start are ignored.
    /// - Kafka's cleaner also leaves gaps. A gap is attributed to it if it is below the cleaner checkpoint, under any
    ///   current policy, or if a batch follows it in a compacted log without a checkpoint. Our cleaner leaves no gaps
    ///   between segments, and neither does a crash while the checkpoint is lacking (see [`Log::sync_before_roll`]).
    /// - A replicated log keeps nothing after a gap that a crash may have caused, or it would differ from its leader forever.
    /// - If the segment starts earlier, truncation had removed it and the crash brought it back, so it is dropped.
    ///
    /// Differs from Kafka, which always keeps the segment.
    fn settle_gap(&mut self, at: usize, recovery: Recovery) -> Result<(), StorageError> {
        let (end, base) = (self.segments[at - 1].end_offset, self.segments[at].base_offset);
        let is_unsynced = end >= recovery.durable_end();
        let can_refetch = self.config.is_replicated && is_unsynced;
        let is_tail = is_unsynced && self.segments[at..].iter().all(|segment| segment.bytes == 0);
        let is_cleaned = if can_refetch || is_tail {
            Some(base) <= self.cleaner_checkpoint
        } else {
            self.may_be_cleaned(base)
        };
        let is_gap = self.is_gap(end, base) && !is_cleaned && base > recovery.log_start_offset;
        if is_gap && end < recovery.durable_end() {
            return Err(missing(&self.segments[at - 1], end, base.min(recovery.durable_end())));
        }
        if is_gap && base <= recovery.high_watermark && !can_refetch {
            self.report.gaps.push((end, base));
            // Record the gap so that the next startup does not treat it as new damage.
            self.cleaner_checkpoint = self.cleaner_checkpoint.max(Some(base));
        } else if is_gap || base < end {
            let before = &self.segments[at - 1];
            let cut = Cut::new(before, before.bytes);
            self.drop_segments_after(at - 1, cut)?;
        }
        Ok(())
    }

    /// Validates an untrusted segment, rebuilds its indexes and truncates a torn tail. Later segments are removed
    /// before the truncation, so that a crash in between leaves no gap.
    ///
    /// A batch that violates [`BatchOrder`] is invalid too.
    ///
    /// Differs from Kafka, which accepts a batch at any offset (storage-formats §10, table).
    fn recover_segment(&mut self, at: usize, durable_end: Offset) -> Result<(), StorageError> {
        let (disk, interval_bytes) = (self.disk.clone(), self.config.index_interval_bytes);
        let gaps = self.gaps_of(at, durable_end);
        let segment = &mut self.segments[at];
        if !self.config.is_replicated {
            refuse_old_format(segment)?;
        }
        segment.clear_indexes(&*disk)?;
        if self.config.is_replicated {
            // The file may still list an epoch that a leader's batches have replaced.
            self.epochs_changed |= self.epochs.truncate_from_end(segment.base_offset);
        }
        let log = segment.log.clone();
        let mut walk = Scan::walk(&*log, 0, segment.bytes);
        let (mut end, mut order) = (0, BatchOrder::new(segment.base_offset, gaps));
        let mut follows_gap = false;
        while let Some(batch) = walk.next()? {
            if !order.admits(&batch.header) || !walk.is_intact(&batch)? {
                break;
            }
            follows_gap = batch.header.base_offset > order.end_offset();
            order.pass(&batch.header);
            repair_magic(&*log, &batch)?;
            segment.index_batch(&batch, interval_bytes);
            segment.spill_indexes(&*disk)?;
            self.epochs_changed |= self.epochs.assign(batch.header.leader_epoch, batch.header.base_offset);
            let completed = self.producers.replay(None, &walk.facts(&batch)?);
            if let Some(aborted) = completed.and_then(|completed| self.producers.aborted_txn(&completed)) {
                segment.txn_index.push(aborted);
            }
            end = batch.end();
        }
        if end < segment.bytes {
            let expected = segment.end_offset;
            let lacks_start = !follows_gap && has_unwritten_start(&*log, end, expected)?;
            if expected < durable_end || !(lacks_start || is_torn_tail(&*log, end, segment.bytes, expected)?)
            {
                return Err(damaged(segment, end));
            }
            let mut cut = Cut::new(segment, end);
            cut.count(segment, end)?;
            self.drop_segments_after(at, cut)?;
            let segment = &mut self.segments[at];
            segment.log.truncate(end)?;
            segment.bytes = end;
        }
        self.segments[at].finish(&*disk)?;
        Ok(())
    }

    /// Removes the segments after `at` and adds their contents to `cut`.
    fn drop_segments_after(&mut self, at: usize, mut cut: Cut) -> DiskResult<()> {
        for dropped in &self.segments[at + 1..] {
            cut.count(dropped, 0)?;
        }
        // This replaces any earlier cut, which was at a higher offset.
        self.report.cut = Some(cut);
        while self.segments.len() > at + 1 {
            let last = self.segments.pop().expect("there are more than one");
            last.paths().iter().try_for_each(|path| remove_if_there(&*self.disk, path))?;
        }
        self.disk.sync_dir(&self.directory)
    }

    /// Sets the log end and log start, and trims epochs and snapshots to the recovered segments.
    fn settle_offsets(&mut self, recovery: Recovery, now: Now) -> Result<(), StorageError> {
        let first_base = self.segments[0].base_offset;
        self.log_end_offset = self.segments.last().map_or(first_base, |last| last.end_offset);
        self.log_start_offset = recovery.log_start_offset.max(first_base);
        if self.log_end_offset < self.log_start_offset {
            if recovery.clean || recovery.durable_end() > Offset(0) {
                let (start, end) = (self.log_start_offset, self.log_end_offset);
                let problem = format!("the log starts at {start} by its checkpoint, beyond its end at {end}");
                return Err(StorageError::Corrupt { path: self.directory.clone(), problem });
            }
            let retired = self.truncate_fully_and_start_at(self.log_start_offset, now)?;
            retired.files.iter().try_for_each(|path| remove_if_there(&*self.disk, path))?;
            return Ok(());
        }
        self.high_watermark = self.log_start_offset;
        self.producers.advance_map_end_offset(self.log_end_offset);
        self.producers.on_log_start(self.log_start_offset);
        // Expire the producers that loading a snapshot would have skipped.
        self.producers.expire(now.wall, self.config.producer_id_expiration_ms);
        // Keep an epoch that starts at the log end and has no data yet.
        self.epochs_changed |= self.epochs.truncate_from_end(self.log_end_offset.next());
        self.epochs_changed |= self.epochs.truncate_from_start(self.log_start_offset);
        self.write_epochs()?;
        self.remove_snapshots_above(self.log_end_offset)?;
        self.remove_stray_snapshots()?;
        self.write_snapshot()?;
        Ok(())
    }

    /// Syncs everything that was recovered or repaired. After a process crash, data and directory entries may still be
    /// only in the page cache.
    fn sync_recovered(&mut self, first_recovered: usize) -> Result<(), StorageError> {
        let disk = self.disk.clone();
        let is_crash = first_recovered < self.segments.len();
        // Sync the segments before the snapshots that recovery queued (storage-formats trap 30).
        for segment in self.segments.iter_mut().skip(first_recovered) {
            let files = segment_files(segment, &*disk)?;
            files.iter().filter_map(SyncStep::file).try_for_each(|file| file.sync())?;
        }
        if is_crash {
            for name in [METADATA_FILE, EPOCH_FILE] {
                match disk.open(&self.path(name)) {
                    Err(error) if error.kind == DiskErrorKind::NotFound => {}
                    opened => opened?.sync()?,
                }
            }
            self.sync.owe([SyncStep::Directory(self.directory.clone()), SyncStep::Directory(String::new())]);
        }
        self.sync.settle(self.log_end_offset);
        self.sync_now()?;
        let count = self.segments.len();
        self.segments.iter_mut().take(count.saturating_sub(1)).for_each(Segment::close_indexes);
        Ok(())
    }
}
