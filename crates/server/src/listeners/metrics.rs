//! The metrics of listeners, pending logins and certificates.

use std::fmt;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use prometheus_client::collector::Collector;
use prometheus_client::encoding::{DescriptorEncoder, EncodeMetric};
use prometheus_client::metrics::MetricType::{Counter, Gauge};
use prometheus_client::metrics::counter::ConstCounter;
use prometheus_client::metrics::gauge::ConstGauge;

use super::set::{Dropped, ListenerSet};

/// Reads the listeners on each scrape.
pub(crate) struct ListenerMetrics(pub(crate) Arc<ListenerSet>);

impl fmt::Debug for ListenerMetrics {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("ListenerMetrics")
    }
}

impl Collector for ListenerMetrics {
    fn encode(&self, mut encoder: DescriptorEncoder<'_>) -> Result<(), fmt::Error> {
        let listeners = || self.0.all.iter().map(|open| (("listener", open.advertised.name.as_str()), open));
        let mut family =
            encoder.encode_descriptor("fencepost_connections", "Open connections", None, Gauge)?;
        for (name, open) in listeners() {
            ConstGauge::new(open.connections.load(Ordering::Relaxed) as i64)
                .encode(family.encode_family(&[name])?)?;
        }
        let help = "Connections that were within the limits";
        let mut family = encoder.encode_descriptor("fencepost_connections_accepted", help, None, Counter)?;
        for (name, open) in listeners() {
            ConstCounter::new(open.accepted.load(Ordering::Relaxed))
                .encode(family.encode_family(&[name])?)?;
        }
        let help = "Connections that a limit closed";
        let mut family = encoder.encode_descriptor("fencepost_connections_dropped", help, None, Counter)?;
        for (name, open) in listeners() {
            for why in Dropped::ALL {
                let count = ConstCounter::new(open.dropped[why as usize].0.load(Ordering::Relaxed));
                count.encode(family.encode_family(&[name, ("reason", why.label_and_text().0)])?)?;
            }
        }
        let help = "When the first certificate of a store expires";
        let mut family = encoder.encode_descriptor(
            "fencepost_tls_certificate_expiry_timestamp_seconds",
            help,
            None,
            Gauge,
        )?;
        for (name, context) in
            listeners().filter_map(|(name, open)| Some((name, open.tls.as_ref()?.context())))
        {
            let truststore = context.truststore_expiry_s.map(|expiry_s| ("truststore", expiry_s));
            for (store, expiry_s) in [("keystore", context.expiry_s)].into_iter().chain(truststore) {
                ConstGauge::new(expiry_s).encode(family.encode_family(&[name, ("store", store)])?)?;
            }
        }
        let (count, bytes) = self.0.pending.count_and_bytes();
        for (name, help, value) in [
            ("fencepost_pending_logins", "Connections in their TLS handshake or first SASL login", count),
            ("fencepost_pending_login_bytes", "Bytes that these connections have sent", bytes),
        ] {
            ConstGauge::new(value as i64).encode(encoder.encode_descriptor(name, help, None, Gauge)?)?;
        }
        Ok(())
    }
}
