//! The source's settings, ACLs, quotas, users and feature levels.

use std::collections::{BTreeMap, BTreeSet};

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use fencepost_config::keys::{Scope, Value};
use fencepost_config::{ConfigResource, ConfigView, ResourceType, StaticConfig};
use fencepost_metadata::{Image, MetadataRecord, SnapshotWriter, read_snapshot};
use fencepost_protocol::messages::list_transactions_response::Events;
use fencepost_types::{BrokerId, LeaderEpoch, Millis, Offset, Uuid};

use super::brokers::Brokers;
use super::described;
use crate::error::{Error, Result};
use crate::rules::image::{fold, setting};

pub(crate) struct Metadata {
    /// It has neither brokers nor partitions, so that an election does not change it. What a topic inherits from a broker's
    /// own settings is set on the topic.
    image: Image,
    pub(crate) withheld: Vec<String>,
    pub(crate) never_expire: Vec<String>,
    pub(crate) cleaning: BTreeMap<Uuid, Cleaning>,
    /// The topics that allow unclean elections.
    pub(super) unclean_topics: BTreeSet<String>,
}

/// How a topic is compacted.
#[derive(Clone, Copy)]
pub(crate) struct Cleaning {
    pub(crate) is_compacted: bool,
    pub(crate) delete_retention_ms: i64,
}

impl Brokers {
    /// Its topics are those of the layout.
    pub(crate) async fn metadata(&self) -> Result<Metadata> {
        for connection in self.connections.values() {
            let events = connection.inquire("?image", &[]).await?;
            if events.is_empty() {
                continue;
            }
            let image = exported(&events)?;
            let topics =
                BTreeMap::from_iter(image.topics().iter().map(|topic| (topic.id, topic.name.to_string())));
            if topics != self.layout.topics {
                connection.require_describe(topics.into_values()).await?;
                return Err(Error::Unsettled("a topic was created or deleted".into()));
            }
            return Metadata::new(
                image,
                Vec::new(),
                named(&events, "never_expire").map(Into::into).collect(),
            );
        }
        let first = self.connections.values().next().expect("a layout has a broker");
        let (records, withheld) = described::describe(&**first, &self.layout).await?;
        Metadata::new(fold(records)?, withheld, Vec::new())
    }
}

impl Metadata {
    fn new(image: Image, withheld: Vec<String>, never_expire: Vec<String>) -> Result<Self> {
        let statics = StaticConfig::default();
        let view = ConfigView { statics: &statics, configs: image.configs(), node_id: BrokerId::NONE };
        let (mut cleaning, mut unclean_topics) = (BTreeMap::new(), BTreeSet::new());
        for topic in image.topics().iter() {
            let value = |key| view.topic_value(&topic.name, Scope::Topic.find(key)?);
            if value("remote.storage.enable").as_ref().and_then(Value::as_bool) == Some(true) {
                return Err(Error::Unusable(format!(
                    "the topic {} has tiered storage, which a backup cannot copy",
                    topic.name
                )));
            }
            let is_compacted =
                value("cleanup.policy").is_some_and(|policy| policy.to_text().contains("compact"));
            let delete_retention_ms =
                value("delete.retention.ms").as_ref().and_then(Value::as_number).unwrap_or(0);
            cleaning.insert(topic.id, Cleaning { is_compacted, delete_retention_ms });
            if value("unclean.leader.election.enable").as_ref().and_then(Value::as_bool) == Some(true) {
                unclean_topics.insert(topic.name.to_string());
            }
        }
        Ok(Self { image, withheld, never_expire, cleaning, unclean_topics })
    }

    pub(crate) fn snapshot(&self) -> Bytes {
        let batches = SnapshotWriter::new(self.image.clone(), Millis(0)).map(|batch| batch.into_bytes());
        Vec::from_iter(batches).concat().into()
    }
}

fn exported(events: &[Events]) -> Result<Image> {
    let unreadable = |why: String| Error::Unusable(format!("the source's metadata cannot be read: {why}"));
    let mut snapshot = Vec::new();
    for part in named(events, "snapshot") {
        STANDARD.decode_vec(part, &mut snapshot).map_err(|error| unreadable(error.to_string()))?;
    }
    let image = read_snapshot(snapshot.into(), Offset(0), LeaderEpoch(0));
    let image = image.map_err(|error| unreadable(error.to_string()))?;
    let all = image.to_records().into_iter().map(|versioned| versioned.record);
    let mut records = Vec::from_iter(all.filter(|record| !is_about_a_node(record)));
    for (key, value) in named(events, "inherited").filter_map(|pair| pair.split_once('=')) {
        let topics = image.topics().iter().map(|topic| ConfigResource::topic(&topic.name));
        let heirs = topics.filter(|topic| image.configs().value(topic, key).is_none());
        records.extend(heirs.map(|topic| setting(&topic, key, value)));
    }
    fold(records)
}

fn is_about_a_node(record: &MetadataRecord) -> bool {
    use MetadataRecord::{Config, Partition, RegisterBroker, RegisterController};
    matches!(record, Config(set) if set.resource_type == ResourceType::BROKER.0 && !set.resource_name.is_empty())
        || matches!(record, RegisterBroker(_) | RegisterController(_) | Partition(_))
}

fn named<'a>(events: &'a [Events], name: &'a str) -> impl Iterator<Item = &'a str> {
    events.iter().filter(move |event| event.name == name).map(|event| event.message.as_str())
}
