//! Tiered storage on three brokers that share a store.

mod deletion;
mod elections;
mod emptied;
mod expired;
mod followers;
mod owners;
mod sharing;

use std::cell::Cell;
use std::collections::BTreeSet;
use std::rc::Rc;

use fencepost_kit::requests::{self, READ_COMMITTED};
use fencepost_kit::{Cluster, StoreCall, StoreFault, batch};
use fencepost_protocol::messages::*;
use fencepost_records::Batches;
use fencepost_types::{ErrorCode, TopicPartition};

const BROKER: [(&str, &str); 9] = [
    ("remote.log.storage.system.enable", "true"),
    ("fencepost.remote.log.store", "/store"),
    ("remote.log.manager.task.interval.ms", "200"),
    ("fencepost.remote.log.check.bytes.per.second", "0"),
    ("fencepost.remote.log.delete.delay.ms", "1000"),
    ("log.retention.check.interval.ms", "500"),
    ("log.segment.delete.delay.ms", "0"),
    // The tests write their own markers.
    ("transaction.partition.verification.enable", "false"),
    ("fencepost.hanging.transactions", "off"),
];
/// A segment takes three small batches.
const TOPIC: [(&str, &str); 4] = [
    ("internal.segment.bytes", "250"),
    ("remote.storage.enable", "true"),
    ("local.retention.bytes", "1"),
    ("min.insync.replicas", "1"),
];

const IDEMPOTENT: i64 = 9;

/// A cluster with the tiered topic `t`, which broker 1 leads.
struct Rig {
    cluster: Rc<Cluster>,
}

/// A producer id, its epoch and its next sequence.
struct Writer((i64, i16), Cell<i32>);

impl Writer {
    fn new(id: i64) -> Self {
        Self((id, 1), Cell::new(0))
    }
}

impl Rig {
    fn new() -> Self {
        Self::on(Cluster::with(3, &BROKER), &[1, 2, 3])
    }

    fn on(cluster: Rc<Cluster>, replicas: &[i32]) -> Self {
        cluster.create_topic("t", &[replicas], &TOPIC);
        Self { cluster }
    }

    fn pass(&self, seconds: i64) {
        self.cluster.advance_ms(seconds * 1_000);
    }

    fn leader(&self) -> i32 {
        self.cluster.leader("t", 0)
    }

    fn await_isr(&self, ids: &[i32]) {
        self.cluster.run_until(|| self.cluster.isr("t", 0) == ids);
    }

    fn write(&self, count: usize, value: &str) {
        (0..count).for_each(|_| assert_eq!(self.cluster.produce("t", 0, -1, &[value]), 0));
    }

    /// The code and the offset of a batch. It is transactional, unless its producer is [`IDEMPOTENT`].
    fn send(&self, id: (i64, i16), sequence: i32, value: &str) -> (ErrorCode, i64) {
        let records = batch(id, sequence, id.0 != IDEMPOTENT, self.cluster.wall(), &[value]);
        let request = requests::produce((id.0 != IDEMPOTENT).then_some("x"), -1, vec![("t", 0, records)]);
        let row = self
            .cluster
            .client(self.leader())
            .call(9, &request)
            .responses
            .remove(0)
            .partition_responses
            .remove(0);
        (ErrorCode::from_code(row.error_code).unwrap(), row.base_offset)
    }

    fn write_as(&self, writer: &Writer, count: usize, value: &str) {
        for _ in 0..count {
            assert_eq!(self.send(writer.0, writer.1.replace(writer.1.get() + 1), value).0, ErrorCode::None);
        }
    }

    fn end(&self, writer: &Writer, commits: bool) {
        let request = requests::write_markers(vec![requests::marker(writer.0, commits, 0, &[("t", 0)])]);
        let response = self.cluster.client(self.leader()).call(1, &request);
        assert_eq!(response.markers[0].topics[0].partitions[0].error_code, 0);
    }

