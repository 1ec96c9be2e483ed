//! Startup: from a disk to a wired broker. `standalone.rs` and `join.rs` go on from there.

use std::sync::Arc;

use fencepost_config::{BrokerConfig, ConfigView, check_dynamic_broker_configs};
use fencepost_engine::{Cx, Edge, Kernel, ProducerBudget, Replicas};
use fencepost_metadata::Image;
use fencepost_peers::{Network, NoNetwork, RemoteController};
use fencepost_storage::{Disk, LogDir, StorageError};
use fencepost_types::Now;

use super::wiring::Parts;
use crate::api::dispatch;
use crate::api::rights::configured_authorizer;
use crate::api::versions::ServedVersions;
use crate::broker::{Broker, ControllerSite};
use crate::cluster::appliers::Publisher;
use crate::cluster::listeners::Listeners;
use crate::cluster::logins::Logins;
use crate::cluster::membership::sentences;
use crate::cluster::metadata_log::{CheckedLog, METADATA_TOPIC, MetadataLog, format};
use crate::cluster::view::ClusterView;
use crate::settings::BrokerSettings;
use crate::start_error::StartError;
use crate::transactions::markers::MarkerPeers;

impl Broker {
    /// Starts a standalone node on `disk`. When this returns, the first request of every kind succeeds. `clock` is read repeatedly.
    ///
    /// Errors: a setting is wrong, the metadata log is damaged or another node's, or the disk fails. Nothing is written before
    /// the settings and the metadata log have been checked.
    pub fn start(
        disk: Arc<dyn Disk>,
        edge: Arc<dyn Edge>,
        settings: BrokerSettings,
        listeners: impl Into<Listeners>,
        clock: &dyn Fn() -> Now,
    ) -> Result<Arc<Self>, StartError> {
        Self::start_with(disk, edge, settings, listeners.into(), Arc::new(NoNetwork), clock, &|leaders| leaders)
    }

    /// [`Self::start`] for any node. `decorate` wraps the way from the transaction coordinator to the partition leaders.
    ///
    /// A broker in a cluster has not joined it when this returns. The edge must run its ticks, syncs and work, and hold clients
    /// back until [`Self::state`] is `Running`.
    pub fn start_with(
        disk: Arc<dyn Disk>,
        edge: Arc<dyn Edge>,
        settings: BrokerSettings,
        listeners: Listeners,
        network: Arc<dyn Network>,
        clock: &dyn Fn() -> Now,
        decorate: &dyn Fn(Arc<dyn MarkerPeers>) -> Arc<dyn MarkerPeers>,
    ) -> Result<Arc<Self>, StartError> {
        let config = BrokerConfig::from_static(&settings.statics);
        let versions = ServedVersions::new(dispatch::row, &config).map_err(StartError::Setting)?;
        let authorizer = configured_authorizer(&config).map_err(StartError::Setting)?;
        let log_dir =
            format::look(disk, settings.cluster_id.as_deref(), settings.node_id, &|| edge.random())?;
        let (statics, node_id) = (&settings.statics, settings.node_id);
        // In a cluster, the dynamic settings arrive with the first image.
        let own_log = statics.is_standalone().then(|| CheckedLog::of(&log_dir, &settings)).transpose()?;
        let known = own_log.as_ref().map(|checked| checked.image().clone()).unwrap_or_default();
        check_dynamic_broker_configs(known.configs(), node_id).map_err(|error| StartError::Setting(error.to_string()))?;
        let view = ConfigView { statics, configs: known.configs(), node_id };
        let logins = Logins::new(view).map_err(StartError::Setting)?;
        if let Some(edge) = &listeners.edge {
            edge.reconfigure(view).map_err(StartError::Setting)?;
        }

        let (kernel, budget) = (Kernel::new(edge), producer_budget(&config));
        let cluster = ClusterView::new(&settings, config, &log_dir, listeners, logins);
        let replicas = Replicas::new(log_dir, budget);
        let publisher = Publisher::new(Arc::clone(&cluster), Arc::clone(&replicas));
        let parts = Parts { settings, cluster, replicas, publisher, network, versions, authorizer, decorate };
        match own_log {
            Some(checked) => Self::start_alone(&kernel, parts, checked, clock),
            None => kernel.enter(clock(), |cx| Self::start_in_cluster(cx, parts)),
        }
    }

