//! The names that the manual shows, as a user's test spells them. A line that no longer compiles or holds is a broken promise.

use std::time::Duration;

use fencepost_testkit::{ApiKey, Coordinator, Fault, Partition, TestBroker};

const MINUTE: Duration = Duration::from_secs(60);

#[test]
fn the_builder_has_every_documented_option() {
    let data = tempfile::tempdir().unwrap();
    let builder = TestBroker::builder()
        .topic("orders", 2)
        .user("alice", "wonderland")
        .acl("alice:read,write:topic:orders")
        .seed("topics:\n  - name: seeded\n")
        .unwrap()
        .as_version("4.1")
        .transaction_version(2)
        .start_epoch(7)
        .data(data.path())
        .journal()
        .set("num.partitions", "3");
    let broker = builder.start().unwrap();
    assert!(broker.bootstrap().starts_with("127.0.0.1:"));
    assert!(data.path().join("meta.properties").exists());
}

#[test]
fn the_broker_has_every_documented_fault_and_method() {
    let broker = TestBroker::builder().topic("orders", 2).start().unwrap();
    let partition = || Some(Partition { topic: "orders".to_owned(), index: 0 });
    assert_eq!(broker.hang_partition("orders", 1).unwrap().first_offset, 0);
    let faults = [
        Fault::DropResponse { api: ApiKey::EndTxn, count: 1 },
        Fault::DelayMarkers { partition: None, delay: MINUTE },
        Fault::WithholdMarkers { partition: partition() },
        Fault::LoseMarkers { partition: partition(), count: 1 },
        Fault::PauseCoordinator(Coordinator::Transaction),
        Fault::CrashAfterPrepare { down: MINUTE },
        Fault::FailWrite { nth: 1, topic: Some("orders".to_owned()) },
    ];
    faults.iter().for_each(|fault| broker.inject(fault.clone()).unwrap());
    assert_eq!(broker.faults().len(), faults.len());
    broker.clear_fault("delay-markers").unwrap();
    assert_eq!(broker.faults().len(), faults.len() - 1);
    broker.clear_faults().unwrap();
    assert_eq!(broker.faults(), []);

    broker.advance(MINUTE).unwrap();
    broker.advertise(None, &broker.bootstrap()).unwrap();
    broker.crash().unwrap();
    broker.restart().unwrap();
    broker.wait_for_event("recovery.partition", MINUTE).unwrap();
    assert!(broker.events("recovery.partition").len() < broker.log().len());
    broker.stop().unwrap();
}
