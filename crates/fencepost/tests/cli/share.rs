//! The commands on share groups.

use std::io::{BufRead, BufReader, Read, Write};
use std::net::{TcpListener, TcpStream};
use std::process::{Child, ChildStdout, Command, Stdio};
use std::time::{Duration, Instant};

use fencepost_testkit::TestBroker;
use serde_json::{Value, json};

use crate::console::Console;
use crate::support::{Broker, Ran, column};

/// The share group `g` is at the start of the topic `t`, which holds `records`.
fn queue(records: &str) -> Broker {
    let builder = TestBroker::builder()
        .set("fencepost.metrics.listener", "127.0.0.1:0")
        .set("group.share.min.record.lock.duration.ms", "1000")
        .set("group.share.max.record.lock.duration.ms", "300000")
        .set("group.share.record.lock.duration.ms", "300000");
    let broker = Broker(builder.topic("t", 1).topic("wide", 2).start().unwrap());
    broker.ok(&format!("produce t {records}"));
    broker.ok("group seek g t --share --to earliest -y");
    broker
}

/// The values, each followed by its delivery count.
#[track_caller]
fn take(broker: &Broker, options: &str) -> String {
    broker.ok(&format!("consume t --share-group g -f %s%c --timeout 1m {options}"))
}

fn described(broker: &Broker) -> Value {
    broker.json("group describe g")["groups"][0].take()
}

/// A running `consume` of `g`, which prints as [`take`] does.
struct Member(Child, ChildStdout);

impl Member {
    fn start(broker: &Broker, options: &str) -> Self {
        let mut command = broker.command(&format!("consume --share-group g -f %s%c --timeout 2m {options}"));
        let mut child = command.stdout(Stdio::piped()).spawn().unwrap();
        let stdout = child.stdout.take().unwrap();
        Self(child, stdout)
    }

    fn read(&mut self, bytes: u64) -> String {
        std::io::read_to_string((&mut self.1).take(bytes)).unwrap()
    }

    /// The rest of its output.
    #[track_caller]
    fn exits_with(mut self, code: i32) -> String {
        let rest = self.read(u64::MAX);
        assert_eq!(self.0.wait().unwrap().code(), Some(code));
        rest
    }
}

fn metric(broker: &Broker, prefix: &str) -> Option<i64> {
    let mut socket = TcpStream::connect(broker.metrics_address().unwrap()).unwrap();
    socket.write_all(b"GET /metrics HTTP/1.0\r\nHost: localhost\r\n\r\n").unwrap();
    let page = std::io::read_to_string(socket).unwrap().replace('"', "");
    Some(page.lines().find(|line| line.starts_with(prefix))?.rsplit(' ').next()?.parse().unwrap())
}

#[track_caller]
fn until(mut holds: impl FnMut() -> bool) {
    let began = Instant::now();
    while !holds() {
        assert!(began.elapsed() < Duration::from_secs(60));
        std::thread::sleep(Duration::from_millis(50));
    }
}

/// Moves the clock beyond the five minutes of a lock, with a renewal of the `held` records halfway.
fn outlast_locks(broker: &Broker, held: i64) {
    let renewed = || metric(broker, "fencepost_share_acknowledgements_total{ack_type=renew}").unwrap_or(0);
    // By then no acknowledgement is under way, which the step of the clock could time out.
    until(|| renewed() > 0);
    broker.advance(Duration::from_secs(151)).unwrap();
    // The next one to be counted may have read the clock before it moved.
    let before = renewed();
    until(|| renewed() > before + held);
    broker.advance(Duration::from_secs(151)).unwrap();
}

/// The marker between the records is finished, so a renewal must leave it out.
#[test]
fn a_look_renews_its_locks() {
    let broker = queue("a --transactional-id x");
    broker.ok("produce t b");
    let mut look = Member::start(&broker, "t --release -c 3");
    assert_eq!(look.read(4), "a1b1");
    outlast_locks(&broker, 3);
    broker.ok("produce t c");
    assert_eq!(look.exits_with(0), "c1");
    assert_eq!(take(&broker, "-c 3"), "a2b2c2");
}

