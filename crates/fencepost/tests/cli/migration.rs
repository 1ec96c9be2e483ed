//! What users of Apache Kafka bring along: a `server.properties`, and the variables and commands of its container images.

use std::process::Command;

use fencepost_client::protocol::messages::MetadataRequest;

use crate::dev::Process;
use crate::support::{Ran, command, run};

/// The keys of Kafka's sample file for a combined node, on free ports.
const SAMPLE: &str = "\
# The role of this server.
process.roles=broker,controller
node.id=1
controller.quorum.bootstrap.servers=localhost:0
listeners=PLAINTEXT://localhost:0,CONTROLLER://localhost:0
inter.broker.listener.name=PLAINTEXT
advertised.listeners=PLAINTEXT://localhost:0,CONTROLLER://localhost:0
controller.listener.names=CONTROLLER
listener.security.protocol.map=CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT,SSL:SSL,SASL_PLAINTEXT:SASL_PLAINTEXT,SASL_SSL:SASL_SSL
num.network.threads=3
num.io.threads=8
socket.send.buffer.bytes=102400
socket.receive.buffer.bytes=102400
socket.request.max.bytes=104857600
log.dirs=kraft-combined-logs
num.partitions=1
num.recovery.threads.per.data.dir=2
offsets.topic.replication.factor=1
share.coordinator.state.topic.replication.factor=1
share.coordinator.state.topic.min.isr=1
transaction.state.log.replication.factor=1
transaction.state.log.min.isr=1
log.retention.hours=168
log.segment.bytes=1073741824
log.retention.check.interval.ms=300000
";

/// Kafka's file starts a broker without a format step, and one line lists the keys without an effect.
/// Covers: operator/checklist-6
#[test]
fn kafkas_sample_file_starts_a_broker() {
    let directory = tempfile::tempdir().unwrap();
    std::fs::write(directory.path().join("server.properties"), SAMPLE).unwrap();
    let broker = Process::start(command("serve --config server.properties").current_dir(&directory));
    run(&format!("topic create orders -b {}", broker.bootstrap())).ok();
    let log = broker.interrupt();
    let ignored: Vec<_> = log
        .lines()
        .filter(|line| line.contains("ignored"))
        .filter_map(|line| line.rsplit(": ").next())
        .collect();
    let expected = "num.io.threads, num.network.threads, num.recovery.threads.per.data.dir, \
                    share.coordinator.state.topic.min.isr, share.coordinator.state.topic.replication.factor";
    assert_eq!(ignored, [expected]);
    assert!(directory.path().join("kraft-combined-logs/meta.properties").exists());
}

/// The format step is skipped, the file's settings beat the image's defaults, and `CLUSTER_ID` names the cluster for good.
#[test]
fn a_container_command_for_kafka_works() {
    let directory = tempfile::tempdir().unwrap();
    std::fs::write(directory.path().join("own.properties"), SAMPLE).unwrap();
    let script = "bin/kafka-storage.sh format -t $CLUSTER_ID \\\n -c own.properties\nexec kafka-server-start own.properties --override node.id=7";
    let mut container = command("entrypoint -- /bin/sh -c");
    let broker = Process::start(container.arg(script).current_dir(&directory).env("CLUSTER_ID", "first"));
    let metadata = broker.connect().call(&MetadataRequest::default()).unwrap();
    assert_eq!((metadata.cluster_id.as_deref(), metadata.brokers[0].node_id), (Some("first"), 7));
    assert!(broker.interrupt().contains("skipping kafka-storage"));
    let refused = Ran::of(container.env_remove("CLUSTER_ID").env("KAFKA_CLUSTER_ID", "second"));
    assert!(refused.code == 1 && refused.stderr.contains("cluster.id first, not second"), "{refused:?}");
}

/// A step is skipped only if nothing is lost by that.
#[test]
fn other_container_commands_are_refused() {
    run("entrypoint -- kafka-storage format -t id -c file").ok();
    assert!(run("entrypoint -- --version").ok().starts_with("fencepost "));
    run("entrypoint -- kafka-storage format --add-scram x").fails(2, "--add-scram");
    run("entrypoint -- bash -c 'echo a=b >> file && /etc/kafka/docker/run'").fails(2, "`echo`");
    run("entrypoint -- bash -c 'kafka-server-start file --override node.id=$ID'").fails(2, "no shell");
    assert!(run("entrypoint -- kafka-server-start mine/server.properties").stderr.contains("cannot read"));
}

/// The store and its password come from the files that the variables name.
#[test]
fn secrets_come_from_files() {
    let directory = tempfile::tempdir().unwrap();
    let script = "echo hunter2 > password; openssl req -x509 -newkey ed25519 -nodes -subj /CN=x -keyout key -out certificate
                  openssl pkcs12 -export -inkey key -in certificate -passout file:password -out store";
    Ran::of(Command::new("sh").args(["-ec", script]).current_dir(&directory)).ok();
    let mut container = command("entrypoint -- serve --ephemeral -X listeners=SSL://127.0.0.1:0");
    container.env("KAFKA_SSL_KEYSTORE_FILENAME", directory.path().join("store"));
    let log =
        Process::start(container.env("KAFKA_SSL_KEYSTORE_CREDENTIALS", directory.path().join("password")))
            .interrupt();
    assert!(
        log.contains("loaded the TLS certificate") && !log.contains("hunter2") && !log.contains("ignored"),
        "{log}"
    );
}
