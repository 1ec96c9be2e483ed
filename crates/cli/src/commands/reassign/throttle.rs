//! Sets and removes the throttles of a reassignment, with the keys that Kafka's tool uses, so that either tool can clean
//! up after the other. Source: KIP-73, KIP-113.
//!
//! A broker's rate applies to the replicas that their topics list. The entries of other partitions are left alone.

use std::collections::{BTreeMap, BTreeSet};

use fencepost_client::Target;
use fencepost_client::protocol::messages::{
    DescribeConfigsRequest, IncrementalAlterConfigsRequest, describe_configs_request,
    incremental_alter_configs_request as alter,
};
use fencepost_client::types::{ErrorCode, TopicPartition};
use fencepost_config::ResourceType;
use fencepost_inspect::view::ConfigResource;

use super::moves::Move;
use crate::commands::change::{self, misrouted};
use crate::prelude::*;

const LEADER_REPLICAS: &str = "leader.replication.throttled.replicas";
const FOLLOWER_REPLICAS: &str = "follower.replication.throttled.replicas";
const LISTS: [&str; 2] = [LEADER_REPLICAS, FOLLOWER_REPLICAS];
const REPLICATION_RATES: [&str; 2] =
    ["leader.replication.throttled.rate", "follower.replication.throttled.rate"];
const DIRECTORY_RATE: &str = "replica.alter.log.dirs.io.max.bytes.per.second";
/// The entry that stands for all replicas of a topic.
const ALL_REPLICAS: &str = "*";
/// Source: Kafka AlterConfigOp.OpType.
const SET: i8 = 0;
const DELETE: i8 = 1;
const TOPICS_PER_REQUEST_MAX: usize = 1_000;

/// The entries, such as `0:1` for partition 0 on broker 1, by topic and key.
type Lists = BTreeMap<(String, &'static str), BTreeSet<String>>;

/// A partition that is copied from some brokers to others.
pub(super) struct Transfer<'a> {
    pub partition: &'a TopicPartition,
    pub sources: &'a [i32],
    pub destinations: Vec<i32>,
}

/// Changes of configuration, in order.
#[derive(Default)]
pub(super) struct Requests(Vec<(Target, IncrementalAlterConfigsRequest)>);

/// What this run knows of a throttle. The default is one that an earlier run or Kafka's tool may have left.
#[derive(Default)]
pub(super) struct Throttle {
    /// Whether the rate between directories is to be removed. No list shows whose it is.
    has_directory_rate: bool,
    /// The topics whose lists this run has set. The broker that is asked for them may not show that yet.
    topics: BTreeSet<String>,
    /// The brokers whose rates it has set.
    brokers: BTreeSet<i32>,
    /// The rates that brokers had for another purpose, and get back.
    earlier: BTreeMap<(i32, &'static str), String>,
}

impl Throttle {
    pub fn left_behind(has_directory_rate: bool) -> Self {
        Self { has_directory_rate, ..Self::default() }
    }

