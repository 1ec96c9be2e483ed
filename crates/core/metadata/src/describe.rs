//! Builds DescribeConfigs results.
//!
//! Source: KIP-133, KIP-226, KIP-569, Kafka ConfigHelper.describeConfigs.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::string::{String, ToString};
use alloc::vec::Vec;

use fencepost_config::keys::{self, Key, Kind, Scope, Update};
use fencepost_config::{
    ConfigResource, ConfigSource, ConfigView, DYNAMIC_RATES, ResourceType, SourcedValue, in_force,
    removed_key, split_listener_key,
};
use fencepost_shard::Refusal;
use fencepost_types::{BrokerId, ErrorCode};

use crate::image::Image;
use crate::topic_name::{self, TopicNameFault};

/// One key of a resource.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ConfigEntry {
    /// The key.
    pub name: String,
    /// The effective value; `None` if it is unset or sensitive.
    pub value: Option<String>,
    /// Whether it cannot be changed while the broker runs.
    pub read_only: bool,
    /// Where the value comes from.
    pub source: ConfigSource,
    /// Whether it is a secret.
    pub is_sensitive: bool,
    /// All candidate values in order of precedence, starting with the effective one.
    pub synonyms: Vec<SynonymEntry>,
    /// The value type; `None` for an unknown key.
    pub kind: Option<Kind>,
    /// The key's description.
    pub documentation: &'static str,
}

/// One candidate value of a key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SynonymEntry {
    /// The key that supplies it.
    pub name: String,
    /// The value, in that key's unit; `None` for a secret.
    pub value: Option<String>,
    /// Where it comes from.
    pub source: ConfigSource,
}

/// Why a resource cannot be described.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum DescribeRefusal {
    /// No topic has that name.
    UnknownTopic,
    /// The topic name is invalid.
    TopicName(TopicNameFault),
    /// The request names another broker. A broker can describe only its own settings.
    OtherBroker {
        /// Whether the resource type is `BROKER_LOGGER`.
        is_logger: bool,
        /// This broker's id.
        expected: BrokerId,
        /// The resource name in the request.
        found: String,
    },
    /// A resource of that kind needs a name.
    NoName(ResourceType),
    /// The resource type is unknown.
    UnknownKind,
}

impl Refusal for DescribeRefusal {
    fn code(&self) -> ErrorCode {
        match self {
            Self::UnknownTopic => ErrorCode::UnknownTopicOrPartition,
            Self::TopicName(_) => ErrorCode::InvalidTopicException,
            Self::OtherBroker { .. } | Self::NoName(_) | Self::UnknownKind => ErrorCode::InvalidRequest,
        }
    }
}

impl core::fmt::Display for DescribeRefusal {
    fn fmt(&self, f: &mut core::fmt::Formatter<'_>) -> core::fmt::Result {
        match self {
            // Kafka sends no error message here.
            Self::UnknownTopic => Ok(()),
            Self::TopicName(fault) => fault.fmt(f),
            Self::OtherBroker { is_logger, expected, found } => match (found.parse::<i32>(), is_logger) {
                (Err(_), true) if found.is_empty() => f.write_str("Broker id must not be empty"),
                (Err(_), _) => write!(f, "Broker id must be an integer, but it is: {found}"),
                (Ok(id), true) => write!(f, "Unexpected broker id, expected {expected} but received {id}"),
                (Ok(id), false) => {
                    write!(f, "Unexpected broker id, expected {expected} or empty string, but received {id}")
                }
            },
            Self::NoName(ResourceType::GROUP) => f.write_str("Group name must not be empty"),
            Self::NoName(ResourceType(_)) => {
                f.write_str("Client metrics subscription name must not be empty")
            }
            Self::UnknownKind => f.write_str(self.code().sentence()),
        }
    }
}

