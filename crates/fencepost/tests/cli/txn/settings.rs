//! Changes of settings that would abort open transactions.

use std::time::Duration;

use fencepost_testkit::TestBroker;
use serde_json::Value;

use super::stage::{PATIENCE, begin, start};
use crate::support::Broker;

const NEVER: &str = "fencepost.transaction.never.expire.prefixes";
const GONE: &str = "fencepost.transaction.abort.on.disconnect";

fn value(broker: &Broker, arguments: &str) -> Value {
    broker.json(&format!("config get {arguments}"))["configs"][0]["value"].take()
}

#[test]
fn ending_an_exemption_asks_first() {
    let broker = Broker(start());
    broker.ok(&format!("config set --cluster {NEVER}=flink-,idle-"));
    drop(begin(&broker, "flink-1", 0));
    broker.advance(Duration::from_secs(700)).unwrap();
    for change in [
        format!("set --cluster {NEVER}=billing-"),
        format!("set --broker 1 {NEVER}="),
        format!("set --cluster --subtract {NEVER}=flink-"),
        format!("set --cluster message.max.bytes=1MiB --unset {NEVER}"),
        format!("unset --cluster {NEVER}"),
    ] {
        broker.run(&format!("config {change}")).fails(2, "flink-1 (open for");
        let effect = broker.json(&format!("config {change} --dry-run"))["effect"].to_string();
        assert!(effect.contains("flink-1") && effect.contains("=flink-,idle-"), "{effect}");
    }
    broker.ok(&format!("config set --cluster --append {NEVER}=a,b --append {NEVER}=c"));
    broker.ok(&format!("config set --cluster --subtract {NEVER}=idle-,b {GONE}.prefixes=*"));
    assert_eq!(value(&broker, NEVER), "flink-,a,c");
    broker.ok(&format!("config set --broker 1 {NEVER}=fl*"));
    broker.ok(&format!("config unset --cluster {NEVER}"));
    broker.run(&format!("config unset --broker 1 {NEVER}")).fails(2, "flink-1");
    assert_eq!(broker.json("txn describe flink-1")["state"], "Ongoing");
    broker.ok(&format!("config unset --broker 1 {NEVER} --yes"));
    broker.wait_for_event("txn.completed", PATIENCE).unwrap();
}

#[test]
fn the_prefixes_in_a_brokers_file_count() {
    let broker = Broker(TestBroker::builder().topic("orders", 1).set(NEVER, "flink-").start().unwrap());
    drop(begin(&broker, "flink-1", 0));
    broker.run(&format!("config set --cluster {NEVER}=billing-")).fails(2, "flink-1");
    broker.ok(&format!("config set --cluster --append {NEVER}=billing-"));
    assert_eq!(value(&broker, NEVER), "flink-,billing-");
    broker.ok(&format!("config unset --cluster {NEVER}"));
}

#[test]
fn aborting_on_disconnect_asks_only_if_a_producer_is_gone() {
    let broker = Broker(start());
    let _live = begin(&broker, "live", 0);
    broker.ok("produce orders/1 tea --transactional-id gone --end open");
    broker.ok(&format!("config set --cluster {GONE}.prefixes=live {GONE}.grace.ms=1h"));
    broker.run(&format!("config set --cluster {GONE}.prefixes=*")).fails(2, "are gone: gone (");
    broker.ok(&format!("config set --cluster {GONE}.prefixes=* --yes"));
    broker.ok(&format!("config set --cluster {GONE}.grace.ms=2h"));
    broker.run(&format!("config unset --cluster {GONE}.grace.ms")).fails(2, "are gone: gone (");
}

#[test]
fn a_user_who_cannot_check_is_warned() {
    let builder = TestBroker::builder()
        .set("authorizer.class.name", "org.apache.kafka.metadata.authorizer.StandardAuthorizer")
        .set("allow.everyone.if.no.acl.found", "true");
    let broker = Broker(builder.set(NEVER, "flink-").start().unwrap());
    let warns = |change: &str| {
        let ran = broker.run(&format!("config set --cluster {change}"));
        assert!(ran.code == 0 && ran.stderr.contains("may abort open transactions"), "{ran:?}");
    };
    broker.ok("acl create --deny-principal User:ANONYMOUS --operation all --transactional-id flink-1 --yes");
    warns(&format!("{GONE}.prefixes=app-"));
    // The hidden id would lose its exemption.
    broker.run(&format!("config set --cluster {NEVER}=billing-")).fails(2, "not named");
    assert_eq!(value(&broker, NEVER), "flink-");
    broker.ok(&format!("config set --cluster {NEVER}=etl- --yes"));
    broker.ok("acl create --allow-principal User:ANONYMOUS --operation AlterConfigs --cluster --yes");
    warns(&format!("{GONE}.prefixes=web-"));
    broker.run(&format!("config set --cluster {NEVER}=billing-")).fails(2, "not named");
}

#[test]
fn only_a_list_has_items() {
    let broker = Broker(start());
    broker.ok("config set --topic orders --append cleanup.policy=compact");
    assert_eq!(value(&broker, "--topic orders cleanup.policy"), "delete,compact");
    broker.run("config set --topic orders --append retention.ms=1").fails(4, "not LIST");
    broker
        .run("config set --topic orders cleanup.policy=delete --append cleanup.policy=compact")
        .fails(2, "only one way");
}
