//! Startup: from a disk to a broker that serves. This is also the one place where the parts are wired together.

use std::sync::{Arc, OnceLock};

use fencepost_config::{
    BrokerConfig, ConfigView, Durability, OFFSETS_TOPIC, TRANSACTION_STATE_TOPIC,
    check_dynamic_broker_configs, offsets_topic, transaction_state_topic,
};
use fencepost_engine::{
    Cleaner, CleanerPace, Edge, Kernel, LogLimit, LogStarts, ProducerBudget, Replicas, Shards,
};
use fencepost_metadata::controller::{NewTopic, RegisterBroker, RegisterController};
use fencepost_metadata::image::BrokerEpoch;
use fencepost_metadata::{Controller, Image};
use fencepost_protocol::ApiKey;
use fencepost_security::acl::Authorizer;
use fencepost_storage::{Checkpoint, Disk};
use fencepost_types::{Now, Uuid};

use super::{chores, unmet};
use crate::api::Node;
use crate::api::audit::Audit;
use crate::api::dispatch;
use crate::api::fetch::FetchSessions;
use crate::api::rights::{Authorization, configured_authorizer};
use crate::api::versions::ServedVersions;
use crate::broker::Broker;
use crate::cluster::appliers::{Applier, Publisher};
use crate::cluster::controller::ControllerClient;
use crate::cluster::controller::asks::{Bootstrap, CreateTopics, UnfenceBroker};
use crate::cluster::listeners::Listeners;
use crate::cluster::logins::Logins;
use crate::cluster::metadata_log::{CheckedLog, MetadataLog, format};
use crate::cluster::replicas::ReplicaApplier;
use crate::cluster::view::ClusterView;
use crate::directories::startup::{self, Disks};
use crate::groups::GroupHost;
use crate::hanging::Detector;
use crate::quotas::Quotas;
use crate::settings::BrokerSettings;
use crate::start_error::StartError;
use crate::transactions::TransactionHost;
use crate::transactions::markers::{LocalMarkers, MarkerPeers};

