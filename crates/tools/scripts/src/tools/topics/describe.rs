//! `kafka-topics --describe`. Scripts count the lines of its filters, and take none for a healthy cluster. So whatever cannot be read
//! fails the tool.

use std::collections::BTreeMap;

use clap::Args;
use fencepost_client::admin::{self, configs::Detail};
use fencepost_client::{ClientError, ErrorKind, Target};
use fencepost_config::{ConfigSource, ResourceType};
use fencepost_protocol::ApiKey;
use fencepost_protocol::messages::describe_configs_response::Configs;
use fencepost_protocol::messages::describe_topic_partitions_response::Partitions;
use fencepost_protocol::messages::list_partition_reassignments_response::Partitions as Reassignment;
use fencepost_protocol::messages::{ListPartitionReassignmentsRequest, metadata_response};
use fencepost_types::{ErrorCode, TopicPartition, Uuid, java_string_hash};

use super::{Topics, name_of};
use crate::java::{self, joined};
use crate::{Error, Script};

/// Limits how many topics are held in memory with all their settings.
const TOPICS_PER_ROUND_MAX: usize = 500;
const MIN_ISR: &str = "min.insync.replicas";

#[derive(Args)]
#[group(conflicts_with_all = ["list", "create", "alter", "delete"])]
pub(super) struct Filters {
    /// Describe only the partitions whose ISR is smaller than their replication factor.
    #[arg(long = "under-replicated-partitions")]
    under_replicated: bool,
    /// Describe only the partitions without a live leader.
    #[arg(long = "unavailable-partitions")]
    unavailable: bool,
    /// Describe only the partitions without a leader, or whose ISR is smaller than min.insync.replicas.
    #[arg(long = "under-min-isr-partitions")]
    under_min_isr: bool,
    /// Describe only the partitions whose ISR has exactly min.insync.replicas members.
    #[arg(long = "at-min-isr-partitions")]
    at_min_isr: bool,
}

pub(super) async fn run(options: &Topics, script: &Script) -> Result<(), Error> {
    let (topics, is_by_id) = select(options, script).await?;
    let inspector = script.inspector().await?;
    let brokers = inspector.cluster().brokers().await?;
    let mut reassignments = reassignments(script).await?;
    let detail = if options.filters.is_some() { Detail::Key(MIN_ISR) } else { Detail::Values };
    for topics in topics.chunks(TOPICS_PER_ROUND_MAX) {
        let names = Vec::from_iter(topics.iter().map(|it| name_of(it).to_owned()));
        // By an id, Kafka's tool reads Metadata, which has no eligible leader replicas.
        let mut described = match is_by_id {
            true => BTreeMap::new(),
            false => {
                inspector.described_partitions(&names, options.partition_size_limit_per_response).await?
            }
        };
        let mut configs =
            inspector.cluster().configs(&Target::Any, ResourceType::TOPIC.0, &names, detail).await?;
        for topic in topics {
            admin::check(topic.error_code, &None)?;
            let partitions = topic.partitions.iter().map(|it| {
                let key = TopicPartition::new(name_of(topic), it.partition_index);
                let state = described.remove(&key).unwrap_or_else(|| without_elr(it));
                let has_leader = brokers.iter().any(|it| it.id == state.leader_id);
                Partition { state, has_leader, reassignment: reassignments.remove(&key) }
            });
            let mut partitions = Vec::from_iter(partitions);
            partitions.sort_by_key(|it| it.state.partition_index);
            let own =
                configs.remove(name_of(topic)).ok_or(ClientError::Incomplete(ApiKey::DescribeConfigs))??;
            script.print(lines(options, topic, &partitions, own)?)?;
        }
    }
    Ok(())
}

/// The topics in the order of Kafka's tool, and whether an id has selected them.
async fn select(options: &Topics, script: &Script) -> Result<(Vec<metadata_response::Topics>, bool), Error> {
    match (&options.topic, &options.topic_id) {
        (None, None) if options.if_exists => return Err(Error::usage("--if-exists needs --topic or --topic-id")),
        (Some(_), Some(_)) if options.if_exists => script.line(
            "Only topic id will be used when both --topic and --topic-id are specified and topicId is not Uuid.ZERO_UUID",
        )?,
        _ => {}
    }
    let id = options
        .topic_id
        .as_ref()
        .map(|it| Uuid::parse(it).ok_or_else(|| Error::failed(format!("{it} is not a topic id"))));
    if let Some(id) = id.transpose()?.filter(|id| !id.is_zero()) {
        let topics = Vec::from_iter(options.all(script).await?.into_iter().filter(|it| it.topic_id == id));
        if topics.is_empty() && !options.if_exists {
            return Err(Error::failed(format!("TopicId '{id}' does not exist as expected")));
        }
        return Ok((topics, true));
    }
    let mut topics = options.matching(script).await?;
    options.require_any(&topics)?;
    // The admin client copies its map of the topics twice. The capacity of the first copy is that of Java 19 and later.
    for capacity in [topics.len(), (topics.len() * 4).div_ceil(3), topics.len()] {
        java::sized_hash_order(&mut topics, capacity, |it| java_string_hash(name_of(it)));
    }
    Ok((topics, false))
}

