//! Damage that leaves a plausible number where Kafka's formats have no checksum: checkpoint files and leader epochs.

mod common;

use std::collections::BTreeMap;
use std::sync::Arc;

use common::*;
use fencepost_records::BatchBuilder;
use fencepost_storage::{
    Checkpoint, Disk, Log, LogConfig, LogDir, MemoryDisk, MetaProperties, Recovery, StorageError,
    WritePriority, write_atomically,
};
use fencepost_types::{BrokerId, LeaderEpoch, Millis, Offset, Uuid};

const T: i64 = 1_700_000_000_000;
const LOG_STARTS: &str = "log-start-offset-checkpoint";
const LOG: &str = "t-0/00000000000000000000.log";
const EPOCHS: &str = "t-0/leader-epoch-checkpoint";
/// The leader epoch of each batch of the test log.
const BATCH_EPOCHS: [i32; 6] = [0, 0, 0, 2, 2, 2];

fn open_dir(disk: &MemoryDisk) -> LogDir {
    let meta = MetaProperties::new("a-cluster", BrokerId(1), Uuid::from_u128(5));
    LogDir::open(Arc::new(disk.clone()), meta).unwrap()
}

/// A log directory whose `checkpoint` has offset 12 for partition `t-0`.
fn checkpointed(checkpoint: Checkpoint) -> MemoryDisk {
    let disk = MemoryDisk::new();
    let offsets = BTreeMap::from([(partition("t-0"), Offset(12))]);
    open_dir(&disk).write_checkpoint(checkpoint, || offsets).unwrap();
    disk
}

/// No flipped bit in a checkpoint file or in its copy changes an offset, and a damaged checkpoint file is repaired.
///
/// Covers: damage/checkpoint-copy
#[test]
fn a_flipped_bit_in_a_checkpoint_changes_no_offset() {
    for checkpoint in Checkpoint::ALL {
        let whole = checkpointed(checkpoint);
        for file in names(&whole, "").iter().filter(|name| name.contains("-checkpoint")) {
            let content = read(&whole, file).unwrap();
            for bit in 0..content.len() * 8 {
                let disk = checkpointed(checkpoint);
                damage(&disk, file, |content| content[bit / 8] ^= 1 << (bit % 8));
                let log_dir = open_dir(&disk);
                assert_eq!(
                    log_dir.offset(checkpoint, &partition("t-0")),
                    Some(Offset(12)),
                    "{file}, bit {bit}"
                );
                if file.ends_with("-checkpoint") {
                    assert_eq!(log_dir.restored_files().collect::<Vec<_>>(), [file]);
                    assert_eq!(read(&disk, file).unwrap(), content);
                }
            }
        }
    }
}

/// Kafka replaces a checkpoint file by way of its temporary file, and what it writes is trusted.
#[test]
fn a_checkpoint_that_kafka_wrote_later_is_trusted() {
    let disk = checkpointed(Checkpoint::LogStart);
    write_atomically(&disk, LOG_STARTS, b"0\n1\nt 0 13\n").unwrap();
    let log_start = || open_dir(&disk).offset(Checkpoint::LogStart, &partition("t-0"));
    assert_eq!(log_start(), Some(Offset(13)));
    write(&disk, &format!("{LOG_STARTS}.tmp"), b"0\n1\nt 0 14\n");
    assert_eq!(log_start(), Some(Offset(13)), "an interrupted write is not a copy");
}

/// Losing the file of log start offsets does not bring deleted records back. Deleting the file of recovery points still forces a
/// full recovery, as in Kafka.
#[test]
fn only_missing_log_start_offsets_are_restored() {
    for (checkpoint, file, expected) in [
        (Checkpoint::LogStart, LOG_STARTS, Some(Offset(12))),
        (Checkpoint::RecoveryPoint, "recovery-point-offset-checkpoint", None),
    ] {
        let disk = checkpointed(checkpoint);
        disk.remove(file).unwrap();
        assert_eq!(open_dir(&disk).offset(checkpoint, &partition("t-0")), expected, "{file}");
    }
}

fn config() -> LogConfig {
    LogConfig { index_interval_bytes: 1, ..LogConfig::default() }
}

/// A closed log of one segment with [`BATCH_EPOCHS`].
fn written() -> MemoryDisk {
    let (disk, id) = (MemoryDisk::new(), Uuid::from_u128(77));
    let mut log = Log::open(Arc::new(disk.clone()), partition("t-0"), id, config(), clean(), at(T)).unwrap();
    for epoch in BATCH_EPOCHS {
        let mut builder = BatchBuilder::new(Offset(0), LeaderEpoch::NONE);
        builder.append(Millis(T), None, Some(b"v"), &[]);
        log.append_as_coordinator(
            at(T),
            &builder.build().unwrap(),
            LeaderEpoch(epoch),
            None,
            false,
            WritePriority::Routine,
        )
        .unwrap();
    }
    log.close().unwrap();
    disk
}

