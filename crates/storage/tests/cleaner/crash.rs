//! Crashes at every disk operation (C5). Recovery must find the log as it was either before or after the replacement.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use fencepost_kit::{CrashModel, TestDisk};
use fencepost_storage::{Cleaning, CleaningStep, CleaningTurn, Disk, Log, LogConfig, StorageError};
use fencepost_types::Offset;

use crate::common::*;
use crate::views::*;
use crate::writer::*;

/// Two groups of three segments each, with transactions that span them.
fn config() -> LogConfig {
    LogConfig { segment_bytes: 500, ..compacted() }
}

fn written(disk: TestDisk) -> Writer<TestDisk> {
    let mut writer = Writer::new(disk, config());
    for number in 0..12 {
        let (key, value) = (format!("k{}", number % 4), format!("{number:030}"));
        writer.transactional(1, number, &[(&key, Some(&value)), ("both", Some(&value))]);
        writer.plain(&[(&key, (number % 3 != 0).then_some("plain"))]);
        writer.end(1, number, number % 3 != 1, 2);
    }
    writer
}

/// Drives a cleaning until it is over, or a call to the disk fails.
fn drive(writer: &mut Writer<TestDisk>, cleaning: &mut Cleaning) -> Result<(), StorageError> {
    loop {
        match cleaning.step(200)? {
            CleaningStep::More => {}
            CleaningStep::WantsLog => match cleaning.with_log(&mut writer.log)? {
                CleaningTurn::GoOn => {}
                CleaningTurn::Done => return Ok(()),
                CleaningTurn::Stale => panic!("nothing else happens to the log"),
            },
        }
    }
}

/// How a machine may stop.
#[derive(Clone, Copy, Debug)]
enum Stop {
    Kill,
    Crash,
    CrashOutOfOrder,
}

fn stop(disk: &TestDisk, how: Stop, seed: u64) {
    disk.seed(seed);
    match how {
        Stop::Kill => disk.kill(),
        Stop::Crash => disk.crash_with(CrashModel::ORDERED_NAMES),
        Stop::CrashOutOfOrder => disk.crash_with(CrashModel::UNORDERED_NAMES),
    }
}

/// Cleans a synced log, crashes at disk change number `calls` and restarts. Returns whether the pass finished before
/// the crash.
fn crash_at(calls: u64, how: Stop, seed: u64, is_recovery_interrupted: bool) -> bool {
    let mut writer = written(TestDisk::new());
    writer.sync();
    let (values, all) = (newest_values(&writer.log, 300), bounds(&writer.log));
    let recovery_point = writer.log.recovery_point();
    let mut cleaning = writer.log.start_cleaning(at(T), &cleaner()).unwrap().unwrap();
    writer.disk.faults.fail_after(calls);
    let is_over = drive(&mut writer, &mut cleaning).is_ok();
    if !is_over {
        // Reads still succeed unless the log is offline.
        if let Ok(slice) = writer.log.read(Offset(0), 1, Offset(1 << 30), true) {
            assert!(!slice.records.is_empty());
            assert_eq!(newest_values(&writer.log, 300), values);
        }
    }
    stop(&writer.disk, how, seed);
    if is_recovery_interrupted {
        let (disk, recovery) = (Arc::new(writer.disk.clone()), unclean(recovery_point.0));
        let recover = || Log::open(disk.clone(), partition("t-0"), ID, config(), recovery, at(T));
        interrupt(&writer.disk, seed << 16 | calls, recover);
    }
    writer.log.set_cleaner_checkpoint(None);
    writer.reopen(unclean(recovery_point.0));
    let what = format!("{how:?} at call {calls}, seed {seed}");
    assert_eq!(newest_values(&writer.log, 300), values, "{what}");
    assert_eq!(bounds(&writer.log), all, "{what}");
    // Leftover files are gone, and the next pass succeeds.
    assert!(!writer.files().iter().any(|name| name.ends_with(".cleaned") || name.ends_with(".swap")));
    assert!(writer.clean(), "{what}");
    assert_eq!(newest_values(&writer.log, 300), values, "{what}");
    check_files(&writer.disk, &writer.log);
    is_over
}

/// A crash at any disk operation leaves each replacement either complete or undone.
#[test]
fn a_crash_at_every_call() {
    crash_at_every_call(|how| if matches!(how, Stop::Kill) { 1 } else { 4 }, false);
}

/// Recovery completes or undoes a replacement in several steps, and may be interrupted too.
#[test]
fn a_crash_during_the_recovery_from_a_crash() {
    crash_at_every_call(|_| fencepost_kit::scaled(2), true);
}

