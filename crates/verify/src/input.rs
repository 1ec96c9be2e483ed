//! The records that the application is fed.

use std::collections::BTreeMap;

use fencepost_client::producer::partition_for_key;
use fencepost_client::records::RecordHeader;
use fencepost_client::types::TopicPartition;

/// The input comes in three waves: one builds up state, one meets the fault, and one shows its effect.
pub(crate) const WAVES: usize = 3;
const KEYS_PER_PARTITION: usize = 3;
/// Enough that some pass a filter. Each costs the runs without aborted input one transaction.
const ABORTED_PER_PARTITION: usize = 16;
const WORDS: [&str; 7] = ["ash", "birch", "cedar", "elm", "larch", "oak", "willow"];
const SPACING_MS: i64 = 100;

/// An input record as the user gives it.
#[derive(Clone, Debug, Default)]
pub struct Record {
    /// `None` is null.
    pub key: Option<Vec<u8>>,
    /// `None` is null.
    pub value: Option<Vec<u8>>,
    /// Its headers.
    pub headers: Vec<RecordHeader>,
    /// By default shortly before the test.
    pub timestamp_ms: Option<i64>,
    /// By default the one that Java's producer chooses for the key.
    pub partition: Option<usize>,
}

/// A record whose place and time are fixed.
#[derive(Clone, Debug)]
pub(crate) struct Placed {
    pub(crate) partition: usize,
    pub(crate) timestamp_ms: i64,
    pub(crate) record: Record,
}

/// The input of every run. Each topic gets all records.
#[derive(Debug)]
pub struct Input {
    pub(crate) topics: Vec<String>,
    pub(crate) partition_count: usize,
    pub(crate) records: Vec<Placed>,
    /// What the aborted transaction holds: equally many records for each partition that has any.
    pub(crate) aborted: Vec<Placed>,
}

impl Input {
    /// `count` JSON objects with distinct ids, and keys that recur.
    pub fn generated(topics: Vec<String>, partition_count: usize, count: usize, now_ms: i64) -> Self {
        let records = |first_id: usize, count: usize, keys_per_partition: usize| {
            let record = |at: usize| {
                let keys = (1..).map(|number| format!("key-{number}"));
                let key = keys
                    .filter(|key| partition_for_key(key.as_bytes(), partition_count) == at % partition_count)
                    .nth(at / partition_count % keys_per_partition);
                generate(first_id + at, key.unwrap_or_default())
            };
            place((0..count).map(record).collect(), partition_count, now_ms)
        };
        // With a key of their own, aborted records show even in the last values.
        let aborted = records(count + 1, ABORTED_PER_PARTITION * partition_count, KEYS_PER_PARTITION + 1);
        Self { topics, partition_count, records: records(1, count, KEYS_PER_PARTITION), aborted }
    }

    /// The user's records. The aborted ones are copies, since the application may accept nothing else.
    ///
    /// Errors: they are too few, or one names a partition that does not exist.
    pub fn given(
        topics: Vec<String>,
        partition_count: usize,
        records: Vec<Record>,
        now_ms: i64,
    ) -> Result<Self, String> {
        if records.len() < WAVES {
            return Err(format!("at least {WAVES} records are needed: before, during and after a fault"));
        }
        if let Some(last) =
            records.iter().filter_map(|it| it.partition).max().filter(|it| *it >= partition_count)
        {
            return Err(format!("a record is for partition {last}, but --partitions is {partition_count}"));
        }
        let records = place(records, partition_count, now_ms);
        let mut aborted = Vec::new();
        for own in by_partition(&records).values() {
            aborted.extend(
                (0..ABORTED_PER_PARTITION)
                    .rev()
                    .map(|at| own[at * own.len() / ABORTED_PER_PARTITION].clone()),
            );
        }
        Ok(Self { topics, partition_count, records, aborted })
    }

    pub(crate) fn wave(&self, index: usize) -> &[Placed] {
        let start = |index| self.records.len() * index / WAVES;
        &self.records[start(index)..start(index + 1)]
    }

    /// The partition with this index in each topic.
    pub(crate) fn partitions(&self, index: usize) -> impl Iterator<Item = TopicPartition> {
        self.topics.iter().map(move |topic| TopicPartition::new(topic.as_str(), index as i32))
    }

    /// The offsets that the aborted transaction takes in a partition, with its marker.
    pub(crate) const GAP: usize = ABORTED_PER_PARTITION + 1;
}

pub(crate) fn by_partition(records: &[Placed]) -> BTreeMap<usize, Vec<Placed>> {
    let mut partitions = BTreeMap::<_, Vec<_>>::new();
    for record in records {
        partitions.entry(record.partition).or_default().push(record.clone());
    }
    partitions
}

fn generate(id: usize, key: String) -> Record {
    let amount = id * 37 % 100 + 1;
    let text = [id, id / WORDS.len()].map(|at| WORDS[at % WORDS.len()]).join(" ");
    let value = format!(r#"{{"id":{id},"key":"{key}","amount":{amount},"text":"{text}"}}"#);
    Record { key: Some(key.into_bytes()), value: Some(value.into_bytes()), ..Record::default() }
}

fn place(records: Vec<Record>, partition_count: usize, now_ms: i64) -> Vec<Placed> {
    let count = records.len();
    let place = |(at, record): (usize, Record)| {
        let of_key = record.key.as_ref().map(|key| partition_for_key(key, partition_count));
        Placed {
            partition: record.partition.or(of_key).unwrap_or(at % partition_count),
            timestamp_ms: record.timestamp_ms.unwrap_or(now_ms - (count - at) as i64 * SPACING_MS),
            record,
        }
    };
    records.into_iter().enumerate().map(place).collect()
}
