//! `health`, `wait` and `doctor`.

use std::io::{BufRead, BufReader, Write};
use std::net::TcpListener;
use std::process::Stdio;
use std::time::{Duration, SystemTime};

use fencepost_testkit::TestBroker;
use serde_json::json;

use crate::support::{Broker, Ran, column, command, run};

/// The Kafka port and the admin listener give the same result, and the latter is found as in a container.
#[test]
fn health_works_over_either_port() {
    let broker =
        Broker(TestBroker::builder().set("fencepost.admin.listener", "127.0.0.1:0").start().unwrap());
    let admin = broker.admin_address().unwrap();
    assert_eq!(broker.json("wait ready"), broker.json(&format!("health --admin {admin}")));
    Ran::of(command("health").env("KAFKA_FENCEPOST_ADMIN_LISTENER", format!("0.0.0.0:{}", admin.port())))
        .ok();
    run(&format!("health --admin {}", broker.address())).fails(3, "/readyz");
    assert_eq!(
        run("wait ready -b 127.0.0.1:1 --timeout 200ms -o json").fails(3, "").data()["state"],
        "unreachable"
    );
    run("health -b 127.0.0.1:1 --watch --interval 50ms --timeout 200ms").fails(3, "");
}

/// A recovery is exit code 1, and the commands that wait outlast it.
#[test]
fn health_follows_a_recovery() {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let admin = listener.local_addr().unwrap();
    std::thread::spawn(move || {
        for ok in [false, false, true, false, true] {
            let (mut stream, _) = listener.accept().unwrap();
            BufReader::new(&stream).lines().find(|line| line.as_ref().unwrap().is_empty());
            let missing = [json!({"what": "logs", "done": 1, "total": 4})];
            let body = json!({"ok": ok, "state": "starting", "missing": missing, "stalled": [], "offline_partitions": 0});
            write!(stream, "HTTP/1.0 {} \r\n\r\n{body}", if ok { 200 } else { 503 }).unwrap();
        }
    });
    run(&format!("health --admin {admin} -o json")).fails(1, "logs at 1 of 4").data();
    let rounds = run(&format!("health --admin {admin} --exit-when-healthy --interval 1ms -o csv")).ok();
    assert!(
        rounds.lines().map(|line| line.split(',').next().unwrap()).eq(["ok", "false", "true"]),
        "{rounds}"
    );
    run(&format!("wait ready --admin http://{admin}")).ok();
}

/// A port that answers in another protocol, or closes without an answer, is told from one that cannot be reached.
#[test]
fn health_names_a_port_that_is_no_admin_listener() {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let admin = listener.local_addr().unwrap();
    let answers = ["SSH-2.0-OpenSSH\r\n", "", "HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\nhi"];
    let server = std::thread::spawn(move || {
        for answer in answers {
            let (mut stream, _) = listener.accept().unwrap();
            BufReader::new(&stream).lines().find(|line| line.as_ref().unwrap().is_empty());
            stream.write_all(answer.as_bytes()).unwrap();
        }
    });
    for _ in answers {
        run(&format!("health --admin {admin}")).fails(3, "/readyz: it is not an admin listener");
    }
    server.join().unwrap();
    let not_listening = tokio::net::TcpSocket::new_v4().unwrap();
    not_listening.bind(([127, 0, 0, 1], 0).into()).unwrap();
    run(&format!("health --admin {}", not_listening.local_addr().unwrap()))
        .fails(3, "/readyz: Connection refused");
}

/// The wait ends when the last stable offset moves, and not before.
#[test]
fn wait_lso_waits_for_open_transactions() {
    let broker = Broker(TestBroker::builder().topic("orders", 2).start().unwrap());
    broker.hang_partition("orders", 0).unwrap();
    assert_eq!(column(&broker.json("wait lso orders/1"), "wanted_offset"), json!([0]));
    let mut waiting = broker.command("wait lso orders --timeout 2m").stdout(Stdio::null()).spawn().unwrap();
    broker.run("wait lso orders --timeout 3s").fails(1, "txn who-holds");
    let has_waited = waiting.try_wait().unwrap().is_none();
    broker.ok("topic delete-records orders/0 --before latest --yes");
    assert!(waiting.wait().unwrap().success() && has_waited);
}

