//! `produce`, `consume`, `bench` and `raw`.

use std::io::{BufRead, BufReader, Read, Write};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use fencepost_testkit::TestBroker;
use serde_json::json;

use crate::support::{Broker, Ran, column};

/// Runs a script that can call `fencepost`.
pub fn shell(broker: &Broker, script: &str) -> Ran {
    let directory = Path::new(env!("CARGO_BIN_EXE_fencepost")).parent().unwrap().display();
    let mut command = Command::new("sh");
    command.args(["-c", script]).env_clear().current_dir("/").env("FENCEPOST_BROKERS", broker.bootstrap());
    Ran::of(command.env("PATH", format!("{directory}:{}", std::env::var("PATH").unwrap())))
}

pub fn spawn(broker: &Broker, line: &str) -> Child {
    broker.command(line).stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::null()).spawn().unwrap()
}

/// The input spans several blocks and batches, and its last line has no end.
#[test]
fn lines_arrive_once_and_in_order() {
    let broker = Broker::start();
    shell(&broker, r"(seq 30000; printf '\nlast') | fencepost produce t --batch-bytes 50000").ok();
    let expected: String = (1..=30_000).map(|number| format!("{number}\n")).collect();
    assert!(broker.ok("consume t -e") == expected + "\nlast\n");
    assert_eq!(broker.ok("consume t --offset 20000 -c 2"), "20001\n20002\n");
    let cut = shell(&broker, "fencepost consume t | head -1");
    assert_eq!((&*cut.stdout, &*cut.stderr), ("1\n", ""));
}

/// An address for one connection, over which `broker` is a few milliseconds away.
fn from_afar(broker: &Broker) -> SocketAddr {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = listener.local_addr().unwrap();
    let mut server = TcpStream::connect(broker.bootstrap()).unwrap();
    std::thread::spawn(move || {
        let mut client = listener.accept().unwrap().0;
        let [mut from, mut to] = [&server, &client].map(|stream| stream.try_clone().unwrap());
        std::thread::spawn(move || std::io::copy(&mut from, &mut to));
        let mut bytes = [0; 4_096];
        while let Ok(count @ 1..) = client.read(&mut bytes) {
            std::thread::sleep(Duration::from_millis(3));
            server.write_all(&bytes[..count]).unwrap();
        }
    });
    address
}

/// The backlog takes several Fetch requests, of which the later ones are sent ahead.
#[test]
fn a_backlog_is_read_once_and_in_order() {
    let broker = Broker(TestBroker::builder().topic("t", 2).start().unwrap());
    for partition in 0..2 {
        shell(&broker, &format!("seq -f '{partition} %01000g' 9000 | fencepost produce t/{partition}")).ok();
    }
    let output = broker.ok(&format!("consume t -e -b {}", from_afar(&broker)));
    for prefix in ["0 ", "1 "] {
        let numbers = output.lines().filter_map(|line| line.strip_prefix(prefix)?.parse::<u32>().ok());
        assert!(numbers.eq(1..=9_000));
    }
}

/// The topic refuses a record without a key, while later requests are in flight.
#[test]
fn nothing_is_written_behind_a_refused_batch() {
    let broker = Broker(TestBroker::builder().topic("t", 1).start().unwrap());
    broker.ok("config set --topic t cleanup.policy=compact --yes");
    let script = "seq 40 | sed '23!s/.*/&:&/' | fencepost produce t -K : --batch-bytes 1";
    let ran = shell(&broker, script);
    assert!(ran.stderr.contains("wrote 22 records to t\n"), "{}", ran.stderr);
    assert!(ran.stderr.contains("INVALID_RECORD"), "{}", ran.stderr);
    assert_eq!(broker.ok("consume t -e").lines().count(), 22);
}