fn lines(
    options: &Topics,
    topic: &metadata_response::Topics,
    partitions: &[Partition],
    mut configs: Vec<Configs>,
) -> Result<String, Error> {
    let name = name_of(topic);
    if let Some(filters) = &options.filters {
        let min_isr =
            configs.iter().find(|it| it.name == MIN_ISR).and_then(|it| it.value.as_ref()?.parse().ok());
        let min_isr = min_isr.ok_or(ClientError::Incomplete(ApiKey::DescribeConfigs))?;
        return Ok(partitions
            .iter()
            .filter(|it| filters.select(it, min_isr))
            .map(|it| it.line(name))
            .collect());
    }
    java::hash_order(&mut configs, |it| java_string_hash(&it.name));
    configs.retain(|it| it.config_source != ConfigSource::Default.code());
    let mut lines = format!(
        "Topic: {name}\tTopicId: {}\tPartitionCount: {}\tReplicationFactor: {}\tConfigs: {}\n",
        topic.topic_id,
        partitions.len(),
        partitions.first().map_or(0, Partition::replication_factor),
        joined(configs.iter().map(|it| format!("{}={}", it.name, java::nullable(&it.value))), ",")
    );
    if !options.topics_with_overrides {
        lines.extend(partitions.iter().map(|it| it.line(name)));
    } else if configs.is_empty() {
        lines.clear();
    }
    Ok(lines)
}

impl Filters {
    /// Several filters select what any of them does.
    fn select(&self, partition: &Partition, min_isr: usize) -> bool {
        let in_sync = partition.state.isr_nodes.len();
        (self.under_replicated && in_sync < partition.replication_factor())
            || (self.unavailable && !partition.has_leader)
            || (self.under_min_isr && (!partition.has_leader || in_sync < min_isr))
            || (self.at_min_isr && in_sync == min_isr)
    }
}

struct Partition {
    state: Partitions,
    /// Whether its leader is among the live brokers.
    has_leader: bool,
    reassignment: Option<Reassignment>,
}

impl Partition {
    /// A replica that is being added does not count, or a long move would hold up a rolling restart. The state and the
    /// reassignment come from two requests, so the state may not show the move.
    fn replication_factor(&self) -> usize {
        let replicas = &self.state.replica_nodes;
        let is_shown = |it: &&Reassignment| {
            it.adding_replicas.iter().chain(&it.removing_replicas).any(|id| replicas.contains(id))
        };
        let moving = self.reassignment.as_ref().filter(is_shown);
        moving.map_or(replicas.len(), |it| it.replicas.len().saturating_sub(it.adding_replicas.len()))
    }

    fn line(&self, topic: &str) -> String {
        let (state, ids) = (&self.state, |ids: &[i32]| joined(ids, ","));
        let leader = if self.has_leader { state.leader_id.to_string() } else { "none".to_owned() };
        let moving = self.reassignment.as_ref().map(|it| {
            format!(
                "\tAdding Replicas: {}\tRemoving Replicas: {}",
                ids(&it.adding_replicas),
                ids(&it.removing_replicas)
            )
        });
        let [elr, last_known] = [&state.eligible_leader_replicas, &state.last_known_elr]
            .map(|it| it.as_deref().map_or("N/A".to_owned(), ids));
        format!(
            "\tTopic: {topic}\tPartition: {}\tLeader: {leader}\tReplicas: {}\tIsr: {}{}\tElr: {elr}\tLastKnownElr: {last_known}\n",
            state.partition_index,
            ids(&state.replica_nodes),
            ids(&state.isr_nodes),
            moving.unwrap_or_default()
        )
    }
}

/// The running reassignments. Without the right to list them there are none, so a moving partition counts as
/// under-replicated, which is the safe side. If the controller does not respond, the tool fails, because
/// the brokers then show ISRs that nobody updates.
async fn reassignments(script: &Script) -> Result<BTreeMap<TopicPartition, Reassignment>, Error> {
    let request = ListPartitionReassignmentsRequest { timeout_ms: script.timeout_ms().await?, topics: None };
    let topics =
        match script.cluster().await?.call_checked(&Target::Controller, &request, |it| it.error_code).await {
            Err(error) if error.code() == Some(ErrorCode::ClusterAuthorizationFailed) => Vec::new(),
            Err(error) if error.kind() == ErrorKind::Unsupported => Vec::new(),
            response => response?.topics,
        };
    let mut all = BTreeMap::new();
    for topic in topics {
        all.extend(
            topic
                .partitions
                .into_iter()
                .map(|it| (TopicPartition::new(&*topic.name, it.partition_index), it)),
        );
    }
    Ok(all)
}

fn without_elr(it: &metadata_response::Partitions) -> Partitions {
    Partitions {
        partition_index: it.partition_index,
        leader_id: it.leader_id,
        replica_nodes: it.replica_nodes.clone(),
        isr_nodes: it.isr_nodes.clone(),
        ..Default::default()
    }
}