fn set_epoch(disk: &MemoryDisk, batch: usize, epoch: i32) {
    const EPOCH_AT: usize = 12;
    damage(disk, LOG, |content| {
        let at = content.len() / BATCH_EPOCHS.len() * batch + EPOCH_AT;
        content[at..at + 4].copy_from_slice(&epoch.to_be_bytes());
    });
}

fn reopen(disk: &MemoryDisk, clean: bool, recovery_point: i64) -> Result<Log, StorageError> {
    try_open(disk, "t-0", &config(), Recovery { clean, ..unclean(recovery_point) }, at(T))
}

/// No later batch contradicts an epoch that rises in the last batch, but the epoch file does. The second startup agrees.
///
/// Covers: damage/last-epoch
#[test]
fn an_epoch_that_rises_in_the_last_batch_is_damage() {
    for (clean, epoch) in [(true, 3), (false, 3), (true, 1 << 20), (false, 1 << 20)] {
        let disk = written();
        set_epoch(&disk, 5, epoch);
        for clean in [clean, false] {
            let error = reopen(&disk, clean, 6).map(|_| ()).unwrap_err().to_string();
            assert!(error.starts_with(LOG) && error.contains(&format!("epoch {epoch}")), "{error}");
        }
    }
}

/// Above the recovery point the epoch file may lag behind the log, so the partition's leader epoch is the only bound.
///
/// Covers: damage/future-epoch
#[test]
fn an_epoch_above_the_leaders_is_damage() {
    let disk = written();
    set_epoch(&disk, 5, 66);
    let error = reopen(&disk, false, 0).unwrap().check_leader_epoch(LeaderEpoch(4)).unwrap_err();
    assert!(error.to_string().contains("epoch 66"), "{error}");
    set_epoch(&disk, 5, 2);
    let mut log = reopen(&disk, false, 0).unwrap();
    log.check_leader_epoch(LeaderEpoch(4)).unwrap();
    assert_eq!(log.leader_epochs().last(), Some(&(LeaderEpoch(2), Offset(3))));
}

/// A batch that startup does not read is not served with an epoch that the log never had.
///
/// Covers: damage/older-epoch
#[test]
fn an_epoch_that_rises_in_an_older_batch_is_not_served() {
    let disk = written();
    set_epoch(&disk, 1, 64);
    let log = reopen(&disk, true, 6).unwrap();
    assert_eq!(log.read(Offset(0), usize::MAX, Offset(6), true).unwrap().next_offset, Offset(1));
    assert!(log.read(Offset(1), usize::MAX, Offset(6), true).is_err());
    assert!(log.read(Offset(2), usize::MAX, Offset(6), true).is_ok());
}

/// An epoch file that parses but contradicts the batches is rebuilt: it would tell consumers of a truncation that never happened.
///
/// Covers: damage/epoch-entry
#[test]
fn a_wrong_number_in_the_epoch_file_is_corrected() {
    for entries in ["0 0\n6 3", "0 0\n1 3", "0 0\n2 7", "0 0\n2 2", "0 0\n2 4", "1 0\n2 3"] {
        let disk = written();
        write(&disk, EPOCHS, format!("0\n2\n{entries}\n").as_bytes());
        let log = reopen(&disk, true, 6).unwrap();
        assert_eq!(read(&disk, EPOCHS).unwrap(), "0\n2\n0 0\n2 3\n");
        assert_eq!(log.recovery_report().rebuilt, [EPOCHS]);
    }
}

/// A leader cannot compare an epoch that it has never heard of, so such a follower would never go on.
#[test]
fn an_emptied_log_names_its_listed_epoch_after_a_crash_unless_that_is_impossible() {
    for (listed, named) in [(2, Some(LeaderEpoch(2))), (66, None)] {
        let disk = MemoryDisk::new();
        let open = |recovery| {
            let config = LogConfig { is_replicated: true, ..config() };
            Log::open(Arc::new(disk.clone()), partition("t-0"), Uuid::from_u128(77), config, recovery, at(T))
        };
        let mut log = open(clean()).unwrap();
        log.truncate_fully_and_start_at(Offset(16), at(T)).unwrap();
        drop(log);
        write(&disk, EPOCHS, format!("0\n1\n{listed} 16\n").as_bytes());
        let mut log = open(Recovery { clean: false, ..clean() }).unwrap();
        log.check_leader_epoch(LeaderEpoch(4)).unwrap();
        assert_eq!((log.last_fetched_epoch(), log.latest_leader_epoch()), (named, None));
        log.truncate_to(Offset(16), at(T)).unwrap();
        assert_eq!(log.last_fetched_epoch(), None);
    }
}
