//! `fencepost topic untier`: has the brokers copy a topic's remote segments back, and turns tiering off once every replica has them all.

use std::collections::BTreeMap;
use std::time::Duration;

use clap::Args;
use fencepost_client::protocol::messages::IncrementalAlterConfigsRequest;
use fencepost_client::protocol::messages::incremental_alter_configs_request::{Configs, Resources};
use fencepost_client::requests;
use fencepost_client::{Cluster, Target};
use fencepost_config::ResourceType;
use fencepost_inspect::view::{ConfigResource, TopicDescription};
use fencepost_inspect::{Inspector, TierBound};
use tokio::time::{Instant, sleep};

use super::super::change::{self, Outcome, misrouted};
use super::super::doctor;
use crate::prelude::*;

const RECALL_KEY: &str = "fencepost.remote.log.recall.topics";
const TIERED_KEY: &str = "remote.storage.enable";
const CONSENT_KEY: &str = "remote.log.delete.on.disable";
/// The operations of IncrementalAlterConfigs.
const SET: i8 = 0;
const DELETE: i8 = 1;
const PAUSE: Duration = Duration::from_millis(200);
/// How often a copy that stands still is explained, and a line shows the progress if there is no terminal.
const NOTE_INTERVAL: Duration = Duration::from_secs(10);

#[derive(Args)]
pub(in crate::commands) struct Untier {
    /// The tiered topic.
    #[arg(add = complete::topics())]
    topic: String,
}

impl Command for Untier {
    const SPEC: Spec = change::spec(
        "topic untier",
        "Bring a tiered topic's records back to the disk, and turn its tiering off",
    )
    .examples(&[("Prepare a topic for a move to Apache Kafka", "topic untier orders")]);

    async fn run(&self, session: &Session) -> Result<(), Failure> {
        let (cluster, inspector, topic) = (session.cluster().await?, session.inspector().await?, &self.topic);
        let TopicDescription { summary, .. } = inspector.topic_description(topic).await?;
        // The list of topics to copy back has ids. If this command is interrupted, a name left in it would
        // also stop the uploads of a later topic of that name.
        let id = &summary.topic_id;
        let Some(recalled) = recalled_topics(&inspector).await? else {
            return Err(Failure::found(
                "this cluster cannot bring remote segments back; only Fencepost's own tiered storage can",
            ));
        };
        let is_tiered =
            value_of(&inspector, ConfigResource::Topic(topic.clone()), TIERED_KEY).await?.as_deref()
                == Some("true");
        if !is_tiered && !recalled.contains(id) {
            return change::report(session, vec![Outcome::new(topic, "is not tiered", 0, None)]);
        }
        let turn_off =
            alter(ResourceType::TOPIC, topic, &[(TIERED_KEY, SET, "false"), (CONSENT_KEY, SET, "true")]);
        // Remove `remote.log.delete.on.disable` again. If it stayed, turning the topic's tiering on and off
        // later would give up its remote records without a refusal.
        let withdraw = alter(ResourceType::TOPIC, topic, &[(CONSENT_KEY, DELETE, "")]);
        let mut plan = Plan::new(format!(
            "Copy the remote records of {topic} to the disk, and then turn its tiering off."
        ));
        for request in [&recall(&recalled, id, true), &turn_off, &withdraw, &recall(&recalled, id, false)] {
            plan.add(&cluster, &Target::Controller, request).await?;
        }
        if !session.approve(&plan)? {
            return Ok(());
        }
        // A user who may not change the topic must learn that before the copy.
        send(&cluster, &IncrementalAlterConfigsRequest { validate_only: true, ..turn_off.clone() }).await?;
        keep_recalled(&inspector, id).await?;
        await_copy(session, &inspector, (topic, id))
            .await
            .map_err(|failure| failure.hint("the copy goes on; run the command again to finish"))?;
        send(&cluster, &turn_off).await?;
        while of_replicas(&inspector, topic, TierBound::FirstPending).await?.values().any(Option::is_some) {
            sleep(PAUSE).await;
            keep_recalled(&inspector, id).await?;
        }
        send(&cluster, &withdraw).await?;
        send(&cluster, &recall(&recalled_topics(&inspector).await?.unwrap_or_default(), id, false)).await?;
        change::report(session, vec![Outcome::new(topic, "is on the disk", 0, None)])
    }
}

/// Sets the whole list, because Kafka's controllers append only to keys that they know.
fn recall(recalled: &[String], id: &str, is_recalled: bool) -> IncrementalAlterConfigsRequest {
    let others = recalled.iter().map(String::as_str).filter(|it| !it.is_empty() && *it != id);
    let list = Vec::from_iter(others.chain(is_recalled.then_some(id))).join(",");
    // An empty value would make Kafka and earlier releases warn of an unknown key.
    alter(ResourceType::BROKER, "", &[(RECALL_KEY, if list.is_empty() { DELETE } else { SET }, &list)])
}

