//! Metadata snapshots: scheduling, writing and retention.
//!
//! ```text
//! image published ─► due by bytes or time ─► write and sync .checkpoint.part in pieces ─► rename ─► retention
//! ```
//!
//! Each piece is a chore over an immutable image, so no request waits for it and no lock is held while it is written.
//!
//! Source: KIP-630, Kafka SnapshotGenerator, KafkaMetadataLog.maybeClean.

use std::sync::Arc;

use fencepost_engine::{Cx, Lane, Lock, Replica, Replicas};
use fencepost_metadata::{Image, SnapshotWriter};
use fencepost_records::Batches;
use fencepost_storage::{Disk, DiskFile, StorageError};
use fencepost_types::{Millis, Nanos, Offset};

use super::METADATA_TOPIC;
use super::files::{PART_SUFFIX, SnapshotId, snapshot_path, snapshots, time_and_bytes};
use crate::cluster::appliers::Applier;
use crate::cluster::view::ClusterView;

/// Snapshot bytes written in one step, before other chores may run.
const PIECE_BYTES: usize = 1 << 20;
/// Delay before a snapshot that lacked disk space or a file handle is retried.
const RETRY_MS: i64 = 60_000;

/// Writes snapshots of the published image, and removes what they make unnecessary.
pub(crate) struct MetadataSnapshots {
    cluster: Arc<ClusterView>,
    replicas: Arc<Replicas>,
    disk: Arc<dyn Disk>,
    /// The metadata log.
    log: Arc<Replica>,
    due: Lock<Due>,
}

#[derive(Default)]
struct Due {
    /// The end offset of the newest snapshot.
    end_offset: Offset,
    /// The size of the remaining log below that offset.
    bytes_below: u64,
    /// When the newest snapshot was written, or when this process started.
    at: Nanos,
    /// The earliest time for the next snapshot.
    not_before: Nanos,
    /// Whether a snapshot is being written.
    is_running: bool,
    /// Whether a later check is scheduled.
    is_armed: bool,
}

/// A snapshot that is being written.
struct Writing {
    writer: SnapshotWriter,
    file: Arc<dyn DiskFile>,
    position: u64,
    /// Its final path.
    path: String,
    /// The size of the log when the snapshot began.
    bytes_below: u64,
}

impl Applier for MetadataSnapshots {
    fn activate(self: Arc<Self>, cx: &mut Cx) {
        self.schedule(cx);
    }
}

impl MetadataSnapshots {
    /// The newest snapshot ends at `end_offset`, and the log has `bytes_below` bytes of records below that.
    pub(super) fn new(
        cluster: &Arc<ClusterView>,
        replicas: &Arc<Replicas>,
        log: &Arc<Replica>,
        end_offset: Offset,
        bytes_below: u64,
        now: Nanos,
    ) -> Arc<Self> {
        Arc::new(Self {
            cluster: Arc::clone(cluster),
            replicas: Arc::clone(replicas),
            disk: Arc::clone(replicas.log_dir.disk()),
            log: Arc::clone(log),
            due: Lock::new(Due { end_offset, bytes_below, at: now, ..Due::default() }),
        })
    }

    fn log_bytes(&self) -> u64 {
        // An offline log counts as empty.
        self.log.with(|state| state.log.size_bytes()).unwrap_or(0)
    }

