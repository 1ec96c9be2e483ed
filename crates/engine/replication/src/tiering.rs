//! Connects tiered storage to the metadata: its settings, the other replicas, and the topics that are deleted.

use std::sync::Arc;

use arc_swap::ArcSwap;
use fencepost_cluster::appliers::{Applier, Change, ChangedConfigs};
use fencepost_cluster::batches::{Link, Question, success};
use fencepost_cluster::incarnation::has_store;
use fencepost_cluster::inquiry::Inquiry;
use fencepost_cluster::peers::{Channel, error_code};
use fencepost_cluster::session::Lease;
use fencepost_cluster::view::ClusterView;
use fencepost_config::{
    ConfigResource, ResourceType, TieredConfig, TieredTopicConfig, is_recall_key, recall_key,
};
use fencepost_metadata::Image;
use fencepost_protocol::inquiry::{self, Subject};
use fencepost_runtime::{Cx, Replica, Replicas};
use fencepost_storage::StorageError;
use fencepost_tiered::{
    Concern, Host, LogReader, OnAnswer, Peers, RemoteStore, Report, Tiers, Trouble, has_tiered_topics,
};
use fencepost_types::{BrokerId, Nanos, PartitionIndex, TopicName, TopicPartition, Uuid};

/// The most problems of one kind that are reported to `doctor`.
const PROBLEMS_MAX: usize = 20;
const TIERED_KEY: &str = "remote.storage.enable";

/// Tiered storage, on a node that has it.
pub struct Tiering {
    pub tiers: Arc<Tiers>,
    settings: Arc<Settings>,
    replicas: Arc<Replicas>,
    /// The previous image, which still has the settings of the topics that the next change deletes.
    last_image: ArcSwap<Image>,
}

struct Settings {
    link: Link,
    broker: ArcSwap<TieredConfig>,
}

/// Errors: the log directories have tiered topics, but the settings name no store. Their remote records would otherwise seem
/// deleted.
pub fn check_has_store(cluster: &ClusterView, replicas: &Replicas) -> Result<(), String> {
    if cluster.statics().has_tiered_storage() || !has_tiered_topics(replicas) {
        return Ok(());
    }
    Err("the log directory has tiered topics, which need remote.log.storage.system.enable=true and \
         fencepost.remote.log.store. No record was deleted. To do without them, first run `fencepost topic untier` for each"
        .to_owned())
}

/// The reader of this node's logs.
pub fn reader(tiering: Option<&Tiering>) -> LogReader {
    tiering.map(|it| it.tiers.reader()).unwrap_or_default()
}

/// The state of tiering. A broker without a store has one only if it leads a tiered topic, which then uploads nothing.
pub fn report(tiering: Option<&Tiering>, cluster: &ClusterView) -> Option<Report> {
    if let Some(tiering) = tiering {
        return Some(tiering.tiers.report());
    }
    let (image, id) = (cluster.image(), cluster.node_id);
    let is_on = |value: &String| value.trim().eq_ignore_ascii_case("true");
    let tiered = image.configs().iter().filter(|(resource, values)| {
        resource.kind == ResourceType::TOPIC
            && !cluster.is_standalone()
            && values.get(TIERED_KEY).is_some_and(is_on)
    });
    let led = tiered.filter_map(|(resource, _)| image.topic_by_name(&resource.name)).flat_map(|topic| {
        let own = topic.partitions.iter().filter(move |(_, it)| it.leader == id);
        own.map(|(index, _)| TopicPartition { topic: topic.name.clone(), partition: *index })
    });
    let stalled = Vec::from_iter(led.map(|name| Trouble {
        sentence: format!(
            "{name}: nothing is uploaded or deleted, because its leader, broker {id}, lacks remote.log.storage.system.enable=true \
             or fencepost.remote.log.store"
        ),
        partition: Some(name),
    }));
    (!stalled.is_empty()).then(|| Report { stalled, ..Report::default() })
}

