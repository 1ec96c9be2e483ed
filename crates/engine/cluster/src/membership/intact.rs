//! What a starting broker may tell the controller about its previous process.
//!
//! It is *intact* if that process shut down cleanly, and the logs are as it left them. An intact broker stays among the eligible
//! leaders (KIP-966). A broker that has crashed is never intact, because a disk that has gone back to a snapshot looks just like
//! one that has lost its power.
//!
//! Intact or not, it may *resume* the registration if it can show that the process has ended. That spares it the wait for the old
//! session.
//!
//! `judge` decides before the registration. [`Found::has_all_up_to`] checks each log after its recovery, while the broker is still
//! fenced and can take its claim back.

#[cfg(test)]
mod tests;

use fencepost_metadata::image::BrokerEpoch;
use fencepost_storage::FileIdentity;
use fencepost_types::{Offset, Uuid};

/// One process, as the controller knows it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Process {
    pub(super) epoch: BrokerEpoch,
    pub(super) incarnation_id: Uuid,
    /// How many processes had this epoch before it.
    pub(super) restarts: i16,
}

/// What a process stores in each log directory before it asks to be unfenced.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Record {
    pub(super) process: Process,
    /// Set when it has closed its logs.
    pub(super) has_stopped: bool,
    pub(super) directory: FileIdentity,
}

/// What the log directories show at startup.
#[derive(Clone, Debug, Default)]
pub(super) struct Evidence {
    /// `fencepost.cluster.fast.restart`.
    pub(super) is_enabled: bool,
    /// The epoch in the clean-shutdown files, if all directories have the same.
    pub(super) clean_epoch: Option<BrokerEpoch>,
    /// Whether any directory has the file for a record, valid or not.
    pub(super) expects_records: bool,
    /// For each entry of `log.dirs`, its record and its present identity, if both can be read.
    pub(super) directories: Vec<Option<(Record, FileIdentity)>>,
}

/// The last registration of this node id in the metadata.
#[derive(Clone, Copy, Debug)]
pub(super) struct Registered {
    pub(super) process: Process,
    pub(super) has_same_directories: bool,
    pub(super) has_same_listeners: bool,
    pub(super) is_in_controlled_shutdown: bool,
    /// See [`super::restart::must_not_stay_eligible`].
    pub(super) must_not_stay_eligible: bool,
}

/// What the registration claims.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Verdict {
    /// The previous broker epoch, if the broker is intact.
    pub(super) intact: Result<BrokerEpoch, Doubt>,
    /// What this process becomes if it resumes the registration; `None` if it must wait for the session's end.
    pub(super) successor: Option<Process>,
}

/// Why a broker is not intact.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub(super) enum Doubt {
    #[error("it did not shut down cleanly")]
    Crashed,
    #[error("a log directory has no valid fencepost.incarnation")]
    NoRecord,
    #[error("another process has registered since its log directories were last used")]
    Outdated,
    #[error("a log directory was added or removed")]
    OtherDirectories,
    #[error("a log directory was restored to a state from before its clean shutdown")]
    Restored,
}

/// What recovery has found in a log.
#[derive(Clone, Copy, Debug, Default)]
pub struct Found {
    pub end: Offset,
    pub has_torn_tail: bool,
    pub has_gaps: bool,
}

pub(super) fn judge(evidence: &Evidence, registered: Registered) -> Verdict {
    let Evidence { is_enabled, clean_epoch, expects_records, ref directories } = *evidence;
    let readable = || directories.iter().flatten();
    let newest = readable().map(|(record, _)| record.process).max_by_key(|process| process.epoch);
    let waits = |intact| Verdict { intact, successor: None };
    // Kafka and older releases neither write records nor remove them.
    if let Some(epoch) = clean_epoch.filter(|epoch| newest.map_or(!expects_records, |it| it.epoch < *epoch)) {
        // The file does not say which of the processes that shared its epoch has written it.
        let is_outdated = (epoch, 0) < (registered.process.epoch, registered.process.restarts);
        return waits(if is_outdated { Err(Doubt::Outdated) } else { Ok(epoch) });
    }
    let Some(process) = newest.filter(|_| directories.iter().all(Option::is_some)) else {
        return waits(Err(if clean_epoch.is_some() { Doubt::NoRecord } else { Doubt::Crashed }));
    };
    if readable().any(|(record, _)| record.process != registered.process) {
        return waits(Err(Doubt::Outdated));
    }
    if !registered.has_same_directories {
        return waits(Err(Doubt::OtherDirectories));
    }
    let intact = if clean_epoch != Some(process.epoch) {
        Err(Doubt::Crashed)
    } else if readable().all(|(record, _)| record.has_stopped) {
        Ok(process.epoch)
    } else {
        // A restore that deletes no file leaves the clean-shutdown file beside the older ones.
        Err(Doubt::Restored)
    };
    // Only the lock on the same files, under the same kernel, shows that no other process has the id.
    let is_alone = readable().all(|(record, now)| now.boot.is_some() && record.directory == *now);
    // A resumed registration would keep the flag, and a late request could bring the old listeners back.
    let is_usable = !registered.is_in_controlled_shutdown && registered.has_same_listeners;
    // Only a new registration takes a broker out of the eligible leaders.
    let is_harmless = intact.is_ok() || !registered.must_not_stay_eligible;
    let restarts =
        process.restarts.checked_add(1).filter(|_| is_enabled && is_alone && is_usable && is_harmless);
    Verdict { intact, successor: restarts.map(|restarts| Process { restarts, ..process }) }
}

impl Found {
    /// Whether the log is as a clean shutdown has left it, which checkpointed its end as the `recovery_point`.
    pub fn has_all_up_to(self, recovery_point: Offset) -> bool {
        !self.has_torn_tail && !self.has_gaps && self.end >= recovery_point
    }
}
