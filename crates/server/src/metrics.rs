//! Serves metrics in Prometheus text format. Values are read from the broker on each scrape, not counted
//! separately.
//!
//! Metrics that Kafka also has are named as by the usual JMX exporter rules, so that existing dashboards
//! work.

mod clients;

use std::fmt;
use std::sync::{Arc, Weak};

use fencepost_broker::{Broker, Lane, Standing};
use prometheus_client::collector::Collector;
use prometheus_client::encoding::text::encode;
use prometheus_client::encoding::{DescriptorEncoder, EncodeMetric};
use prometheus_client::metrics::MetricType;
use prometheus_client::metrics::counter::ConstCounter;
use prometheus_client::metrics::gauge::ConstGauge;
use prometheus_client::registry::{Registry, Unit};

use crate::clock::Clock;
use crate::edge::RealEdge;
use crate::listeners::{ListenerMetrics, ListenerSet};
use crate::logging::log_lines_dropped;

/// The format of the page.
pub(crate) const CONTENT_TYPE: &str = "application/openmetrics-text; version=1.0.0; charset=utf-8";

/// The metrics of a running broker.
pub(crate) struct Metrics(Registry);

impl Metrics {
    pub(crate) fn new(
        broker: &Arc<Broker>,
        edge: &RealEdge,
        clock: Clock,
        listeners: &Arc<ListenerSet>,
    ) -> Self {
        let mut registry = Registry::default();
        let lateness = edge.timer(Lane::Prompt).lateness().clone();
        let help = "From a deadline until what was due then has been decided";
        registry.register_with_unit("fencepost_deadline_lateness", help, Unit::Seconds, lateness);
        registry.register_collector(Box::new(Readings(Arc::downgrade(broker), clock)));
        registry.register_collector(Box::new(ListenerMetrics(Arc::clone(listeners))));
        Self(registry)
    }

    /// The text of `/metrics`.
    pub(crate) fn page(&self) -> Option<String> {
        let mut text = String::new();
        encode(&mut text, &self.0).ok().map(|()| text)
    }
}

/// Collects the broker's metrics. The reference is weak, because a scraper's connection may outlive the
/// broker and must not keep its directory locked.
struct Readings(Weak<Broker>, Clock);

impl fmt::Debug for Readings {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("Readings")
    }
}

/// Name, help text and getter of a per-partition gauge.
type PartitionGauge = (&'static str, &'static str, fn(&Standing) -> i64);

const PARTITION_GAUGES: [PartitionGauge; 6] = [
    (
        "kafka_cluster_partition_laststableoffsetlag",
        "Offsets from the last stable offset to the high watermark",
        |at| at.high_watermark.0 - at.last_stable_offset.0,
    ),
    ("kafka_log_log_logstartoffset", "The first offset that may be read", |at| at.log_start_offset.0),
    ("kafka_log_log_logendoffset", "The offset after the last record", |at| at.log_end_offset.0),
    ("fencepost_partition_high_watermark", "Records below it are acknowledged", |at| at.high_watermark.0),
    ("fencepost_partition_last_stable_offset", "Records below it are decided", |at| at.last_stable_offset.0),
    ("fencepost_partition_open_transactions", "Transactions with records and no marker yet", |at| {
        at.open_transactions as i64
    }),
];

impl Collector for Readings {
    fn encode(&self, mut encoder: DescriptorEncoder<'_>) -> Result<(), fmt::Error> {
        let Some(broker) = self.0.upgrade() else { return Ok(()) };
        let standings = broker.standings();
        let producers = broker.producer_entries() as i64;
        let gauges = [
            ("kafka_server_replicamanager_produceridcount", "Producer entries of all partitions", producers),
            ("fencepost_producer_entries", "Producer entries of all partitions", producers),
            ("fencepost_transactional_ids", "Transactional ids known", broker.transactional_ids() as i64),
            (
                "fencepost_transactional_ids_max",
                "Transactional ids there is room for",
                broker.transactional_ids_max(),
            ),
            ("kafka_server_replicamanager_partitioncount", "Partitions served", standings.len() as i64),
            ("kafka_server_replicamanager_leadercount", "Partitions led", standings.len() as i64),
            ("kafka_controller_kafkacontroller_activecontrollercount", "Active controllers", 1),
        ];
        for (name, help, value) in gauges {
            let metric = encoder.encode_descriptor(name, help, None, MetricType::Gauge)?;
            ConstGauge::new(value).encode(metric)?;
        }
        let counters = [
            ("fencepost_producer_entries_evicted", "Producers forgotten early", broker.producers_evicted()),
            ("fencepost_transaction_markers", "Transaction markers appended", broker.markers_written()),
            ("fencepost_producer_entries_refused", "Batches refused: no room", broker.producers_refused()),
            (
                "fencepost_transactional_ids_refused",
                "New ids refused: no room",
                broker.transactional_ids_refused(),
            ),
        ];
        let dropped =
            ("fencepost_log_lines_dropped", "Log lines that stderr did not take", log_lines_dropped());
        for (name, help, value) in counters.into_iter().chain([dropped]) {
            let metric = encoder.encode_descriptor(name, help, None, MetricType::Counter)?;
            ConstCounter::new(value).encode(metric)?;
        }
        for (name, help, reading) in PARTITION_GAUGES {
            let mut family = encoder.encode_descriptor(name, help, None, MetricType::Gauge)?;
            for at in &standings {
                let labels = [
                    ("topic", at.partition.topic.to_string()),
                    ("partition", at.partition.partition.0.to_string()),
                ];
                ConstGauge::new(reading(at)).encode(family.encode_family(&labels)?)?;
            }
        }
        clients::encode(&broker, self.1.now(), &mut encoder)
    }
}
