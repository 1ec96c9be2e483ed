//! Reads and writes `fencepost.incarnation` in every log directory. `intact.rs` draws the conclusions.

use std::collections::BTreeMap;

use fencepost_engine::{Cx, Replicas};
use fencepost_metadata::image::BrokerEpoch;
use fencepost_storage::{FileIdentity, LogDir, StorageError};
use fencepost_types::{Offset, PartitionIndex, Uuid};

use super::intact::{Evidence, Process, Record};

/// Where the previous process has left each log, by topic id and partition.
pub(crate) type NotedEnds = BTreeMap<(Uuid, PartitionIndex), Offset>;

/// What the previous process has left.
pub(super) fn read(replicas: &Replicas, is_enabled: bool) -> (Evidence, NotedEnds) {
    let mut evidence = Evidence {
        is_enabled,
        clean_epoch: replicas.previous_broker_epoch().map(BrokerEpoch),
        expects_records: false,
        directories: vec![None; replicas.offline_directory_count()],
    };
    let mut ends = NotedEnds::new();
    for directory in replicas.data_directories() {
        let read = directory.log_dir.read_incarnation();
        evidence.expects_records |= !matches!(read, Ok(None));
        let files = read.ok().flatten().unwrap_or_default();
        evidence.directories.push(parse(&files.text).zip(directory.log_dir.identity()));
        for (key, end) in files.log_ends {
            // A log that has moved is noted in both directories.
            let highest = ends.entry(key).or_insert(end);
            *highest = end.max(*highest);
        }
    }
    (evidence, ends)
}

/// Begins to note where the logs end, before the first is opened.
pub(super) fn begin(cx: &mut Cx, replicas: &Replicas) -> Result<(), StorageError> {
    in_each_log_dir(cx, replicas, |log_dir| Ok(log_dir.start_log_ends()?))
}

/// Stores the record of this process durably.
pub(super) fn write(
    cx: &mut Cx,
    replicas: &Replicas,
    process: Process,
    syncs: bool,
    has_stopped: bool,
) -> Result<(), StorageError> {
    in_each_log_dir(cx, replicas, |log_dir| match log_dir.identity() {
        Some(directory) => {
            Ok(log_dir.write_incarnation(&format(&Record { process, syncs, has_stopped, directory }))?)
        }
        None => Ok(log_dir.forget_incarnation()?),
    })
}

/// A broker must start on a full disk. It then keeps no records at all, so that a clean shutdown still counts.
fn in_each_log_dir(
    cx: &mut Cx,
    replicas: &Replicas,
    act: impl Fn(&LogDir) -> Result<(), StorageError>,
) -> Result<(), StorageError> {
    match replicas.in_each_directory(cx, &mut |_, it| it.position.map_or(Ok(()), |_| act(&it.log_dir))) {
        Err(error) if error.shortage().is_some() => {
            tracing::warn!(%error, "fencepost.incarnation is not written, so a restart waits for the end of the session");
            forget(replicas);
            Ok(())
        }
        result => result,
    }
}

/// Removes the records as far as the disks allow. One missing record is enough.
fn forget(replicas: &Replicas) {
    for directory in replicas.data_directories().filter(|directory| directory.is_online()) {
        if let Err(error) = directory.log_dir.forget_incarnation() {
            tracing::warn!(directory = directory.path, %error, "fencepost.incarnation cannot be removed");
        }
    }
}

fn format(Record { process, syncs, has_stopped, directory }: &Record) -> String {
    let (Process { epoch, restarts, .. }, id) = (process, process.incarnation_id.to_text());
    let FileIdentity { inode, changed, boot, mount, .. } = directory;
    let [boot, mount] = [boot, mount].map(|value| value.as_deref().unwrap_or_default());
    format!(
        "# Delete this file after restoring or editing anything in this directory.\n\
         version=0\nbroker.epoch={epoch}\nincarnation.id={id}\nrestarts={restarts}\nfsync={syncs}\n\
         stopped={has_stopped}\ninode={inode}\nchanged={changed}\nboot={boot}\nmount={mount}\n"
    )
}

/// The file needs no checksum: each value but the spelled-out booleans must equal one from elsewhere.
fn parse(text: &str) -> Option<Record> {
    let value = |key: &str| text.lines().find_map(|line| line.strip_prefix(key)?.strip_prefix('='));
    let known = |key| value(key).filter(|value| !value.is_empty()).map(str::to_owned);
    value("version").filter(|version| *version == "0")?;
    let process = Process {
        epoch: BrokerEpoch(value("broker.epoch")?.parse().ok()?),
        incarnation_id: Uuid::parse(value("incarnation.id")?)?,
        restarts: value("restarts")?.parse().ok()?,
    };
    let mut directory = FileIdentity::default();
    (directory.inode, directory.changed) = (known("inode")?, known("changed")?);
    (directory.boot, directory.mount) = (known("boot"), known("mount"));
    Some(Record {
        process,
        syncs: value("fsync")?.parse().ok()?,
        has_stopped: value("stopped")?.parse().ok()?,
        directory,
    })
}
