//! What a backup asks beyond Kafka's protocol: a hold, its release, a whole cut, and the metadata (docs/protocol-extension.md).

mod conductor;
mod plan;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use fencepost_config::ConfigSource;
use fencepost_config::keys::Scope;
use fencepost_engine::Cx;
use fencepost_metadata::{Image, SnapshotWriter};
use fencepost_protocol::messages::list_transactions_response::{EventLog, Events};
use fencepost_protocol::messages::{ListTransactionsRequest, ListTransactionsResponse};
use fencepost_types::{BrokerId, ErrorCode, Millis};

use crate::api::Node;
use crate::api::request::exchange::Exchange;
use crate::api::request::rights::{CLUSTER, Operation, Right};
use crate::cluster::incarnation::has_store;
use crate::transactions::hold::{HOLD, RELEASE};
use conductor::Conductor;
use plan::Plan;

const CUT: &str = "?cut";
const IMAGE: &str = "?image";
const HELD: &str = "held";
/// A part of this size fits a string of the protocol in base64.
const PART_BYTES: usize = 24_000;
/// The largest snapshot that is exported: about a million partitions.
const SNAPSHOT_BYTES_MAX: usize = 128 << 20;

/// The response, if `request` is one of a backup's.
pub(super) fn response(
    node: &Node,
    cx: &mut Cx,
    exchange: &Exchange,
    request: &ListTransactionsRequest,
) -> Option<ListTransactionsResponse> {
    let subject = request.event_filter.as_ref()?.names.first()?.as_str();
    if ![HOLD, RELEASE, IMAGE].contains(&subject) {
        return None;
    }
    let allowed = node.rights(cx, exchange).require(Right::Cluster(Operation::ClusterAction), CLUSTER);
    let events = allowed.and_then(|()| match subject {
        HOLD => Ok(vec![hold_event(node.holds.begin(cx, &node.transactions, exchange.connection.id))]),
        RELEASE => Ok(vec![release_event(node.holds.release(cx, exchange.connection.id))]),
        _ => export(node),
    });
    Some(response_of(events))
}

/// The questions of `request`, if it asks for a whole cut.
pub(super) fn questions_of_cut(request: &ListTransactionsRequest) -> Option<&[String]> {
    let (subject, questions) = request.event_filter.as_ref()?.names.split_first()?;
    (subject == CUT).then_some(questions)
}

/// The other brokers see only this broker's principal, so the client's rights are checked here.
pub(super) fn cut(node: &Node, cx: &mut Cx, exchange: Exchange, questions: &[String]) {
    let rights = node.rights(cx, &exchange);
    let plan = rights.require(Right::Cluster(Operation::ClusterAction), CLUSTER).and_then(|()| {
        let plan = Plan::parse(questions).ok_or(ErrorCode::InvalidRequest)?;
        for reading in &plan.readings {
            rights.require(Right::Topic(Operation::Describe), &reading.topic)?;
        }
        Ok(plan)
    });
    match plan {
        Ok(plan) => Conductor::start(node, cx, exchange, plan),
        Err(code) => exchange.respond(response_of(Err(code))),
    }
}

fn response_of(events: Result<Vec<Events>, ErrorCode>) -> ListTransactionsResponse {
    match events {
        Ok(events) => ListTransactionsResponse {
            event_log: Some(EventLog { events, ..Default::default() }),
            ..Default::default()
        },
        Err(code) => ListTransactionsResponse { error_code: code.code(), ..Default::default() },
    }
}

fn hold_event(begun: Result<(), u64>) -> Events {
    match begun {
        Ok(()) => event(HELD, String::new()),
        Err(wait_ms) => event("wait", wait_ms.to_string()),
    }
}

fn release_event(was_held: bool) -> Events {
    event(if was_held { "released" } else { "expired" }, String::new())
}

/// A snapshot of the image, and what a restored node would not get from it.
fn export(node: &Node) -> Result<Vec<Events>, ErrorCode> {
    let (image, statics) = (node.cluster.image(), node.cluster.statics());
    let (mut events, mut bytes) = (Vec::new(), 0);
    for batch in SnapshotWriter::new(Image::clone(&image), Millis(0)) {
        bytes += batch.bytes().len();
        if bytes > SNAPSHOT_BYTES_MAX {
            return Err(ErrorCode::MessageTooLarge);
        }
        events.extend(batch.bytes().chunks(PART_BYTES).map(|part| event("snapshot", STANDARD.encode(part))));
    }
    for key in Scope::Topic.keys() {
        if let Some(value) = node.cluster.config_view(&statics, &image).topic_chain_with(None, key).first()
            && matches!(value.source, ConfigSource::DynamicBroker | ConfigSource::StaticBroker)
        {
            events.push(event("inherited", format!("{}={}", key.name, value.text_for(key))));
        }
    }
    // A Java broker may serve a tiered topic from a plug-in, which can leave gaps.
    let reads_store = |id: &BrokerId| image.broker(*id).is_some_and(|it| has_store(it));
    for topic in image
        .topics()
        .iter()
        .filter(|topic| node.tiering.as_ref().is_some_and(|it| it.tiers.is_tiered(topic.id)))
    {
        if topic.partitions.values().all(|partition| partition.replicas.iter().all(reads_store)) {
            events.push(event("own_tiers", topic.name.to_string()));
        }
    }
    let remedies = node.cluster.remedies();
    events
        .extend(remedies.never_expire.as_slice().iter().map(|prefix| event("never_expire", prefix.clone())));
    Ok(events)
}

fn event(name: &str, message: String) -> Events {
    Events { name: name.to_owned(), message, ..Default::default() }
}
