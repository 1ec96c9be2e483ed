//! Compares what `read_committed` readers get with what the markers in the log say.

use std::collections::{BTreeMap, BTreeSet};

use fencepost_kit::requests::{self, READ_COMMITTED};
use fencepost_kit::{ShareConsumer, share_state};
use fencepost_protocol::messages::{DescribeProducersRequest, ShareFetchRequest, describe_producers_request};
use fencepost_records::{Batch, Batches, ControlRecordType};

use super::{DIRECTORY, Run, SEGMENT_BYTES, TOPIC};

const READ_UNCOMMITTED: i8 = 0;
const EARLIEST_LOCAL: i64 = -4;
/// How many segments in a row a power cut may have emptied.
const EMPTY_UPLOADS_MAX: usize = 16;

/// A batch of the log, which has one record.
pub(super) struct Entry {
    pub(super) offset: i64,
    pub(super) producer: (i64, i16),
    /// `None` for a marker.
    pub(super) transaction: Option<String>,
    /// What it says, or what its producer's next marker does.
    pub(super) commits: Option<bool>,
}

impl Entry {
    fn of(batch: &Batch) -> Self {
        let (header, mut records) = (batch.header(), batch.records().expect("a whole batch"));
        let record = records.next().expect("a record").expect("a whole record");
        let kind = header
            .is_control()
            .then(|| ControlRecordType::from_key(record.key.as_deref()).expect("a marker"));
        Self {
            offset: header.base_offset.0,
            producer: (header.producer_id.0, header.producer_epoch.0),
            transaction: kind
                .is_none()
                .then(|| String::from_utf8_lossy(&record.value.unwrap_or_default()).into()),
            commits: kind.map(|kind| kind == ControlRecordType::Commit),
        }
    }
}

/// The offsets of the committed records of `log` that lie before its first open transaction.
fn visible(log: &[Entry]) -> impl Iterator<Item = i64> {
    let stable = log.iter().take_while(|it| it.commits.is_some());
    stable.filter(|it| it.transaction.is_some() && it.commits == Some(true)).map(|it| it.offset)
}

impl Run {
    /// Repairs the store, and checks the log, a reader and the disk. Returns the log.
    pub(super) fn audit(&mut self) -> Vec<Entry> {
        self.world.store.repair();
        // A load that has failed is not repeated at once.
        self.pass(3, true);
        let (log, start) = (self.read_log(), self.start());
        let found = log.iter().filter_map(|it| Some((&it.offset, it.transaction.as_ref()?)));
        assert_eq!(Vec::from_iter(found), Vec::from_iter(self.records.range(start..)), "lost write");
        for entry in &log {
            let outcome = entry.transaction.as_ref().and_then(|id| self.outcomes.get(id));
            assert!(
                outcome.is_none_or(|it| entry.commits == Some(*it)),
                "offset {} has changed its outcome",
                entry.offset
            );
        }
        let (from, bytes_max) =
            (start + self.rng.below(log.len() as u64 + 1) as i64, self.rng.pick(&[1, 200, 1 << 20]));
        for from in [start, from] {
            let read = self.read_committed(from, bytes_max);
            let stable = self.world.standing(TOPIC, 0).last_stable_offset.0;
            let expected = Vec::from_iter(visible(&log).filter(|offset| (from..stable).contains(offset)));
            assert_eq!(
                read, expected,
                "a reader from offset {from} gets other records than the committed ones"
            );
        }
        let segments = self
            .world
            .disk
            .files()
            .into_iter()
            .filter(|it| it.starts_with(DIRECTORY) && it.ends_with(".log"));
        let bytes: usize = segments.map(|path| self.world.disk.content(&path).len()).sum();
        assert!(
            self.retention_bytes.is_none_or(|limit| bytes <= limit + SEGMENT_BYTES),
            "the disk keeps {bytes} bytes"
        );
        log
    }

    pub(super) fn local_start(&self) -> i64 {
        self.world.client().call(11, &requests::list_offsets(TOPIC, EARLIEST_LOCAL, -1, 0)).topics[0]
            .partitions[0]
            .offset
    }

