//! What a coordinator remembers of the writes that leaders have refused, until their transaction is decided.
//!
//! Refusals are added and ended under the lock of the transaction's shard, so none outlives its transaction.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicU64, Ordering};

use fencepost_lock::Lock;
use fencepost_partition::is_before;
use fencepost_records::Batch;
use fencepost_types::{ErrorCode, Nanos, PartitionIndex, ProducerId, Sequence, TopicName, TopicPartition};

/// The most transactions with refusals, and the most partitions of each. Refusals that clients retry make room first.
const TRANSACTIONS_MAX: usize = 1_024;
pub const PARTITIONS_MAX: usize = 32;
/// The most refused records of a transaction that are known by their content. They fit one line of an inquiry.
pub(crate) const DIGESTS_MAX: usize = 2_000;
/// The size of the filter of producer ids: two bits for each transaction that the table can hold.
const FILTER_WORDS: usize = 2 * TRANSACTIONS_MAX / 64;

/// What one partition has refused of one transaction.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RefusedWrite {
    pub partition: TopicPartition,
    /// The partition has all the refused records once it has reached this sequence.
    pub last_sequence: Sequence,
    pub code: ErrorCode,
    /// Whether the producer has given a refused sequence to another record, so that reaching it proves nothing.
    pub is_replaced: bool,
    /// The [digests](Digester) of the records that the append has refused.
    pub digests: BTreeSet<u32>,
    /// The lowest sequence of those records. An equal record below it was not sent again, but before them.
    pub first_sequence: Sequence,
}

/// Gives each record a checksum of its key and value, which all brokers compute alike. Equal records get consecutive ones, so that one
/// of them cannot stand for two.
#[derive(Default)]
pub struct Digester(BTreeMap<u32, u32>);

impl Digester {
    /// The digests of `batch`, as far as it can be read. It skips the records whose first digest is not `wanted`.
    pub fn digests(&mut self, batch: &Batch, wanted: impl Fn(u32) -> bool) -> Vec<u32> {
        let records = batch.records().into_iter().flatten().map_while(Result::ok);
        let checksums = records.map(|it| {
            let fields = [it.key.as_deref(), it.value.as_deref()];
            fields.into_iter().fold(0, |checksum, field| {
                let length = field.map_or(-1, |it| it.len() as i64).to_be_bytes();
                crc32c::crc32c_append(crc32c::crc32c_append(checksum, &length), field.unwrap_or_default())
            })
        });
        let numbered = checksums.filter(|it| wanted(*it)).map(|checksum| {
            let seen = self.0.entry(checksum).or_default();
            checksum.wrapping_add(std::mem::replace(seen, *seen + 1))
        });
        numbered.take(DIGESTS_MAX).collect()
    }
}

/// Whether the same batch would be refused again. A gap in the sequences closes when an earlier batch is retried.
pub fn is_final(code: ErrorCode) -> bool {
    !code.is_none() && !code.is_retriable() && code != ErrorCode::OutOfOrderSequenceNumber
}

#[derive(Default)]
pub struct RefusedWrites {
    by_producer: Lock<BTreeMap<ProducerId, Entry>>,
    /// Has the [bit](filter_bit) of each producer in the table, which spares the commits of the others its lock.
    filter: [AtomicU64; FILTER_WORDS],
}

struct Entry {
    shard: PartitionIndex,
    since: Nanos,
    writes: Vec<RefusedWrite>,
    /// How many refused batches of each of those partitions have come without their digests, which follow in a second report.
    undigested: BTreeMap<TopicPartition, i32>,
    /// The write that the latest commit was found to lack.
    missing: Option<RefusedWrite>,
}

impl RefusedWrites {
    /// False only if the producer has no refusal. It takes no lock.
    #[inline]
    pub fn may_have(&self, producer_id: ProducerId) -> bool {
        let (word, bit) = filter_bit(producer_id);
        self.filter[word].load(Ordering::Acquire) & bit != 0
    }

    /// Takes in a leader's report. One without an error code only says that a sequence was replaced.
    pub(crate) fn add(&self, now: Nanos, shard: PartitionIndex, producer_id: ProducerId, new: RefusedWrite) {
        self.change(|all| {
            if !all.contains_key(&producer_id) {
                if new.code.is_none() {
                    return;
                }
                if all.len() >= TRANSACTIONS_MAX
                    && let Some((&least, _)) = all.iter().min_by_key(|(_, it)| (it.has_final(), it.since))
                {
                    all.remove(&least);
                }
            }
            let empty =
                Entry { shard, since: now, writes: Vec::new(), undigested: BTreeMap::new(), missing: None };
            all.entry(producer_id).or_insert(empty).add(new);
        });
    }

    /// A write has digests only if all its batches have. To find the records of some would prove nothing about the others.
    pub(crate) fn of(&self, producer_id: ProducerId) -> Vec<RefusedWrite> {
        let all = self.by_producer.lock();
        let Some(Entry { writes, undigested, .. }) = all.get(&producer_id) else { return Vec::new() };
        let mut writes = writes.clone();
        writes
            .iter_mut()
            .filter(|it| undigested.get(&it.partition) != Some(&0))
            .for_each(|it| it.digests.clear());
        writes
    }

    /// Keeps the result of a commit's check for the event of the decision.
    pub(crate) fn set_missing(&self, producer_id: ProducerId, missing: Option<RefusedWrite>) {
        if let Some(entry) = self.by_producer.lock().get_mut(&producer_id) {
            entry.missing = missing;
        }
    }

    /// Forgets a transaction that is over. Returns the write that its commit was found to lack.
    #[inline]
    pub(super) fn end(&self, producer_id: ProducerId) -> Option<RefusedWrite> {
        if self.may_have(producer_id) { self.change(|all| all.remove(&producer_id)?.missing) } else { None }
    }

