//! Reads the metadata log that a broker finds at startup, without changing a file. An earlier process may have left it, or a Java
//! broker, or a standalone node.

use fencepost_metadata::Image;
use fencepost_metadata::observer::{BadBatch, ObservedLog};
use fencepost_records::Batch;
use fencepost_storage::{Disk, LogDir, LogFault, inspect_log};
use fencepost_types::{BrokerId, Offset};

use crate::continuity::bookmark::{BatchId, Bookmark};
use crate::continuity::rule::Held;
use crate::metadata_files::{DIRECTORY, is_copy, newest_snapshot, read_state, snapshots};
use crate::start_error::StartError;

/// The most control batches in a [`History`]. The older half is dropped then.
const CONTROL_BATCHES_MAX: usize = 100_000;

/// What to continue from.
pub(crate) struct Found {
    /// The newest snapshot and the batches after it. These count as uncommitted until a leader confirms them.
    pub(super) log: ObservedLog,
    /// The size of these batches.
    pub(super) bytes_since_snapshot: u64,
    /// The first offset of the segments; `None` if they do not continue the snapshot.
    pub(super) first_offset: Option<Offset>,
    /// The last image of a log that this node has led. Such a log is not continued: if the node ran again after the controllers
    /// got their copy, both have used the same epoch, and no Fetch would reveal the divergence.
    pub(super) standalone: Option<Image>,
    /// What precedes a hole that a crash has left. It is fetched again.
    before_hole: Option<ObservedLog>,
    pub(crate) history: History,
}

/// What tells this log from another with the same offsets and epochs.
#[derive(Default)]
pub(crate) struct History {
    /// The last batch that the snapshot covers, if the segments have it.
    pub(super) snapshot_end: Option<BatchId>,
    /// All control batches from `first_offset` on.
    pub(crate) control_batches: Vec<BatchId>,
    pub(crate) first_offset: Offset,
}

impl History {
    fn add(&mut self, batch: BatchId) {
        if self.control_batches.len() == CONTROL_BATCHES_MAX {
            self.control_batches.drain(..CONTROL_BATCHES_MAX / 2);
            self.first_offset = self.control_batches[0].offset;
        }
        self.control_batches.push(batch);
    }
}

impl Found {
    pub(super) fn nothing() -> Self {
        let log = ObservedLog::new(Image::default());
        Self {
            log,
            bytes_since_snapshot: 0,
            first_offset: None,
            standalone: None,
            before_hole: None,
            history: History::default(),
        }
    }

    /// Errors: a file is damaged or unreadable. What a power cut can do to unsynced batches is no error.
    pub(crate) fn read(log_dir: &LogDir, node_id: BrokerId) -> Result<Self, StartError> {
        let disk = &**log_dir.disk();
        let newest = newest_snapshot(disk, DIRECTORY, &snapshots(disk, DIRECTORY)?)?;
        if let Some((path, error)) = newest.unreadable.first() {
            return Err(StartError::Metadata(format!("{path}: {error}")));
        }
        let image = newest.image.unwrap_or_default();
        let mut log = ObservedLog::new(image.clone());
        let snapshot @ (start, _) = log.end();
        // False if a crash came between the arrival of a snapshot and the removal of the log that it replaces.
        let (mut is_joined, mut is_full) = (true, false);
        let mut history = History::default();
        let inspection = inspect_log(disk, DIRECTORY, start, start, &mut |batch: &Batch| {
            let id = BatchId::of(batch.header());
            if batch.header().attributes.is_control() {
                history.add(id);
            }
            if batch.base_offset() < start {
                is_joined = (batch.header().next_offset(), batch.header().leader_epoch) == snapshot;
                history.snapshot_end = is_joined.then_some(id);
            } else if is_joined && !is_full {
                match log.append(batch) {
                    Err(BadBatch::Full) => is_full = true,
                    appended => appended.map_err(|bad| bad.to_string())?,
                }
            }
            Ok(())
        })?;
        let is_continued = is_joined && (inspection.first_offset..=inspection.end_offset).contains(&start);
        let first_offset = is_continued.then_some(inspection.first_offset);
        history.first_offset = history.first_offset.max(first_offset.unwrap_or(start));
        if let Some(LogFault { path, position, offset, problem, is_torn_tail: false, .. }) = &inspection.fault
        {
            if *offset >= start && !log_dir.was_clean() && is_copy(disk)? {
                tracing::warn!(
                    path,
                    position,
                    problem,
                    "unsynced metadata did not survive a crash and is fetched again"
                );
                return Ok(Self {
                    log: ObservedLog::new(image),
                    before_hole: Some(log),
                    history,
                    ..Self::nothing()
                });
            }
            return Err(StartError::Metadata(format!("{path} is damaged at byte {position}: {problem}")));
        }
        if !is_copy(disk)? && has_led(disk, &log, node_id)? {
            log.commit(log.end().0).map_err(|error| StartError::Metadata(error.to_string()))?;
            let history = History { snapshot_end: None, ..history };
            return Ok(Self { standalone: Some(log.image().clone()), history, ..Self::nothing() });
        }
        Ok(Self {
            log,
            bytes_since_snapshot: inspection.bytes_from,
            first_offset,
            history,
            ..Self::nothing()
        })
    }

    /// What the quorum must cover. A record that cannot be replayed ends the evidence.
    pub(crate) fn held(&self, node_id: BrokerId, bookmark: Option<Bookmark>) -> Held {
        if let Some(image) = &self.standalone {
            return Held {
                node_id,
                bookmark: None,
                committed: image.clone(),
                newest: Some(image.clone()),
                was_standalone: true,
            };
        }
        let mut log = self.before_hole.as_ref().unwrap_or(&self.log).clone();
        let bookmark = bookmark.map(|bookmark| bookmark.without_no_ops(log.uncommitted()));
        let end = log.end().0;
        let mut image_at = |offset| log.commit(offset).ok().map(|()| log.image().clone());
        let committed = image_at(bookmark.map_or(Offset(0), |bookmark| bookmark.batch.end_offset));
        let newest =
            committed.as_ref().and_then(|_| image_at(end)).filter(|image| image.metadata_version().is_some());
        Held { node_id, bookmark, committed: committed.unwrap_or_default(), newest, was_standalone: false }
    }
}

/// The newest metadata that a stopped broker has, whether or not it was committed. Errors: as `Found::read`.
pub fn last_image(log_dir: &LogDir, node_id: BrokerId) -> Result<Image, StartError> {
    let Found { mut log, standalone, .. } = Found::read(log_dir, node_id)?;
    log.commit(log.end().0).map_err(|error| StartError::Metadata(error.to_string()))?;
    Ok(standalone.unwrap_or_else(|| log.image().clone()))
}

fn has_led(disk: &dyn Disk, log: &ObservedLog, node_id: BrokerId) -> Result<bool, StartError> {
    let state = read_state(disk, DIRECTORY)?;
    Ok(log.voters().iter().any(|voter| voter.id == node_id)
        || state.is_some_and(|it| it.leader_id == node_id || it.static_voters == Some(vec![node_id])))
}
