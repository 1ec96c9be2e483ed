//! What a restore makes of transactions, logs and its directory.

use std::fs;
use std::time::Duration;

use fencepost_storage::RESTORE_DIRECTORY;
use fencepost_testkit::Fault;
use serde_json::json;

use super::Site;
use crate::support::{Broker, run};

fn states(broker: &Broker) -> String {
    broker.ok("consume orders --exit --isolation read_uncommitted -f '%x %s,'")
}

fn warns(restored: &serde_json::Value, text: &str) -> bool {
    restored["warnings"].to_string().contains(text)
}

#[test]
fn decided_transactions_are_finished_and_open_ones_aborted() {
    for version in [1, 2] {
        let site = Site::with(&[("fencepost.commit.visibility.timeout.ms", "0")]);
        site.source.inject(Fault::parse("withhold-markers", [].into()).unwrap()).unwrap();
        for end in ["commit", "abort", "open"] {
            site.source.ok(&format!(
                "produce orders {end} --transactional-id {end} --end {end} --transaction-version {version}"
            ));
        }
        assert_eq!(states(&site.source), "undecided commit,undecided abort,undecided open,");
        site.ok("take store");
        let (broker, restored) = site.restore("store");
        assert_eq!(
            json!([restored["finished_transactions"], restored["aborted_transactions"]]),
            json!([2, 1])
        );
        assert_eq!(states(&broker), "committed commit,aborted abort,aborted open,");
    }
}

#[test]
fn a_hanging_transaction_and_one_that_never_expires_stay_open() {
    let site = Site::with(&[("fencepost.transaction.never.expire.prefixes", "flink-")]);
    site.source.ok("produce orders promised --transactional-id flink-1 --end open");
    site.source.create_topic("stuck", 1).unwrap();
    site.source.hang_partition("stuck", 0).unwrap();
    site.ok("take store");
    let (broker, restored) = site.restore("store");
    assert!(
        restored["exempt_ids"] == json!(["flink-1"]) && warns(&restored, "hanging in stuck-0"),
        "{restored}"
    );
    broker.advance(Duration::from_secs(3_600)).unwrap();
    assert_eq!(states(&broker), "undecided promised,");
    assert_eq!(broker.ok("consume stuck --exit --isolation read_uncommitted -f %x"), "undecided");
}

#[test]
fn log_starts_are_kept_even_inside_a_batch_and_at_the_end() {
    let site = Site::with(&[]);
    site.source.run_with_file("produce orders --from-file file", "a\nb\nc\n").ok();
    site.ok("take store");
    for (start, expected) in [(1, "1b2c3d"), (3, "3d")] {
        site.source.ok(&format!("topic delete-records orders/0 --before {start} --yes"));
        // One chain has begun before the deletion, and one after it.
        for store in ["store".to_owned(), format!("store-{start}")] {
            site.ok(&format!("take {store}"));
            let (broker, _) = site.restore(&store);
            broker.ok("produce orders d");
            broker.crash().unwrap();
            broker.restart().unwrap();
            assert_eq!(broker.ok("consume orders --exit -f %o%s"), expected);
        }
    }
}

#[test]
fn retention_is_inherited_and_turned_off_where_it_would_delete() {
    let site = Site::with(&[("log.retention.hours", "1"), ("log.initial.task.delay.ms", "3600000")]);
    site.source.ok("topic create fresh");
    site.source.ok("produce fresh new");
    site.take("old --timestamp 2h", "");
    for (option, expected) in [("", "old\n"), ("--keep-records", "old\n"), ("--keep-retention", "")] {
        let (broker, restored) = site.restore(&format!("store {option}"));
        assert_eq!(restored["expiring_topics"], json!(["orders"]));
        broker.advance(Duration::from_secs(600)).unwrap();
        assert_eq!(broker.ok("consume orders --exit"), expected);
    }
}

#[test]
fn records_beyond_the_size_or_near_the_time_of_retention_are_kept() {
    let site = Site::with(&[("log.initial.task.delay.ms", "3600000")]);
    site.source.ok("topic create large -c retention.bytes=1");
    site.source.ok("produce large kept");
    site.source.ok("topic create aging -c retention.ms=1h");
    site.source.ok("produce aging kept --timestamp 3590s");
    site.ok("take store");
    let (broker, restored) = site.restore("store");
    assert_eq!(restored["expiring_topics"], json!(["aging", "large"]));
    broker.advance(Duration::from_secs(600)).unwrap();
    assert_eq!(["large", "aging"].map(|topic| broker.ok(&format!("consume {topic} --exit"))), ["kept\n"; 2]);
}

#[test]
fn a_restore_replaces_only_an_unfinished_one() {
    let site = Site::with(&[]);
    site.take("a", "");
    site.ok("restore store --data data");
    site.backup("restore store --data data").fails(1, "not empty");

    // As a kill just before the last step leaves it.
    let moved =
        Vec::from_iter(site.files("data").iter().map(|path| path.file_name().unwrap().display().to_string()));
    fs::write(site.path("data/fencepost.restore.moved"), moved.join("\n")).unwrap();
    fs::create_dir(site.path("data").join(RESTORE_DIRECTORY)).unwrap();
    for command in ["serve --listen 127.0.0.1:0", "format --ignore-formatted"] {
        let refused = run(&format!("{command} --data {:?}", site.path("data")));
        assert!(
            refused.code == 1 && refused.stderr.contains("restore into it has not finished"),
            "{refused:?}"
        );
    }
    fs::create_dir(site.path("data/photos-2024")).unwrap();
    site.backup("restore store --data data").fails(1, "photos-2024");
    fs::remove_dir(site.path("data/photos-2024")).unwrap();
    site.ok("restore store --data data");
    assert!(!site.path("data").join(RESTORE_DIRECTORY).exists());
}