/// Describes a resource, in order of key. `wanted` names keys; `None` or empty means all, unknown ones are left out.
pub fn describe(
    image: &Image,
    view: ConfigView<'_>,
    resource: &ConfigResource,
    wanted: Option<&[String]>,
) -> Result<Vec<ConfigEntry>, DescribeRefusal> {
    let wanted: Option<BTreeSet<&str>> =
        wanted.filter(|keys| !keys.is_empty()).map(|keys| keys.iter().map(String::as_str).collect());
    let is_wanted = |name: &str| wanted.as_ref().is_none_or(|keys| keys.contains(name));
    // An internal key is listed only if it is set.
    let visible = |scope: Scope| {
        let shows = |key: &Key| !key.internal || view.configs.value(resource, key.name).is_some();
        scope.keys().into_iter().filter(move |key| shows(key) && is_wanted(key.name))
    };
    match resource.kind {
        ResourceType::TOPIC => {
            topic_name::check(&resource.name).map_err(DescribeRefusal::TopicName)?;
            image.topics.by_name(&resource.name).ok_or(DescribeRefusal::UnknownTopic)?;
            let known = visible(Scope::Topic).map(|key| {
                let mut entry = topic_entry(view, &resource.name, key);
                add_ignored(&mut entry, view.configs.value(resource, key.name), ConfigSource::Topic);
                entry
            });
            // A controller of a newer release may have accepted further keys (cluster §17).
            let set = view.configs.get(resource).into_iter().flat_map(|values| values.iter());
            // Apache's controllers refuse a removed key from a client that writes back what it has read.
            let hides_removed = wanted.is_none() && !view.statics.is_standalone();
            let is_listed = |name: &str| is_wanted(name) && !(hides_removed && removed_key(name).is_some());
            let unknown = set.filter(|(name, _)| is_listed(name) && Scope::Topic.find(name).is_none());
            let unknown = unknown
                .map(|(name, text)| other_entry(name, [synonym(name, text, ConfigSource::Topic)].into()));
            Ok(known.chain(unknown).collect())
        }
        ResourceType::BROKER if resource.name.is_empty() => Ok(default_entries(view, is_wanted)),
        ResourceType::BROKER | ResourceType::BROKER_LOGGER => {
            if resource.name != view.node_id.to_string() {
                return Err(DescribeRefusal::OtherBroker {
                    is_logger: resource.kind == ResourceType::BROKER_LOGGER,
                    expected: view.node_id,
                    found: resource.name.clone(),
                });
            }
            if resource.kind == ResourceType::BROKER_LOGGER {
                // Fencepost has no configurable loggers.
                return Ok(Vec::new());
            }
            Ok(broker_entries(view, is_wanted))
        }
        ResourceType::CLIENT_METRICS | ResourceType::GROUP if resource.name.is_empty() => {
            Err(DescribeRefusal::NoName(resource.kind))
        }
        ResourceType::CLIENT_METRICS => {
            Ok(visible(Scope::ClientMetrics).map(|key| metrics_entry(view, resource, key)).collect())
        }
        ResourceType::GROUP => Ok(visible(Scope::Group)
            .map(|key| entry(key, view.group_chain(&resource.name, key), false, true))
            .collect()),
        _ => Err(DescribeRefusal::UnknownKind),
    }
}

/// Lists a `stored` value that is not in effect as the last synonym, so that clients can still find it.
fn add_ignored(entry: &mut ConfigEntry, stored: Option<&str>, source: ConfigSource) {
    if let Some(text) = stored.filter(|_| entry.source != source && !entry.is_sensitive) {
        entry.synonyms.push(synonym(&entry.name, text, source));
    }
}

pub(crate) fn topic_entry(view: ConfigView<'_>, topic: &str, key: &'static Key) -> ConfigEntry {
    topic_entry_of(key, view.topic_chain(topic, key))
}

/// Builds the entry of a topic key from its chain of values. Broker synonyms are listed only if the primary
/// broker key, which has the topic key's unit, has a value.
pub(crate) fn topic_entry_of(key: &'static Key, chain: Vec<SourcedValue>) -> ConfigEntry {
    let shown = match keys::topic_synonyms(key.name).first() {
        Some(first) => {
            chain.iter().any(|sourced| sourced.name == first.name && sourced.factor == first.factor)
        }
        None => false,
    };
    let mut entry = entry(key, chain, false, true);
    if !shown {
        entry.synonyms.retain(|synonym| synonym.source == ConfigSource::Topic);
    }
    entry
}

fn metrics_entry(view: ConfigView<'_>, resource: &ConfigResource, key: &'static Key) -> ConfigEntry {
    let sourced = |text: &str, source| {
        let value = key.parse(text).ok()?.to_text();
        Some(SourcedValue { name: key.name, value, factor: 1, source })
    };
    let own =
        view.configs.value(resource, key.name).and_then(|text| sourced(text, ConfigSource::ClientMetrics));
    let default = key.default.and_then(|text| sourced(text, ConfigSource::Default));
    let shown = own.is_some();
    entry(key, own.into_iter().chain(default).collect(), false, shown)
}

