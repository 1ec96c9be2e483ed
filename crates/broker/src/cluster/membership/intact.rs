//! Whether a starting broker is *intact*: it provably has every record that it has acknowledged.
//!
//! An intact broker stays among the eligible leaders (KIP-966). If that is a mistake, it can be elected with a short log, and the
//! other replicas then truncate committed records. So whatever is unknown counts against it.
//!
//! [`judge`] decides before the registration. [`Intact::has_all_of`] checks each log after its recovery, while the broker is still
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
    /// Whether it acknowledges only what it has synced. That cannot change while it runs, nor by topic.
    pub(super) syncs: bool,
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
    /// Whether any directory shows that a process has kept records.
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
    pub(super) has_lost_replica: bool,
}

/// The claim of an intact broker.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Intact {
    pub(super) previous_epoch: BrokerEpoch,
    pub(super) proof: Proof,
    /// What this process becomes if it resumes the registration; `None` if it must wait for the session's end.
    pub(super) successor: Option<Process>,
}

/// Why no write was lost.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Proof {
    CleanShutdown,
    SamePageCache,
    Synced,
}

/// Why a broker is not intact.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub(super) enum Doubt {
    #[error("it did not shut down cleanly, and fencepost.cluster.fast.restart is off")]
    Disabled,
    #[error(
        "a log directory is offline or has no valid fencepost.incarnation, as after a disk error, a repair or an interrupted start"
    )]
    NoRecord,
    #[error("it shut down, but a log directory has no valid .kafka_cleanshutdown")]
    NoCleanFile,
    #[error("another process has registered since its log directories were last used")]
    Outdated,
    #[error("a log directory has failed, or was added or removed")]
    OtherDirectories,
    #[error("a log directory was copied or restored, or its meta.properties was touched")]
    Copied,
    #[error(
        "it ran with fencepost.durability=page-cache, and the machine or the mount is not known to be the same"
    )]
    PageCacheLost,
}

/// What the disk and the metadata say about one replica before its recovery.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Expected {
    /// Whether it is an eligible leader replica.
    pub(crate) is_eligible: bool,
    /// Whether the controller was last told that its files are lost.
    pub(crate) is_reported_lost: bool,
    /// Whether the journal had batches for it that could not be put back.
    pub(crate) lacks_journaled: bool,
    pub(crate) recovery_point: Offset,
    pub(crate) high_watermark: Offset,
    /// From `fencepost.log-ends`.
    pub(crate) noted_end: Offset,
}

/// What recovery has found in its log.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Found {
    pub(crate) end: Offset,
    pub(crate) has_torn_tail: bool,
    pub(crate) has_gaps: bool,
}

pub(super) fn judge(evidence: &Evidence, registered: Registered) -> Result<Intact, Doubt> {
    let Evidence { is_enabled, clean_epoch, expects_records, ref directories } = *evidence;
    let readable = || directories.iter().flatten();
    let newest = readable().map(|(record, _)| record.process).max_by_key(|process| process.epoch);
    // Kafka and older releases neither write records nor remove them.
    if let Some(epoch) = clean_epoch.filter(|epoch| newest.map_or(!expects_records, |it| it.epoch < *epoch)) {
        let intact = Intact { previous_epoch: epoch, proof: Proof::CleanShutdown, successor: None };
        // The file does not say which of the processes that shared its epoch has written it.
        return if (epoch, 0) < (registered.process.epoch, registered.process.restarts) {
            Err(Doubt::Outdated)
        } else {
            Ok(intact)
        };
    }
    if !is_enabled && clean_epoch.is_none() {
        return Err(Doubt::Disabled);
    }
    let process = newest.filter(|_| directories.iter().all(Option::is_some)).ok_or(Doubt::NoRecord)?;
    if readable().any(|(record, _)| record.process != registered.process) {
        return Err(Doubt::Outdated);
    }
    if !registered.has_same_directories {
        return Err(Doubt::OtherDirectories);
    }
    let all = |is_same: fn(&FileIdentity, &FileIdentity) -> bool| {
        readable().all(|(record, now)| is_same(&record.directory, now))
    };
    // A copy with this process's clean-shutdown file was made after its last write.
    let is_clean = clean_epoch == Some(process.epoch);
    let is_original =
        all(|then, now| then.inode == now.inode && then.changed == now.changed && !now.is_touched);
    let is_same_boot = all(|then, now| then.boot.is_some() && then.boot == now.boot);
    let proof = if is_clean {
        Proof::CleanShutdown
    } else if readable().any(|(record, _)| record.has_stopped) {
        return Err(Doubt::NoCleanFile);
    } else if !is_original {
        return Err(Doubt::Copied);
    } else if is_same_boot && all(|then, now| then.mount.is_some() && then.mount == now.mount) {
        Proof::SamePageCache
    } else if readable().all(|(record, _)| record.syncs) {
        Proof::Synced
    } else {
        return Err(Doubt::PageCacheLost);
    };
    // Only the lock on the same files, under the same kernel, shows that no other process has the id.
    let is_alone = is_original && is_same_boot;
    // A resumed registration would keep the flag, and a late request could bring the old listeners back.
    let is_usable = !registered.is_in_controlled_shutdown && registered.has_same_listeners;
    // A resumed registration vouches for every replica. One that is being copied again would cost the others their eligibility.
    let is_whole = is_clean || !registered.has_lost_replica;
    let restarts =
        process.restarts.checked_add(1).filter(|_| is_enabled && is_alone && is_usable && is_whole);
    let successor = restarts.map(|restarts| Process { restarts, ..process });
    Ok(Intact { previous_epoch: process.epoch, proof, successor })
}

impl Intact {
    /// Whether a recovered log has all that the broker has acknowledged of it.
    pub(crate) fn has_all_of(&self, expected: Expected, found: Found) -> bool {
        let is_whole = match self.proof {
            Proof::CleanShutdown => !found.has_torn_tail,
            // It may have been copying the leader from the start.
            Proof::SamePageCache | Proof::Synced if expected.is_reported_lost => false,
            Proof::SamePageCache => found.end >= expected.noted_end,
            Proof::Synced if expected.lacks_journaled => false,
            // Outside the ISR, a high watermark can pass what this replica has synced.
            Proof::Synced => !expected.is_eligible || found.end >= expected.high_watermark,
        };
        is_whole && !found.has_gaps && found.end >= expected.recovery_point
    }
}

impl Proof {
    pub(super) fn sentence(self) -> &'static str {
        match self {
            Self::CleanShutdown => "it shut down cleanly",
            Self::SamePageCache => "only its process ended, and the page cache is the same",
            Self::Synced => "it ran with fencepost.durability=fsync",
        }
    }
}