    /// Begins a snapshot if one is due, or schedules a check for when it will be. Called after each published image.
    fn schedule(self: &Arc<Self>, cx: &mut Cx) {
        let config = self.cluster.config();
        let bytes_max = config.metadata_log_max_record_bytes_between_snapshots.max(1) as u64;
        let interval_ms = config.metadata_log_max_snapshot_interval_ms;
        let bytes = self.log_bytes();
        let end_offset = self.cluster.image().offset().next();
        let next = {
            let mut due = self.due.lock();
            if due.is_running || end_offset <= due.end_offset {
                return;
            }
            let by_bytes = bytes.saturating_sub(due.bytes_below) >= bytes_max;
            let by_time = (interval_ms > 0).then(|| due.at.plus_ms(interval_ms));
            let at = if by_bytes { Some(cx.now.mono) } else { by_time };
            let Some(at) = at.map(|at| at.max(due.not_before)) else { return };
            if at <= cx.now.mono {
                due.is_running = true;
                None
            } else if std::mem::replace(&mut due.is_armed, true) {
                return;
            } else {
                Some(at)
            }
        };
        let snapshots = Arc::clone(self);
        match next {
            None => cx.after(Lane::Chores, 0, move |cx| snapshots.begin(cx)),
            Some(at) => cx.kernel.at(Lane::Chores, at, move |cx| {
                snapshots.due.lock().is_armed = false;
                snapshots.schedule(cx);
            }),
        };
    }

    fn begin(self: &Arc<Self>, cx: &mut Cx) {
        match self.create_file(cx) {
            Ok(writing) => self.write(cx, writing),
            Err(error) => self.failed(cx, &error, None),
        }
    }

    /// Begins a snapshot of the published image, which is durable. The log rolls first, so that retention can later
    /// delete the segment that the snapshot covers.
    ///
    /// Differs from Kafka, which rolls only by size and time. With its default segment size of 1 GiB, a smaller log
    /// stays in one segment until it rolls by time.
    fn create_file(self: &Arc<Self>, cx: &mut Cx) -> Result<Writing, StorageError> {
        let image: Image = (*self.cluster.image()).clone();
        let at = self.time_of(image.offset())?.unwrap_or(cx.now.wall);
        let rolled = self.log.with(|state| {
            state.log.begin_segment(cx.now)?;
            Ok(state.log.size_bytes())
        });
        let bytes_below = rolled.unwrap_or_else(|code| Err(offline(code)))?;
        self.log.queue_sync(cx);
        let path = snapshot_path(&self.log.name.to_string(), (image.offset().next(), image.epoch()));
        let file = self.disk.create(&format!("{path}{PART_SUFFIX}"))?;
        Ok(Writing { writer: SnapshotWriter::new(image, at), file, position: 0, path, bytes_below })
    }

    /// The timestamp of the batch at `offset`; `None` if the log no longer has it.
    fn time_of(&self, offset: Offset) -> Result<Option<Millis>, StorageError> {
        let read = self.log.with(|state| {
            let end = state.log.log_end_offset();
            state.log.read(offset, 1, end, true).ok()
        });
        let slice = read.map_err(offline)?;
        let batch = slice.and_then(|slice| Batches::new(slice.records).next());
        Ok(batch.and_then(Result::ok).map(|batch| batch.header().max_timestamp))
    }

    /// Writes and syncs one piece, then schedules the next or finishes the snapshot.
    fn write(self: &Arc<Self>, cx: &mut Cx, mut writing: Writing) {
        let part = format!("{}{PART_SUFFIX}", writing.path);
        match self.write_piece(&mut writing) {
            Ok(true) => match self.finish(cx, &part, &writing) {
                Ok(()) => {}
                Err(error) => self.failed(cx, &error, Some(&part)),
            },
            Ok(false) => {
                let snapshots = Arc::clone(self);
                cx.after(Lane::Chores, 0, move |cx| snapshots.write(cx, writing));
            }
            Err(error) => self.failed(cx, &error, Some(&part)),
        }
    }

    /// Returns whether that was the last piece.
    fn write_piece(&self, writing: &mut Writing) -> Result<bool, StorageError> {
        let (mut written, mut is_last) = (0, false);
        while written < PIECE_BYTES {
            let Some(batch) = writing.writer.next() else {
                is_last = true;
                break;
            };
            writing.file.write_at(writing.position, &[batch.bytes()])?;
            writing.position += batch.bytes().len() as u64;
            written += batch.bytes().len();
        }
        writing.file.sync()?;
        Ok(is_last)
    }