impl Broker {
    /// Recovers what is on `disk`. When this returns, the first request of every kind succeeds. `clock` is read repeatedly.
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
        Self::start_with(disk.into(), edge, settings, listeners.into(), clock, &|leaders| leaders)
    }

    /// [`Self::start`] with a decorator around the way from the transaction coordinator to the partition leaders.
    pub fn start_with(
        disks: Disks,
        edge: Arc<dyn Edge>,
        settings: BrokerSettings,
        listeners: Listeners,
        clock: &dyn Fn() -> Now,
        decorate: &dyn Fn(Arc<dyn MarkerPeers>) -> Arc<dyn MarkerPeers>,
    ) -> Result<Arc<Self>, StartError> {
        let config = BrokerConfig::from_static(&settings.statics);
        let versions = ServedVersions::new(dispatch::row, &config).map_err(StartError::Setting)?;
        let authorizer = configured_authorizer(&config).map_err(StartError::Setting)?;
        let log_dir = format::look(
            Arc::clone(&disks.metadata),
            settings.cluster_id.as_deref(),
            settings.node_id,
            &|| edge.random(),
        )?;
        let checked = CheckedLog::of(&log_dir, &settings)?;
        check_dynamic_broker_configs(checked.image().configs(), settings.node_id)
            .map_err(|error| StartError::Setting(error.to_string()))?;
        let (statics, node_id) = (&settings.statics, settings.node_id);
        let view = ConfigView { statics, configs: checked.image().configs(), node_id };
        let logins = Logins::new(view).map_err(StartError::Setting)?;
        let first_image = checked.first_image(statics, &|| edge.random())?;
        if let Some(edge) = &listeners.edge {
            edge.reconfigure(view).map_err(StartError::Setting)?;
        }
        let (is_suspect, budget) = (checked.is_suspect(), producer_budget(&config));
        let cluster = ClusterView::new(&settings, config, &log_dir, listeners, logins);
        let is_first = checked.image().metadata_version().is_none();
        let replicas = disks.open((&settings.log_dir_path, log_dir), is_first, budget, &|| edge.random())?;
        let kernel = Kernel::new(edge);
        kernel.enter(clock(), |cx| startup::take_over(cx, &replicas))?;
        let publisher = Publisher::new(Arc::clone(&cluster), Arc::clone(&replicas));
        let metadata_log = MetadataLog::open(&cluster, &replicas, &publisher, checked, clock())?;
        let controller = Arc::clone(&metadata_log.controller);
        let broker = Self {
            kernel,
            cleaner: cleaner(Arc::clone(&cluster), Arc::clone(&replicas)),
            node: node(cluster, replicas, controller, versions, authorizer, settings.log_dir_path, decorate),
            publisher,
            controller: Arc::clone(&metadata_log.controller),
            snapshots: Arc::clone(&metadata_log.snapshots),
            epoch: OnceLock::new(),
        };

        broker.lead_metadata(metadata_log, first_image, clock)?;
        broker.register(clock)?;
        broker.create_internal_topics(clock)?;
        let (appliers, image) = (broker.appliers(settings.durability), Arc::new(broker.controller.image()));
        let Node { cluster, replicas, .. } = &*broker.node;
        broker
            .kernel
            .enter(clock(), |cx| startup::set_aside_strays(cx, cluster, replicas, &image, is_suspect))?;
        broker.publisher.open(&broker.kernel, clock, appliers, image)?;
        broker.kernel.enter(clock(), |cx| chores::start(&broker, cx));
        broker.kernel.enter(clock(), |cx| unmet::events(statics).for_each(|event| cx.emit(event)));
        Ok(Arc::new(broker))
    }

    /// The appliers in their order. Shards need their replicas, and markers need the group shards.
    fn appliers(&self, durability: Durability) -> Vec<Arc<dyn Applier>> {
        let Node { cluster, replicas, groups, transactions, .. } = &*self.node;
        let replicas =
            ReplicaApplier { cluster: Arc::clone(cluster), replicas: Arc::clone(replicas), durability };
        vec![
            Arc::new(replicas),
            groups.clone(),
            transactions.clone(),
            self.node.hanging.applier(&self.kernel),
            self.snapshots.clone(),
            self.node.quotas.clone(),
        ]
    }

    /// Becomes the leader of the metadata log, and writes the first records of an empty one.
    fn lead_metadata(
        &self,
        log: MetadataLog,
        first_image: Option<Image>,
        clock: &dyn Fn() -> Now,
    ) -> Result<(), StartError> {
        let Node { cluster, replicas, .. } = &*self.node;
        self.kernel.enter(clock(), |cx| log.begin_leadership(cx, cluster, &**replicas.log_dir.disk()))?;
        // The metadata log has at most one unsynced write.
        while self.sync_next(clock) {}
        if !self.controller.cell.read(Controller::is_bootstrapped) {
            self.drive(Bootstrap(first_image.map(Box::new)), clock)?;
            // These files show a later startup that the directory has been in use.
            let in_use = [Checkpoint::RecoveryPoint, Checkpoint::HighWatermark];
            self.kernel.enter(clock(), |cx| replicas.write_checkpoints(cx, &in_use))?;
        }
        Ok(())
    }

    /// Registers this node as controller and as broker. Unfencing gives it its leaderships.
    pub(crate) fn register(&self, clock: &dyn Fn() -> Now) -> Result<(), StartError> {
        let Node { cluster, replicas, .. } = &*self.node;
        let incarnation_id = Uuid::from_random(self.kernel.edge.random());
        let endpoints = cluster.listeners.controller_endpoints();
        self.drive(RegisterController { incarnation_id, endpoints }, clock)?;
        let registration = RegisterBroker {
            id: cluster.node_id,
            features: fencepost_metadata::features::claimed(),
            incarnation_id,
            endpoints: cluster.listeners.endpoints(),
            rack: cluster.config().rack.clone(),
            directories: replicas.online_directories(),
            previous_epoch: replicas.previous_broker_epoch().map_or(BrokerEpoch::NONE, BrokerEpoch),
        };
        let epoch = self.drive(registration, clock)?;
        self.epoch.get_or_init(|| epoch);
        self.drive(UnfenceBroker, clock)
    }

    fn create_internal_topics(&self, clock: &dyn Fn() -> Now) -> Result<(), StartError> {
        let (config, image) = (self.node.cluster.config(), self.controller.image());
        let topics: Vec<NewTopic> = [offsets_topic(&config), transaction_state_topic(&config)]
            .into_iter()
            .filter(|topic| image.topic_by_name(topic.name).is_none())
            .map(|topic| NewTopic {
                name: topic.name.to_owned(),
                id: Uuid::from_random(self.kernel.edge.random()),
                num_partitions: topic.partitions,
                replication_factor: topic.replication_factor,
                assignments: Vec::new(),
                configs: topic.configs.into_iter().map(|(key, value)| (key, Some(value))).collect(),
            })
            .collect();
        if topics.is_empty() {
            return Ok(());
        }
        for (name, created) in self.drive(CreateTopics { topics, validate_only: false }, clock)? {
            created
                .map_err(|refusal| StartError::Metadata(format!("{name} cannot be created: {refusal:?}")))?;
        }
        Ok(())
    }
}