/// Puts the topic back on the list of topics to copy back, which a concurrent `topic untier` for another
/// topic may have overwritten.
async fn keep_recalled(inspector: &Inspector, id: &str) -> Result<(), Failure> {
    let recalled = recalled_topics(inspector).await?.unwrap_or_default();
    if !recalled.iter().any(|it| it == id) {
        send(inspector.cluster(), &recall(&recalled, id, true)).await?;
    }
    Ok(())
}

/// Returns once no offset is only in the store.
async fn await_copy(
    session: &Session,
    inspector: &Inspector,
    (topic, id): (&str, &str),
) -> Result<(), Failure> {
    let total = remote_offsets(inspector, topic).await?;
    let (progress, mut left, mut noted) =
        (session.progress("Copying", Some(total)), total, (Instant::now(), total));
    while left > 0 {
        sleep(PAUSE).await;
        keep_recalled(inspector, id).await?;
        left = remote_offsets(inspector, topic).await?;
        progress.set_position(total.saturating_sub(left));
        if noted.0.elapsed() >= NOTE_INTERVAL {
            if progress.is_hidden() {
                session.note(format!("{left} of {total} offsets are only in the remote store"));
            }
            if left == noted.1 {
                doctor::remote_problems(inspector.cluster())
                    .await
                    .iter()
                    .for_each(|it| progress.suspend(|| session.warn(it)));
            }
            noted = (Instant::now(), left);
        }
    }
    Ok(())
}

/// How many offsets lie between the log starts and the local ones, in all replicas.
async fn remote_offsets(inspector: &Inspector, topic: &str) -> Result<u64, Failure> {
    let (starts, mut count) = (of_replicas(inspector, topic, TierBound::LogStart).await?, 0);
    for (key @ (_, index), local_start) in of_replicas(inspector, topic, TierBound::LocalStart).await? {
        let unknown = || Failure::found(format!("the start of {topic}/{index} is unknown"));
        let start = starts.get(&key).copied().unwrap_or(Some(0));
        count += local_start.zip(start).map(|(local, start)| local.abs_diff(start)).ok_or_else(unknown)?;
    }
    Ok(count)
}

/// The offset `bound` of each replica, by broker and partition. The replicas are looked up each time, because
/// a reassignment can add one.
async fn of_replicas(
    inspector: &Inspector,
    topic: &str,
    bound: TierBound,
) -> Result<BTreeMap<(i32, i32), Option<i64>>, Failure> {
    let (mut hosted, mut offsets) = (BTreeMap::<i32, Vec<i32>>::new(), BTreeMap::new());
    let metadata = inspector.cluster().metadata(Some(&[topic.to_owned()])).await?;
    for partition in metadata.topics.iter().flat_map(|it| &it.partitions) {
        partition
            .replica_nodes
            .iter()
            .for_each(|id| hosted.entry(*id).or_default().push(partition.partition_index));
    }
    for (id, indexes) in hosted {
        if !metadata.brokers.iter().any(|it| it.node_id == id) {
            return Err(Failure::unreachable(format!(
                "broker {id} has a replica of {topic}, and is not running"
            )));
        }
        let found = inspector.tier_offsets_on(id, (topic, &indexes), bound).await?;
        offsets.extend(found.into_iter().map(|(index, offset)| ((id, index), offset)));
    }
    Ok(offsets)
}

/// `None` if the broker does not know the key.
async fn recalled_topics(inspector: &Inspector) -> Result<Option<Vec<String>>, Failure> {
    let broker = inspector.cluster().brokers().await?.first().map(|node| node.id);
    let list = value_of(inspector, ConfigResource::Broker(broker), RECALL_KEY).await?;
    Ok(list.map(|list| list.split(',').map(|name| name.trim().to_owned()).collect()))
}

async fn value_of(
    inspector: &Inspector,
    resource: ConfigResource,
    key: &str,
) -> Result<Option<String>, Failure> {
    Ok(inspector
        .configs(&resource)
        .await?
        .configs
        .into_iter()
        .find(|it| it.name == key)
        .and_then(|it| it.value))
}

fn alter(kind: ResourceType, name: &str, changes: &[(&str, i8, &str)]) -> IncrementalAlterConfigsRequest {
    let configs = changes.iter().map(|(name, operation, value)| Configs {
        name: (*name).to_owned(),
        config_operation: *operation,
        value: (*operation != DELETE).then(|| (*value).to_owned()),
    });
    let resource =
        Resources { resource_type: kind.0, resource_name: name.to_owned(), configs: configs.collect() };
    IncrementalAlterConfigsRequest { resources: vec![resource], validate_only: false }
}

async fn send(cluster: &Cluster, request: &IncrementalAlterConfigsRequest) -> Result<(), Failure> {
    let response = cluster.call_checked(&Target::Controller, request, |it| {
        misrouted(it.responses.iter().map(|resource| resource.error_code))
    });
    match response.await?.responses.into_iter().find(|it| it.error_code != 0) {
        None => Ok(()),
        Some(it) => Err(Failure::refused(
            format!("setting {}", request.resources[0].configs[0].name),
            requests::code(it.error_code),
            it.error_message.as_deref(),
        )),
    }
}
