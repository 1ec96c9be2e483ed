//! The files by which a broker in a cluster shows, after a crash, that it still has all that it acknowledged.
//!
//! [`LogDir::take_over`] removes them durably, because recovery and repair erase the signs of a loss.

use std::collections::BTreeMap;

use fencepost_types::{Offset, PartitionIndex, Uuid};

use super::{LogDir, META_PROPERTIES};
use crate::disk::{DiskResult, FileIdentity, read_text, remove_if_there, write_atomically};
use crate::file_name::{INCARNATION_FILE, LOG_ENDS_FILE};
use crate::log::Log;
use crate::log_ends::LogEnds;

/// What the previous process has left in a log directory.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct IncarnationFiles {
    /// What it has passed to [`LogDir::write_incarnation`]; empty if that file is gone.
    pub text: String,
    /// The end of each log, by topic id and partition. Meaningless once unsynced writes may have been lost.
    pub log_ends: BTreeMap<(Uuid, PartitionIndex), Offset>,
}

impl LogDir {
    /// Reads both files, before [`Self::take_over`]; `None` if neither exists.
    pub fn read_incarnation(&self) -> DiskResult<Option<IncarnationFiles>> {
        let (text, log_ends) = (read_text(&*self.disk, INCARNATION_FILE)?, LogEnds::read(&*self.disk)?);
        Ok((text.is_some() || log_ends.is_some()).then(|| IncarnationFiles {
            text: text.unwrap_or_default(),
            log_ends: log_ends.unwrap_or_default(),
        }))
    }

    /// Notes the ends of the logs that are opened from now on. Call this after [`Self::take_over`].
    pub fn start_log_ends(&self) -> DiskResult<()> {
        let ends = LogEnds::create(&*self.disk)?;
        self.log_ends.get_or_init(|| ends);
        Ok(())
    }

    /// Does the same for a log that has moved here.
    pub fn note_end_of(&self, log: &mut Log) {
        log.end_slot = self.log_ends.get().map(|ends| ends.slot(log.topic_id(), log.partition().partition));
        log.note_end();
    }

    /// What tells this directory from a copy. A copy has other inodes, unless it was written over the files in place, and
    /// that changes `meta.properties` or sets times back. `None` without [`Self::start_log_ends`], by this process or the previous one.
    pub fn identity(&self) -> Option<FileIdentity> {
        let changed = self.disk.identity(META_PROPERTIES)?.changed;
        Some(FileIdentity { changed, ..self.disk.identity(LOG_ENDS_FILE)? })
    }

    /// Stores `text` durably. A failed write or sync in this directory removes it.
    pub fn write_incarnation(&self, text: &str) -> DiskResult<()> {
        write_atomically(&*self.disk, INCARNATION_FILE, text.as_bytes())
    }

    /// Removes both files durably. The next start then has only the clean-shutdown file to go by.
    pub fn forget_incarnation(&self) -> DiskResult<()> {
        self.remove_incarnation()?;
        self.disk.sync_dir("")
    }

    pub(super) fn remove_incarnation(&self) -> DiskResult<()> {
        let entries = self.disk.list("")?;
        let mut files = entries.iter().filter(|it| [INCARNATION_FILE, LOG_ENDS_FILE].contains(&&*it.name));
        files.try_for_each(|file| remove_if_there(&*self.disk, &file.name))
    }
}
