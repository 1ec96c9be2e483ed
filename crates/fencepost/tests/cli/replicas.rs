//! `log-dir`, `reassign`, `leader` and `cluster replicas` on one broker. `testing/interop/exactly_once` has them in a
//! cluster.

use std::fs;

use fencepost_testkit::TestBroker;
use serde_json::{Value, json};
use tempfile::TempDir;

use crate::dev::Process;
use crate::support::{Broker, Ran, column, command};

const RATE: &str = "replica.alter.log.dirs.io.max.bytes.per.second";

/// A broker with the log directories `a` and `b`, and one replica of `orders`.
struct Disks {
    process: Process,
    folder: TempDir,
}

impl Disks {
    fn start() -> Self {
        let folder = tempfile::tempdir().unwrap();
        let root = folder.path().display();
        let line = format!(
            "serve --listen 127.0.0.1:0 -X log.dirs={root}/a,{root}/b -X fencepost.durability=page-cache \
             -X offsets.topic.num.partitions=1 -X transaction.state.log.num.partitions=1"
        );
        let disks = Self { process: Process::start(&mut command(&line)), folder };
        disks.run("produce orders first").ok();
        disks
    }

    fn run(&self, line: &str) -> Ran {
        Ran::of(
            command(line)
                .env("FENCEPOST_BROKERS", self.process.bootstrap())
                .current_dir(&self.folder)
                .env("HOME", self.folder.path()),
        )
    }

    fn json(&self, line: &str) -> Value {
        let ran = self.run(&format!("-o json {line}"));
        assert_eq!(ran.code, 0, "{ran:?}");
        ran.data()
    }

    /// The directory of the replica, and the other one.
    fn paths(&self) -> [String; 2] {
        let mut paths = ["a", "b"].map(|name| self.folder.path().join(name).display().to_string());
        let replicas = self.json("log-dir replicas orders/0")["replicas"].take();
        assert_eq!(column(&replicas, "future"), json!([false]));
        if replicas[0]["directory"] != paths[0] {
            paths.reverse();
        }
        paths
    }

    fn rate(&self) -> Option<Value> {
        let configs = self.json("config get --changed")["configs"].take();
        configs.as_array().unwrap().iter().find(|it| it["name"] == RATE).map(|it| it["value"].clone())
    }
}

#[test]
fn a_replica_moves_between_directories_and_back() {
    let disks = Disks::start();
    let [from, to] = disks.paths();
    let directories = disks.json("log-dir list")["directories"].take();
    assert_eq!(column(&directories, "state"), json!(["online", "online"]));
    let size_bytes = fs::metadata(format!("{from}/orders-0/00000000000000000000.log")).unwrap().len();
    let own = directories.as_array().unwrap().iter().find(|it| it["path"] == from).unwrap();
    assert_eq!(own["size_bytes"], size_bytes);
    assert_eq!(disks.json("log-dir replicas --by-size")["replicas"][0]["size_bytes"], size_bytes);

    disks.run("log-dir move orders/0 --to /nowhere").fails(4, &to);
    disks.run(&format!("log-dir move orders/0 --to {to} --broker 7")).fails(4, "broker 7 has no replica");
    disks.run(&format!("log-dir move ordres/0 --to {to}")).fails(4, "did you mean `orders`?");
    let planned = disks.json(&format!("log-dir move orders/0 --to {to} --throttle 1GiB --dry-run"));
    assert_eq!(
        column(&planned["requests"], "api"),
        json!(["IncrementalAlterConfigs", "AlterReplicaLogDirs"])
    );
    assert_eq!(disks.paths()[0], from);

    // A rate that the broker had for another purpose comes back.
    disks.run(&format!("config set --broker 1 {RATE}=123456789")).ok();
    disks.run(&format!("log-dir move orders/0 --to {to}/ --throttle 1GiB --rollback undo.json")).ok();
    assert_eq!(disks.paths()[0], to);
    assert_eq!(disks.rate(), Some(json!("123456789")));

    disks.run("reassign run undo.json --rollback undo.json").fails(2, "exists");
    assert!(disks.run("reassign run undo.json").ok().contains(&format!("moved to {from}")));
    assert_eq!(disks.paths()[0], from);
    assert!(disks.run("reassign run undo.json").ok().contains("unchanged"));
    assert_eq!(disks.run("consume orders --from-beginning -e").ok(), "first\n");

    disks.run(&format!("config set --broker 1 cordoned.log.dirs={to}")).ok();
    assert!(disks.run("log-dir list").ok().contains("cordoned"));
    disks.run(&format!("log-dir move orders/0 --to {to}")).fails(4, "cordoned");
}