#[test]
fn a_look_keeps_its_records_when_its_assignment_changes() {
    let broker = queue("a");
    let mut look = Member::start(&broker, "t --release -c 2");
    assert_eq!(look.read(2), "a1");
    broker.ok("topic add-partitions t --total 2 -y");
    broker.ok("produce t/1 b");
    assert_eq!(look.exits_with(0), "b1");
    assert!(["a2b2", "b2a2"].contains(&take(&broker, "-c 2").as_str()));
}

#[test]
fn a_look_that_may_not_renew_stops() {
    let broker = queue("a");
    broker.ok("config set --group g share.renew.acknowledge.enable=false share.record.lock.duration.ms=1000");
    let look = broker.run("consume t --share-group g --release -c 2 --timeout 1m");
    assert_eq!(look.fails(1, "cannot keep the printed records locked").stdout, "a\n");
}

/// The first fetch is larger than a pipe.
#[test]
fn a_blocked_reader_takes_few_records_and_keeps_them() {
    let broker = queue("a");
    let large = "x".repeat(200_000);
    broker.run_with_file("produce t --from-file file", &(format!("{large}\n").repeat(7) + "z\n")).ok();
    let mut slow = Member::start(&broker, "t -c 9");
    assert_eq!(slow.read(2), "a1");
    assert_eq!(take(&broker, "-c 1"), "z1");
    outlast_locks(&broker, 8);
    broker.ok("produce t b");
    assert_eq!(slow.exits_with(0).replace(&large, "x"), "x1".repeat(7) + "b1");
    assert_eq!(described(&broker)["lag_to_high_watermark"], 0);
}

#[test]
fn a_partition_without_a_young_record_has_nothing_yet() {
    let broker = queue("old");
    broker.advance(Duration::from_secs(7200)).unwrap();
    broker.ok("config set --group hour share.auto.offset.reset=by_duration:PT1H");
    broker.ok("config set --topic wide message.timestamp.type=LogAppendTime");
    broker.ok("produce wide/0 young");
    let read = |end| broker.ok(&format!("consume t wide --share-group hour --timeout 1m {end}"));
    assert_eq!(["-c 1", "-e", "--idle 100ms"].map(read), ["young\n", "", ""]);
}

#[test]
fn groups_that_are_turned_off_say_so() {
    let broker = queue("a --transactional-id x --end open");
    broker.ok("config set --group g share.isolation.level=read_committed");
    broker.ok("group seek classic t --to 0 -y");
    broker.ok("cluster set-feature share.version 0 -y");
    let held = broker.json("txn who-holds t");
    assert_eq!(column(&held["partitions"][0]["waiting_groups"], "group_id"), json!(["classic"]));
    assert_eq!(column(&broker.json("group list")["groups"], "lag_to_high_watermark"), json!([1, -1]));
    assert!(broker.run("group list").stderr.contains("g is unknown, because share groups are off"));
    for line in ["describe g", "delete-offsets g t -y", "seek g t --to 0 -y", "seek h --to-group g -y"] {
        broker.run(&format!("group {line}")).fails(4, "share groups are off");
    }
    broker.ok("group delete-offsets classic t -y");
}

#[test]
fn a_seek_names_the_partitions_that_it_starts_at_zero() {
    let broker = queue("a");
    broker.ok("produce wide/1 b");
    let seek = || broker.run("group seek g wide/0 --to latest -y").stderr;
    assert!(seek().contains("wide/1 will start at offset 0"));
    assert_eq!(broker.ok("consume wide --share-group g -c 1 --timeout 1m"), "b\n");
    assert!(!seek().contains("will start"));
}

#[test]
fn a_deletion_names_the_setting_of_the_groups_type() {
    let broker = queue("a");
    broker.ok("group seek classic t --to 0 -y");
    for (id, text) in [("g", "where share.auto.offset.reset"), ("classic", "where auto.offset.reset")] {
        assert!(broker.json(&format!("group delete {id} --dry-run")).to_string().contains(text));
    }
}