/// The name and the message of each problem, limited to the topics that the client `may_describe`.
pub fn problems(
    report: Report,
    may_describe: impl Fn(&TopicPartition) -> bool,
) -> Vec<(&'static str, String)> {
    let mut problems = Vec::from_iter(report.outage.map(|why| ("remote_unavailable", why)));
    problems.extend(report.copy.map(|why| ("remote_copy", why)));
    let strays = report.strays.into_iter().map(|(trouble, _)| trouble).collect();
    for (name, troubles) in
        [("remote_damaged", report.damaged), ("remote_stalled", report.stalled), ("remote_stray", strays)]
    {
        let visible = troubles.into_iter().filter(|it| it.partition.as_ref().is_none_or(&may_describe));
        problems.extend(visible.take(PROBLEMS_MAX).map(|it| (name, it.sentence)));
    }
    let held = report.held.iter().filter(|it| may_describe(&it.partition));
    problems.extend(held.take(PROBLEMS_MAX).map(|it| ("remote_upload_held", it.to_string())));
    problems
}

impl Tiering {
    /// Errors: as [`Tiers::open`].
    pub fn open(
        cx: &Cx,
        store: Arc<dyn RemoteStore>,
        link: Link,
        replicas: &Arc<Replicas>,
    ) -> Result<Arc<Self>, String> {
        let cluster = &Arc::clone(&link.cluster);
        let settings = Arc::new(Settings { broker: ArcSwap::from_pointee(resolve(cluster)), link });
        let statics = cluster.statics();
        let store = (statics.remote_store().unwrap_or_default(), store);
        let tiers = Tiers::open(cx, store, &cluster.cluster_id, replicas, settings.clone())?;
        tiers.configure();
        let last_image = ArcSwap::new(cluster.image());
        Ok(Arc::new(Self { tiers, settings, replicas: Arc::clone(replicas), last_image }))
    }

    fn read_settings(&self) {
        self.settings.broker.store(Arc::new(resolve(&self.settings.link.cluster)));
        self.tiers.configure();
    }
}

/// This applier must run before the one that closes the deleted replicas, because it reads their logs.
impl Applier for Tiering {
    fn apply(&self, cx: &mut Cx, change: &Change) -> Result<(), StorageError> {
        // In a cluster, a topic's objects are deleted only if we have read its deletion record. A snapshot that lacks the
        // topic does not say why.
        let cluster = &self.settings.link.cluster;
        let is_deleted = |id| {
            change.image.topic(id).is_none() && (cluster.is_standalone() || cluster.deletions.has_seen(id))
        };
        let deleted = change.local.deleted.iter().filter(|(topic, _)| is_deleted(topic.id));
        let before = self.last_image.swap(Arc::clone(&change.image));
        // A topic whose tiering is off may still have objects, whose order was on a disk that is gone.
        let was_tiered =
            |name: &str| before.configs().value(&ConfigResource::topic(name), TIERED_KEY).is_some();
        let deleted = deleted.filter_map(|(topic, index)| {
            let name = TopicPartition { topic: topic.name.clone(), partition: *index };
            self.replicas.get(&name).filter(|replica| replica.topic_id == topic.id)
        });
        self.tiers.note_deleted(deleted, was_tiered);
        if !change.delta.topics_deleted.is_empty() {
            self.tiers.hasten_orders(is_deleted);
        }
        let is_broker_changed =
            change.is_first || ChangedConfigs::Of(&change.delta).touches(ResourceType::BROKER);
        if is_broker_changed {
            self.read_settings();
        }
        let changed = change.delta.configs.iter().filter(|resource| resource.kind == ResourceType::TOPIC);
        let topics = Vec::from_iter(
            changed
                .filter_map(|resource| self.settings.topic(change.image.topic_by_name(&resource.name)?.id)),
        );
        if topics.iter().any(|topic| topic.is_enabled) {
            self.tiers.mark_tiered();
        }
        let is_concerned = topics.iter().any(|topic| topic.is_enabled || topic.deletes_on_disable);
        if !change.is_first && (is_concerned || is_broker_changed || !change.local.deleted.is_empty()) {
            self.tiers.look_soon(cx);
        }
        Ok(())
    }

    fn configure(&self, changed: ChangedConfigs) {
        if matches!(changed, ChangedConfigs::All) {
            self.read_settings();
        }
    }
}

impl Host for Settings {
    fn settings(&self) -> Arc<TieredConfig> {
        self.broker.load_full()
    }

    fn topic(&self, id: Uuid) -> Option<TieredTopicConfig> {
        let cluster = &self.link.cluster;
        let (statics, image) = (cluster.statics(), cluster.image());
        let name = &image.topic(id)?.name;
        // Internal topics are never tiered, because a coordinator loads its state from the local disk.
        let is_internal = fencepost_config::is_internal(name);
        (!is_internal).then(|| TieredTopicConfig::resolve(cluster.config_view(&statics, &image), name))
    }

