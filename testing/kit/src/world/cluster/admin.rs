//! What an operator does and sees. Each change goes straight to the controller, and ends with [`Cluster::settle`].

use fencepost_metadata::image::Partition;
use fencepost_protocol::messages::{
    AlterPartitionReassignmentsRequest, DeleteTopicsRequest, ElectLeadersRequest,
    IncrementalAlterConfigsRequest, alter_partition_reassignments_request, create_topics_request,
    elect_leaders_request, incremental_alter_configs_request,
};
use fencepost_protocol::{Request, encode_request};
use fencepost_records::{Batch, Batches};
use fencepost_types::{BrokerId, Uuid};

use super::Cluster;
use super::quorum::Served;
use super::wires::Parsed;
use crate::{plain_batch, requests, values_of};

const TIMEOUT_MS: i32 = 1_000;

impl Cluster {
    /// Sends a request to the active controller, past the network.
    pub fn ask_controller<R: Request>(&self, version: i16, request: &R) -> R::Response {
        let request = Parsed::new(encode_request(0, Some("operator"), version, request).into_bytes());
        let active = self.active_controller();
        let served = self.quorum.borrow_mut().serve(active, &request, false);
        let Served::Answer(answer) = served else { panic!("the quorum is stalled") };
        // Whoever sets a jitter watches every step, and takes them all.
        if self.jitter.borrow().is_none() {
            self.settle();
        }
        answer.decode().unwrap()
    }

    /// Creates a topic with these replicas for each partition, and returns its id.
    pub fn create_topic(&self, name: &str, replicas: &[&[i32]], configs: &[(&str, &str)]) -> Uuid {
        use create_topics_request::{Assignments, Configs};
        let mut request = requests::create_topic(name, -1);
        let topic = &mut request.topics[0];
        topic.replication_factor = -1;
        for (partition_index, ids) in (0..).zip(replicas) {
            topic.assignments.push(Assignments { partition_index, broker_ids: ids.to_vec() });
        }
        for (name, value) in configs {
            topic.configs.push(Configs { name: name.to_string(), value: Some(value.to_string()) });
        }
        let created = self.ask_controller(7, &request).topics.remove(0);
        assert_eq!(created.error_code, 0, "{created:?}");
        created.topic_id
    }

    /// Deletes a topic.
    pub fn delete_topic(&self, name: &str) {
        let request = DeleteTopicsRequest {
            topic_names: vec![name.to_owned()],
            timeout_ms: TIMEOUT_MS,
            ..Default::default()
        };
        assert_eq!(self.ask_controller(5, &request).responses[0].error_code, 0);
    }

    /// Sets a dynamic configuration key of a topic (type 2) or a broker (type 4).
    pub fn set_config(&self, resource_type: i8, name: &str, key: &str, value: &str) {
        use incremental_alter_configs_request::{Configs, Resources};
        let configs =
            vec![Configs { name: key.to_owned(), value: Some(value.to_owned()), ..Default::default() }];
        let resources = vec![Resources { resource_type, resource_name: name.to_owned(), configs }];
        let response =
            self.ask_controller(1, &IncrementalAlterConfigsRequest { resources, validate_only: false });
        assert_eq!(response.responses[0].error_code, 0, "{response:?}");
    }

    /// Begins a reassignment, or cancels one if `replicas` is empty. Returns the error code.
    pub fn reassign(&self, topic: &str, partition_index: i32, replicas: &[i32]) -> i16 {
        use alter_partition_reassignments_request::{Partitions, Topics};
        let replicas = (!replicas.is_empty()).then(|| replicas.to_vec());
        let topics = vec![Topics {
            name: topic.to_owned(),
            partitions: vec![Partitions { partition_index, replicas }],
        }];
        let request =
            AlterPartitionReassignmentsRequest { topics, timeout_ms: TIMEOUT_MS, ..Default::default() };
        self.ask_controller(0, &request).responses[0].partitions[0].error_code
    }

    /// Elects the first replica, and returns the error code.
    pub fn elect_preferred(&self, topic: &str, partition: i32) -> i16 {
        self.elect(0, topic, partition)
    }

    /// Elects any live replica of a leaderless partition, and returns the error code.
    pub fn elect_unclean(&self, topic: &str, partition: i32) -> i16 {
        self.elect(1, topic, partition)
    }

