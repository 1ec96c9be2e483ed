//! Brings a damaged log back into service by cutting it after its last trustworthy batch (decision 72).
//!
//! ```text
//! survey.rs: where is the damage? ─► losses.rs: what would go? ─► cut.rs: keep the files, shorten the log, open it
//!            reads only                         reads only
//! ```

mod cut;
mod losses;
mod sources;
mod survey;

use std::sync::Arc;

use fencepost_records::Batch;
use fencepost_types::{LeaderEpoch, Offset, TopicPartition, Uuid};

use super::{Log, METADATA_FILE, Recovery};
use crate::config::LogConfig;
use crate::disk::{Disk, read_whole};
use crate::error::StorageError;
use crate::text_file::{TEXT_FILE_BYTES_MAX, parse_partition_metadata};
pub use losses::{CutTxn, Losses};
use sources::Sources;
pub use sources::for_each_intact_batch;
use survey::Survey;

/// What the metadata says about a log.
#[derive(Clone, Debug)]
pub struct ExpectedLog {
    /// Topic and partition.
    pub partition: TopicPartition,
    /// The topic's id.
    pub topic_id: Uuid,
    /// The partition's leader epoch; `None` if the metadata may be older than the log.
    pub leader_epoch: Option<LeaderEpoch>,
    /// The topic's settings.
    pub config: LogConfig,
}

/// The damage of a log, and the plan to remove it.
#[derive(Debug)]
pub struct Salvage {
    /// The log.
    pub expected: ExpectedLog,
    /// The first thing that is wrong, with its file.
    pub problem: String,
    /// What the log loses.
    pub losses: Losses,
    recovery: Recovery,
    sources: Sources,
    survey: Survey,
}

impl Salvage {
    /// Reads the whole log without changing it, and passes every intact batch that would go to `visit_cut`. Returns `None` if the
    /// log has no damage. A torn tail is none, because recovery truncates it.
    ///
    /// Errors: a read fails, or the log is in a format that cannot be checked.
    pub(crate) fn plan(
        disk: &Arc<dyn Disk>,
        expected: ExpectedLog,
        mut recovery: Recovery,
        visit_cut: &mut dyn FnMut(&Batch),
    ) -> Result<Option<Self>, StorageError> {
        let ExpectedLog { partition, topic_id, config, .. } = expected.clone();
        let mut log = Log::absent(Arc::clone(disk), partition, topic_id, config, Offset(0));
        log.cleaner_checkpoint = recovery.cleaner_checkpoint;
        let sources = Sources::find(&**disk, &log.directory)?;
        let mut survey = Survey::of(&log, &sources, recovery, expected.leader_epoch)?;
        let had_data = recovery.recovery_point.max(recovery.high_watermark) > Offset(0);
        let start = recovery.log_start_offset;
        if !survey.is_cut && survey.end_offset < start && (had_data || recovery.clean) {
            // The batches are intact, so the checkpoint is wrong.
            recovery.log_start_offset = Offset(0);
            survey = Survey::of(&log, &sources, recovery, expected.leader_epoch)?;
            survey
                .note(&log.directory, format!("the log starts at {start} by its checkpoint, beyond its end"));
        }
        match log.stored_topic_id()? {
            Some(found) if found == topic_id => {}
            // Startup sets the directory of an earlier topic aside, and a copy of the metadata may not know a later one.
            Some(found) if is_unrelated(found, topic_id) && log.config.is_replicated => return Ok(None),
            Some(_) | None if !had_data => return Ok(None),
            Some(found) if is_unrelated(found, topic_id) => {
                survey = Survey::nothing_kept(recovery.log_start_offset);
                survey.note(
                    &log.directory,
                    format!("the directory belongs to topic id {found}, not to {topic_id}"),
                );
            }
            Some(_) | None => survey.note(&log.path(METADATA_FILE), "the topic id is missing or damaged"),
        }
        let Some(problem) = survey.problem.take().or(sources.problem.clone()) else { return Ok(None) };
        let losses = Losses::of(&log, &sources, &survey, recovery, visit_cut)?;
        Ok(Some(Self { expected, problem, losses, recovery, sources, survey }))
    }
}

impl Log {
    fn stored_topic_id(&self) -> Result<Option<Uuid>, StorageError> {
        let content = read_whole(&*self.disk, &self.path(METADATA_FILE), TEXT_FILE_BYTES_MAX)?;
        Ok(content.and_then(|content| parse_partition_metadata(&String::from_utf8_lossy(&content))))
    }
}

/// Two random ids differ in nearly every byte. Damage that leaves an id readable changes only a few.
fn is_unrelated(one: Uuid, other: Uuid) -> bool {
    one.0.iter().zip(other.0).filter(|(one, other)| *one != other).count() > one.0.len() / 2
}
