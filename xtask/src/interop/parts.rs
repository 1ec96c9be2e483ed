//! The table of interop parts. `cargo xtask ci` runs those in [`QUICK`]; `cargo xtask nightly` runs the others.

use anyhow::Result;

use super::hanging::{self, without_alarms};
use super::{
    Checks, Interop, bounce, cluster, connections, crash, dump, hostile, kafka_tests, matrix, pytest, races,
    secure, streams, swap, versions,
};
use crate::broker::{Broker, Setup};

/// The parts that run when none is named.
pub const QUICK: [&str; 11] = [
    "python",
    "java",
    "tools",
    "connections",
    "quick-matrix",
    "quick-secure",
    "monitoring",
    "docs",
    "examples",
    "cluster",
    "exactly-once",
];

/// One named group of checks.
pub struct Part {
    /// The name on the command line.
    pub name: &'static str,
    /// What it tests, in one line.
    pub about: &'static str,
    /// Starts the brokers that it needs and runs the checks.
    pub run: fn(Setup, &Interop) -> Result<Checks>,
}

/// Every part, in the order of `--list`.
pub const PARTS: &[Part] = &[
    Part {
        name: "python",
        about: "Exactly-once pipelines with confluent-kafka and aiokafka",
        run: |setup, _| super::python_pipelines(&Broker::start(setup)?),
    },
    Part {
        name: "java",
        about: "Exactly-once pipelines with the Java client, on both group protocols",
        run: |setup, _| super::java_pipelines(&Broker::start(setup)?),
    },
    Part {
        name: "tools",
        about: "Kafka's command-line tools",
        run: |setup, _| super::kafka_tools(&Broker::start(setup)?),
    },
    Part {
        name: "connections",
        about: "200 connections at once",
        run: |setup, _| Ok(vec![("200 connections".into(), connections::check(&mut Broker::start(setup)?))]),
    },
    Part {
        name: "monitoring",
        about: "The alert rules and the dashboard, with promtool and a real Prometheus",
        run: |setup, _| super::monitoring::run(&setup),
    },
    Part {
        name: "scrape",
        about: "What a scrape of 10,000 partitions takes, and what it costs a producer",
        run: |setup, _| super::monitoring::scrape(&setup),
    },
    Part {
        name: "swap",
        about: "Fencepost and Apache Kafka take turns on one data directory under load",
        run: |setup, options| swap::run(&setup, options.against, options.swaps(), options.seed),
    },
    Part {
        name: "dump",
        about: "Kafka's dump tool reads our files and prints the same as ours",
        run: |setup, options| dump::run(setup, options.against),
    },
    Part {
        name: "quick-matrix",
        about: "The client matrix for four clients",
        run: |setup, options| matrix::run(&setup, options.against, &options.clients, true),
    },
    Part {
        name: "quick-secure",
        about: "A selection of the secure part, with librdkafka and franz-go",
        run: |setup, options| secure::run(&setup, options, true),
    },
    Part {
        name: "docs",
        about: "The shell blocks of the README, the runbook and the other tested pages",
        run: |setup, options| super::docs(&setup, options),
    },
    Part {
        name: "examples",
        about: "The applications in examples through kills, and the Kubernetes manifest",
        run: |setup, options| pytest::run(&setup, options, "examples", "quick"),
    },
    Part {
        name: "cluster",
        about: "Admin tools, following, leading and transactions in Apache Kafka 4.4 and 4.1 clusters",
        run: |setup, options| cluster::run(&setup, options, "quick"),
    },
    Part {
        name: "cluster-full",
        about: "The longer cluster scenarios: truncation, eligible leaders, security, 50 moves, migration",
        run: |setup, options| cluster::run(&setup, options, "full,newest"),
    },
    Part {
        name: "cluster-measured",
        about: "Timeouts, ten minutes of kills, and throughput with three replicas, against Kafka",
        run: |setup, options| cluster::run(&setup, options, "measured"),
    },
    Part {
        name: "exactly-once",
        about: "Transactions across brokers: outages, loads, sick partitions, a failover, and four applications",
        run: |setup, options| pytest::run(&setup, options, "exactly_once", "quick"),
    },
    Part {
        name: "exactly-once-full",
        about: "Every failover step, ten minutes of kills, bad links, security, upgrades and damaged followers",
        run: |setup, options| pytest::run(&setup, options, "exactly_once", "full"),
    },
    Part {
        name: "exactly-once-measured",
        about: "The pauses in an outage, a large load and a sick partition, against three Java brokers",
        run: |setup, options| pytest::run(&setup, options, "exactly_once", "measured"),
    },
    Part {
        name: "secure",
        about: "Six clients and Kafka's tools with TLS, logins, least rights and short sessions",
        run: |setup, options| secure::run(&setup, options, false),
    },
    Part {
        name: "matrix",
        about: "Every capability with every client; writes docs/clients.md",
        run: |setup, options| matrix::run(&setup, options.against, &options.clients, false),
    },
    Part {
        name: "admin-commands",
        about: "Our commands for topics, groups, ACLs, users and health, against Kafka and Fencepost",
        run: |setup, _| super::admin_commands(&setup),
    },
    Part {
        name: "groups-tool",
        about: "Kafka's consumer groups tool prints the same as against Kafka",
        run: |setup, _| super::groups_tool(setup),
    },
    Part {
        name: "transactions-tool",
        about: "Kafka's transactions tool, including a hanging transaction",
        run: |setup, _| super::transactions_tool(setup),
    },
    Part {
        name: "txn-commands",
        about: "`fencepost txn` on both brokers, and `txn hanging` timed against Kafka's find-hanging",
        run: |setup, options| super::txn_commands(&setup, options),
    },
    Part {
        name: "features",
        about: "Kafka's features tool, and changes of transaction.version under load",
        run: |setup, options| versions::features(setup, options.against),
    },
    Part {
        name: "authorizer",
        about: "A million decisions of Kafka's authorizer and ours, and Kafka's ACL tool",
        run: |setup, options| Ok(super::authorizer::run(setup, options.seed)),
    },
    Part {
        name: "console",
        about: "The console in Chromium and top in tmux, on Fencepost, on Kafka and at 10,000 partitions",
        run: |setup, _| super::console::run(&setup),
    },
    Part {
        name: "two-phase",
        about: "Two-phase commit, enabled and disabled",
        run: |setup, _| versions::two_phase(&setup),
    },
    Part {
        name: "epochs",
        about: "Real clients exhaust the producer epoch",
        run: |setup, options| versions::epochs(&setup, options.against),
    },
    Part {
        name: "dev",
        about: "Java, Python and Go tests with fault points; the first commit of four clients; testkit starts a second",
        run: |setup, options| super::dev::run(&setup, options),
    },
    Part {
        name: "late-commit",
        about: "Commits that race an abort (KAFKA-20785)",
        run: |setup, options| {
            without_alarms(setup, options, &|setup| races::late_commit(setup, options.against))
        },
    },
    Part {
        name: "delayed-requests",
        about: "Requests delayed into the next transaction (KAFKA-17754)",
        run: |setup, options| {
            without_alarms(setup, options, &|setup| races::delayed_requests(setup, options.against))
        },
    },
    Part {
        name: "differential",
        about: "Random transactional requests to Fencepost and Kafka, with the responses compared",
        run: |setup, options| super::differential(&setup, options),
    },
    Part {
        name: "hanging",
        about: "Twelve kinds of hanging transaction: time to detection and healing, against Kafka's gauge",
        run: |setup, options| hanging::run(&setup, options),
    },
    Part {
        name: "crash",
        about: "Workers and the broker are killed in the middle of transactions",
        run: |setup, options| {
            without_alarms(setup, options, &|setup| {
                crash::run(setup, options.rounds(), options.seed, &options.clients)
            })
        },
    },
    Part {
        name: "restarts",
        about: "Everything acknowledged is still there after each restart",
        run: |setup, options| super::restarts(&setup, options),
    },
    Part {
        name: "bounce",
        about: "The broker is stopped or killed under a producer with five requests in flight",
        run: |setup, options| without_alarms(setup, options, &|setup| bounce::run(&setup, options)),
    },
    Part {
        name: "full-disk",
        about: "The disk fills up (mounts a small file system)",
        run: |setup, _| super::full_disk(&setup),
    },
    Part {
        name: "damage",
        about: "One bit of a file is flipped, then everything served is compared",
        run: |setup, options| super::damage(&setup, options),
    },
    Part {
        name: "hostile",
        about: "What abusive clients cost a well-behaved one",
        run: |setup, options| hostile::run(&setup, options),
    },
    Part {
        name: "streams",
        about: "Kafka Streams counts exactly while instances and the broker are killed",
        run: |setup, options| without_alarms(setup, options, &|setup| streams::run(&setup, options)),
    },
    Part {
        name: "suites",
        about: "The test suites of franz-go, sarama and librdkafka",
        run: |setup, options| super::suites(&setup, options),
    },
    Part {
        name: "quick-kafka-tests",
        about: "A selection of Apache Kafka's own integration tests",
        run: |setup, options| kafka_tests::run(&setup, options, true),
    },
    Part {
        name: "kafka-tests",
        about: "Apache Kafka's own integration tests",
        run: |setup, options| kafka_tests::run(&setup, options, false),
    },
];

/// The part with this name.
pub fn find(name: &str) -> Option<&'static Part> {
    PARTS.iter().find(|part| part.name == name)
}
