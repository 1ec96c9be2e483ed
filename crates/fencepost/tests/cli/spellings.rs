//! The command lines and the files of Kafka's administrative tools and of rpk.

use fencepost_testkit::TestBroker;
use serde_json::{Value, json};

use crate::support::{Broker, column};

fn start() -> Broker {
    let builder = TestBroker::builder().topic("t", 2).set("super.users", "User:ANONYMOUS");
    let broker = Broker(builder.acl("ann:read,all:topic:t").acl("ann:all:topic:t*").start().unwrap());
    broker.ok("produce t/0 a b c");
    broker.ok("produce t/1 a b c");
    broker
}

fn offsets(broker: &Broker, group: &str) -> Value {
    column(
        &broker.json(&format!("groups --describe --group {group} --offsets"))["groups"][0]["offsets"],
        "committed_offset",
    )
}

#[test]
fn their_lines_send_the_requests_of_ours() {
    let broker = start();
    broker.ok("group seek g t --to 1 -y");
    for (theirs, ours) in [
        (
            "topics --create --topic list --partitions 2 --config cleanup.policy=[delete,compact]",
            "topic create list -p 2 -c cleanup.policy=delete,compact",
        ),
        ("topics --topic t --alter --partitions 5", "topic add-partitions t --num 3"),
        ("topics --delete --topic t,u", "topic delete t u"),
        (
            "topic trim-prefix t --offset 2 t --partitions 1 --no-confirm",
            "topic delete-records t/1 --before 2",
        ),
        (
            "topic alter-config t --set retention.ms=1 --delete flush.ms",
            "config set -t t retention.ms=1 --unset flush.ms",
        ),
        ("groups --reset-offsets --group g --topic t:0,1 --by-duration PT1H", "group seek g t --to 0"),
        ("groups --reset-offsets --group g --all-topics --shift-by -1", "group seek g --to start --topics t"),
        ("groups --delete-offsets --topic t:1 --group g", "group delete-offsets g t/1"),
        (
            "configs --alter --entity-type topics --entity-name t --add-config cleanup.policy=[delete,compact],flush.ms=1",
            "config set -t t cleanup.policy=delete,compact flush.ms=1",
        ),
        (
            "configs --alter --entity-type brokers --entity-default --delete-config log.retention.ms",
            "config unset --cluster log.retention.ms",
        ),
        (
            "configs --alter --entity-type users --entity-default --entity-type clients --entity-name c --add-config producer_byte_rate=1,consumer_byte_rate=2",
            "quota set --default-user --client-id c producer_byte_rate=1 consumer_byte_rate=2",
        ),
        (
            "acls --add --allow-principal User:a --producer --topic t --resource-pattern-type PREFIXED",
            "acl create --principal a --operation write,create,describe --topic t --pattern prefixed",
        ),
        (
            "acls --add --deny-principal a --operation ALTER_CONFIGS --cluster",
            "acl create --principal a --permission deny --operation AlterConfigs --cluster",
        ),
        (
            "acls --remove --allow-principal User:ann --topic t --force",
            "acl delete --principal ann --operation all --topic t --pattern literal",
        ),
        ("leader --election-type PREFERRED --topic t --partition 1", "leader elect t/1"),
    ] {
        let requests = |line| broker.json(&format!("{line} --dry-run"))["requests"].take();
        let expected = requests(ours);
        assert!(expected[0].is_object(), "{ours}");
        assert_eq!(requests(theirs), expected, "{theirs}");
    }
    broker.ok("groups --reset-offsets --group g --all-topics --to-latest");
    assert_eq!(offsets(&broker, "g"), json!([1, 1]));
    broker.ok("groups --reset-offsets --group g --all-topics --to-latest --execute");
    assert_eq!(offsets(&broker, "g"), json!([3, 3]));
    broker.ok("configs --alter --user bob --add-config SCRAM-SHA-512=[iterations=4097,password=x]");
    assert_eq!(
        broker.json("user list"),
        json!([{"user": "bob", "mechanism": "SCRAM-SHA-512", "iterations": 4097}])
    );
    broker.ok("topics --create --topic u --replica-assignment 1,1,1");
    assert_eq!(broker.json("topics --describe --topic u")["summary"]["partitions"], 3);
    let created =
        broker.json("acls --add --allow-principal a --allow-principal b --consumer --topic t --group g");
    assert_eq!(created.as_array().unwrap().len(), 6);
}