    /// The rename comes last, so a snapshot with its final name is complete.
    fn finish(self: &Arc<Self>, cx: &mut Cx, part: &str, writing: &Writing) -> Result<(), StorageError> {
        self.disk.rename(part, &writing.path)?;
        self.disk.sync_dir(&self.log.name.to_string())?;
        let end_offset = writing.writer.image().offset().next();
        tracing::info!(file = writing.path, bytes = writing.position, offset = %end_offset, "wrote a metadata snapshot");
        {
            let mut due = self.due.lock();
            (due.end_offset, due.bytes_below) = (end_offset, writing.bytes_below);
            (due.at, due.is_running) = (cx.now.mono, false);
        }
        self.apply_retention(cx);
        self.schedule(cx);
        Ok(())
    }

    fn failed(self: &Arc<Self>, cx: &mut Cx, error: &StorageError, part: Option<&str>) {
        {
            let mut due = self.due.lock();
            (due.is_running, due.not_before) = (false, cx.now.mono.plus_ms(RETRY_MS));
        }
        if cx.kernel.health.has_log_dir_failed() {
            return;
        }
        let Some(shortage) = error.shortage() else {
            self.replicas.fail(cx, error);
            return;
        };
        tracing::warn!(%error, "the metadata snapshot is postponed: {shortage}");
        if let Some(Err(error)) = part.map(|part| self.disk.remove(part)) {
            tracing::warn!(%error, "an unfinished metadata snapshot could not be removed");
        }
        self.schedule(cx);
    }

    /// Deletes the oldest snapshot while log and snapshots exceed `metadata.max.retention.bytes`, or while it is older
    /// than `metadata.max.retention.ms`. The log start offset moves to the next snapshot's end. The newest one is
    /// always kept.
    pub(crate) fn apply_retention(&self, cx: &mut Cx) {
        if let Err(error) = self.remove_old(cx) {
            self.replicas.chore_failed(cx, &error);
        }
    }

    fn remove_old(&self, cx: &mut Cx) -> Result<(), StorageError> {
        if cx.kernel.health.has_log_dir_failed() {
            return Ok(());
        }
        let config = self.cluster.config();
        let (bytes_max, ms_max) = (config.metadata_max_retention_bytes, config.metadata_max_retention_ms);
        let directory = self.log.name.to_string();
        let mut kept = Vec::new();
        for id in snapshots(&*self.disk, &directory)? {
            let (time, bytes) = time_and_bytes(&*self.disk, &snapshot_path(&directory, id))?;
            kept.push((id, time, bytes));
        }
        while let [(oldest, time, _), (next, _, _), ..] = kept[..] {
            let snapshot_bytes: u64 = kept.iter().map(|(_, _, bytes)| bytes).sum();
            let bytes = i64::try_from(self.log_bytes() + snapshot_bytes).unwrap_or(i64::MAX);
            let is_old = ms_max >= 0 && time.is_some_and(|time| cx.now.wall.since(time) > ms_max);
            if !is_old && (bytes_max < 0 || bytes <= bytes_max) {
                break;
            }
            self.move_log_start(cx, next)?;
            self.disk.remove(&snapshot_path(&directory, oldest))?;
            kept.remove(0);
        }
        Ok(())
    }

    /// Moves the log start offset to the end of this snapshot, and deletes the segments below it.
    fn move_log_start(&self, cx: &mut Cx, (end_offset, _): SnapshotId) -> Result<(), StorageError> {
        let before = self.log_bytes();
        self.log.delete_records(cx, end_offset).map_err(offline)?;
        let delay_ms = self.cluster.topic_config(METADATA_TOPIC).file_delete_delay_ms;
        self.log.with(|state| state.config.file_delete_delay_ms = delay_ms).map_err(offline)?;
        self.log.apply_retention(cx)?;
        let removed = before.saturating_sub(self.log_bytes());
        let mut due = self.due.lock();
        due.bytes_below = due.bytes_below.saturating_sub(removed);
        Ok(())
    }
}

fn offline(code: fencepost_types::ErrorCode) -> StorageError {
    StorageError::Offline {
        directory: METADATA_TOPIC.to_owned(),
        reason: format!("its replica returned {code}"),
    }
}
