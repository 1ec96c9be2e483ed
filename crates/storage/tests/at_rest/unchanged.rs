//! A start after a crash trusts the indexes of a log that has not changed since it was opened or closed.

use std::sync::Arc;

use fencepost_kit::TestDisk;
use fencepost_storage::{Disk, Log};

use crate::common::*;
use crate::indexes::{check, history};
use crate::writer::{T, Writer};

/// A closed log with its recovery point. It lacks the counts of aborts, which would also reveal a short index.
fn closed() -> (Writer<TestDisk>, i64) {
    let mut writer = history(10);
    let end = writer.log.close().unwrap();
    writer.disk.remove("t-0/fencepost.abort-counts").unwrap();
    writer.disk.sync_dir("t-0").unwrap();
    (writer, end.0)
}

#[test]
fn an_unchanged_log_needs_no_sync() {
    let (mut writer, end) = closed();
    writer.disk.kill();
    writer.disk.faults.fail_syncs(true);
    writer.reopen(unclean(end));
    assert_eq!((writer.log.recovery_point().0, writer.log.recovery_report().has_replayed), (end, false));
    check(&writer);
}

/// A power cut can take the log back to its recovery point, and keep any part of what was done to its indexes.
#[test]
fn a_log_that_only_looks_unchanged_is_rebuilt() {
    let changes: [fn(&mut Writer<TestDisk>); 2] = [
        |writer| write(&writer.disk, "t-0/left.tmp", b""),
        |writer| {
            writer.transactional(3, 0, &[("more", None)]);
            writer.end(3, 0, false, 0);
        },
    ];
    for (seed, change) in (0..400).zip(changes.into_iter().cycle()) {
        let (mut writer, end) = closed();
        change(&mut writer);
        writer.disk.kill();
        let (log, disk) = (&writer.log, Arc::new(writer.disk.clone()));
        let open = || {
            Log::open(
                disk.clone(),
                partition("t-0"),
                log.topic_id(),
                log.config().clone(),
                unclean(end),
                at(T),
            )
        };
        interrupt(&writer.disk, seed, open);
        writer.reopen(unclean(end));
        check(&writer);
    }
}
