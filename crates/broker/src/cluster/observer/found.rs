//! Reads the metadata log that a broker finds at startup, without changing a file. An earlier process may have left it, or a Java
//! broker, or a standalone node.

use fencepost_metadata::Image;
use fencepost_metadata::observer::{BadBatch, ObservedLog};
use fencepost_records::Batch;
use fencepost_storage::{Disk, LogDir, LogFault, inspect_log};
use fencepost_types::{BrokerId, Offset};

use crate::cluster::metadata_files::{DIRECTORY, is_copy, newest_snapshot, read_state, snapshots};
use crate::start_error::StartError;

/// What to continue from.
pub(super) struct Found {
    /// The newest snapshot and the batches after it. These count as uncommitted until a leader confirms them.
    pub(super) log: ObservedLog,
    /// The size of these batches.
    pub(super) bytes_since_snapshot: u64,
    /// The first offset of the segments; `None` if they do not continue the snapshot.
    pub(super) first_offset: Option<Offset>,
    /// The last image of a log that this node has led. Such a log is not continued: if the node ran again after the controllers
    /// got their copy, both have used the same epoch, and no Fetch would reveal the divergence.
    pub(super) standalone: Option<Image>,
}

impl Found {
    pub(super) fn nothing() -> Self {
        let log = ObservedLog::new(Image::default());
        Self { log, bytes_since_snapshot: 0, first_offset: None, standalone: None }
    }

    /// Errors: a file is damaged or unreadable. What a power cut can do to unsynced batches is no error.
    pub(super) fn read(log_dir: &LogDir, node_id: BrokerId) -> Result<Self, StartError> {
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
        let inspection = inspect_log(disk, DIRECTORY, start, start, &mut |batch: &Batch| {
            if batch.base_offset() < start {
                is_joined = (batch.header().next_offset(), batch.header().leader_epoch) == snapshot;
            } else if is_joined && !is_full {
                match log.append(batch) {
                    Err(BadBatch::Full) => is_full = true,
                    appended => appended.map_err(|bad| bad.to_string())?,
                }
            }
            Ok(())
        })?;
        if let Some(LogFault { path, position, offset, problem, is_torn_tail: false, .. }) = &inspection.fault
        {
            if *offset >= start && !log_dir.was_clean() && is_copy(disk)? {
                tracing::warn!(
                    path,
                    position,
                    problem,
                    "unsynced metadata did not survive a crash and is fetched again"
                );
                return Ok(Self { log: ObservedLog::new(image), ..Self::nothing() });
            }
            return Err(StartError::Metadata(format!("{path} is damaged at byte {position}: {problem}")));
        }
        if !is_copy(disk)? && has_led(disk, &log, node_id)? {
            log.commit(log.end().0).map_err(|error| StartError::Metadata(error.to_string()))?;
            return Ok(Self { standalone: Some(log.image().clone()), ..Self::nothing() });
        }
        let is_continued = is_joined && (inspection.first_offset..=inspection.end_offset).contains(&start);
        let first_offset = is_continued.then_some(inspection.first_offset);
        Ok(Self { log, bytes_since_snapshot: inspection.bytes_from, first_offset, standalone: None })
    }
}

/// The newest metadata that a stopped broker has, whether or not it was committed. Errors: as [`Found::read`].
pub(crate) fn last_image(log_dir: &LogDir, node_id: BrokerId) -> Result<Image, StartError> {
    let Found { mut log, standalone, .. } = Found::read(log_dir, node_id)?;
    log.commit(log.end().0).map_err(|error| StartError::Metadata(error.to_string()))?;
    Ok(standalone.unwrap_or_else(|| log.image().clone()))
}

fn has_led(disk: &dyn Disk, log: &ObservedLog, node_id: BrokerId) -> Result<bool, StartError> {
    let state = read_state(disk, DIRECTORY)?;
    Ok(log.voters().iter().any(|voter| voter.id == node_id)
        || state.is_some_and(|it| it.leader_id == node_id || it.static_voters == Some(vec![node_id])))
}
