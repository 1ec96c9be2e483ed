//! Topic administration. CreateTopics, DeleteTopics and CreatePartitions are in this file.

pub(crate) mod placement;
pub(crate) mod records;

use fencepost_engine::Cx;
use fencepost_metadata::ConfigEntry;
use fencepost_metadata::controller::{CreatedTopic, DeletedTopic, MorePartitions, NewTopic, TopicRef};
use fencepost_protocol::messages::create_topics_response::{Configs, Topics};
use fencepost_protocol::messages::{
    CreatePartitionsRequest, CreatePartitionsResponse, CreateTopicsRequest, CreateTopicsResponse,
    DeleteTopicsRequest, DeleteTopicsResponse, create_partitions_response, create_topics_request,
    delete_topics_response,
};
use fencepost_types::{BrokerId, ErrorCode, PartitionIndex, Uuid};

use super::Node;
use super::exchange::Exchange;
use super::fault::{ControllerTimeout, Fault, call_controller_within, code_and_message, has_unique};
use crate::cluster::controller::asks::{CreatePartitions, CreateTopics, DeleteTopics};
use crate::cluster::metadata_log::METADATA_TOPIC;

/// Creates topics. Each succeeds or fails independently.
///
/// Source: KIP-4, KIP-464, KIP-525, KIP-516.
pub(crate) fn create_topics(node: &Node, cx: &mut Cx, exchange: Exchange, request: CreateTopicsRequest) {
    let names: Vec<String> = request.topics.iter().map(|topic| topic.name.clone()).collect();
    let may_be_created = names.iter().filter(|name| *name != METADATA_TOPIC);
    let timeout = ControllerTimeout { timeout_ms: request.timeout_ms, is_needed: has_unique(may_be_created) };
    let topics = request.topics.into_iter().map(|topic| new_topic(cx, topic));
    let create = CreateTopics { topics: topics.collect(), validate_only: request.validate_only };
    call_controller_within(node, cx, timeout, create, move |_, reply| {
        let topics = match reply {
            Ok(results) => results
                .into_iter()
                .map(|(name, result)| match result {
                    Ok(topic) => created(name, topic),
                    Err(refusal) => not_created(name, Fault::of(&refusal)),
                })
                .collect(),
            Err(fault) => names.into_iter().map(|name| not_created(name, fault.clone())).collect(),
        };
        exchange.respond(CreateTopicsResponse { topics, ..Default::default() });
    });
}

fn new_topic(cx: &Cx, topic: create_topics_request::Topics) -> NewTopic {
    let assignments = topic.assignments.into_iter();
    NewTopic {
        name: topic.name,
        id: Uuid::from_random(cx.random()),
        num_partitions: topic.num_partitions,
        replication_factor: topic.replication_factor,
        assignments: assignments
            .map(|given| (PartitionIndex(given.partition_index), brokers(given.broker_ids)))
            .collect(),
        configs: topic.configs.into_iter().map(|config| (config.name, config.value)).collect(),
    }
}

fn brokers(ids: Vec<i32>) -> Vec<BrokerId> {
    ids.into_iter().map(BrokerId).collect()
}

fn created(name: String, topic: CreatedTopic) -> Topics {
    Topics {
        name,
        topic_id: topic.id,
        error_code: 0,
        error_message: None,
        num_partitions: topic.num_partitions,
        replication_factor: topic.replication_factor,
        configs: Some(topic.configs.into_iter().map(config).collect()),
        topic_config_error_code: 0,
    }
}

fn config(entry: ConfigEntry) -> Configs {
    Configs {
        name: entry.name,
        value: entry.value,
        read_only: entry.read_only,
        config_source: entry.source.code(),
        is_sensitive: entry.is_sensitive,
    }
}

fn not_created(name: String, fault: Fault) -> Topics {
    Topics { name, error_code: fault.code.code(), error_message: fault.message, ..Default::default() }
}

/// From this version on a client knows that topics may not be deleted (KIP-322).
const DELETION_DISABLED_FROM: i16 = 3;