#[test]
fn a_negative_start_offset_has_no_lag() {
    let broker = queue("a");
    let topic = json!({"topicName": "t", "partitions": [{"partitionIndex": 0, "startOffset": -5}]});
    broker.ok(&format!("raw AlterShareGroupOffsets '{}' -y", json!({"groupId": "h", "topics": [topic]})));
    assert_eq!(broker.json("group list")["total"], 2);
    let lag = |id| metric(&broker, &format!("fencepost_share_group_lag{{group={id},"));
    assert_eq!(["g", "h"].map(lag), [Some(1), None]);
}

#[test]
fn doctor_fails_once_on_invalid_dead_letter_topics() {
    let broker = queue("a");
    broker.ok("group seek h t --share --to 0 -y");
    for id in ["g", "h"] {
        broker.ok(&format!("config set --group {id} 'errors.deadletterqueue.topic.name=dlq.a b'"));
    }
    let ran = broker.run("doctor").fails(1, "ASCII letters");
    assert_eq!(ran.stdout.matches("not a valid name").count(), 2);
    assert_eq!(ran.stderr.matches("share-groups").count(), 2, "one hint and one failure: {ran:?}");
}

/// The records are one batch, so each response also holds those that were not asked for.
#[test]
fn a_count_takes_no_more_than_it_prints() {
    let broker = queue("a b c d");
    assert_eq!(take(&broker, "-c 1"), "a1");
    assert_eq!(take(&broker, "-c 2 --release"), "b1c1");
    let group = described(&broker);
    assert_eq!(
        json!([group["group_type"], group["state"], group["lag_to_high_watermark"]]),
        json!(["share", "Empty", 3])
    );
    assert_eq!(take(&broker, "-e"), "b2c2d1");
    assert_eq!(take(&broker, "-e"), "");
    assert_eq!(broker.json("group list")["groups"][0]["lag_to_high_watermark"], 0);
}

#[test]
fn a_closed_pipe_takes_nothing() {
    let broker = queue("a b");
    let (reader, writer) = std::io::pipe().unwrap();
    drop(reader);
    Ran::of(broker.command("consume t --share-group g").stdout(writer)).ok();
    assert_eq!(described(&broker)["state"], "Empty");
    assert_eq!(take(&broker, "-c 2"), "a1b1");
}