/// At this rate the move takes minutes.
#[test]
fn a_throttled_move_is_shown_and_cancelled() {
    let disks = Disks::start();
    let [from, to] = disks.paths();
    let lines = disks.folder.path().join("lines");
    fs::write(&lines, ("x".repeat(900_000) + "\n").repeat(16)).unwrap();
    Ran::of(
        command(&format!("produce orders -b {}", disks.process.bootstrap()))
            .stdin(fs::File::open(lines).unwrap()),
    )
    .ok();

    disks.run(&format!("log-dir move orders/0 --to {to} --throttle 1KiB --no-wait")).ok();
    assert_eq!(disks.rate(), Some(json!("1024")));
    let moves = disks.json("reassign status")["moves"].take();
    assert_eq!(column(&moves, "to_path"), json!([to]));
    assert!(moves[0]["copied_bytes"].as_i64() < moves[0]["size_bytes"].as_i64(), "{moves}");

    disks.run("reassign cancel --all").fails(2, "orders/0");
    assert_eq!(column(&disks.json("reassign cancel orders --yes"), "name"), json!(["orders/0"]));
    assert_eq!(disks.paths()[0], from);
    assert_eq!(disks.rate(), None);

    disks.run(&format!("log-dir move orders/0 --to {to} --throttle 1GiB --no-wait")).ok();
    disks.json("reassign wait --all");
    assert_eq!(disks.paths()[0], to);
    assert_eq!(disks.rate(), None);
}

#[test]
fn a_later_wait_leaves_the_throttles_that_were_there() {
    let disks = Disks::start();
    disks.run(&format!("config set --broker 1 {RATE}=123456789")).ok();
    assert!(disks.run("reassign wait --all").stderr.contains(RATE));
    assert_eq!(disks.rate(), Some(json!("123456789")));
    disks.run("config set -t orders leader.replication.throttled.replicas=0:1").ok();
    for throttle in ["--throttle 1GiB", ""] {
        let [_, to] = disks.paths();
        disks.run(&format!("log-dir move orders/0 --to {to} {throttle} --no-wait")).ok();
        for _ in 0..2 {
            disks.run("reassign wait --all").ok();
        }
        assert_eq!(disks.paths()[0], to);
        assert_eq!(disks.rate(), Some(json!("123456789")));
        assert!(disks.run("config get -t orders --changed").ok().contains("0:1"));
    }
}

#[test]
fn a_plan_that_cannot_work_is_refused() {
    let broker = Broker::start();
    broker.create_topic("orders", 2).unwrap();
    assert_eq!(
        serde_json::from_str::<Value>(&broker.ok("reassign plan")).unwrap(),
        json!({"version": 1, "partitions": []})
    );
    for (line, code, text) in [
        ("plan orders -r 2", 1, "orders/0 needs 2 brokers, and only 1"),
        ("plan --to 1,2", 4, "no live broker 2"),
        ("drain 1", 1, "only 0"),
        ("drain 2", 4, "no live broker 2"),
        ("drain 1 --to 1", 2, "both"),
        ("drain 1 --throttle 0", 2, "never end"),
        ("run /nowhere.json", 2, "cannot read the plan /nowhere.json"),
    ] {
        broker.run(&format!("reassign {line}")).fails(code, text);
    }

    // As PowerShell's `>` saves it: UTF-16 with a byte order mark and CRLF.
    let file = tempfile::NamedTempFile::new().unwrap();
    let run = |partition: i32, replica: i32| {
        let entry = json!({"topic": "orders", "partition": partition, "replicas": [replica]});
        let text = format!("\u{feff}{{\"version\":1,\r\n\"partitions\":[{entry}]}}\r\n");
        fs::write(&file, Vec::from_iter(text.encode_utf16().flat_map(u16::to_le_bytes))).unwrap();
        Ran::of(broker.command("reassign run - -o json").stdin(fs::File::open(&file).unwrap()))
    };
    assert_eq!(run(1, 1).data()[0]["result"], "unchanged");
    run(2, 1).fails(4, "no partition orders/2");
    run(1, 2).fails(4, "no live broker 2");
}

/// The metadata shows this user no topic at all.
#[test]
fn a_drain_does_not_call_a_broker_empty_that_has_hidden_topics() {
    let users = TestBroker::builder().topic("secret", 1).user("olga", "o");
    let broker = Broker(users.acl("olga:describe:cluster").start().unwrap());
    broker.run("reassign drain 1 -X sasl.username=olga -X sasl.password=o").fails(1, "you may not describe");
}

#[test]
fn one_broker_leads_everything() {
    let broker = Broker::start();
    broker.create_topic("orders", 2).unwrap();
    assert_eq!(column(&broker.json("leader elect orders"), "result"), json!(["not needed", "not needed"]));
    assert_eq!(broker.json("leader elect --all"), json!([]));
    assert_eq!(broker.json("leader elect --all --unclean"), json!([]));
    assert_eq!(broker.json("leader elect orders/1 --dry-run")["requests"][0]["api"], "ElectLeaders");
    broker.run("leader elect orders/2").fails(4, "0 to 1");

    let view = broker.json("cluster replicas");
    assert_eq!(column(&view["brokers"], "leaders"), json!([view["partitions"]]));
    assert_eq!(view["lagging"], json!([]));
}
