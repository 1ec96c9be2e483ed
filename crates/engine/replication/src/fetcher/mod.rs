//! The fetchers, which copy the logs that this broker follows. There is one for each leader, stripe and class.
//!
//! ```text
//! image ─► Fetchers: which leader ─► roster.rs: what has changed ─► round.rs: Fetch ─► response.rs ─► Replica
//!                                        ▲                                                │
//!                                        └─ back-off, truncation, range.rs, epochs.rs ◄───┘
//! ```
//!
//! Source: cluster §10.3, cluster §11.1, Kafka ReplicaFetcherManager.

mod class;
mod connections;
mod epochs;
mod full;
mod proving;
mod range;
mod response;
mod roster;
mod round;
mod stripe;
mod width;

use std::sync::Arc;

use fencepost_cluster::appliers::{Applier, Change};
use fencepost_cluster::peers::{Network, Peer};
use fencepost_cluster::view::ClusterView;
use fencepost_lock::Lock;
use fencepost_metadata::Image;
use fencepost_runtime::{Cx, Digest, LogLimit, LogStarts, Outage, Replica, Replicas};
use fencepost_storage::StorageError;
use fencepost_tiered::Tiers;
use fencepost_types::{LeaderEpoch, TopicPartition};

use roster::Key;
use round::Stripe;

/// The highest `num.replica.fetchers` that has an effect. Each fetcher takes up to two connections to its leader.
const STRIPES_MAX: i32 = 64;

/// All fetchers of this broker.
pub struct Fetchers {
    shared: Arc<Shared>,
    replicas: Arc<Replicas>,
    running: Lock<Running>,
}

/// What every fetcher uses.
struct Shared {
    cluster: Arc<ClusterView>,
    network: Arc<dyn Network>,
    log_starts: Arc<LogStarts>,
    tiers: Option<Arc<Tiers>>,
    partition_errors: LogLimit,
    setbacks: Outage,
    recoveries: Arc<Digest>,
}

#[derive(Default)]
struct Running {
    stripes: u16,
    /// Those that have partitions. Continuations refer to them weakly.
    fetchers: Vec<Arc<Stripe>>,
}

/// Where a replica fetches from.
struct Assignment {
    replica: Arc<Replica>,
    leader_epoch: LeaderEpoch,
    is_in_sync: bool,
    leader: Peer,
    stripe: u16,
}

/// How the followers on this broker are doing.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct FetcherReport {
    /// The highest of `lags`.
    pub max_lag: i64,
    /// The partitions that cannot take what their leader has, or wait for a newer leader epoch.
    pub failed_partitions: usize,
    /// The offsets by which each follower was behind its leader's high watermark at the last response.
    pub lags: Vec<(TopicPartition, i64)>,
}

impl Fetchers {
    /// No fetchers, until an image names partitions to follow.
    pub fn new(
        cluster: Arc<ClusterView>,
        replicas: Arc<Replicas>,
        network: Arc<dyn Network>,
        log_starts: Arc<LogStarts>,
        tiers: Option<Arc<Tiers>>,
    ) -> Arc<Self> {
        let shared = Arc::new(Shared {
            cluster,
            network,
            log_starts,
            tiers,
            partition_errors: LogLimit::default(),
            setbacks: Outage::default(),
            recoveries: Digest::new("a follower appends again"),
        });
        Arc::new(Self { shared, replicas, running: Lock::default() })
    }

    /// The readings for the metrics.
    pub fn report(&self) -> FetcherReport {
        let (fetchers, mut report) = (self.running.lock().fetchers.clone(), FetcherReport::default());
        for fetcher in fetchers.iter().flat_map(|stripe| &stripe.fetchers) {
            for entry in fetcher.state.lock().roster.entries() {
                // A leader that refuses every fetch, as at a damaged batch, stops its follower too.
                let is_refused = entry.setbacks > response::QUIET_SETBACKS;
                report.failed_partitions += usize::from(entry.has_failed || is_refused);
                report.max_lag = report.max_lag.max(entry.lag.unwrap_or(0));
                report.lags.extend(entry.lag.map(|lag| (entry.replica.name.clone(), lag)));
            }
        }
        report
    }

