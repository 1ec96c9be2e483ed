//! Fencepost-specific keys.

use super::Kind::{Boolean, List, Long, Password, Short, String};
use super::Rule::{Any, AtLeast, Between, OneOf};
use super::Update::{ClusterWide, ReadOnly};
use super::{ConsoleAccess, Durability, HangingMode, Key, key};

/// The keys, in order of name.
#[rustfmt::skip]
pub(super) const KEYS: &[Key] = &[
    key("fencepost.admin.listener", String, None, Any, ReadOnly,
        "HOST:PORT or https://HOST:PORT for the console and the probes; on a broker without security also for /metrics and /lag.").used(),
    key("fencepost.api.versions.max", List, Some(""), Any, ReadOnly,
        "NAME:VERSION for each API that clients are shown, and served, up to a lower version than the broker knows; NAME:none takes the API away.").used(),
    key("fencepost.bootstrap.scram", Password, None, Any, ReadOnly,
        "First SCRAM users of a new data directory, as for `fencepost format --add-scram`, separated by semicolons.").used(),
    key("fencepost.cluster.coordinators", Boolean, Some("true"), Any, ReadOnly,
        "Whether a broker in a cluster serves the groups and transactions of the internal partitions that it leads.").used(),
    key("fencepost.cluster.ignore.acls", Boolean, Some("false"), Any, ReadOnly,
        "Whether a broker without an authorizer runs in a cluster that has ACLs. Every client of this broker then has every right.").used(),
    key("fencepost.console.access", String, Some("read-only"), OneOf(ConsoleAccess::NAMES), ReadOnly,
        "What the console on the admin listener offers; read-write adds abort and fence for users with those rights.").used(),
    key("fencepost.console.hosts", List, Some(""), Any, ReadOnly,
        "Host names of the console over plain HTTP, besides IP addresses, localhost and the broker's own names; * is any.").used(),
    key("fencepost.console.listener.name", String, None, Any, ReadOnly,
        "Kafka listener whose logins apply to the console; by default the first that authenticates its clients.").used(),
    key("fencepost.durability", String, Some("fsync"), OneOf(Durability::NAMES), ReadOnly,
        "What an acknowledged record survives: fsync a crash of the machine, page-cache one of the process.").used().in_cluster("page-cache"),
    key("fencepost.groups.max.bytes", Long, None, AtLeast(1), ClusterWide,
        "Memory for the groups of this broker, with their members and offsets; beyond it new ones are refused. By default an eighth of what the process may use.").used(),
    key("fencepost.hanging.transactions", String, Some("report"), OneOf(HangingMode::NAMES), ClusterWide,
        "What is done about an open transaction that no coordinator will end: off nothing, report an event and a metric, heal also a marker if the outcome is proven.").used(),
    key("fencepost.journal.bytes", Long, Some("16777216"), Between(0, 1 << 30), ReadOnly,
        "Size that the journal of each log directory grows to, on a standalone node with fsync. With 0 there is none, and each log is synced by itself.").used(),
    key("fencepost.liveness.stall.ms", Long, Some("60000"), AtLeast(1), ReadOnly,
        "Time that a thread may spend in one step, such as an fsync, before /livez fails and systemd's watchdog gets no more pings.").used(),
    key("fencepost.login.timeout.ms", Long, Some("10000"), AtLeast(1), ClusterWide,
        "Time for a new connection's TLS handshake and SASL login together; then it is closed. A listener can have its own.").used(),
    key("fencepost.lso.pinned.long.ms", Long, Some("30000"), AtLeast(250), ClusterWide,
        "Age at which a transaction that holds the last stable offset is reported with the event lso.pinned_long.").used(),
    key("fencepost.metrics.listener", String, None, Any, ReadOnly,
        "HOST:PORT or https://HOST:PORT for /metrics, /lag and the probes, all without a login.").used(),
    key("fencepost.metrics.per.partition", Boolean, Some("true"), Any, ClusterWide,
        "Whether metrics have a series for each partition. If not, they have one for each topic.").used(),
    key("fencepost.producer.entries.max", Long, Some("4000000"), AtLeast(1), ReadOnly,
        "Producers that all partitions of this broker remember together; beyond it those go that were silent longest.").used(),
    key("fencepost.producer.entries.partition.max", Long, Some("1000000"), AtLeast(1), ReadOnly,
        "Producers that one partition remembers; beyond it those go that were silent longest.").used(),
    key("fencepost.shutdown.timeout.ms", Long, Some("25000"), AtLeast(1), ReadOnly,
        "Time for a clean shutdown after SIGTERM or SIGINT; then the process exits, and the next start runs recovery. A controlled shutdown may take half of it.").used(),
    key("fencepost.test.initial.producer.epoch", Short, Some("0"), Between(0, 32_766), ReadOnly,
        "Epoch that new transactional ids begin with, for tests of exhausted epochs.").used().internal(),
    key("fencepost.test.initial.producer.id", Long, Some("0"), AtLeast(0), ReadOnly,
        "Added to the producer ids of a standalone node. `fencepost dev` varies it if its data is in memory. Never lower it on the same data.").used().internal(),
    key("fencepost.transactional.ids.max", Long, Some("2000000"), AtLeast(1), ClusterWide,
        "Transactional ids that the coordinators of this broker remember together; beyond it new ones are refused.").used(),
    key("fencepost.transactional.ids.max.bytes", Long, None, AtLeast(1), ClusterWide,
        "Memory for the transactional ids of this broker, with their open transactions; beyond it new ones are refused. By default an eighth of what the process may use.").used(),
];