/// Kafka splits a segment whose offsets overflow, and a crash leaves several `.swap` logs.
#[test]
fn a_crash_while_recovery_completes_a_split() {
    for seed in 0..fencepost_kit::scaled(100) {
        let mut writer = written(TestDisk::new());
        writer.sync();
        let (values, all) = (newest_values(&writer.log, 300), bounds(&writer.log));
        let (disk, recovery) = (Arc::new(writer.disk.clone()), unclean(writer.log.recovery_point().0));
        for name in writer.files().iter().filter(|name| name.ends_with(".log")).take(5) {
            disk.rename(&format!("t-0/{name}"), &format!("t-0/{name}.swap")).unwrap();
        }
        disk.sync_dir("t-0").unwrap();
        interrupt(&disk, seed, || Log::open(disk.clone(), partition("t-0"), ID, config(), recovery, at(T)));
        writer.reopen(recovery);
        assert_eq!((newest_values(&writer.log, 300), bounds(&writer.log)), (values, all), "seed {seed}");
    }
}

fn crash_at_every_call(seeds: fn(Stop) -> u64, is_recovery_interrupted: bool) {
    for how in [Stop::Kill, Stop::Crash, Stop::CrashOutOfOrder] {
        let mut calls = 0;
        loop {
            let over: Vec<bool> =
                (0..seeds(how)).map(|seed| crash_at(calls, how, seed, is_recovery_interrupted)).collect();
            if over.into_iter().all(|over| over) {
                break;
            }
            calls += 1;
        }
        assert!(calls > 30, "{how:?}: only {calls} calls");
    }
}

/// Even if nothing was synced before, as with page-cache durability, a record is removed only after its successor is
/// durable. After a crash, the values match what was written up to the surviving log end.
#[test]
fn nothing_is_deleted_before_its_successor_is_durable() {
    let mut calls = 0;
    loop {
        let mut is_over = true;
        for seed in 0..fencepost_kit::scaled(8) {
            let mut writer = Writer::new(TestDisk::new(), LogConfig { segment_bytes: 300, ..compacted() });
            writer.plain(&[("first", Some("synced"))]);
            writer.sync();
            let mut written: Vec<(Offset, Bytes, Bytes)> = vec![(Offset(0), "first".into(), "synced".into())];
            for number in 0..14 {
                let (key, value) = (format!("k{}", number % 3), format!("{number:050}"));
                let offset = writer.plain(&[(&key, Some(&value))]);
                written.push((offset, key.into(), value.into()));
            }
            let mut cleaning = writer.log.start_cleaning(at(T), &cleaner()).unwrap().unwrap();
            writer.disk.faults.fail_after(calls);
            is_over &= drive(&mut writer, &mut cleaning).is_ok();
            stop(&writer.disk, Stop::Crash, seed);
            // The checkpoint of a log that has never finished a cleaning.
            writer.log.set_cleaner_checkpoint(Some(Offset(0)));
            writer.reopen(unclean(0));
            let end = writer.log.log_end_offset();
            let before = written.iter().filter(|(offset, _, _)| *offset < end);
            let wanted: BTreeMap<Bytes, Bytes> =
                before.map(|(_, key, value)| (key.clone(), value.clone())).collect();
            assert_eq!(newest_values(&writer.log, 99), wanted, "call {calls}, seed {seed}, end {end}");
        }
        if is_over {
            break;
        }
        calls += 1;
    }
    assert!(calls > 20, "{calls}");
}

/// A full disk ends the cleaning without harm. The next cleaning succeeds once there is space.
#[test]
fn a_full_disk_ends_a_cleaning() {
    for free_bytes in [0, 61, 100, 400, 1_000] {
        let mut writer = written(TestDisk::new());
        let values = newest_values(&writer.log, 300);
        let mut cleaning = writer.log.start_cleaning(at(T), &cleaner()).unwrap().unwrap();
        writer.disk.faults.set_free_bytes(Some(free_bytes));
        let failed = drive(&mut writer, &mut cleaning).is_err();
        if failed {
            assert!(cleaning.is_harmless());
            cleaning.abandon();
        }
        writer.disk.faults.set_free_bytes(None);
        assert_eq!(newest_values(&writer.log, 300), values);
        writer.plain(&[("more", Some("v"))]);
        writer.roll();
        assert!(writer.clean() && failed);
        assert_eq!(newest_values(&writer.log, 300).len(), values.len() + 2);
        writer.disk.list("t-0").unwrap();
    }
}
