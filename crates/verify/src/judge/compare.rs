//! Compares the output of two runs. Order, partitions, headers and timestamps may differ in a correct application.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::str::FromStr;
use std::sync::Arc;

use bytes::Bytes;
use serde_json::Value;

/// A committed record of the application.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Output {
    pub(crate) topic: Arc<str>,
    pub(crate) partition: i32,
    pub(crate) offset: i64,
    pub(crate) key: Option<Bytes>,
    pub(crate) value: Option<Bytes>,
}

/// What must be equal in two runs.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Compare {
    /// How often each pair of key and value occurs.
    Records,
    /// How often each key occurs.
    Key,
    /// How often each combination of these JSON fields occurs. Dots lead into nested objects.
    Fields(Vec<String>),
    /// The last value of each key.
    Last,
}

/// Records that count as the same, and of which one run has more than the other.
#[derive(Debug)]
pub(crate) struct Mismatch<'a> {
    pub(crate) expected: Vec<&'a Output>,
    pub(crate) found: Vec<&'a Output>,
}

impl Mismatch<'_> {
    pub(crate) fn missing(&self) -> usize {
        self.expected.len().saturating_sub(self.found.len())
    }

    pub(crate) fn duplicated(&self) -> usize {
        if self.expected.is_empty() { 0 } else { self.found.len().saturating_sub(self.expected.len()) }
    }

    pub(crate) fn unexpected(&self) -> usize {
        if self.expected.is_empty() { self.found.len() } else { 0 }
    }
}

impl Compare {
    pub(crate) fn mismatches<'a>(&self, expected: &'a [Output], found: &'a [Output]) -> Vec<Mismatch<'a>> {
        let mut classes = BTreeMap::<_, [Vec<_>; 2]>::new();
        for (side, records) in [expected, found].into_iter().enumerate() {
            for record in self.counted(records) {
                classes.entry((&record.topic, self.identity(record))).or_default()[side].push(record);
            }
        }
        let unequal = classes.into_values().filter(|[expected, found]| expected.len() != found.len());
        unequal.map(|[expected, found]| Mismatch { expected, found }).collect()
    }

    /// Why this comparison would say nothing about `output`.
    pub(crate) fn objection(&self, output: &[Output]) -> Option<String> {
        match self {
            Self::Records => None,
            Self::Key | Self::Last => {
                output.iter().all(|it| it.key.is_none()).then(|| "no output record has a key".to_owned())
            }
            Self::Fields(paths) => {
                let is_absent =
                    |path: &&String| output.iter().filter_map(json).all(|it| field(&it, path).is_none());
                paths
                    .iter()
                    .find(is_absent)
                    .map(|path| format!("no output record has the JSON field `{path}`"))
            }
        }
    }

    /// The comparison that tells the most records apart, of those under which two runs agree.
    pub(crate) fn suggest(first: &[Output], second: &[Output]) -> Option<Self> {
        let agrees = |it: &Self| it.objection(first).is_none() && it.mismatches(first, second).is_empty();
        let sample = first.iter().find_map(json);
        let names = sample.iter().filter_map(Value::as_object).flat_map(|object| object.keys().cloned());
        let stable: Vec<_> = names.filter(|name| agrees(&Self::Fields(vec![name.clone()]))).collect();
        let fields = (!stable.is_empty()).then_some(Self::Fields(stable));
        let distinct = |it: &Self| {
            it.counted(first).into_iter().map(|record| it.identity(record)).collect::<BTreeSet<_>>().len()
        };
        [Self::Key].into_iter().chain(fields).chain([Self::Last]).filter(agrees).max_by_key(distinct)
    }

    fn counted<'a>(&self, records: &'a [Output]) -> Vec<&'a Output> {
        if *self != Self::Last {
            return records.iter().collect();
        }
        let last: BTreeMap<_, _> =
            records.iter().map(|it| ((&it.topic, it.partition, &it.key), it)).collect();
        // A key that was deleted equals one that a cache never let out.
        last.into_values().filter(|it| it.value.is_some()).collect()
    }

    fn identity(&self, record: &Output) -> [Option<Bytes>; 2] {
        let whole = || [record.key.clone(), record.value.clone()];
        match self {
            Self::Records | Self::Last => whole(),
            Self::Key => [record.key.clone(), None],
            Self::Fields(paths) => json(record).map_or_else(whole, |value| {
                let fields: Value = paths.iter().map(|path| field(&value, path).cloned()).collect();
                [None, Some(fields.to_string().into())]
            }),
        }
    }
}

fn json(record: &Output) -> Option<Value> {
    serde_json::from_slice(record.value.as_ref()?).ok()
}

fn field<'a>(value: &'a Value, path: &str) -> Option<&'a Value> {
    value.get(path).or_else(|| path.split('.').try_fold(value, |value, name| value.get(name)))
}

impl FromStr for Compare {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        match (text, text.strip_prefix("field:")) {
            ("records", _) => Ok(Self::Records),
            ("key", _) => Ok(Self::Key),
            ("last", _) => Ok(Self::Last),
            (_, Some(paths)) if !paths.split(',').any(str::is_empty) => {
                Ok(Self::Fields(paths.split(',').map(str::to_owned).collect()))
            }
            _ => Err("expected records, key, last, or field:NAME,…"),
        }
    }
}

impl fmt::Display for Compare {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Records => formatter.write_str("records"),
            Self::Key => formatter.write_str("key"),
            Self::Fields(paths) => write!(formatter, "field:{}", paths.join(",")),
            Self::Last => formatter.write_str("last"),
        }
    }
}