    /// Another coordinator may end these transactions, and below version 2 the next ones have the same epoch.
    pub(super) fn resign(&self, shard: PartitionIndex) {
        self.change(|all| all.retain(|_, it| it.shard != shard));
    }

    /// Forgets what a deleted topic has refused. A new topic of its name has none of the retries that the old one took.
    pub(super) fn forget_topic(&self, topic: &TopicName) {
        for entry in self.by_producer.lock().values_mut() {
            entry.writes.retain(|it| it.partition.topic != *topic);
            entry.undigested.retain(|partition, _| partition.topic != *topic);
        }
    }

    #[cold]
    fn change<T>(&self, change: impl FnOnce(&mut BTreeMap<ProducerId, Entry>) -> T) -> T {
        let mut all = self.by_producer.lock();
        let result = change(&mut all);
        let mut words = [0; FILTER_WORDS];
        all.keys().copied().map(filter_bit).for_each(|(word, bit)| words[word] |= bit);
        self.filter.iter().zip(words).for_each(|(word, bits)| word.store(bits, Ordering::Release));
        result
    }
}

/// The index of a word, and one bit in it.
fn filter_bit(producer_id: ProducerId) -> (usize, u64) {
    let id = producer_id.0.unsigned_abs() as usize;
    (id / 64 % FILTER_WORDS, 1 << (id % 64))
}

impl Entry {
    fn add(&mut self, mut new: RefusedWrite) {
        let room = DIGESTS_MAX.saturating_sub(self.writes.iter().map(|it| it.digests.len()).sum());
        new.digests = new.digests.into_iter().take(room.max(1)).collect();
        if !new.code.is_none() {
            *self.undigested.entry(new.partition.clone()).or_default() +=
                if new.digests.is_empty() { 1 } else { -1 };
        }
        if let Some(known) = self.writes.iter_mut().find(|it| it.partition == new.partition) {
            // A leader does not know where a transaction ends, so the replaced batch may be of an earlier one.
            known.is_replaced |= new.is_replaced && is_final(known.code);
            if !new.code.is_none() && is_before(known.last_sequence, new.last_sequence) {
                known.last_sequence = new.last_sequence;
            }
            if is_final(new.code) {
                known.code = new.code;
            }
            if !new.digests.is_empty()
                && (known.digests.is_empty() || is_before(new.first_sequence, known.first_sequence))
            {
                known.first_sequence = new.first_sequence;
            }
            known.digests.extend(new.digests.into_iter().take(room));
        } else if !new.code.is_none() {
            self.writes.push(RefusedWrite { is_replaced: false, ..new });
        }
        self.writes.sort_by_key(|it| !is_final(it.code));
        self.writes.truncate(PARTITIONS_MAX);
        self.undigested.retain(|partition, _| self.writes.iter().any(|it| it.partition == *partition));
    }

    fn has_final(&self) -> bool {
        self.writes.first().is_some_and(|it| is_final(it.code))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn runs_of_zeros_differ_by_their_length() {
        let digests = [1, 5, 2_000].map(|length| {
            let records = fencepost_kit::plain_batch(fencepost_types::Millis(0), &[&"\0".repeat(length)]);
            Digester::default().digests(&Batch::parse(records).unwrap(), |_| true)
        });
        assert_eq!(BTreeSet::from(digests).len(), 3);
    }

    /// A retry is no replacement, although the leader may have refused that sequence for good in an earlier transaction.
    #[test]
    fn only_a_final_refusal_counts_as_replaced() {
        let is_replaced_after = |code| {
            let table = RefusedWrites::default();
            for (code, is_replaced) in [(code, false), (ErrorCode::None, true)] {
                let write = RefusedWrite {
                    partition: TopicPartition::new("t", 0),
                    last_sequence: Sequence(0),
                    code,
                    is_replaced,
                    digests: [].into(),
                    first_sequence: Sequence(0),
                };
                table.add(Nanos(0), PartitionIndex(0), ProducerId(1), write);
            }
            table.of(ProducerId(1))[0].is_replaced
        };
        let codes = [ErrorCode::OutOfOrderSequenceNumber, ErrorCode::MessageTooLarge];
        assert_eq!(codes.map(is_replaced_after), [false, true]);
    }

    /// Neither many partitions nor many transactions with retriable refusals displace a final one.
    #[test]
    fn the_table_is_bounded() {
        let table = RefusedWrites::default();
        let add = |producer: usize, partition: usize, code| {
            let partition = TopicPartition::new("t", partition as i32);
            let write = RefusedWrite {
                partition,
                last_sequence: Sequence(0),
                code,
                is_replaced: false,
                digests: [].into(),
                first_sequence: Sequence(0),
            };
            table.add(Nanos(producer as u64), PartitionIndex(0), ProducerId(producer as i64), write);
        };
        (0..PARTITIONS_MAX).for_each(|partition| add(0, partition, ErrorCode::NotLeaderOrFollower));
        add(0, PARTITIONS_MAX, ErrorCode::MessageTooLarge);
        (1..=TRANSACTIONS_MAX).for_each(|producer| add(producer, 0, ErrorCode::NotLeaderOrFollower));
        assert_eq!([0, 1, 2].map(|id| table.of(ProducerId(id)).len()), [PARTITIONS_MAX, 0, 1]);
        assert_eq!(table.of(ProducerId(0))[0].code, ErrorCode::MessageTooLarge);
        assert_eq!([0, 1, 2].map(|id| table.may_have(ProducerId(id))), [true, false, true]);
        table.resign(PartitionIndex(0));
        assert!(!table.may_have(ProducerId(0)));
    }
}
