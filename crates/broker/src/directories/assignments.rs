//! Tells the controller which directory holds each replica. Only names wait here. A request is built from what is true when
//! it is sent, and every change of a partition is compared again, so a late or repeated request corrects itself.
//!
//! Source: cluster §14, Kafka AssignmentsManager.

use std::collections::BTreeSet;
use std::sync::Arc;

use fencepost_engine::{Cx, Lane, Lock, Replica, Replicas, Task};
use fencepost_metadata::Image;
use fencepost_metadata::image::LOST;
use fencepost_peers::{Channel, ControllerLink};
use fencepost_protocol::messages::assign_replicas_to_dirs_request::{Directories, Partitions, Topics};
use fencepost_protocol::messages::{AssignReplicasToDirsRequest, AssignReplicasToDirsResponse};
use fencepost_types::{TopicPartition, Uuid};

use crate::cluster::view::ClusterView;

/// The most partitions that a controller accepts in one request.
const PARTITIONS_MAX: usize = 2_250;
const TIMEOUT_MS: i64 = 60_000;
/// The delay after a failure doubles from the first value to the second.
const BACKOFF_MS_MIN: i64 = 100;
const BACKOFF_MS_MAX: i64 = 10_000;

/// The sender of AssignReplicasToDirs.
pub(crate) struct Assignments {
    cluster: Arc<ClusterView>,
    replicas: Arc<Replicas>,
    link: Arc<dyn ControllerLink>,
    state: Lock<State>,
}

#[derive(Default)]
struct State {
    /// Replicas of this broker for which the metadata may name the wrong directory.
    due: BTreeSet<TopicPartition>,
    /// Whether a request is in flight or scheduled.
    is_busy: bool,
    backoff_ms: i64,
    when_idle: Option<Task>,
}

impl Assignments {
    pub(super) fn new(
        cluster: Arc<ClusterView>,
        replicas: Arc<Replicas>,
        link: Arc<dyn ControllerLink>,
    ) -> Arc<Self> {
        Arc::new(Self { cluster, replicas, link, state: Lock::default() })
    }

    /// Reports the directory of `name`, unless the metadata has it right.
    pub(super) fn check(self: &Arc<Self>, cx: &mut Cx, name: TopicPartition) {
        if self
            .replicas
            .get(&name)
            .is_some_and(|replica| self.correction(&self.cluster.image(), &replica).is_some())
        {
            let mut state = self.state.lock();
            state.due.insert(name);
            if !std::mem::replace(&mut state.is_busy, true) {
                let assignments = Arc::clone(self);
                cx.push(move |cx| assignments.send(cx));
            }
        }
    }

    /// Runs `task` once the controller has accepted all that is due. Only one task can wait.
    pub(crate) fn when_idle(&self, cx: &mut Cx, task: Task) {
        let mut state = self.state.lock();
        if state.is_busy { state.when_idle = Some(task) } else { cx.push_boxed(task) }
    }

    /// The directory to report for `replica`, if `image` names another.
    fn correction(&self, image: &Image, replica: &Replica) -> Option<Uuid> {
        let assigned = assigned_directory(&self.cluster, image, replica)?;
        let wanted = match replica.directory() {
            Some(failed) if !failed.is_online() => failed.id(),
            Some(_) if !replica.is_offline() => replica.directory_to_assign()?.id(),
            // The controller takes the leadership and the ISR from a replica in an offline directory. One that is there
            // already keeps the id, and a standalone node has no other replica to elect.
            Some(_) | None => {
                let is_trusted = image.broker(self.cluster.node_id)?.has_online(assigned);
                let is_lost =
                    is_trusted && self.replicas.is_damaged(&replica.name) && !self.cluster.is_standalone();
                is_lost.then_some(LOST)?
            }
        };
        (wanted != assigned).then_some(wanted)
    }

    fn send(self: Arc<Self>, cx: &mut Cx) {
        let (mut directories, mut sent) = (Vec::new(), Vec::new());
        while sent.len() < PARTITIONS_MAX {
            let mut state = self.state.lock();
            let Some(name) = state.due.pop_first() else {
                if sent.is_empty() {
                    state.is_busy = false;
                    return state.when_idle.take().into_iter().for_each(|task| cx.push_boxed(task));
                }
                break;
            };
            drop(state);
            if let Some(replica) = self.replicas.get(&name)
                && let Some(id) = self.correction(&self.cluster.image(), &replica)
            {
                add(&mut directories, id, &replica);
                sent.push(name);
            }
        }
        let (broker_id, broker_epoch) = (self.cluster.node_id.0, self.cluster.broker_epoch().0);
        let request = AssignReplicasToDirsRequest { broker_id, broker_epoch, directories };
        // The link must not own what owns it.
        let assignments = Arc::downgrade(&self);
        self.link.call(cx, Channel::Directories, request, 0..=0, Some(TIMEOUT_MS), move |cx, response| {
            let Some(assignments) = assignments.upgrade() else { return };
            match response
                .map_err(|error| error.to_string())
                .and_then(|response| accepted(&response, sent.len()))
            {
                Ok(()) => {
                    assignments.state.lock().backoff_ms = 0;
                    assignments.send(cx);
                }
                Err(error) => assignments.retry(cx, sent, &error),
            }
        });
    }

    /// Those that were accepted, and those refused because they are no longer ours, drop out once the image shows it.
    fn retry(self: Arc<Self>, cx: &Cx, sent: Vec<TopicPartition>, error: &str) {
        tracing::warn!(
            partitions = sent.len(),
            error,
            "reporting the log directories of replicas failed and is retried"
        );
        let mut state = self.state.lock();
        state.due.extend(sent);
        let backoff_ms = (state.backoff_ms * 2).clamp(BACKOFF_MS_MIN, BACKOFF_MS_MAX);
        state.backoff_ms = backoff_ms;
        drop(state);
        cx.after(Lane::Prompt, backoff_ms, move |cx| self.send(cx));
    }
}

/// The directory that `image` names for `replica`; `None` if it does not have the replica.
pub(super) fn assigned_directory(cluster: &ClusterView, image: &Image, replica: &Replica) -> Option<Uuid> {
    image.topic(replica.topic_id)?.partitions.get(&replica.name.partition)?.directory(cluster.node_id)
}

fn add(directories: &mut Vec<Directories>, id: Uuid, replica: &Replica) {
    let at = directories.iter().position(|directory| directory.id == id).unwrap_or_else(|| {
        directories.push(Directories { id, topics: Vec::new() });
        directories.len() - 1
    });
    let (topics, partition) =
        (&mut directories[at].topics, Partitions { partition_index: replica.name.partition.0 });
    match topics.last_mut().filter(|topic| topic.topic_id == replica.topic_id) {
        Some(topic) => topic.partitions.push(partition),
        None => topics.push(Topics { topic_id: replica.topic_id, partitions: vec![partition] }),
    }
}

fn accepted(response: &AssignReplicasToDirsResponse, count: usize) -> Result<(), String> {
    let topics = response.directories.iter().flat_map(|directory| &directory.topics);
    let codes = topics.flat_map(|topic| &topic.partitions).map(|partition| partition.error_code);
    match codes.clone().chain([response.error_code]).find(|code| *code != 0) {
        Some(code) => Err(fencepost_peers::error_code(code).to_string()),
        None if codes.count() < count => Err("the response omits partitions".to_owned()),
        None => Ok(()),
    }
}