/// Wires up a standalone node: the controller, every coordinator and every leader are in this process.
fn node(
    cluster: Arc<ClusterView>,
    replicas: Arc<Replicas>,
    controller: Arc<dyn ControllerClient>,
    versions: ServedVersions,
    authorizer: Option<Authorizer>,
    log_dir_path: String,
    decorate: &dyn Fn(Arc<dyn MarkerPeers>) -> Arc<dyn MarkerPeers>,
) -> Arc<Node> {
    let groups =
        Shards::new(OFFSETS_TOPIC, GroupHost { cluster: cluster.clone(), replicas: replicas.clone() });
    let marker_versions = versions.advertised_range(ApiKey::WriteTxnMarkers);
    let markers = LocalMarkers::new(cluster.node_id, marker_versions, replicas.clone(), groups.clone());
    let host = TransactionHost::new(
        cluster.clone(),
        replicas.clone(),
        controller.clone(),
        decorate(markers.clone()),
    );
    let transactions = Shards::new(TRANSACTION_STATE_TOPIC, host);
    let audit: Arc<Audit> = Arc::default();
    Arc::new(Node {
        hanging: Detector::new(cluster.clone(), replicas.clone(), markers.clone(), transactions.clone()),
        txn_peers: transactions.clone(),
        quotas: Quotas::new(&cluster.config()),
        authorization: authorizer
            .map(|it| Authorization::new(it, dispatch::rights_of, cluster.clone(), audit.clone())),
        audit,
        log_starts: LogStarts::new(replicas.clone()),
        fetch_waits: Default::default(),
        fetch_sessions: Arc::new(FetchSessions::new(&cluster.config())),
        bad_requests: LogLimit::default(),
        cluster,
        replicas,
        controller,
        groups,
        transactions,
        markers,
        versions,
        log_dir_path,
    })
}

fn cleaner(cluster: Arc<ClusterView>, replicas: Arc<Replicas>) -> Arc<Cleaner> {
    Cleaner::new(replicas, move || {
        let config = cluster.config();
        CleanerPace {
            backoff_ms: config.log_cleaner_backoff_ms,
            bytes_per_second_max: config.log_cleaner_io_max_bytes_per_second,
        }
    })
}

fn producer_budget(config: &BrokerConfig) -> ProducerBudget {
    let limit = |value: i64| usize::try_from(value).unwrap_or(usize::MAX);
    ProducerBudget::new(limit(config.producer_entries_max), limit(config.producer_entries_partition_max))
}