/// Deletes topics. Each succeeds or fails independently.
///
/// Source: KIP-4, KIP-516.
pub(crate) fn delete_topics(node: &Node, cx: &mut Cx, exchange: Exchange, request: DeleteTopicsRequest) {
    let (version, timeout_ms) = (exchange.version(), request.timeout_ms);
    let topics = named(version, request);
    let well_named = topics.iter().filter(|topic| topic.name.is_some() == (topic.id == Uuid::ZERO));
    let timeout = ControllerTimeout { timeout_ms, is_needed: has_unique(well_named) };
    let requested = topics.clone();
    call_controller_within(node, cx, timeout, DeleteTopics(topics), move |_, reply| {
        let responses = match reply {
            Ok(results) => results
                .into_iter()
                .map(|DeletedTopic { name, id, result }| {
                    deleted(version, name, id, result.map_err(|refusal| Fault::of(&refusal)))
                })
                .collect(),
            Err(fault) => requested
                .into_iter()
                .map(|topic| deleted(version, topic.name, topic.id, Err(fault.clone())))
                .collect(),
        };
        exchange.respond(DeleteTopicsResponse { responses, ..Default::default() });
    });
}

fn named(version: i16, request: DeleteTopicsRequest) -> Vec<TopicRef> {
    if version < DeleteTopicsRequest::TOPICS_FROM {
        let names = request.topic_names.into_iter();
        return names.map(|name| TopicRef { name: Some(name), id: Uuid::ZERO }).collect();
    }
    request.topics.into_iter().map(|topic| TopicRef { name: topic.name, id: topic.topic_id }).collect()
}

#[expect(clippy::wildcard_enum_match_arm, reason = "there are too many error codes to list")]
fn deleted(
    version: i16,
    name: Option<String>,
    topic_id: Uuid,
    result: Result<(), Fault>,
) -> delete_topics_response::Responses {
    let result = result.map_err(|fault| match fault.code {
        ErrorCode::TopicDeletionDisabled if version < DELETION_DISABLED_FROM => {
            Fault { code: ErrorCode::InvalidRequest, ..fault }
        }
        _ => fault,
    });
    let (error_code, error_message) = code_and_message(result);
    delete_topics_response::Responses { name, topic_id, error_code, error_message }
}

/// Adds partitions to topics. Each topic succeeds or fails independently.
///
/// Source: KIP-195.
pub(crate) fn create_partitions(
    node: &Node,
    cx: &mut Cx,
    exchange: Exchange,
    request: CreatePartitionsRequest,
) {
    let names: Vec<String> = request.topics.iter().map(|topic| topic.name.clone()).collect();
    let timeout = ControllerTimeout { timeout_ms: request.timeout_ms, is_needed: has_unique(names.iter()) };
    let topics = request.topics.into_iter().map(|topic| MorePartitions {
        name: topic.name,
        count: topic.count,
        assignments: topic
            .assignments
            .map(|given| given.into_iter().map(|replicas| brokers(replicas.broker_ids)).collect()),
    });
    let create = CreatePartitions { topics: topics.collect(), validate_only: request.validate_only };
    call_controller_within(node, cx, timeout, create, move |_, reply| {
        let results = match reply {
            Ok(results) => results
                .into_iter()
                .map(|(name, result)| {
                    grown(name, result.map_err(|refusal| Fault::without_default_message(&refusal)))
                })
                .collect(),
            Err(fault) => names.into_iter().map(|name| grown(name, Err(fault.clone()))).collect(),
        };
        exchange.respond(CreatePartitionsResponse { results, ..Default::default() });
    });
}

fn grown(name: String, result: Result<(), Fault>) -> create_partitions_response::Results {
    let (error_code, error_message) = code_and_message(result);
    create_partitions_response::Results { name, error_code, error_message }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Clients before version 3 do not know TOPIC_DELETION_DISABLED (KIP-322).
    #[test]
    fn disabled_deletion_for_old_clients() {
        let code = |version| {
            let disabled = Err(ErrorCode::TopicDeletionDisabled.into());
            deleted(version, None, Uuid::ZERO, disabled).error_code
        };
        assert_eq!(code(2), ErrorCode::InvalidRequest.code());
        assert_eq!(code(3), ErrorCode::TopicDeletionDisabled.code());
    }

    /// Up to version 5 topics are named by name only.
    #[test]
    fn topics_by_name_before_version_6() {
        let request = || DeleteTopicsRequest { topic_names: vec!["a".to_owned()], ..Default::default() };
        assert_eq!(named(5, request()), vec![TopicRef { name: Some("a".to_owned()), id: Uuid::ZERO }]);
        assert_eq!(named(6, request()), Vec::new());
    }
}