fn broker_entries(view: ConfigView<'_>, is_wanted: impl Fn(&str) -> bool) -> Vec<ConfigEntry> {
    // An internal key is listed only if it is set.
    let is_set = |key| view.broker_chain(key).iter().any(|sourced| sourced.source != ConfigSource::Default);
    let shows = |key: &&'static Key| !key.internal || is_set(*key);
    let keys = Scope::Broker.keys().into_iter().filter(|key| shows(key) && is_wanted(key.name));
    let own = ConfigResource::new(ResourceType::BROKER, view.node_id.to_string());
    let mut entries: Vec<ConfigEntry> = keys
        .map(|key| {
            let chain = view.broker_chain(key);
            // As for topics, synonyms are listed only if the key itself has a value.
            let is_set = chain.iter().any(|sourced| sourced.name == key.name);
            let mut entry =
                entry(key, if is_set { chain } else { Vec::new() }, key.update == Update::ReadOnly, true);
            add_ignored(&mut entry, view.configs.value(&own, key.name), ConfigSource::DynamicBroker);
            entry
        })
        .collect();
    let dynamic = |name: String, source| {
        let values = view.configs.get(&ConfigResource::new(ResourceType::BROKER, name)).into_iter();
        values
            .flat_map(|values| values.iter())
            .map(move |(name, text)| (name.as_str(), text.as_str(), source))
    };
    let set = dynamic(view.node_id.to_string(), ConfigSource::DynamicBroker)
        .chain(dynamic(String::new(), ConfigSource::DynamicDefaultBroker))
        .chain(view.statics.iter().map(|(name, text)| (name, text, ConfigSource::StaticBroker)));
    let mut others: BTreeMap<&str, Vec<SynonymEntry>> = BTreeMap::new();
    for (name, text, source) in set.filter(|(name, ..)| is_wanted(name) && Scope::Broker.find(name).is_none())
    {
        others.entry(name).or_default().push(synonym(name, text, source));
    }
    for (name, mut synonyms) in others {
        let general = split_listener_key(name).into_iter().flat_map(|(_, key)| view.broker_chain(key));
        synonyms.extend(general.map(|sourced| synonym(sourced.name, &sourced.value, sourced.source)));
        entries.push(other_entry(name, synonyms));
    }
    entries
}

/// The cluster-wide dynamic defaults. Only keys that are set are listed.
fn default_entries(view: ConfigView<'_>, is_wanted: impl Fn(&str) -> bool) -> Vec<ConfigEntry> {
    let source = ConfigSource::DynamicDefaultBroker;
    let values = view.configs.get(&ConfigResource::all_brokers());
    let set = values.into_iter().flat_map(|values| values.iter()).filter(|(name, _)| is_wanted(name));
    set.map(|(name, text)| match Scope::Broker.find(name) {
        Some(key) => {
            let value = key.parse(text).map_or_else(|_| text.clone(), |value| value.to_text());
            let sourced = SourcedValue { name: key.name, value, factor: 1, source };
            entry(key, [sourced].into(), key.update == Update::ReadOnly, true)
        }
        None => other_entry(name, [synonym(name, text, source)].into()),
    })
    .collect()
}

fn entry(key: &'static Key, chain: Vec<SourcedValue>, read_only: bool, shows_synonyms: bool) -> ConfigEntry {
    let is_sensitive = key.is_sensitive();
    let source = chain.first().map_or(ConfigSource::Default, |sourced| sourced.source);
    let value = in_force(key, &chain).map(|value| value.to_text()).filter(|_| !is_sensitive);
    let synonyms = chain
        .into_iter()
        .filter(|_| shows_synonyms)
        .map(|sourced| SynonymEntry {
            name: sourced.name.to_string(),
            value: (!is_sensitive).then_some(sourced.value),
            source: sourced.source,
        })
        .collect();
    let name = key.name.to_string();
    ConfigEntry {
        name,
        value,
        read_only,
        source,
        is_sensitive,
        synonyms,
        kind: Some(key.kind),
        documentation: key.documentation,
    }
}

fn synonym(name: &str, value: &str, source: ConfigSource) -> SynonymEntry {
    SynonymEntry { name: name.to_string(), value: Some(value.to_string()), source }
}

/// The entry of a name that is set but is not in the table. With a listener's prefix it has the type of its key. A value of
/// unknown type is hidden, because it might be a secret (security §14).
fn other_entry(name: &str, mut synonyms: Vec<SynonymEntry>) -> ConfigEntry {
    let is_rate = DYNAMIC_RATES.contains(&name);
    let (kind, documentation) = match split_listener_key(name) {
        Some((_, key)) => (Some(key.kind), key.documentation),
        None if is_rate => (Some(Kind::Long), "Most bytes a second for throttled replicas."),
        None if fencepost_config::is_recall_key(name) => {
            (Some(Kind::String), "The name of a topic that comes back to the disk.")
        }
        None if fencepost_config::LoadKey::parse(name).is_some() => {
            (Some(Kind::String), "The state of a topic that a restore loads.")
        }
        // A client that writes back all that it has read needs the value of a removed key.
        None => (removed_key(name).map(|(kind, _)| kind), "Not a key of this broker."),
    };
    let is_sensitive = kind.is_none_or(|kind| kind == Kind::Password);
    if is_sensitive {
        synonyms.iter_mut().for_each(|synonym| synonym.value = None);
    }
    ConfigEntry {
        name: name.to_string(),
        value: synonyms.first().and_then(|first| first.value.clone()),
        // Kafka looks up the whole name among its dynamic keys, so it reports even a listener's keystore as read-only.
        read_only: !is_rate,
        source: synonyms.first().map_or(ConfigSource::Default, |first| first.source),
        is_sensitive,
        synonyms,
        kind,
        documentation,
    }
}