#[test]
fn records_keep_their_parts() {
    let broker = Broker(TestBroker::builder().topic("t", 7).start().unwrap());
    shell(
        &broker,
        r"printf 'abc\t\377\nabc\t\n' | fencepost produce t -K '\t' -Z -H h --timestamp 5000 --leader-ack",
    )
    .ok();
    let records = broker.json("consume t -e");
    let first = json!({
        "topic": "t", "partition": 479_470_107 % 7, "offset": 0, "timestamp_ms": 5000, "status": "plain",
        "producer_id": -1, "producer_epoch": -1, "key": "abc", "value": { "base64": "/w==" },
        "headers": [{ "key": "h", "value": null }],
    });
    assert_eq!(records[0], first);
    assert_eq!(
        broker.ok(r"consume t -e --offset 1 -Z -f '%s %S %K %T %i %e %h\x21%%'"),
        "NULL -1 3 5000 -1 -1 h=NULL!%"
    );
    let codecs = ["gzip", "snappy", "lz4", "zstd"];
    for codec in codecs {
        broker.ok(&format!("produce t/0 {codec} -z {codec}"));
    }
    assert_eq!(column(&broker.json("consume t -e --offset @5001"), "value"), json!(codecs));
    let fetched =
        broker.json(r#"raw Fetch '{"topics":[{"topic":"t","partitions":[{"partitionMaxBytes":9999}]}]}'"#);
    assert_eq!(
        column(&fetched["body"]["responses"][0]["partitions"][0]["records"], "compression"),
        json!(codecs)
    );
    assert_eq!(broker.json("consume t -e --offset end"), json!([]));
}

/// Only under version 2 has the marker a higher epoch than the records.
#[test]
fn both_transaction_versions_can_be_chosen() {
    let broker = Broker::start();
    for version in [1, 2] {
        let line = format!(
            "produce t{version} a b --transactional-id {version} --transaction-version {version} --end abort"
        );
        let written = json!([{ "partition": 0, "records": 2, "first_offset": 0, "last_offset": 1 }]);
        assert_eq!(broker.json(&line)["partitions"], written);
        let records =
            broker.json(&format!("consume t{version} -c 3 --timeout 1m --show-aborted --show-markers"));
        assert_eq!(column(&records, "status"), json!(["aborted", "aborted", "marker"]));
        assert_eq!(column(&records, "producer_epoch"), json!([0, 0, version - 1]));
    }
}

/// Records flow while both commands run. A signal aborts even if the input ends with it, and so does a refused write.
#[test]
fn an_unfinished_transaction_is_aborted() {
    let broker = Broker(TestBroker::builder().topic("t", 1).start().unwrap());
    let mut consumer =
        spawn(&broker, r"consume t -c 4 --timeout 1m --isolation uncommitted --show-markers -f '%s\n'");
    let mut lines = BufReader::new(consumer.stdout.take().unwrap()).lines().map(Result::unwrap);
    let mut producer = spawn(&broker, "produce t --transactional-id a");
    producer.stdin.as_mut().unwrap().write_all(b"first\n").unwrap();
    assert_eq!(lines.next().unwrap(), "first");
    shell(&broker, &format!("kill -INT {}", producer.id())).ok();
    assert_eq!(producer.wait().unwrap().code(), Some(1));
    shell(&broker, "(echo second; head -c 1100000 /dev/zero) | fencepost produce t --transactional-id a")
        .fails(4, "MESSAGE_TOO_LARGE");
    assert_eq!(lines.collect::<Vec<_>>(), ["ABORT", "second", "ABORT"]);
    assert!(consumer.wait().unwrap().success());
}

/// Covers: operator/checklist-8, operator/checklist-14
#[test]
fn mistakes_and_dry_runs_write_nothing() {
    let broker = Broker(TestBroker::builder().topic("orders", 1).start().unwrap());
    for (line, code, text) in [
        ("consume ordres", 4, "did you mean `orders`"),
        ("consume orders --offset 9", 4, "OFFSET_OUT_OF_RANGE"),
        ("consume orders -f %q", 2, "must be followed"),
        ("produce orders/1 x", 4, "partitions 0 to 0"),
        ("produce orders x --end abort", 2, "--transactional-id"),
        ("produce orders x -X transactional.id=a", 2, "--transactional-id"),
        ("bench produce orders", 2, "--yes"),
        ("bench produce --size 2000000000", 2, "1 GiB"),
        ("bench load orders", 2, "--yes"),
        ("bench load --size 2000000000", 2, "1 GiB"),
        ("bench load --mode txn --depth 2", 2, "--depth"),
        ("bench load orders --mode fetch", 1, "orders-0 is empty"),
        ("bench load missing --mode fetch", 4, "no topic"),
        ("bench load --pid 4294967295", 1, "process 4294967295"),
        ("raw EndTnx", 2, "did you mean `EndTxn`"),
        ("raw EndTxn@99", 2, "versions 0 to"),
        ("raw EndTxn {", 2, "not JSON"),
        (r#"raw DescribeTransactions '{"transactional_ids":["a"]}'"#, 4, "TRANSACTIONAL_ID_NOT_FOUND"),
        ("raw Metadata -b 127.0.0.1:1", 3, "cannot connect"),
    ] {
        broker.run(line).fails(code, text);
    }
    for line in
        ["produce orders x --transactional-id a", "bench txn orders", r#"raw 22 '{"transactionalId":"a"}'"#]
    {
        assert_eq!(
            column(&broker.json(&format!("{line} --dry-run"))["requests"], "api"),
            json!(["InitProducerId"])
        );
    }
    assert_eq!(broker.json("raw ListTransactions")["body"]["transaction_states"], json!([]));
    assert_eq!(broker.ok("consume orders -e --isolation read_uncommitted"), "");
}

#[test]
fn a_write_without_acks_waits_for_no_response() {
    let broker = Broker(TestBroker::builder().topic("t", 1).start().unwrap());
    let sent =
        broker.json(r#"raw Produce '{"topic_data":[{"name":"t","partition_data":[{"records":["v"]}]}]}'"#);
    assert_eq!(sent, json!({ "api": "Produce", "version": 12, "body": null }));
    assert_eq!(broker.ok("consume t -c 1 --timeout 1m"), "v\n");
}

/// Three transactions of 4, 4 and 2 records, each over both partitions, are due at 0, 50 and 100 ms.
#[test]
fn a_benchmark_writes_what_it_reports() {
    let broker = Broker(TestBroker::builder().topic("t", 2).start().unwrap());
    let run = broker.json("bench txn t -y -n 10 -d 5m --batch 4 --spread 2 -c 2 --rate 20 -s 9");
    assert_eq!([&run["operations"], &run["records"]], [3, 10]);
    assert!(run["seconds"].as_f64().unwrap() >= 0.1 && run["p50_us"] != 0, "{run}");
    assert_eq!(broker.ok("consume t/1 -c 5 --timeout 1m -f %x%S"), "committed9".repeat(5));
    assert_eq!(broker.json("bench consume t -d 5m --isolation read_uncommitted")["records"], 10);
}

#[test]
fn a_prebuilt_load_writes_what_it_reports() {
    let broker = Broker(TestBroker::builder().start().unwrap());
    let load = |line: &str| broker.json(&format!("bench load -y -d 5m --warm-up 0s {line}"));
    let run = load(&format!("t --mode txn -n 3 --batch 2 -s 9 --pid {}", std::process::id()));
    assert_eq!([&run["operations"], &run["records"]], [3, 6]);
    assert!(run["broker_cpu_us"].is_number(), "{run}");
    assert_eq!(broker.ok("consume t -e -f %x%S"), "committed9".repeat(6));

    // The broker checks the sequence and the checksum of each batch. Three clients share two partitions.
    assert_eq!(load("p -c 3 --partitions 2 --depth 5 --batch 7 -n 100")["records"], 700);
    assert!(broker.ok("consume p -e").lines().count() >= 700);

    let paced = load("paced -c 2 --rate 50 -n 21");
    assert!(paced["seconds"].as_f64().unwrap() > 0.2, "{paced}");

    // Each Fetch gets all of the partition, and the next one starts over.
    assert_eq!(load("t --mode fetch -n 4")["records"], 24);
    let idle = load("wide --mode idle --partitions 5 -n 4");
    assert_eq!([&idle["operations"], &idle["records"]], [4, 0]);
}

#[test]
fn a_prebuilt_load_notices_records_that_it_did_not_write() {
    let broker = Broker(TestBroker::builder().topic("t", 1).start().unwrap());
    let mut load = broker.command("bench load t -y -d 5m");
    let load = load.stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap();
    broker.ok("consume t -c 1 --timeout 1m");
    broker.ok("produce t foreign");
    let kill = format!("kill {}", load.id());
    assert!(Command::new("sh").args(["-c", &kill]).status().unwrap().success());
    let output = load.wait_with_output().unwrap();
    let said = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.code() == Some(1) && said.contains("t-0 ends at offset"), "{said}");
}

/// An input that is empty, too short or too long commits nothing, and leaves no transaction open.
#[test]
fn an_import_commits_only_the_expected_count() {
    let broker = Broker::start();
    let import = |text| {
        broker.run_with_file("produce t --transactional-id import --expect-count 2 --from-file file", text)
    };
    import("").fails(1, "the input has 0");
    import("a\n").fails(1, "the transaction is aborted");
    import("a\nb\nc\n").fails(1, "the input has 3");
    import("d\ne\n").ok();
    broker.ok("wait lso t");
    assert_eq!(broker.ok("consume t -e"), "d\ne\n");
    broker.run("produce t a --expect-count 1").fails(2, "--transactional-id");
}