    /// A throttle of `rate` bytes a second on each broker, and the requests that set it. `is_quiet` says that nothing
    /// moves in the cluster.
    pub async fn prepare(
        session: &Session,
        rate: u64,
        transfers: &[Transfer<'_>],
        has_directory_rate: bool,
        is_quiet: bool,
    ) -> Result<(Self, Requests), Failure> {
        let mut throttle = Self::left_behind(has_directory_rate);
        throttle.topics.extend(transfers.iter().map(|it| it.partition.topic.to_string()));
        let keys = rate_keys(!transfers.is_empty(), has_directory_rate);
        if keys.is_empty() {
            return Ok((throttle, Requests::default()));
        }
        // The rate is set on all brokers, so a later command can remove it without knowing the plan.
        throttle.brokers.extend(session.cluster().await?.brokers().await?.iter().map(|it| it.id));
        let mut lists = read_lists(session, &throttle.topics).await?;
        if is_quiet && lists.values().flatten().all(|entry| entry == ALL_REPLICAS) {
            throttle.earlier = read_rates(session, &throttle.brokers, &keys).await?;
        }
        lists.retain(|_, entries| !entries.contains(ALL_REPLICAS));
        for it in transfers {
            for (key, brokers) in [(LEADER_REPLICAS, it.sources), (FOLLOWER_REPLICAS, &it.destinations[..])] {
                let Some(entries) = lists.get_mut(&(it.partition.topic.to_string(), key)) else { continue };
                entries.extend(brokers.iter().map(|id| format!("{}:{id}", it.partition.partition.0)));
            }
        }
        let mut requests = Requests::default();
        requests.write_lists(&lists);
        for id in &throttle.brokers {
            requests.write_rates(*id, keys.iter().map(|key| (*key, Some(rate.to_string()))));
        }
        Ok((throttle, requests))
    }

    /// Whether this run has set it.
    pub fn is_own(&self) -> bool {
        !self.brokers.is_empty()
    }

    /// The requests that remove it from these sorted partitions. Whatever one of `moves` needs stays.
    pub async fn removal(
        &self,
        session: &Session,
        partitions: &[TopicPartition],
        moves: &[Move],
    ) -> Result<Requests, Failure> {
        let moving: BTreeSet<_> =
            moves.iter().filter(|it| !it.is_between_directories()).map(Move::key).collect();
        let topics = partitions.iter().chain(&moving).map(|it| it.topic.to_string()).collect();
        let mut lists = read_lists(session, &topics).await?;
        let mut is_needed = false;
        lists.retain(|(topic, _), entries| {
            let count = entries.len();
            entries.retain(|entry| {
                let Some(partition) = partition_of(topic, entry) else { return true };
                is_needed |= moving.contains(&partition);
                moving.contains(&partition) || partitions.binary_search(&partition).is_err()
            });
            entries.len() < count || self.topics.contains(topic)
        });
        let mut requests = Requests::default();
        requests.write_lists(&lists);
        let ends_directory_rate = self.has_directory_rate && !moves.iter().any(Move::is_between_directories);
        let keys = rate_keys(!lists.is_empty() && !is_needed, ends_directory_rate);
        if keys.is_empty() {
            return Ok(requests);
        }
        let mut brokers = self.brokers.clone();
        brokers.extend(session.cluster().await?.brokers().await?.iter().map(|it| it.id));
        for id in brokers {
            requests.write_rates(id, keys.iter().map(|key| (*key, self.earlier.get(&(id, *key)).cloned())));
        }
        Ok(requests)
    }
}

impl Requests {
    pub async fn add_to(&self, plan: &mut Plan, session: &Session) -> Result<(), Failure> {
        for (target, request) in &self.0 {
            plan.add(&session.cluster().await?, target, request).await?;
        }
        Ok(())
    }

    /// Sends all, even if one fails, and returns the first failure.
    pub async fn send(&self, session: &Session, what: &str) -> Result<(), Failure> {
        let cluster = session.cluster().await?;
        let mut done = Ok(());
        for (target, request) in &self.0 {
            let sent = cluster
                .call_checked(target, request, |it| misrouted(it.responses.iter().map(|it| it.error_code)));
            let checked = sent.await.map_err(|error| {
                let failure = Failure::from(error);
                Failure::new(failure.exit(), &format!("{what}: {failure}"))
            });
            let checked = checked.and_then(|response| {
                let mut results = response.responses.iter().filter(|it| !is_deleted(it.error_code));
                results.try_for_each(|it| change::check(what, it.error_code, it.error_message.as_deref()))
            });
            done = done.and(checked);
        }
        done
    }

