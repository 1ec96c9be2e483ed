//! The membership's part in a restart: what it claims about the previous process, and what it leaves for the next.

use std::sync::Arc;

use fencepost_engine::Cx;
use fencepost_metadata::Image;
use fencepost_metadata::image::{Broker, BrokerEpoch, LOST};
use fencepost_metadata::lifecycle::BrokerState;
use fencepost_storage::StorageError;

use super::intact::{Intact, Process, Registered, judge};
use super::records::{self, NotedEnds};
use super::{Membership, State};
use crate::cluster::incarnation;

/// What the registration has told the controller, for recovery to check.
pub(crate) struct Claim {
    pub(crate) intact: Intact,
    /// Whether this process has the broker epoch of the previous one.
    pub(crate) is_resumed: bool,
    pub(crate) noted_ends: NotedEnds,
}

impl Membership {
    /// Prepares the log directories for this process. Returns the claim, unless the broker has registered as unclean.
    ///
    /// Errors: a disk fails that the broker cannot do without.
    pub(crate) fn begin_recovery(&self, cx: &mut Cx) -> Result<Option<Claim>, StorageError> {
        if self.restarts_fast {
            records::begin(cx, &self.requests.replicas)?;
        }
        let mut state = self.state.lock();
        let (is_resumed, noted_ends) = (state.lifecycle.is_resumed(), std::mem::take(&mut state.noted_ends));
        Ok(state.intact.map(|intact| Claim { intact, is_resumed, noted_ends }))
    }

    /// Takes this node's registration from a new image, before the life cycle sees that.
    pub(super) fn follow_registration(&self, state: &mut State, image: &Arc<Image>) {
        let (evidence, own) = (state.evidence.take(), image.broker(self.requests.cluster.node_id));
        let Some(own) = own else { return };
        self.requests.replicas.identify_unusable(&own.directories);
        match evidence.map(|evidence| judge(&evidence, self.registered(image, own))) {
            Some(Ok(intact)) => {
                tracing::info!(
                    "this broker is intact, unless recovery finds otherwise: {}",
                    intact.proof.sentence()
                );
                state.lifecycle.claim(intact.previous_epoch, intact.successor.map(|it| it.incarnation_id));
                state.intact = Some(intact);
            }
            Some(Err(doubt)) => {
                tracing::info!("this broker is not intact, and registers as unclean: {doubt}")
            }
            None => {}
        }
        let Process { incarnation_id, restarts, .. } = state.process();
        if own.incarnation_id == incarnation_id && incarnation::restarts(own) == restarts {
            state.lifecycle.amended();
        }
        if own.fenced && !state.is_open {
            state.last_fenced = Arc::clone(image);
        }
    }

    /// Stores the record of this process, and then asks to be unfenced.
    pub(super) fn store_record(self: &Arc<Self>, cx: &mut Cx, process: Process) {
        assert!(process.epoch != BrokerEpoch::NONE, "a record without a registration");
        let replicas = &self.requests.replicas;
        if self.restarts_fast
            && self.state() == BrokerState::Recovery
            && let Err(error) = records::write(cx, replicas, process, self.syncs, false)
        {
            return replicas.fail(cx, &error);
        }
        self.update(cx, |state| state.lifecycle.recovered());
    }

    /// From now on only the clean-shutdown files make this broker intact. They are not written over a damaged log, and an operator
    /// may delete one, as with Kafka.
    ///
    /// Errors: a disk fails that the broker cannot do without.
    pub(crate) fn record_shutdown(&self, cx: &mut Cx) -> Result<(), StorageError> {
        let process = self.state.lock().process();
        if !self.restarts_fast || process.epoch == BrokerEpoch::NONE {
            return Ok(());
        }
        records::write(cx, &self.requests.replicas, process, self.syncs, true)
    }

    fn registered(&self, image: &Image, own: &Broker) -> Registered {
        let restarts = incarnation::restarts(own);
        Registered {
            process: Process { epoch: own.epoch, incarnation_id: own.incarnation_id, restarts },
            has_same_directories: is_same_set(&own.directories, &self.requests.replicas.online_directories()),
            has_same_listeners: is_same_set(&own.endpoints, &self.requests.cluster.listeners.endpoints()),
            is_in_controlled_shutdown: own.in_controlled_shutdown,
            has_lost_replica: image
                .topics()
                .iter()
                .any(|topic| topic.partitions.iter().any(|(_, it)| it.directory(own.id) == Some(LOST))),
        }
    }
}

impl State {
    pub(super) fn process(&self) -> Process {
        let successor = self.intact.and_then(|it| it.successor).filter(|_| self.lifecycle.is_resumed());
        Process {
            epoch: self.lifecycle.epoch(),
            incarnation_id: self.lifecycle.incarnation_id(),
            restarts: successor.map_or(0, |successor| successor.restarts),
        }
    }
}

fn is_same_set<T: PartialEq>(one: &[T], other: &[T]) -> bool {
    one.len() == other.len() && one.iter().all(|member| other.contains(member))
}