    fn start_alone(kernel: &Arc<Kernel>, parts: Parts, checked: CheckedLog, clock: &dyn Fn() -> Now) -> Result<Arc<Self>, StartError> {
        let Parts { settings, cluster, replicas, publisher, .. } = &parts;
        let first_image = checked.first_image(&settings.statics, &|| kernel.edge.random())?;
        if settings.refuses_unserved_features
            && let Some(features) = sentences::unserved_features(first_image.as_ref().unwrap_or(checked.image()))
        {
            return Err(StartError::Setting(sentences::unserved(&features)));
        }
        take_over(&replicas.log_dir)?;
        let is_suspect = checked.is_suspect();
        let log = MetadataLog::open(cluster, replicas, publisher, checked, clock())?;
        let controller = ControllerSite::Embedded(Arc::clone(&log.controller));
        let broker = kernel.enter(clock(), |cx| Self::wire(cx, parts, controller, log.snapshots.clone()));
        broker.lead_metadata(&log, first_image, clock)?;
        broker.serve_alone(&log.controller, is_suspect, clock)?;
        Ok(broker)
    }

    fn start_in_cluster(cx: &mut Cx, parts: Parts) -> Result<Arc<Self>, StartError> {
        let Parts { settings, replicas, network, .. } = &parts;
        if replicas.log_dir.is_new() {
            // The cluster id is never learned from a controller (cluster §3.1). Kafka's images format with CLUSTER_ID.
            if settings.cluster_id.is_none() || !replicas.log_dir.partitions()?.is_empty() {
                return Err(StartError::Unformatted(settings.log_dir_path.clone()));
            }
            take_over(&replicas.log_dir)?;
        }
        let controller = RemoteController::new(Arc::clone(network));
        let source = Err(StartError::Metadata("a remote quorum cannot be followed yet".to_owned()))?;
        let broker = Self::wire(cx, parts, ControllerSite::Remote(controller), source);
        broker.join(cx);
        Ok(broker)
    }

    /// Renames the partition directories whose topic or topic id the metadata does not know, so that nothing is served from
    /// them. A directory without a topic id (storage-formats §7.7) is kept only if it holds no records. If the metadata may
    /// have lost records (`is_suspect`), nothing is renamed.
    pub(super) fn set_aside_strays(&self, image: &Image, is_suspect: bool) -> Result<(), StartError> {
        let log_dir = &self.node.replicas.log_dir;
        for directory in log_dir.partitions()? {
            let name = &directory.partition;
            if &*name.topic == METADATA_TOPIC {
                continue;
            }
            let topic = image.topic_by_name(&name.topic);
            let topic = topic.filter(|topic| topic.partitions.contains_key(&name.partition));
            let is_ours = match (topic, directory.topic_id) {
                (Some(topic), Some(topic_id)) => topic.id == topic_id,
                (Some(_), None) => !has_data(log_dir, &name.to_string())?,
                (None, _) => false,
            };
            if topic.is_some() && !is_ours && log_dir.remembers_data(name) {
                // The directory's topic id is damaged. Opening the log reports that.
                continue;
            }
            if !is_ours && is_suspect {
                tracing::warn!(partition = %name, "kept a directory of an unknown partition, because the metadata may have lost records");
            } else if !is_ours {
                let aside = log_dir.set_aside(name, self.kernel.edge.random())?;
                tracing::warn!(partition = %name, directory = aside, "a stray directory was renamed");
            }
        }
        Ok(())
    }
}

pub(super) fn take_over(log_dir: &LogDir) -> Result<(), StorageError> {
        for file in log_dir.unreadable_files() {
            tracing::warn!(file, "a checkpoint cannot be read and counts as missing: {}", lost_with(file));
        }
        log_dir.take_over()?;
        for file in log_dir.restored_files() {
            tracing::warn!(
                file,
                "a damaged checkpoint was restored from its .tmp copy; delete the copy when editing by hand"
            );
        }
Ok(())
}

fn producer_budget(config: &BrokerConfig) -> ProducerBudget {
    let limit = |value: i64| usize::try_from(value).unwrap_or(usize::MAX);
    ProducerBudget::new(limit(config.producer_entries_max), limit(config.producer_entries_partition_max))
}

fn has_data(log_dir: &LogDir, directory: &str) -> Result<bool, StorageError> {
    let entries = log_dir.disk().list(directory)?;
    Ok(entries.iter().any(|entry| entry.name.ends_with(".log") && entry.bytes > 0))
}

/// The consequence of an unreadable checkpoint file.
fn lost_with(file: &str) -> &'static str {
    match file {
        "log-start-offset-checkpoint" => "deleted records may reappear",
        _ => "recovery takes longer",
    }
}
