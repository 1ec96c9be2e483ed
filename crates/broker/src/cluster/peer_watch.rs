//! Has the controller fence a Fencepost broker whose process is gone, by a heartbeat in that broker's name.
//!
//! A mistake costs an election: a live broker that sees its fence asks to be unfenced at once.
//!
//! Differs from Kafka, where only the end of the session fences a dead broker.

use std::collections::BTreeMap;
use std::sync::{Arc, Weak};

use fencepost_engine::{Cx, Lock};
use fencepost_metadata::image::{Broker, BrokerEpoch};
use fencepost_peers::{Channel, ControllerLink, Network, PeerError, Route, error_code};
use fencepost_protocol::messages::BrokerHeartbeatRequest;
use fencepost_storage::StorageError;
use fencepost_types::BrokerId;

use super::appliers::{Applier, Change};
use super::incarnation;
use super::view::ClusterView;

/// The request shares the open connection of this broker's own heartbeats, and must not hold them up for longer.
const TIMEOUT_MS: i64 = 1_000;
/// Enough to outlast the election of a controller. After that the session is about to end.
const ATTEMPTS_MAX: u32 = 5;

/// Watches every other Fencepost broker that the image shows unfenced.
pub(crate) struct PeerWatch {
    this: Weak<Self>,
    cluster: Arc<ClusterView>,
    network: Arc<dyn Network>,
    link: Arc<dyn ControllerLink>,
    watched: Lock<BTreeMap<BrokerId, Arc<Process>>>,
}

/// One process of a broker, from its unfencing to its next fence.
#[derive(PartialEq, Eq)]
struct Process {
    route: Route,
    epoch: BrokerEpoch,
    restarts: i16,
}

impl PeerWatch {
    /// `None` if this broker fences no others.
    pub(crate) fn new(
        cluster: Arc<ClusterView>,
        network: Arc<dyn Network>,
        link: Arc<dyn ControllerLink>,
    ) -> Option<Arc<Self>> {
        cluster.is_enabled_in_cluster("fencepost.cluster.fence.peers").then(|| {
            Arc::new_cyclic(|this| Self {
                this: this.clone(),
                cluster,
                network,
                link,
                watched: Lock::default(),
            })
        })
    }

    fn process_to_watch(&self, broker: &Broker) -> Option<Process> {
        if broker.id == self.cluster.node_id || broker.fenced || !incarnation::is_fencepost(broker) {
            return None;
        }
        let route = Route { peer: self.cluster.peer(broker.id)?, channel: Channel::WATCH };
        Some(Process { route, epoch: broker.epoch, restarts: incarnation::restarts(broker) })
    }

    fn watch(&self, cx: &Cx, process: &Arc<Process>) {
        let (kernel, this, refusing) = (Arc::downgrade(cx.kernel), self.this.clone(), Arc::clone(process));
        let on_refusal = move |now| {
            if let Some((kernel, this)) = kernel.upgrade().zip(this.upgrade()) {
                kernel.enter(now, |cx| this.fence(cx, refusing, 1));
            }
        };
        self.network.watch(&process.route, Box::new(on_refusal));
    }

    /// Each accepted heartbeat renews the session, which keeps the broker's next process out. So only one that got no response
    /// is repeated.
    fn fence(&self, cx: &mut Cx, process: Arc<Process>, attempt: u32) {
        let (broker, watched) = (process.route.peer.id, self.watched.lock());
        if !watched.get(&broker).is_some_and(|current| Arc::ptr_eq(current, &process)) {
            return;
        }
        if attempt == 1 {
            tracing::warn!(%broker, broker_epoch = process.epoch.0, "another broker refuses connections; asking the controller to fence it");
            // If it is alive, it may be unfenced again before any image here shows the fence.
            self.watch(cx, &process);
        }
        let request = BrokerHeartbeatRequest {
            broker_id: broker.0,
            broker_epoch: process.epoch.0,
            current_metadata_offset: -1,
            want_fence: true,
            want_shut_down: false,
            offline_log_dirs: Vec::new(),
            cordoned_log_dirs: None,
        };
        let this = self.this.clone();
        self.link.call(cx, Channel::Lifecycle, request, 1..=2, Some(TIMEOUT_MS), move |cx, response| {
            let Some(this) = this.upgrade() else { return };
            let why = match response.map(|response| response.error_code) {
                Ok(0) => return,
                Err(PeerError::TimedOut) if attempt < ATTEMPTS_MAX => {
                    return this.fence(cx, process, attempt + 1);
                }
                Ok(code) => error_code(code).to_string(),
                Err(error) => error.to_string(),
            };
            tracing::warn!(%broker, "another broker was not fenced: {why}");
        });
    }
}

impl Applier for PeerWatch {
    fn apply(&self, cx: &mut Cx, change: &Change) -> Result<(), StorageError> {
        let mut watched = self.watched.lock();
        for id in &change.delta.brokers {
            let process = change.image.broker(*id).and_then(|it| self.process_to_watch(it)).map(Arc::new);
            if process.as_ref() == watched.get(id) {
                continue;
            }
            if let Some(previous) = watched.remove(id) {
                self.network.disconnect(&previous.route);
            }
            if let Some(process) = process {
                self.watch(cx, &process);
                watched.insert(*id, process);
            }
        }
        Ok(())
    }
}
