//! Moving log start offsets. DeleteRecords gets its response only when the new offsets are in their checkpoint file and
//! that file is synced, so a restart cannot bring deleted records back (decision 5).
//!
//! The write is a chore, so no Produce waits for it. All requests that arrive during one write share the next.

use std::sync::Arc;

use fencepost_storage::{Checkpoint, FlushScope, Shortage, StorageError};
use fencepost_types::{ErrorCode, Offset};

use super::set::Replicas;
use super::{Replica, ReplicaState};
use crate::kernel::Cx;
use crate::kernel::deadlines::Lane;
use crate::kernel::lock::Lock;

/// The requests that wait for log start offsets to be checkpointed.
pub struct LogStarts {
    replicas: Arc<Replicas>,
    waiting: Lock<Vec<Waiting>>,
}

struct Waiting {
    moved: Vec<(Arc<Replica>, Offset)>,
    then: Box<dyn FnOnce(&mut Cx, Result<(), ErrorCode>) + Send>,
}

impl LogStarts {
    /// An empty queue for the checkpoint file of `replicas`.
    pub fn new(replicas: Arc<Replicas>) -> Arc<Self> {
        Arc::new(Self { replicas, waiting: Lock::default() })
    }

    /// Calls `then` once the log start offsets in `moved` are checkpointed, or with `KAFKA_STORAGE_ERROR` if the write fails.
    pub fn checkpoint(
        self: &Arc<Self>,
        cx: &Cx,
        moved: Vec<(Arc<Replica>, Offset)>,
        then: impl FnOnce(&mut Cx, Result<(), ErrorCode>) + Send + 'static,
    ) {
        let mut waiting = self.waiting.lock();
        waiting.push(Waiting { moved, then: Box::new(then) });
        if waiting.len() == 1 {
            drop(waiting);
            let log_starts = Arc::clone(self);
            cx.after(Lane::Chores, 0, move |cx| log_starts.write(cx));
        }
    }

    fn write(&self, cx: &mut Cx) {
        // Taken before the offsets are read, so this write covers all of them.
        let waiting = std::mem::take(&mut *self.waiting.lock());
        let mut failed = Vec::new();
        for directory in self.replicas.data_directories() {
            let moved = waiting.iter().flat_map(|request| &request.moved).map(|(replica, _)| replica);
            let mut moved = moved.filter(|replica| replica.directory() == Some(directory)).peekable();
            if moved.peek().is_none() {
                continue;
            }
            let synced = moved.try_for_each(|replica| replica.sync_to_log_start(cx));
            let written =
                synced.and_then(|()| self.replicas.write_checkpoints_of(directory, &[Checkpoint::LogStart]));
            let Err(error) = written else { continue };
            match error.shortage() {
                Some(shortage) => tracing::error!(%error, "DeleteRecords fails: {shortage}"),
                None => self.replicas.fail_directory(cx, directory, &error),
            }
            failed.push(Some(directory));
        }
        for Waiting { moved, then } in waiting {
            let has_failed = moved.iter().any(|(replica, _)| failed.contains(&replica.directory()));
            let written = if has_failed { Err(ErrorCode::KafkaStorageError) } else { Ok(()) };
            if written.is_ok() {
                for (replica, offset) in moved {
                    replica.visit(|state| {
                        state.checkpointed_log_start = state.checkpointed_log_start.max(offset)
                    });
                }
            }
            cx.push(move |cx| then(cx, written));
        }
    }
}

impl Replica {
    /// Raises the log start offset to `offset`, wakes the fetches below it, and returns the new log start offset.
    /// Respond to a client only after [`LogStarts::checkpoint`].
    ///
    /// Errors: this replica is not the leader, or `offset` is above the high watermark.
    pub fn delete_records(&self, cx: &mut Cx, offset: Offset) -> Result<Offset, ErrorCode> {
        self.as_leader(|state| {
            let start_before = state.log.log_start_offset();
            let start = state.log.delete_records(offset).map_err(|error| error.code())?;
            if start > start_before {
                state.wake_satisfied_fetches(cx);
            }
            Ok(start)
        })?
    }

    /// Syncs a log that starts above its durable end, which only the page cache rule allows. A power loss could otherwise leave
    /// it ending below its checkpointed start, and recovery would take that for damage.
    fn sync_to_log_start(self: &Arc<Self>, cx: &mut Cx) -> Result<(), StorageError> {
        let ticket = self.with(|ReplicaState { log, .. }| {
            if log.log_start_offset() > log.durable_end() { log.dirty(FlushScope::All) } else { None }
        });
        let Ok(Some(ticket)) = ticket else { return Ok(()) };
        ticket.run().map_err(StorageError::from).inspect_err(|error| {
            // Unlike a failed write, a sync that fails on a full disk may have lost data.
            if error.shortage() != Some(Shortage::Handles) {
                self.fail(cx, error);
            }
        })?;
        self.visit(|state| {
            let durable_end = state.log.mark_synced(&ticket);
            self.advance_own_end(cx, state, durable_end);
        });
        Ok(())
    }
}

impl ReplicaState {
    /// Whether the current log start offset would survive a restart.
    pub fn is_log_start_checkpointed(&self) -> bool {
        self.checkpointed_log_start >= self.log.log_start_offset()
    }
}