/// Each check of a cluster passes at first, and notices its own kind of trouble.
#[test]
fn doctor_finds_trouble_in_a_cluster() {
    let broker = Broker(TestBroker::builder().topic("orders", 1).start().unwrap());
    let statuses = column(&broker.json("doctor"), "status").to_string();
    assert!(!statuses.contains("warning") && !statuses.contains("failed"), "{statuses}");
    broker.hang_partition("orders", 0).unwrap();
    broker.advance(Duration::from_secs(120)).unwrap();
    broker.ok("config set --cluster transaction.partition.verification.enable=false");
    let found = broker.run("doctor -o csv").fails(1, "txn hanging").stdout;
    for line in [
        "hanging,failed,transactions hang in orders/0",
        "clock,warning,the controller's",
        "clock,warning,broker 1's",
        "settings,warning",
        "advertised,ok",
        "transactions,ok",
    ] {
        assert!(found.contains(line), "{line}: {found}");
    }
    broker.advertise(None, "127.0.0.1:1").unwrap();
    broker.run("doctor").fails(1, "advertised.listeners");
    broker.run("health --timeout 3s").fails(1, "brokers at 0 of 1");
    run("doctor -b 127.0.0.1:1").fails(3, "127.0.0.1:1");
}

/// The checks of a machine need no broker and leave no file.
#[test]
fn doctor_checks_a_machine() {
    let data = tempfile::tempdir().unwrap();
    let path = data.path().join("server.properties");
    let mut file = std::fs::File::create(&path).unwrap();
    writeln!(file, "log.dirs={}\nnum.partitons=3\nmessage.max.bytes=999999999", data.path().display())
        .unwrap();
    file.set_modified(SystemTime::now() + Duration::from_hours(1)).unwrap();
    let line = format!("doctor --local -o csv --config '{}'", path.display());
    let found = run(&line).stdout;
    for text in [
        "did you mean num.partitions?",
        "exceeds socket.request.max.bytes",
        "clock,warning",
        "free of",
        "synced appends",
        "can open",
    ] {
        assert!(found.contains(text), "{text}: {found}");
    }
    assert_eq!(data.path().read_dir().unwrap().count(), 1);
    writeln!(file, "default.replication.factor=3").unwrap();
    run(&line).fails(1, "settings");
    writeln!(file, "process.roles=broker\nnode.id=1\ncontroller.listener.names=C\ncontroller.quorum.bootstrap.servers=c:1").unwrap();
    assert!(!run(&line).stdout.contains("settings,failed"), "a cluster may have that many brokers");
}

/// A broker in a cluster leaves an unset replication factor to the controllers, so its own default contradicts nothing.
#[test]
fn doctor_compares_only_a_replication_factor_that_applies() {
    const IN_CLUSTER: &str = "process.roles=broker\nnode.id=1\ncontroller.listener.names=C\ncontroller.quorum.bootstrap.servers=c:1";
    let data = tempfile::tempdir().unwrap();
    let path = data.path().join("server.properties");
    let warns = |more: &str| {
        std::fs::write(&path, format!("log.dirs={}\nmin.insync.replicas=2\n{more}", data.path().display()))
            .unwrap();
        let found = run(&format!("doctor --local -o csv --config '{}'", path.display())).stdout;
        found.contains("exceeds default.replication.factor")
    };
    assert!(warns(""));
    assert!(!warns(IN_CLUSTER));
    assert!(warns(&format!("{IN_CLUSTER}\ndefault.replication.factor=1")));
}