    /// The log start, the local start and the log end of a replica.
    fn offsets(&self, id: i32) -> [i64; 3] {
        let replica = self.cluster.node(id).broker().replica(&TopicPartition::new("t", 0)).unwrap();
        let offsets = replica
            .with(|it| [it.log.log_start_offset(), it.log.local_log_start_offset(), it.log.log_end_offset()]);
        offsets.unwrap().map(|it| it.0)
    }

    /// The values that a `read_committed` consumer gets from a replica, from its log start on.
    fn read(&self, id: i32) -> Vec<String> {
        let (mut offset, mut values) = (self.offsets(id)[0], Vec::new());
        for _ in 0..1_000 {
            let request = requests::fetch("t", 0, offset, READ_COMMITTED);
            let row = self.cluster.client(id).call(12, &request).responses.remove(0).partitions.remove(0);
            assert_eq!(row.error_code, 0, "at offset {offset} of broker {id}");
            if offset >= row.last_stable_offset {
                return values;
            }
            let (mut aborted, mut aborting) = (row.aborted_transactions.unwrap(), BTreeSet::new());
            for batch in Batches::new(row.records.unwrap().into_bytes()).map(Result::unwrap) {
                let header = batch.header();
                aborting.extend(
                    aborted
                        .extract_if(.., |it| it.first_offset <= header.last_offset().0)
                        .map(|it| it.producer_id),
                );
                if header.is_control() {
                    aborting.remove(&header.producer_id.0);
                } else if !aborting.contains(&header.producer_id.0) {
                    let records = batch.records().unwrap().map(Result::unwrap);
                    values.extend(records.map(|it| String::from_utf8(it.value.unwrap().to_vec()).unwrap()));
                }
                offset = header.next_offset().0;
            }
        }
        panic!("the reader is stuck at offset {offset} of broker {id}");
    }

    /// The offsets of the descriptions in the store.
    fn uploads(&self) -> Vec<(i64, i64)> {
        let names = self.cluster.store().objects().into_keys().filter(|name| name.ends_with(".description"));
        let offsets = |name: &str| (name[..20].parse().unwrap(), name[21..41].parse().unwrap());
        names.map(|name| offsets(name.split_once('/').unwrap().1)).collect()
    }

    /// What `doctor` is told of a broker's tiering.
    fn troubles(&self, id: i32) -> String {
        let report = self.cluster.node(id).broker().tiered_report().unwrap();
        let troubles = report.stalled.into_iter().chain(report.damaged).map(|it| it.sentence);
        Vec::from_iter(report.outage.into_iter().chain(troubles)).join("\n")
    }

    fn set(&self, settings: &[(&str, &str)]) {
        let mut request = requests::set_group_configs("t", settings);
        request.resources[0].resource_type = 2;
        let response = self.cluster.ask_controller(1, &request);
        assert_eq!(response.responses[0].error_code, 0, "{response:?}");
    }

    fn delete_records(&self, offset: i64) {
        let partition = delete_records_request::Partitions { partition_index: 0, offset };
        let topics =
            vec![delete_records_request::Topics { name: "t".to_owned(), partitions: vec![partition] }];
        let response = self
            .cluster
            .client(self.leader())
            .call(2, &DeleteRecordsRequest { topics, timeout_ms: 1_000, ..Default::default() });
        assert_eq!(self.offsets(self.leader())[0], offset, "{response:?}");
    }

    /// Stops `id` and waits until it has left the ISR.
    fn kill(&self, id: i32) {
        self.cluster.kill(id);
        self.cluster.run_until(|| self.cluster.is_fenced(id));
        self.cluster.settle();
    }

    /// Kills the running brokers, and elects `id` without the records that it lacks.
    fn elect_unclean(&self, id: i32) {
        self.cluster.ids().into_iter().filter(|it| self.cluster.is_running(*it)).for_each(|it| self.kill(it));
        self.cluster.start(id);
        self.cluster.elect_unclean("t", 0);
        self.cluster.run_until(|| self.leader() == id);
        self.pass(1);
    }
}

fn repeated(parts: &[(usize, &str)]) -> Vec<String> {
    parts.iter().flat_map(|(count, value)| vec![value.to_string(); *count]).collect()
}
