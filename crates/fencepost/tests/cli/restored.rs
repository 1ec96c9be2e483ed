//! `fencepost log-dir mark-restored`.

use fencepost_testkit::TestBroker;

use crate::support::{Broker, run};

/// Whether the broker has stopped or crashed, its claim to be complete goes and its records stay.
#[test]
fn a_restored_directory_loses_only_its_proofs() {
    let directory = tempfile::tempdir().unwrap();
    let broker = Broker(TestBroker::builder().data(directory.path()).journal().start().unwrap());
    let mark = |options: &str| run(&format!("log-dir mark-restored --data {:?} {options}", directory.path()));
    let proofs = [".kafka_cleanshutdown", "fencepost.incarnation"].map(|name| directory.path().join(name));
    for crashes in [false, true] {
        broker.ok("produce orders kept");
        mark("").fails(1, "held by another process");
        if crashes { broker.crash() } else { broker.stop() }.unwrap();
        // Only a broker in a cluster writes this one.
        std::fs::write(&proofs[1], "version=0\n").unwrap();
        mark("--dry-run").ok();
        assert_eq!(proofs.each_ref().map(|it| it.exists()), [!crashes, true]);
        mark("").ok();
        assert_eq!(proofs.each_ref().map(|it| it.exists()), [false, false]);
        broker.restart().unwrap();
    }
    assert_eq!(broker.ok("consume orders -e"), "kept\nkept\n");
}

/// Success on a wrong path would leave the real directory unmarked.
#[test]
fn a_mistyped_directory_is_refused() {
    let directory = tempfile::tempdir().unwrap();
    let typo = directory.path().join("typo");
    run(&format!("log-dir mark-restored --data {typo:?}")).fails(1, "meta.properties");
    assert!(!typo.exists());
}
