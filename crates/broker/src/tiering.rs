//! Connects tiered storage to the metadata: its settings, and the topics that are deleted.

use std::sync::Arc;

use arc_swap::ArcSwap;
use fencepost_config::{ResourceType, TieredConfig, TieredTopicConfig};
use fencepost_engine::{Cx, Replicas};
use fencepost_storage::StorageError;
use fencepost_tiered::{Host, RemoteReads, RemoteStore, Tiers, has_tiered_topics};
use fencepost_types::{TopicPartition, Uuid};

use crate::cluster::appliers::{Applier, Change, ChangedConfigs};
use crate::cluster::view::ClusterView;

/// The most troubles of one kind that `doctor` gets.
const PROBLEMS_MAX: usize = 20;

/// Tiered storage, on a node that has it.
pub(crate) struct Tiering {
    pub(crate) tiers: Arc<Tiers>,
    settings: Arc<Settings>,
    replicas: Arc<Replicas>,
}

struct Settings {
    cluster: Arc<ClusterView>,
    broker: ArcSwap<TieredConfig>,
}

/// Errors: the log directories have tiered topics, and the settings no store. Their remote records would seem deleted.
pub(crate) fn check_has_store(cluster: &ClusterView, replicas: &Replicas) -> Result<(), String> {
    if cluster.statics().has_tiered_storage() || !has_tiered_topics(replicas) {
        return Ok(());
    }
    Err("the log directory has tiered topics, which need a standalone node with remote.log.storage.system.enable=true and \
         fencepost.remote.log.store. No record was deleted. To do without them, first run `fencepost topic untier` for each on that node"
        .to_owned())
}

impl Tiering {
    /// Errors: as [`Tiers::open`].
    pub(crate) fn open(
        cx: &Cx,
        store: Arc<dyn RemoteStore>,
        cluster: &Arc<ClusterView>,
        replicas: &Arc<Replicas>,
    ) -> Result<Arc<Self>, String> {
        let settings = Arc::new(Settings {
            broker: ArcSwap::from_pointee(resolve(cluster)),
            cluster: Arc::clone(cluster),
        });
        let statics = cluster.statics();
        let store = (statics.remote_store().unwrap_or_default(), store);
        let tiers = Tiers::open(cx, store, &cluster.cluster_id, replicas, settings.clone())?;
        tiers.configure();
        Ok(Arc::new(Self { tiers, settings, replicas: Arc::clone(replicas) }))
    }

    pub(crate) fn reads(&self) -> Arc<RemoteReads> {
        Arc::clone(&self.tiers.reads)
    }

    /// The names and sentences of what is wrong, for a client that `may_describe` some topics.
    pub(crate) fn problems(
        &self,
        may_describe: impl Fn(&TopicPartition) -> bool,
    ) -> Vec<(&'static str, String)> {
        let report = self.tiers.report();
        let mut problems = Vec::from_iter(report.outage.map(|why| ("remote_unavailable", why)));
        for (name, troubles) in [("remote_damaged", report.damaged), ("remote_stalled", report.stalled)] {
            let visible = troubles.into_iter().filter(|it| may_describe(&it.partition));
            problems.extend(visible.take(PROBLEMS_MAX).map(|it| (name, it.sentence)));
        }
        let held = report.held.iter().filter(|it| may_describe(&it.partition));
        problems.extend(held.take(PROBLEMS_MAX).map(|it| ("remote_upload_held", it.to_string())));
        problems
    }

    fn read_settings(&self) {
        self.settings.broker.store(Arc::new(resolve(&self.settings.cluster)));
        self.tiers.configure();
    }
}

/// It precedes the applier that closes the deleted replicas.
impl Applier for Tiering {
    fn apply(&self, cx: &mut Cx, change: &Change) -> Result<(), StorageError> {
        let deleted = change.local.deleted.iter().filter(|(topic, _)| change.image.topic(topic.id).is_none());
        self.tiers.note_deleted(deleted.filter_map(|(topic, index)| {
            let name = TopicPartition { topic: topic.name.clone(), partition: *index };
            self.replicas.get(&name).filter(|replica| replica.topic_id == topic.id)
        }));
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
        let (statics, image) = (self.cluster.statics(), self.cluster.image());
        let name = &image.topic(id)?.name;
        // A coordinator loads its state from the disk.
        let is_internal = fencepost_config::is_internal(name);
        (!is_internal).then(|| TieredTopicConfig::resolve(self.cluster.config_view(&statics, &image), name))
    }
}

fn resolve(cluster: &ClusterView) -> TieredConfig {
    TieredConfig::resolve(cluster.config_view(&cluster.statics(), &cluster.image()))
}