    /// The number of partitions that are not with a light fetcher.
    pub fn separated_partitions(&self) -> usize {
        let stripes = self.running.lock().fetchers.clone();
        let others =
            stripes.iter().flat_map(|stripe| &stripe.fetchers).filter(|it| it.class != class::Class::Light);
        others.map(|fetcher| fetcher.state.lock().roster.entries().count()).sum()
    }

    /// Whether a response has shown that the log does not diverge from the one that it copies.
    pub(crate) fn has_matched(&self, key: Key) -> bool {
        let stripes = self.running.lock().fetchers.clone();
        let mut fetchers = stripes.iter().flat_map(|stripe| &stripe.fetchers);
        fetchers.any(|fetcher| fetcher.state.lock().roster.get(key).is_some_and(|entry| entry.lag.is_some()))
    }

    /// Stops fetching a replica that has gone offline. An idle one would stay in its fetch session at the leader's log end,
    /// and the leader would take it back into the ISR.
    pub(crate) fn drop_if_offline(&self, cx: &mut Cx, name: &TopicPartition) {
        let mut running = self.running.lock();
        if let Some(replica) = self.replicas.get(name).filter(|replica| replica.is_offline()) {
            let dropped = [((replica.topic_id, name.partition), None)];
            running.fetchers.retain(|fetcher| fetcher.assign(cx, &dropped));
        }
    }

    /// `None` unless the partition is to be fetched.
    fn assignment(&self, image: &Image, (topic_id, index): Key, stripes: u16) -> Option<Assignment> {
        let (cluster, topic) = (&self.shared.cluster, image.topic(topic_id)?);
        let (own_id, partition) = (cluster.node_id, topic.partitions.get(&index)?);
        let is_leaving = image.broker(own_id).is_some_and(|own| own.in_controlled_shutdown);
        let is_in_sync = partition.isr.contains(&own_id);
        let name = TopicPartition { topic: topic.name.clone(), partition: index };
        let source = cluster.held_leaders.source(&name, topic_id, partition.leader);
        if source == own_id || !image.is_alive(source) || (is_leaving && !is_in_sync) {
            return None;
        }
        let spread = name.topic.bytes().fold(index.0 as u16, |sum, byte| sum.wrapping_add(byte.into()));
        Some(Assignment {
            replica: self.replicas.get(&name).filter(|replica| replica.topic_id == topic_id)?,
            leader_epoch: partition.leader_epoch,
            is_in_sync,
            leader: cluster.peer(source)?,
            stripe: spread % stripes,
        })
    }
}

impl Applier for Fetchers {
    fn apply(&self, cx: &mut Cx, Change { image, delta, local, .. }: &Change) -> Result<(), StorageError> {
        let mut running = self.running.lock();
        let stripes = self.shared.cluster.config().num_replica_fetchers.clamp(1, STRIPES_MAX) as u16;
        let mut keys: Vec<Key> = local.deleted.iter().map(|(topic, index)| (topic.id, *index)).collect();
        if std::mem::replace(&mut running.stripes, stripes) != stripes || !delta.brokers.is_empty() {
            keys.extend(self.replicas.all().iter().map(|replica| (replica.topic_id, replica.name.partition)));
        } else {
            let changed = local.leaders.iter().chain(&local.followers);
            keys.extend(changed.map(|change| (change.partition.topic.id, change.partition.index)));
        }
        if keys.is_empty() {
            return Ok(());
        }
        let assignments: Vec<_> =
            keys.into_iter().map(|key| (key, self.assignment(image, key, stripes))).collect();
        for assignment in assignments.iter().filter_map(|(_, assignment)| assignment.as_ref()) {
            if !running.fetchers.iter().any(|fetcher| fetcher.serves(assignment)) {
                running.fetchers.push(Stripe::new(&self.shared, assignment));
            }
        }
        running.fetchers.retain(|fetcher| fetcher.assign(cx, &assignments));
        Ok(())
    }
}