    fn id_in_cluster(&self) -> Option<BrokerId> {
        (!self.link.cluster.is_standalone()).then_some(self.link.cluster.node_id)
    }

    fn brokers_with_store(&self) -> Vec<BrokerId> {
        self.link.cluster.image().brokers().values().filter(|it| has_store(it)).map(|it| it.id).collect()
    }

    fn live_brokers_with_store(&self) -> Vec<BrokerId> {
        let image = self.link.cluster.image();
        self.brokers_with_store().into_iter().filter(|id| image.is_alive(*id)).collect()
    }

    fn incarnation(&self, now: Nanos, broker: BrokerId) -> Option<Uuid> {
        let (cluster, image) = (&self.link.cluster, self.link.cluster.image());
        let registered = image.broker(broker).filter(|_| image.is_alive(broker))?;
        // Before it has registered, a copy finds its original's registration in the metadata.
        let is_own = image.broker(cluster.node_id).is_some_and(|it| it.epoch == cluster.session.epoch());
        (is_own && cluster.session.lease(now, 1) == Lease::Valid).then_some(registered.incarnation_id)
    }

    fn is_recalled(&self, id: Uuid) -> bool {
        let image = self.link.cluster.image();
        let Some(values) = image.configs().get(&ConfigResource::all_brokers()) else { return false };
        // `topic untier` can turn tiering off only by name, and so for a topic that has just replaced its own.
        let has_name = |name: &str| values.iter().any(|(key, value)| value == name && is_recall_key(key));
        let is_off = || self.topic(id).is_some_and(|topic| !topic.is_enabled);
        values.contains_key(&recall_key(&id.to_string()))
            || (image.topic(id).is_some_and(|it| has_name(&it.name)) && is_off())
    }

    fn peers(&self, now: Nanos, replica: &Replica) -> Peers {
        let (cluster, image) = (&self.link.cluster, self.link.cluster.image());
        let partition =
            image.topic(replica.topic_id).and_then(|it| it.partitions.get(&replica.name.partition));
        let Some(partition) = partition.filter(|it| it.replicas.contains(&cluster.node_id)) else {
            return Peers::default();
        };
        let others = Vec::from_iter(partition.replicas.iter().copied().filter(|id| *id != cluster.node_id));
        let can_read = |id: &BrokerId| image.broker(*id).is_some_and(|it| has_store(it));
        let is_alive = cluster.is_standalone() || cluster.session.lease(now, 1) == Lease::Valid;
        Peers {
            without_store: others.iter().copied().find(|id| lacks_store(&image, *id)),
            leader: Some(cluster.held_leaders.source(&replica.name, replica.topic_id, partition.leader))
                .filter(|id| others.contains(id) && can_read(id) && image.is_alive(*id)),
            are_all_alive: is_alive && others.iter().all(|id| image.is_alive(*id)),
            others,
        }
    }

    fn replicas_elsewhere(
        &self,
        topic_id: Uuid,
        index: PartitionIndex,
    ) -> Option<(TopicName, Vec<BrokerId>)> {
        let (own, image) = (self.link.cluster.node_id, self.link.cluster.image());
        let topic = image.topic(topic_id)?;
        let replicas = &topic.partitions.get(&index).filter(|it| !it.replicas.contains(&own))?.replicas;
        Some((topic.name.clone(), replicas.iter().copied().filter(|id| !lacks_store(&image, *id)).collect()))
    }

    fn ask(&self, cx: &mut Cx, broker: BrokerId, concern: Concern, question: String, then: OnAnswer) {
        let channel = match concern {
            Concern::LastExpired => Channel::ExpiredUploads,
            Concern::Others => Channel::Tiers,
        };
        let request = Subject::TIERS.request(&[question]);
        self.link.call(cx, broker, channel, request, Inquiry::VERSIONS, |cx, response| {
            let rows = response.and_then(|response| {
                success(error_code(response.error_code))?;
                Ok(inquiry::events(response).into_iter().map(|it| it.message).collect())
            });
            then(cx, rows);
        });
    }
}

/// Whether a registered broker has no store. An unregistered one does not count, or it would stop the uploads until it is
/// replaced.
fn lacks_store(image: &Image, id: BrokerId) -> bool {
    image.broker(id).is_some_and(|it| !has_store(it))
}

fn resolve(cluster: &ClusterView) -> TieredConfig {
    TieredConfig::resolve(cluster.config_view(&cluster.statics(), &cluster.image()))
}