#[test]
fn no_part_of_a_line_is_dropped_in_silence() {
    let broker = start();
    for (line, cause) in [
        ("-o json topic list --delete --topic t -y", "--delete"),
        ("topics --list --delete --topic t -y", "--delete"),
        ("groups --reset-offsets --group g --group t --to-latest", "one group"),
        ("acls --add --allow-principal a --deny-principal b --topic t", "either allows or denies"),
        ("configs --alter --entity-type topics --add-config flush.ms=1", "--entity-name"),
        ("topic list -X tls.enabled=true -X security.protocol=plaintext", "asks for TLS"),
        ("reassign run a --throttle 1 --replica-alter-log-dirs-throttle 2", "one rate"),
        ("configs --alter --user a -y", "KEY=VALUE"),
    ] {
        broker.run(line).fails(2, cause);
    }
    for line in ["config set --topic u -t t flush.ms=1", "topic create u -c flush.ms=1 -c flush.ms=2"] {
        assert!(broker.run(line).stderr.contains("only the last value counts"), "{line}");
    }
}

#[test]
fn a_group_takes_a_list_of_offsets() {
    let broker = start();
    broker.run_with_file("group seek g --from-file file -y", "t,0,2\nt,1,1\n").ok();
    broker.ok("group seek copy --to-group g -y");
    assert_eq!(offsets(&broker, "copy"), json!([2, 1]));
    let read = |text: &str| broker.run_with_file("group seek new --from-file file --export", text);
    for text in [
        "t 0 2\nt  1 1",
        "t:0:2\nt:1:1",
        "new,t,0,2\n\"a,b\",t,0,3\nnew,t,1,1",
        "\u{feff}Offset;Topic;Partition\r\n2;\"t\";0\r\n;;\r\n1; t ;1;\r\n",
        &broker.ok("group describe g -o csv"),
        &broker.ok("groups --reset-offsets --group g --all-topics --to-current --export"),
    ] {
        assert_eq!(read(text).ok(), "t,0,2\nt,1,1\n", "{text}");
    }
    for (text, cause) in [
        ("", "lists nothing"),
        ("t,0,1\nt,0,2", "t/0 is listed twice"),
        ("t,0,1\nt,1,1,000", "line 2"),
        ("t,0,1.2E+3", "line 1"),
        ("t,0,-1", "-1"),
    ] {
        read(text).fails(2, cause);
    }
    broker.run_with_file("topic trim --from-file file -y", "t,0,-1").fails(2, "-1");
    read("t,2,0").fails(4, "no partition t/2");
}

#[test]
fn the_other_files_of_kafkas_tools_are_read() {
    let broker = start();
    let results = |line: &str, text: &str| {
        column(&broker.run_with_file(&format!("{line} file -o json"), text).data(), "result")
    };
    let cuts = r#"{"version":1,"partitions":[{"topic":"t","partition":0,"offset":1},{"topic":"t","partition":1,"offset":-1}]}"#;
    assert_eq!(
        results("topic delete-records -y --offset-json-file", cuts),
        json!(["starts at 1", "starts at 3"])
    );
    assert_eq!(
        results("leader elect --path-to-json-file", r#"{"partitions":[{"topic":"t","partition":1}]}"#),
        json!(["not needed"])
    );
    broker.run_with_file("leader elect --from-file file", r#"{"partitions":[]}"#).fails(2, "lists nothing");
    assert_eq!(
        results("configs --alter --topic t --add-config-file", "cleanup.policy = delete,compact"),
        json!(["set cleanup.policy=delete,compact"])
    );
    let plan = broker.run_with_file(
        "reassign --generate --topics-to-move-json-file file --broker-list 1",
        r#"{"topics":[{"topic":"t"}]}"#,
    );
    assert!(plan.stderr.contains("0 of 2."), "{plan:?}");
    let plan = r#"{"partitions":[{"topic":"t","partition":0,"replicas":[1]}]}"#;
    assert_eq!(results("reassign --execute --reassignment-json-file", plan), json!(["unchanged"]));
    assert_eq!(results("reassign --verify --reassignment-json-file", plan), json!(["ended"]));
}
