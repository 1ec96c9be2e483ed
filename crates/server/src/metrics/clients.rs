//! The metrics of quotas and of the audit trail.

use std::fmt::{self, Write as _};

use fencepost_broker::{Broker, QuotaKind, QuotaUsage};
use fencepost_types::Now;
use prometheus_client::encoding::{DescriptorEncoder, EncodeMetric};
use prometheus_client::metrics::MetricType;
use prometheus_client::metrics::counter::ConstCounter;
use prometheus_client::metrics::gauge::ConstGauge;

/// Name, help text and getter of a gauge for each account.
type AccountGauge = (&'static str, &'static str, fn(&QuotaUsage) -> f64);

pub(super) fn encode(broker: &Broker, now: Now, encoder: &mut DescriptorEncoder<'_>) -> fmt::Result {
    let reports = QuotaKind::ALL.map(|kind| (kind, broker.quota_report(now, kind)));
    for (kind, report) in reports.iter().filter(|(_, report)| report.accounts > 0) {
        for (name, help, reading) in gauges(*kind) {
            let mut family = encoder.encode_descriptor(name, help, None, MetricType::Gauge)?;
            for account in &report.busiest {
                let labels = if *kind == QuotaKind::Connection {
                    vec![("ip", account.user.clone())]
                } else {
                    vec![("user", escape(&account.user)), ("client_id", escape(&account.client_id))]
                };
                ConstGauge::new(reading(account)).encode(family.encode_family(&labels)?)?;
            }
        }
    }
    let help = "Clients or groups of clients whose use of a quota is tracked";
    let mut family = encoder.encode_descriptor("fencepost_quota_accounts", help, None, MetricType::Gauge)?;
    for (kind, report) in &reports {
        ConstGauge::new(report.accounts as i64).encode(family.encode_family(&[("quota", kind.key())])?)?;
    }
    let evicted = reports.iter().map(|(kind, report)| (("quota", kind.key()), report.evicted));
    counters(encoder, "fencepost_quota_accounts_evicted", "Accounts forgotten to make room", evicted)?;

    let counts = broker.audit_counts();
    let totals = counts.iter().map(|count| (("event", count.event), count.total));
    counters(encoder, "fencepost_audit_events", "Audit events, logged or not", totals)?;
    let suppressed = counts.iter().map(|count| (("event", count.event), count.suppressed));
    counters(encoder, "fencepost_audit_events_suppressed", "Audit events over the rate limit", suppressed)
}

fn gauges(kind: QuotaKind) -> Vec<AccountGauge> {
    let rate = |name, help| -> AccountGauge { (name, help, |account| account.usage.rate) };
    let throttle =
        |name| -> AccountGauge { (name, "Mean throttle time in ms", |account| account.usage.throttle_ms) };
    match kind {
        QuotaKind::Produce => vec![
            rate("kafka_server_produce_byte_rate", "Bytes produced per second"),
            throttle("kafka_server_produce_throttle_time"),
        ],
        QuotaKind::Fetch => vec![
            rate("kafka_server_fetch_byte_rate", "Bytes fetched per second"),
            throttle("kafka_server_fetch_throttle_time"),
        ],
        QuotaKind::Request => vec![
            rate("kafka_server_request_request_time", "Percent of one thread"),
            throttle("kafka_server_request_throttle_time"),
        ],
        QuotaKind::ControllerMutation => vec![
            rate("kafka_server_controllermutation_mutation_rate", "Partitions changed per second"),
            throttle("kafka_server_controllermutation_throttle_time"),
            ("kafka_server_controllermutation_tokens", "Tokens left", |account| account.usage.tokens),
        ],
        QuotaKind::Connection => vec![
            rate("fencepost_ip_connection_accept_rate", "Connections accepted per second"),
            throttle("fencepost_ip_connection_throttle_time"),
        ],
    }
}

fn counters(
    encoder: &mut DescriptorEncoder<'_>,
    name: &str,
    help: &str,
    series: impl Iterator<Item = ((&'static str, &'static str), u64)>,
) -> fmt::Result {
    let mut family = encoder.encode_descriptor(name, help, None, MetricType::Counter)?;
    for (label, value) in series {
        ConstCounter::new(value).encode(family.encode_family(&[label])?)?;
    }
    Ok(())
}

/// Percent-encodes a name that a client chose, as Kafka does with user names.
fn escape(name: &str) -> String {
    let mut label = String::new();
    for byte in name.bytes() {
        if byte.is_ascii_alphanumeric() || b"._-".contains(&byte) {
            label.push(byte.into());
        } else {
            // Writing to a string cannot fail.
            let _ = write!(label, "%{byte:02X}");
        }
    }
    label
}