    fn write_lists(&mut self, lists: &Lists) {
        let mut by_topic: BTreeMap<&str, Vec<alter::Configs>> = BTreeMap::new();
        for ((topic, key), entries) in lists {
            let value = Vec::from_iter(entries.iter().map(String::as_str)).join(",");
            by_topic
                .entry(topic)
                .or_default()
                .push(config(key, Some(value).filter(|value| !value.is_empty())));
        }
        let resources = by_topic.into_iter().map(|(topic, configs)| alter::Resources {
            resource_type: ResourceType::TOPIC.0,
            resource_name: topic.to_owned(),
            configs,
        });
        for resources in resources.collect::<Vec<_>>().chunks(TOPICS_PER_REQUEST_MAX) {
            let request =
                IncrementalAlterConfigsRequest { resources: resources.to_vec(), validate_only: false };
            self.0.push((Target::Controller, request));
        }
    }

    fn write_rates<'a>(&mut self, broker: i32, rates: impl Iterator<Item = (&'a str, Option<String>)>) {
        let resources = vec![alter::Resources {
            resource_type: ResourceType::BROKER.0,
            resource_name: broker.to_string(),
            configs: rates.map(|(key, value)| config(key, value)).collect(),
        }];
        self.0
            .push((Target::Node(broker), IncrementalAlterConfigsRequest { resources, validate_only: false }));
    }
}

fn config(key: &str, value: Option<String>) -> alter::Configs {
    alter::Configs {
        name: key.to_owned(),
        config_operation: if value.is_some() { SET } else { DELETE },
        value,
    }
}

fn rate_keys(between_brokers: bool, between_directories: bool) -> Vec<&'static str> {
    let replication = REPLICATION_RATES.into_iter().filter(|_| between_brokers);
    replication.chain(between_directories.then_some(DIRECTORY_RATE)).collect()
}

fn partition_of(topic: &str, entry: &str) -> Option<TopicPartition> {
    Some(TopicPartition::new(topic, entry.split_once(':')?.0.parse().ok()?))
}

/// A topic that was deleted meanwhile has no throttle.
fn is_deleted(code: i16) -> bool {
    code == ErrorCode::UnknownTopicOrPartition.code()
}

/// Both lists of each topic, even empty ones.
async fn read_lists(session: &Session, topics: &BTreeSet<String>) -> Result<Lists, Failure> {
    let cluster = session.cluster().await?;
    let mut lists = Lists::new();
    for topics in Vec::from_iter(topics).chunks(TOPICS_PER_REQUEST_MAX) {
        let resources = topics.iter().map(|topic| describe_configs_request::Resources {
            resource_type: ResourceType::TOPIC.0,
            resource_name: (*topic).clone(),
            configuration_keys: Some(LISTS.map(str::to_owned).into()),
        });
        let request = DescribeConfigsRequest { resources: resources.collect(), ..Default::default() };
        let results = cluster.call(&Target::Any, &request).await?.results;
        for result in results.iter().filter(|it| !is_deleted(it.error_code)) {
            let what = format!("cannot read the throttle of {}", result.resource_name);
            change::check(&what, result.error_code, result.error_message.as_deref())?;
            for key in LISTS {
                let value =
                    result.configs.iter().find(|it| it.name == key).and_then(|it| it.value.as_deref());
                let entries =
                    value.unwrap_or_default().split(',').map(str::trim).filter(|entry| !entry.is_empty());
                lists.insert((result.resource_name.clone(), key), entries.map(str::to_owned).collect());
            }
        }
    }
    Ok(lists)
}

async fn read_rates(
    session: &Session,
    brokers: &BTreeSet<i32>,
    keys: &[&'static str],
) -> Result<BTreeMap<(i32, &'static str), String>, Failure> {
    let inspector = session.inspector().await?;
    let mut rates = BTreeMap::new();
    for id in brokers {
        let configs = inspector.configs(&ConfigResource::Broker(Some(*id))).await?.configs;
        for config in configs.into_iter().filter(|it| it.source == "dynamic_broker") {
            let key = keys.iter().find(|key| **key == config.name);
            rates.extend(key.map(|key| (*id, *key)).zip(config.value));
        }
    }
    Ok(rates)
}
