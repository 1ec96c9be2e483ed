//! Prometheus' text format, version 0.0.4. Writing to a string cannot fail, so those results are ignored.

use std::fmt::Write as _;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::time::Instant;

use crate::meters::{BOUNDS, Histogram, quantile};

/// The most bytes of a label's value before escaping. A topic's name always fits.
const LABEL_BYTES_MAX: usize = 256;
/// The quantiles, spelled as by the JMX exporter.
const QUANTILES: [(&str, f64); 6] =
    [("0.50", 0.5), ("0.75", 0.75), ("0.95", 0.95), ("0.98", 0.98), ("0.99", 0.99), ("0.999", 0.999)];
/// The range of a histogram's buckets, in microseconds.
const BUCKETS_US: std::ops::RangeInclusive<u64> = 50..=1_000_000_000;

/// The type of a metric.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Kind {
    Counter,
    Gauge,
    /// In seconds.
    Histogram,
    /// What the JMX exporter makes of Kafka's histograms: a gauge with the label `quantile`, and a counter that ends in `_count`.
    /// Typed as a summary, Prometheus 3 would rewrite `0.50` to `0.5`. Recorded values are divided by the number.
    Quantiles(u32),
}

impl Kind {
    pub(super) fn name(self) -> &'static str {
        match self {
            Self::Counter => "counter",
            Self::Gauge => "gauge",
            Self::Histogram => "histogram",
            Self::Quantiles(_) => "quantiles",
        }
    }
}

/// The value of a series.
pub(super) struct Value(f64);

macro_rules! values {
    ($($kind:ty),*) => {
        $(impl From<$kind> for Value {
            fn from(value: $kind) -> Self {
                Self(value as f64)
            }
        })*
    };
}

values!(f64, i64, u64, usize);

impl From<bool> for Value {
    fn from(value: bool) -> Self {
        Self(value.into())
    }
}

/// Writes the series of one metric.
pub(super) struct Series<'a> {
    text: &'a mut String,
    name: &'a str,
    kind: Kind,
    labels: &'a [&'a str],
}

impl<'a> Series<'a> {
    pub(super) fn begin(
        text: &'a mut String,
        name: &'a str,
        kind: Kind,
        labels: &'a [&'a str],
        help: &str,
    ) -> Self {
        let shown = if let Kind::Quantiles(_) = kind { Kind::Gauge } else { kind };
        let _ = writeln!(text, "# HELP {name} {help}\n# TYPE {name} {}", shown.name());
        Self { text, name, kind, labels }
    }

    /// The series without labels.
    pub(super) fn one(&mut self, value: impl Into<Value>) {
        self.put(&[], value);
    }

    /// The series without labels, if its value is known.
    pub(super) fn known(&mut self, value: Option<impl Into<Value>>) {
        value.into_iter().for_each(|value| self.one(value));
    }

    /// One series. `labels` has the values of the metric's labels; empty and missing ones are left out.
    pub(super) fn put(&mut self, labels: &[&str], value: impl Into<Value>) {
        self.line("", labels, ("", ""), value.into().0);
    }

    /// The series that this type of metric has for a histogram.
    pub(super) fn histogram(&mut self, labels: &[&str], histogram: &Histogram) {
        match self.kind {
            Kind::Counter | Kind::Gauge => self.put(labels, histogram.counts().iter().sum::<u64>()),
            Kind::Quantiles(divisor) => {
                let recent = histogram.recent(Instant::now());
                for (name, share) in QUANTILES {
                    self.line("", labels, ("quantile", name), quantile(&recent, share) / f64::from(divisor));
                }
            }
            Kind::Histogram => {
                let mut total = 0.0;
                for (count, bound_us) in histogram.counts().into_iter().zip(BOUNDS) {
                    total += count as f64;
                    if BUCKETS_US.contains(&bound_us)
                        && matches!(bound_us / 10_u64.pow(bound_us.ilog10() - 1), 10 | 25 | 50)
                    {
                        self.line("_bucket", labels, ("le", &(bound_us as f64 / 1e6).to_string()), total);
                    }
                }
                self.line("_bucket", labels, ("le", "+Inf"), total);
                self.line("_sum", labels, ("", ""), histogram.sum() as f64 / 1e6);
                self.line("_count", labels, ("", ""), total);
            }
        }
    }

    fn line(&mut self, suffix: &str, labels: &[&str], last: (&str, &str), value: f64) {
        debug_assert!(labels.len() <= self.labels.len(), "{} has fewer labels than {labels:?}", self.name);
        self.text.extend([self.name, suffix]);
        let mut separator = "{";
        let pairs = self.labels.iter().copied().zip(labels.iter().copied()).chain([last]);
        for (label, value) in pairs.filter(|(_, value)| !value.is_empty()) {
            self.text.extend([std::mem::replace(&mut separator, ","), label, "=\""]);
            escape(self.text, value);
            self.text.push('"');
        }
        self.text.push_str(if separator == "," { "} " } else { " " });
        // Integers are several times faster to format.
        let _ = if value as i64 as f64 == value {
            writeln!(self.text, "{}", value as i64)
        } else {
            writeln!(self.text, "{value}")
        };
    }
}

/// Writes a label's value. One that is cut, or has control characters replaced, ends with a hash to keep it distinct.
fn escape(text: &mut String, value: &str) {
    let kept = &value[..value.floor_char_boundary(LABEL_BYTES_MAX)];
    let mut is_altered = kept.len() < value.len();
    for character in kept.chars() {
        match character {
            '"' | '\\' => text.extend(['\\', character]),
            '\n' => text.push_str("\\n"),
            _ if character.is_control() || character == '…' => {
                is_altered = true;
                text.push('?');
            }
            _ => text.push(character),
        }
    }
    if is_altered {
        let mut hasher = DefaultHasher::new();
        value.hash(&mut hasher);
        let _ = write!(text, "…{:016x}", hasher.finish());
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn escaped(value: &str) -> String {
        let mut text = String::new();
        escape(&mut text, value);
        text
    }

    /// A client's name cannot forge a series, reach a terminal, fill the page, or take the label of another name.
    #[test]
    fn labels_are_escaped_and_cut() {
        assert_eq!(escaped("ä\\\"} 1\nup 0"), r#"ä\\\"} 1\nup 0"#);
        assert!(escaped("\x1b[2J").starts_with("?[2J…"));
        assert_ne!(escaped(&escaped("\0")), escaped("\0"));
        let [a, b] = ["a", "b"].map(|end| escaped(&("漢".repeat(9_000) + end)));
        assert!(a != b && a.len() < LABEL_BYTES_MAX + 20);
    }

    /// Buckets are cumulative, inclusive, and in seconds.
    #[test]
    fn histograms_are_in_seconds() {
        let (mut text, histogram) = (String::new(), Histogram::default());
        [2_500, 2_501].into_iter().for_each(|value| histogram.record(value));
        Series::begin(&mut text, "h", Kind::Histogram, &[], "").histogram(&[], &histogram);
        assert!(
            text.contains("\"0.001\"} 0\nh_bucket{le=\"0.0025\"} 1\nh_bucket{le=\"0.005\"} 2\n"),
            "{text}"
        );
        assert!(text.ends_with("h_bucket{le=\"+Inf\"} 2\nh_sum 0.005001\nh_count 2\n"), "{text}");
    }
}