    fn elect(&self, election_type: i8, topic: &str, partition: i32) -> i16 {
        let asked =
            elect_leaders_request::TopicPartitions { topic: topic.to_owned(), partitions: vec![partition] };
        let request = ElectLeadersRequest {
            election_type,
            topic_partitions: Some(vec![asked]),
            timeout_ms: TIMEOUT_MS,
        };
        self.ask_controller(2, &request).replica_election_results[0].partition_result[0].error_code
    }

    /// Makes an ISR member the first replica and elects it.
    #[track_caller]
    pub fn move_leader(&self, topic: &str, partition: i32, leader: i32) {
        let mut replicas: Vec<i32> =
            self.partition(topic, partition).replicas.iter().map(|id| id.0).collect();
        replicas.sort_by_key(|id| *id != leader);
        let codes = (self.reassign(topic, partition, &replicas), self.elect_preferred(topic, partition));
        assert_eq!(self.leader(topic, partition), leader, "{codes:?}");
    }

    /// A partition as the controller has it.
    #[track_caller]
    pub fn partition(&self, topic: &str, partition: i32) -> Partition {
        self.image().partition(topic, partition).expect("the partition exists").clone()
    }

    /// Its leader, or −1.
    pub fn leader(&self, topic: &str, partition: i32) -> i32 {
        self.partition(topic, partition).leader.0
    }

    /// Its ISR, sorted.
    pub fn isr(&self, topic: &str, partition: i32) -> Vec<i32> {
        let mut isr: Vec<i32> = self.partition(topic, partition).isr.iter().map(|id| id.0).collect();
        isr.sort_unstable();
        isr
    }

    /// The epoch of a broker's registration, or −1.
    pub fn broker_epoch(&self, id: i32) -> i64 {
        self.image().broker(BrokerId(id)).map_or(-1, |broker| broker.epoch.0)
    }

    /// Whether a broker is fenced, or not registered.
    pub fn is_fenced(&self, id: i32) -> bool {
        !self.image().is_alive(BrokerId(id))
    }

    /// Produces one batch at the leader, with a timeout of one second. Returns the error code, which is 0 for `acks` 0.
    pub fn produce(&self, topic: &str, partition: i32, acks: i16, values: &[&str]) -> i16 {
        let request =
            requests::produce(None, acks, vec![(topic, partition, plain_batch(self.wall(), values))]);
        let call = self.client(self.leader(topic, partition)).send(12, &request);
        self.run_until(|| call.is_done());
        self.settle();
        if acks == 0 { 0 } else { call.response().responses[0].partition_responses[0].error_code }
    }

    /// The values that a consumer reads from the leader, aborted ones included.
    pub fn values(&self, topic: &str, partition: i32) -> Vec<String> {
        let leader = self.leader(topic, partition);
        let (mut at, mut values) =
            (self.node(leader).standing(topic, partition).log_start_offset, Vec::new());
        loop {
            let row =
                requests::read(&self.client(leader), topic, partition, at.0, requests::READ_UNCOMMITTED);
            assert_eq!(row.error_code, 0);
            let records = row.records.unwrap_or_default();
            values.extend(values_of(&records));
            let Some(last) = Batches::new(records.into_bytes()).last() else { return values };
            at = last.unwrap().last_offset().next();
        }
    }

    /// The whole batches in a replica's segment files. The broker need not run.
    pub fn batches(&self, id: i32, topic: &str, partition: i32) -> Vec<Batch> {
        let (directory, mut batches) = (format!("{topic}-{partition}/"), Vec::new());
        for disk in self.disks(id) {
            for path in
                disk.files().iter().filter(|path| path.starts_with(&directory) && path.ends_with(".log"))
            {
                batches.extend(Batches::new(disk.content(path).into()).map_while(Result::ok));
            }
        }
        batches
    }

    /// Asserts that every running replica has the leader's bytes, from its log start offset to its high watermark.
    #[track_caller]
    pub fn assert_replicas_equal(&self, topic: &str, partition: i32) {
        let Partition { leader, replicas, .. } = self.partition(topic, partition);
        let standing = self.node(leader.0).standing(topic, partition);
        let committed = |id: &BrokerId| -> Vec<_> {
            let all = self
                .batches(id.0, topic, partition)
                .into_iter()
                .map(|it| (it.last_offset(), it.into_bytes()));
            all.filter(|(last, _)| (standing.log_start_offset..standing.high_watermark).contains(last))
                .collect()
        };
        for id in replicas.iter().filter(|id| self.is_running(id.0)) {
            assert_eq!(
                committed(id),
                committed(&leader),
                "{topic}-{partition} on broker {id} and on its leader"
            );
        }
    }
}