    /// All batches from `offset` on, each with the producers that its response names as aborted from there on.
    fn fetch(&self, mut offset: i64, isolation: i8, bytes_max: i32) -> Vec<(Entry, Vec<i64>)> {
        let (mut entries, mut empty_responses) = (Vec::new(), 0);
        loop {
            let mut request = requests::fetch(TOPIC, 0, offset, isolation);
            request.topics[0].partitions[0].partition_max_bytes = bytes_max;
            // A call of the kit replays all logs afterwards, which would take most of a run's time here.
            let call = self.world.client().send(12, &request);
            self.work();
            let row = call.response().responses.remove(0).partitions.remove(0);
            assert_eq!(row.error_code, 0, "a Fetch at offset {offset} fails, although the store works");
            let (aborted, count) = (row.aborted_transactions.unwrap_or_default(), entries.len());
            for batch in Batches::new(row.records.unwrap_or_default().into_bytes()) {
                let entry = Entry::of(&batch.expect("a whole batch"));
                assert!(
                    isolation != READ_COMMITTED || entry.offset < row.last_stable_offset,
                    "offset {} is not stable",
                    entry.offset
                );
                offset = entry.offset + 1;
                let begun = aborted.iter().filter(|txn| txn.first_offset < offset);
                entries.push((entry, begun.map(|txn| txn.producer_id).collect()));
            }
            // An upload without batches costs a reader one empty response, so only the end offset tells that all was read.
            let end = if isolation == READ_COMMITTED { row.last_stable_offset } else { row.high_watermark };
            empty_responses = if entries.len() == count { empty_responses + 1 } else { 0 };
            if empty_responses > if offset < end { EMPTY_UPLOADS_MAX } else { 0 } {
                return entries;
            }
        }
    }

    pub(super) fn read_log(&self) -> Vec<Entry> {
        let mut log = Vec::from_iter(
            self.fetch(self.start(), READ_UNCOMMITTED, 1 << 20).into_iter().map(|(entry, _)| entry),
        );
        let mut next_markers = BTreeMap::new();
        for entry in log.iter_mut().rev() {
            match entry.commits {
                Some(commits) => drop(next_markers.insert(entry.producer.0, commits)),
                None => entry.commits = next_markers.get(&entry.producer.0).copied(),
            }
        }
        log
    }

    /// Each producer id has one transaction, so no marker needs to end its place among the aborted ones.
    fn read_committed(&self, offset: i64, bytes_max: i32) -> Vec<i64> {
        let entries = self.fetch(offset, READ_COMMITTED, bytes_max).into_iter();
        let kept =
            entries.filter(|(it, aborted)| it.transaction.is_some() && !aborted.contains(&it.producer.0));
        kept.map(|(entry, _)| entry.offset).collect()
    }

    pub(super) fn read_as_share_group(&mut self, log: &[Entry]) {
        let client = self.world.client();
        client.call(6, &requests::find_share_coordinator("g", self.topic_id, 0));
        let configs = [("share.isolation.level", "read_committed"), ("share.auto.offset.reset", "earliest")];
        client.call(1, &requests::set_group_configs("g", &configs));
        let mut initialize = share_state::initialize("g", self.topic_id);
        initialize.topics[0].partitions[0].start_offset = -1;
        client.call(0, &initialize);
        let (member, mut acquired) = (ShareConsumer::new(client, "m", self.topic_id), BTreeSet::new());
        // A fetch gets at most one remote segment.
        for _ in 0..log.len() / 2 + 3 {
            let call = member.client.send(2, &ShareFetchRequest { max_wait_ms: 1, ..member.request() });
            while !call.is_done() {
                self.work();
                self.world.advance_ms(1);
            }
            acquired.extend(
                ShareConsumer::acquired(&call.response())
                    .into_iter()
                    .flat_map(|(first, last, _)| first..=last),
            );
        }
        self.look();
        // A marker may lie in an acquired range.
        acquired.retain(|offset| self.records.contains_key(offset));
        let stable = self.world.standing(TOPIC, 0).last_stable_offset.0;
        assert_eq!(
            acquired,
            visible(log).filter(|offset| *offset < stable).collect(),
            "a share group gets other records than the committed ones"
        );
    }

    /// Each producer of the partition, and whether its transaction is open.
    fn producers(&self) -> BTreeMap<i64, bool> {
        let topics =
            vec![describe_producers_request::Topics { name: TOPIC.to_owned(), partition_indexes: vec![0] }];
        let mut response =
            self.world.client().call(0, &DescribeProducersRequest { topics, ..Default::default() });
        let producers = response.topics.remove(0).partitions.remove(0).active_producers;
        producers.into_iter().map(|it| (it.producer_id, it.current_txn_start_offset >= 0)).collect()
    }

    pub(super) fn open_producers(&self) -> Vec<i64> {
        self.producers().into_iter().filter_map(|(id, is_open)| is_open.then_some(id)).collect()
    }

    /// No replay finds the producers of the segments that have left the disk. Only a snapshot has them.
    pub(super) fn check_producers(&self, log: &[Entry]) {
        let known = self.producers();
        let lost = log.iter().find(|it| !known.contains_key(&it.producer.0));
        assert!(
            lost.is_none(),
            "the partition has forgotten the producer of offset {:?}",
            lost.map(|it| it.offset)
        );
    }
}