#[test]
#[cfg(target_os = "linux")]
fn an_output_that_cannot_be_written_takes_nothing() {
    let broker = queue("a");
    for output in [std::fs::File::create("/dev/full"), std::fs::File::open("/dev/null")] {
        let ran = Ran::of(broker.command("consume t --share-group g -e").stdout(output.unwrap()));
        ran.fails(1, "cannot write the output");
    }
    let plain = broker.command("consume t --share-group g -e");
    let mut closed = Command::new("sh");
    closed.args(["-c", r#"exec "$@" >&-"#, "sh"]).arg(plain.get_program()).args(plain.get_args());
    closed.envs(plain.get_envs().filter_map(|(name, value)| Some((name, value?))));
    Ran::of(&mut closed).fails(1, "cannot write the output");
    assert_eq!(take(&broker, "-e"), "a1");
}

/// The record is larger than a pipe, whose reader leaves in the middle of it.
#[test]
fn a_pipe_that_breaks_accepts_nothing_and_names_a_last_delivery() {
    let broker = queue("a");
    broker.ok("config set --group g share.delivery.count.limit=2");
    take(&broker, "-c 1");
    broker.run_with_file("produce t --from-file file", &"x".repeat(500_000)).ok();
    let warned = [(); 2].map(|()| {
        let mut command = broker.command("consume t --share-group g -c 1 --timeout 1m");
        let mut child = command.stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap();
        child.stdout.take().unwrap().read_exact(&mut [0]).unwrap();
        let stderr = String::from_utf8(child.wait_with_output().unwrap().stderr).unwrap();
        stderr.contains("gives up offset 1 of t/0")
    });
    assert_eq!(warned, [false, true]);
}

/// The option for a schema registry that refuses every request.
fn refusing_registry() -> String {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let option = format!("--schema-registry http://{}", listener.local_addr().unwrap());
    std::thread::spawn(move || {
        for mut socket in listener.incoming().flatten() {
            BufReader::new(&socket).lines().map_while(Result::ok).find(String::is_empty);
            let _ = socket.write_all(b"HTTP/1.0 401 Unauthorized\r\nContent-Length: 2\r\n\r\n{}");
        }
    });
    option
}

/// A value that names schema 1.
const FRAMED: &str = "\0\0\0\0\x01x";

#[test]
fn a_registry_that_fails_costs_no_delivery() {
    let (broker, registry) = (queue("plain"), refusing_registry());
    broker.run_with_file("produce t --file file", FRAMED).ok();
    assert_eq!(take(&broker, &format!("-c 1 {registry}")), "plain1");
    broker.run(&format!("consume t --share-group g -e {registry}")).fails(1, "--no-decode");
    assert_eq!(take(&broker, "-e"), format!("{FRAMED}1"));
}

/// Another member holds the first record, so a look at the start offset does not show the one that comes.
#[test]
fn a_last_delivery_is_printed_without_its_schema() {
    let (broker, registry) = (queue("a"), refusing_registry());
    broker.ok("config set --group g share.delivery.count.limit=2");
    take(&broker, "-c 1");
    broker.run_with_file("produce t --from-file file", &"x".repeat(500_000)).ok();
    let mut blocked = Member::start(&broker, "t -c 1");
    blocked.read(1);
    broker.run_with_file("produce t --file file", FRAMED).ok();
    let line = format!("consume t --share-group g -c 1 -f %s --timeout 1m {registry}");
    assert_eq!([(); 2].map(|()| broker.run(&line).fails(1, "--no-decode").stdout), ["", FRAMED]);
    blocked.exits_with(0);
}

#[test]
fn a_record_that_is_dropped_is_counted_and_logged() {
    let broker = queue("a b c");
    broker.ok("config set --group g share.delivery.count.limit=2");
    take(&broker, "-c 1 --reject");
    let look = || broker.run("consume t --share-group g -c 2 --release --timeout 1m").stderr;
    let warned = [look(), look()].map(|stderr| stderr.contains("gives up offsets 1 to 2 of t/0"));
    assert_eq!((metric(&broker, "fencepost_share_records_dropped_total"), warned), (Some(2), [false, true]));
    let log = broker.log();
    let line = log.iter().find(|line| line.message.contains("dropped at the delivery limit")).unwrap();
    assert_eq!(["group", "partition", "offsets"].map(|name| line.field(name).unwrap()), ["g", "t-0", "1-2"]);
}

#[test]
fn a_group_at_rest_starts_at_its_first_unfinished_record() {
    let broker = queue("a b c d e");
    assert_eq!(take(&broker, "-c 2"), "a1b1");
    assert_eq!(broker.ok("group seek g --shift-by 0 --export"), "t,0,2\n");
    assert!(!broker.run("group seek g t --shift-by 1 -y").stderr.contains("warning"));
    assert_eq!(take(&broker, "-c 1"), "d1");
}

/// The last offset is never lent, so only the lag shows that the end is reached.
#[test]
fn a_look_at_the_records_ends_at_aborted_ones() {
    let broker = queue("a");
    broker.ok("config set --group g share.isolation.level=read_committed");
    broker.ok("produce t b --transactional-id x --end abort");
    let ran = broker.run("consume t --share-group g -f %s -e --release");
    assert_eq!((ran.stdout.as_str(), ran.stderr.contains("nothing more comes")), ("a", false));
}

#[test]
fn deleted_records_are_no_lag() {
    let broker = queue("a b c d e");
    take(&broker, "-c 1");
    broker.ok("topic delete-records t --before latest -y");
    assert_eq!(metric(&broker, "fencepost_share_group_lag{"), Some(0));
    assert_eq!(described(&broker)["lag_to_high_watermark"], 0);
}

/// With copies the settings are right, and only the broker knows that this record has no key.
#[test]
fn doctor_fails_while_dead_letters_are_stuck() {
    let broker = queue("a");
    broker.ok("topic create dlq.t -c cleanup.policy=compact -c errors.deadletterqueue.group.enable=true");
    broker.ok("config set --group g errors.deadletterqueue.topic.name=dlq.t");
    broker.run("doctor").fails(1, "cleanup.policy=delete");
    broker.ok("config set --group g errors.deadletterqueue.copy.record.enable=true");
    broker.ok("doctor");
    take(&broker, "-c 1 --reject");
    let stuck = || metric(&broker, "fencepost_share_dead_letters_stuck_partitions");
    until(|| stuck() == Some(1));
    let found = broker.run("doctor").fails(1, "share-groups").stdout;
    assert!(found.contains("g has dead letters stuck in t/0") && found.contains("has no key"), "{found}");
    broker.ok("config set --topic dlq.t cleanup.policy=delete -y");
    until(|| stuck() == Some(0));
    assert!(broker.ok("doctor").contains("__share_group_state has replication factor 1"));
}

#[test]
fn doctor_reports_the_dead_letters_that_a_new_leader_has_not_loaded() {
    let broker = queue("a");
    broker.ok("config set --group g errors.deadletterqueue.topic.name=dlq.t");
    take(&broker, "-c 1 --reject");
    broker.crash().unwrap();
    broker.restart().unwrap();
    broker.ok("topic create dlq.t -c errors.deadletterqueue.group.enable=true");
    let is_reported = || broker.ok("doctor").contains("g has unwritten dead letters in t/0");
    until(is_reported);
    broker.ok("produce t b");
    take(&broker, "-c 1");
    until(|| !is_reported());
    assert_eq!(broker.ok("consume dlq.t -e -f %o"), "0");
}

#[test]
fn a_member_outlasts_a_restart_and_leaves_at_a_signal() {
    let broker = queue("a");
    let mut member =
        broker.command("consume t --share-group g --timeout 1m").stdout(Stdio::piped()).spawn().unwrap();
    let mut lines = BufReader::new(member.stdout.take().unwrap()).lines().map(Result::unwrap);
    assert_eq!(lines.next().unwrap(), "a");
    assert_eq!(column(&described(&broker)["members"][0]["assignment"], "topic"), json!(["t"]));
    for line in ["group seek g t --to 0 -y", "group delete-offsets g t -y", "group delete g -y"] {
        broker.run(line).fails(4, "NON_EMPTY_GROUP");
    }
    broker.crash().unwrap();
    broker.restart().unwrap();
    broker.ok("produce t b");
    assert!(lines.any(|line| line == "b"));
    assert!(
        Command::new("sh").args(["-c", &format!("kill -INT {}", member.id())]).status().unwrap().success()
    );
    assert!(member.wait().unwrap().success());
    let group = described(&broker);
    assert_eq!(json!([group["state"], group["lag_to_high_watermark"]]), json!(["Empty", 0]));
}

#[test]
fn offsets_are_moved_and_deleted() {
    let broker = queue("a b c");
    broker.ok("group seek g --all-topics --shift-by 2 -y");
    assert_eq!(broker.ok("group seek g --shift-by 0 --export"), "t,0,2\n");
    assert!(broker.ok("group describe g").contains(" START "));
    assert!(Console::start(&broker, "").get("group?id=g", "").1.contains("Start offset"));
    assert_eq!(take(&broker, "-e"), "c1");
    broker.ok("group seek g t wide --to earliest -y");
    assert_eq!(take(&broker, "-c 3"), "a1b1c1");
    broker.run("group delete-offsets g wide/0 -y").fails(2, "only for whole topics");
    broker.ok("group delete-offsets g t -y");
    assert_eq!(column(&described(&broker)["offsets"], "topic"), json!(["wide", "wide"]));
    broker.ok("group delete g -y");
    assert_eq!(broker.json("group list")["total"], 0);
}

/// The marker is finished, and the released record before it is not.
#[test]
fn a_shift_or_a_copy_warns_of_finished_offsets() {
    let broker = queue("a --transactional-id x");
    let warns = |how| {
        broker
            .run(&format!("group seek {how} --all-topics --dry-run"))
            .stderr
            .contains("has finished records")
    };
    let seeks = ["g --shift-by 1", "copy --to-group g"];
    assert_eq!(seeks.map(warns), [false; 2]);
    assert_eq!(take(&broker, "-e --release"), "a1");
    assert_eq!(seeks.map(warns), [true; 2]);
}

#[test]
fn only_a_read_committed_group_waits_for_a_transaction() {
    let broker = queue("aborted --transactional-id x --end abort");
    broker.ok("config set --group g share.isolation.level=read_committed");
    broker.ok("group seek eager t --share --to earliest -y");
    broker.ok("produce t committed --transactional-id x");
    broker.ok("produce t open --transactional-id x --end open");
    assert_eq!(take(&broker, "-e"), "committed1");
    let held = broker.json("txn who-holds t");
    assert_eq!(column(&held["partitions"][0]["waiting_groups"], "group_id"), json!(["g"]));
    let row = &described(&broker)["offsets"][0];
    assert_eq!(
        json!([row["lag_to_last_stable_offset"], row["note"]]),
        json!([0, "1 behind an open transaction"])
    );
    let eager = broker.run("consume t --share-group eager -c 3 --timeout 1m");
    assert!(eager.stderr.contains("also gets aborted records"), "{eager:?}");
    assert_eq!(eager.ok(), "aborted\ncommitted\nopen\n");
}

#[test]
fn doctor_finds_what_keeps_a_dead_letter_from_its_topic() {
    let broker = queue("a");
    let doctor = || broker.run("doctor");
    broker.ok("config set --group g errors.deadletterqueue.topic.name=wide");
    doctor().fails(1, "begins with `dlq.`");
    broker.ok("config set --group g errors.deadletterqueue.topic.name=dlq.t errors.deadletterqueue.copy.record.enable=true");
    doctor().fails(1, "create dlq.t");
    broker.ok("topic create dlq.t");
    doctor().fails(1, "=true on dlq.t");
    broker.ok("config set --topic dlq.t errors.deadletterqueue.group.enable=true");
    assert!(doctor().ok().contains("g sends dead letters to dlq.t"));
    assert_eq!(take(&broker, "-c 1 --reject"), "a1");
    assert_eq!(broker.ok("consume dlq.t -c 1 --timeout 1m"), "a\n");
}

#[test]
fn what_a_share_group_cannot_do_is_explained() {
    let broker = queue("a");
    broker.ok("group seek classic t --to 0 -y");
    for (line, code, text) in [
        ("consume t -g g", 4, "--share-group joins it"),
        ("consume t --share-group classic", 4, "another type"),
        ("consume t --share-group g --from-beginning", 2, "group seek g"),
        ("consume t --share-group g --isolation read_committed", 2, "share.isolation.level"),
        ("consume t/0 --share-group g", 2, "whole topics"),
        ("consume t -g classic --release", 2, "need --share-group"),
        ("group seek classic t --share --to 0 -y", 2, "not a share group"),
        ("group tasks g", 4, "no streams group"),
        ("topic delete __share_group_state -y", 2, "is internal"),
    ] {
        broker.run(line).fails(code, text);
    }
    broker.ok("cluster set-feature share.version 0 -y");
    broker.run("consume t --share-group g").fails(4, "set-feature share.version");
    broker.ok("cluster set-feature share.version 1 -y");
    assert_eq!(take(&broker, "-c 1"), "a1");
}

#[test]
fn a_prebuilt_load_counts_each_accept_once() {
    let broker = Broker::start();
    let load = |line: &str| broker.json(&format!("bench load t -y -d 5m --warm-up 0s {line}"));
    load("--batch 10 -n 9");
    let run = load("--mode share --max-records 20");
    assert_eq!([&run["operations"], &run["records"]], [5, 90]);
    assert_eq!(load("--mode share --max-records 10 -c 3 -n 4")["records"], 40);
    assert_eq!(broker.json("group list")["total"], 0);
}
