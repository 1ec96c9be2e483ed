//! What users of Apache Kafka bring along: a `server.properties`, and the variables and commands of its container images.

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
    assert_eq!(ignored, ["num.io.threads, num.network.threads"]);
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

/// The file can be named as for kafka-server-start. A container's defaults must not replace what it sets.
#[test]
fn serve_takes_its_file_as_an_argument() {
    let directory = tempfile::tempdir().unwrap();
    let settings =
        "node.id=7\nlisteners=PLAINTEXT://127.0.0.1:0\nadvertised.listeners=PLAINTEXT://inside:1234\n";
    std::fs::write(directory.path().join("own"), settings).unwrap();
    for line in ["serve own --ephemeral", "entrypoint -- serve --ephemeral own"] {
        let broker = Process::start(command(line).current_dir(&directory));
        let node = broker.connect().call(&MetadataRequest::default()).unwrap().brokers.remove(0);
        assert_eq!((node.node_id, node.host.as_str(), node.port), (7, "inside", 1234), "{line}");
        broker.interrupt();
    }
    run("serve one --config other").fails(2, "cannot be used with");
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
    std::fs::write(directory.path().join("password"), "hunter2\n").unwrap();
    let store = concat!(env!("CARGO_MANIFEST_DIR"), "/../../testing/stores/ed25519.p12");
    let mut container = command("entrypoint -- serve --ephemeral -X listeners=SSL://127.0.0.1:0");
    container.env("KAFKA_SSL_KEYSTORE_FILENAME", store);
    let log =
        Process::start(container.env("KAFKA_SSL_KEYSTORE_CREDENTIALS", directory.path().join("password")))
            .interrupt();
    assert!(
        log.contains("loaded the TLS certificate") && !log.contains("hunter2") && !log.contains("ignored"),
        "{log}"
    );
}

/// The variables of a service for Bitnami's image, with the escapes of a properties file and with harmless leftovers.
///
/// Keys: transaction.state.log.min.isr
#[test]
fn the_variables_of_other_images_work() {
    let users = "org.apache.kafka.common.security.plain.PlainLoginModule required \\\n  user_till=\"DOM\\\\\\\\till\";\n";
    let mut container = command("entrypoint -- serve --ephemeral");
    container.args(["-X", "transaction.state.log.min.isr=3"]);
    container.envs([
        ("KAFKA_CFG_LISTENERS", "SASL_PLAINTEXT://127.0.0.1:0"),
        ("KAFKA_CFG_SASL_ENABLED_MECHANISMS", "PLAIN"),
        ("KAFKA_CFG_LISTENER_NAME_SASL_PLAINTEXT_PLAIN_SASL_JAAS_CONFIG", users),
        ("KAFKA_ZOOKEEPER_CONNECT", " "),
    ]);
    let broker = Process::start(&mut container);
    let write = format!("produce t x --transactional-id a -b {} -X sasl.username=till", broker.bootstrap());
    run(&format!(r"{write} -X 'sasl.password=DOM\till'")).ok();
    run(&format!(r"{write} -X 'sasl.password=DOM\\till'")).fails(4, "cannot log in");
    let refused = Ran::of(container.env("KAFKA_CLIENT_USERS", "till"));
    assert!(refused.code == 1 && refused.stderr.contains("KAFKA_CLIENT_USERS"), "{refused:?}");
}

/// Testcontainers starts the container, learns its port, and only then copies a script into it.
#[test]
fn the_start_scripts_of_testcontainers_work() {
    let export = "export KAFKA_ADVERTISED_LISTENERS=PLAINTEXT://${OUTSIDE}:1234";
    let launch =
        ". /etc/confluent/docker/bash-config\n/etc/confluent/docker/configure\n/etc/confluent/docker/launch";
    let kraft = "sed -i '/KAFKA_ZOOKEEPER_CONNECT/d' /etc/confluent/docker/configure\n\
                 echo 'kafka-storage format -t \"$(kafka-storage random-uuid)\" -c a' >> /etc/confluent/docker/configure";
    let zookeeper = "echo 'clientPort=2181' > zookeeper.properties\nzookeeper-server-start zookeeper.properties &\n\
                     export KAFKA_ZOOKEEPER_CONNECT='localhost:2181'\nexport KAFKA_BROKER_RACK=$(hostname)";
    for (shell, steps, awaited_line) in [
        ("", "/etc/kafka/docker/run ".to_owned(), "Transitioning from RECOVERY to RUNNING"),
        // The module for .NET ends the list with a comma.
        ("", format!("{export},\nexec /etc/kafka/docker/run"), "Transitioning from RECOVERY to RUNNING"),
        ("sh", format!("{kraft}\n{launch}"), "Kafka Server started"),
        ("bash", format!("{zookeeper}\n{launch}"), "[KafkaServer id=1] started"),
        ("", format!("{}\n{launch}", zookeeper.replace(" zookeeper.", " /tmp/zookeeper.")), "id=1] started"),
    ] {
        let directory = tempfile::tempdir().unwrap();
        let script = directory.path().join("start.sh");
        let mut container = command("entrypoint -- sh -c");
        container.arg(format!("while [ ! -f {0} ]; do sleep 0.1; done; {shell} {0}", script.display()));
        container.envs([("KAFKA_LISTENERS", "PLAINTEXT://127.0.0.1:0"), ("OUTSIDE", "outside")]);
        container.env("KAFKA_LOG_DIRS", directory.path().join("data"));
        container.envs([
            ("KAFKA_OFFSETS_TOPIC_NUM_PARTITIONS", "1"),
            ("KAFKA_TRANSACTION_STATE_LOG_NUM_PARTITIONS", "1"),
        ]);
        let starting = std::thread::spawn(move || Process::start(&mut container));
        std::fs::write(script, format!("#!/bin/bash\n{export}\n{steps}\n")).unwrap();
        let broker = starting.join().unwrap();
        let advertised = &broker.connect().call(&MetadataRequest::default()).unwrap().brokers[0];
        assert_eq!((advertised.host.as_str(), advertised.port), ("outside", 1234));
        assert!(broker.interrupt().contains(awaited_line));
    }
}

/// Most modules of Testcontainers replace the image's entry point with a shell.
#[test]
fn the_links_stand_in_for_a_shell() {
    let directory = tempfile::tempdir().unwrap();
    assert!(command("entrypoint --link-shells").arg(directory.path()).status().unwrap().success());
    let status = |shell: &str, script: &str| {
        let mut shell = std::process::Command::new(directory.path().join(shell));
        shell.args(["-c", script]).output().unwrap().status.code()
    };
    let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let port = listener.local_addr().unwrap().port();
    assert_eq!(status("bash", &format!("</dev/tcp/localhost/{port}")), Some(0));
    assert_eq!(status("bash", "</dev/tcp/localhost/0"), Some(1));
    assert_eq!(status("sh", "echo hello; fencepost version"), Some(0));
    assert_eq!(status("sh", "ls"), Some(2));
}
