//! The log directory's part in the life of its [`Journal`].

use std::sync::Arc;

use super::{Checkpoint, LogDir, METADATA_TOPIC};
use crate::error::StorageError;
use crate::journal::{Checkpointed, Journal, JournalReplay};
use crate::log::Log;
use crate::rewrite::renew_names;

impl LogDir {
    /// What the journal of an earlier process holds for the segments; `None` without one. Changes nothing.
    ///
    /// Errors: a read fails.
    pub fn plan_replay(&self) -> Result<Option<JournalReplay>, StorageError> {
        if self.journal().is_some() {
            return Ok(None);
        }
        let checkpointed = |partition: &_| Checkpointed {
            recovery_point: self.offset(Checkpoint::RecoveryPoint, partition),
            clean_end: self.offset(Checkpoint::Cleaner, partition),
        };
        JournalReplay::plan(&*self.disk, "", self.was_clean(), &checkpointed)
    }

    /// Carries out a plan, even that of a damaged journal, and leaves only Kafka's files in use. After a plan with damage or a
    /// doubt, [look](Self::look) at the directory again.
    ///
    /// Errors: the disk fails or is full. Nothing is lost then, and a new plan continues the work.
    pub fn replay(&self, plan: &mut JournalReplay) -> Result<(), StorageError> {
        plan.restore(&*self.disk)?;
        if !plan.holes.is_empty() {
            // Above the recovery point a hole would pass for a torn tail, and all that follows it would be cut.
            let mut points = self.checkpoints[&Checkpoint::RecoveryPoint].clone();
            for (partition, hole) in &plan.holes {
                let point = points.entry(partition.clone()).or_default();
                *point = hole.end.max(*point);
            }
            self.write_checkpoint(Checkpoint::RecoveryPoint, || points)?;
        }
        Ok(plan.finish(&*self.disk)?)
    }

    /// Plans and carries out the replay of an intact journal. [`Self::take_over`] does this too, without a report.
    ///
    /// Errors: those of [`Self::replay`]; [`StorageError::Corrupt`] for a damaged, missing or doubtful journal, before anything is changed.
    pub fn replay_journal(&self) -> Result<Option<JournalReplay>, StorageError> {
        renew_names(&*self.disk, "")?;
        let Some(mut plan) = self.plan_replay()? else { return Ok(None) };
        plan.check()?;
        self.replay(&mut plan)?;
        Ok(Some(plan))
    }

    /// Gives the logs that are opened from now on a journal of about `bytes`. Call this after [`Self::take_over`].
    ///
    /// Errors: the disk fails. A full one only delays the journal.
    pub fn start_journal(&self, bytes: u64) -> Result<(), StorageError> {
        Ok(self.journal.get_or_init(|| Arc::new(Journal::new(Arc::clone(&self.disk), bytes))).maintain()?)
    }

    /// The journal, once it is started.
    pub fn journal(&self) -> Option<&Arc<Journal>> {
        self.journal.get()
    }

    /// Lets a log of this directory use the journal. [`Self::open_log`] does this for its own.
    ///
    /// The metadata log is read before the replay, and a follower's truncations would each need a checkpoint, so these stay out.
    pub fn share_journal(&self, log: &mut Log) {
        let stays_out = log.config().is_replicated || &*log.partition().topic == METADATA_TOPIC;
        if let Some(journal) = self.journal().filter(|_| !stays_out) {
            log.use_journal(Arc::clone(journal));
        }
    }

    /// Removes the journal at a clean shutdown, after the last append.
    ///
    /// Errors: the disk fails. The next startup then replays it.
    pub fn close_journal(&self) -> Result<(), StorageError> {
        Ok(self.journal().map_or(Ok(()), |journal| journal.close())?)
    }
}
