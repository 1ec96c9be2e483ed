//! Tells the controller which directory holds each replica. Only names wait here. A request is built from what is true when
//! it is sent, and every change of a partition is compared again, so a late or repeated request corrects itself.
//!
//! Source: cluster §14, Kafka AssignmentsManager.

use std::collections::BTreeSet;
use std::sync::Arc;

use fencepost_cluster::peers::{Channel, ControllerLink};
use fencepost_cluster::view::ClusterView;
use fencepost_lock::Lock;
use fencepost_metadata::Image;
use fencepost_metadata::image::{LOST, Partition};
use fencepost_protocol::messages::assign_replicas_to_dirs_request::{Directories, Partitions, Topics};
use fencepost_protocol::messages::{AssignReplicasToDirsRequest, AssignReplicasToDirsResponse};
use fencepost_runtime::{Cx, Lane, Outage, Replica, Replicas, Task};
use fencepost_types::{BrokerId, TopicPartition, Uuid};

/// The most partitions that a controller accepts in one request.
const PARTITIONS_MAX: usize = 2_250;
const TIMEOUT_MS: i64 = 60_000;
/// The delay after a failure doubles from the first value to the second.
const BACKOFF_MS_MIN: i64 = 100;
const BACKOFF_MS_MAX: i64 = 10_000;

/// The sender of AssignReplicasToDirs.
pub struct Assignments {
    cluster: Arc<ClusterView>,
    replicas: Arc<Replicas>,
    link: Arc<dyn ControllerLink>,
    failures: Outage,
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
        Arc::new(Self { cluster, replicas, link, failures: Outage::default(), state: Lock::default() })
    }

    /// Reports the directory of `name`, unless the metadata has it right.
    pub(super) fn check(self: &Arc<Self>, cx: &mut Cx, name: TopicPartition) {
        let Some(replica) = self.replicas.get(&name) else { return };
        let image = self.cluster.image();
        // The leader that has added it to the ISR may be gone already. Then this replica is the one to elect.
        let id = self.cluster.node_id;
        if let Some(partition) = partition_of(&image, &replica) {
            let candidates = [&partition.isr, &partition.eligible_leader_replicas, &partition.last_known_elr];
            if partition.leader != id && partition.isr.contains(&id) {
                replica.seen_in_sync();
            } else if !partition.has_leader() && partition.eligible_leader_replicas.contains(&id) {
                replica.seen_eligible();
            } else if !partition.has_leader() && !candidates.iter().any(|it| it.contains(&id)) {
                replica.seen_without_leader();
            }
        }
        if self.correction(&image, &replica).is_some() {
            let mut state = self.state.lock();
            state.due.insert(name);
            if !std::mem::replace(&mut state.is_busy, true) {
                let assignments = Arc::clone(self);
                cx.push(move |cx| assignments.send(cx));
            }
        }
    }

    /// Runs `task` once the controller has accepted all that is due. Only one task can wait.
    pub fn when_idle(&self, cx: &mut Cx, task: Task) {
        let mut state = self.state.lock();
        if state.is_busy { state.when_idle = Some(task) } else { cx.push_boxed(task) }
    }

    /// The directory to report for `replica`, if the controller must hear of it. The controller takes the leadership and the
    /// ISR from a replica in an offline directory, and does not elect it.
    fn correction(&self, image: &Image, replica: &Replica) -> Option<Uuid> {
        let partition = partition_of(image, replica)?;
        let assigned = partition.directory(self.cluster.node_id)?;
        let wanted = match replica.directory() {
            Some(failed) if !failed.is_online() => failed.id(),
            Some(_) if !replica.is_offline() => {
                if replica.is_incomplete() || self.makes_way(image, partition, replica) {
                    LOST
                } else if self.awaits_election(image, partition) {
                    return Some(replica.directory_to_assign()?.id());
                } else {
                    replica.directory_to_assign()?.id()
                }
            }
            // `LOST` would keep the last leader offline even if that directory comes back, and shows that it never had the replica.
            None if !self.cluster.is_standalone() && replica.suspected_directory().is_some() => {
                replica.suspected_directory()?
            }
            // One that is in an offline directory already keeps the id, and a standalone node has no other replica to elect.
            Some(_) | None => {
                let is_named = assigned == LOST || image.broker(self.cluster.node_id)?.has_online(assigned);
                let is_lost =
                    is_named && self.replicas.is_damaged(&replica.name) && !self.cluster.is_standalone();
                is_lost.then_some(LOST)?
            }
        };
        // The controller lets a leader add a lost replica to the ISR, and removes it only when it hears of it again.
        (wanted != assigned || (wanted == LOST && self.follows_in_sync(partition))).then_some(wanted)
    }

    fn follows_in_sync(&self, partition: &Partition) -> bool {
        let id = self.cluster.node_id;
        partition.has_leader() && partition.leader != id && partition.isr.contains(&id)
    }

    /// Whether the replica's disk is full, and the partition does better without it in the ISR. It is lost only until it is
    /// out: its log is intact, so it stays eligible to lead.
    fn makes_way(&self, image: &Image, partition: &Partition, replica: &Replica) -> bool {
        let id = self.cluster.node_id;
        if partition.leader == id {
            let may_lead = |other| is_eligible(image, other) && partition.directory(other) != Some(LOST);
            return replica.makes_way(partition.isr.iter().any(|other| *other != id && may_lead(*other)));
        }
        let min_isr = replica.with(|state| state.config.replication.min_isr);
        replica.is_full()
            && self.follows_in_sync(partition)
            && min_isr.is_ok_and(|min_isr| partition.isr.len() > min_isr)
    }

    /// Whether the partition has no leader, although this replica could be it. Kafka's controller judges a replica by the
    /// directory before the request, so the request that takes back `LOST` elects no leader, and a second one must follow.
    fn awaits_election(&self, image: &Image, partition: &Partition) -> bool {
        let id = self.cluster.node_id;
        let candidates =
            if partition.isr.is_empty() { &partition.eligible_leader_replicas } else { &partition.isr };
        !partition.has_leader() && candidates.contains(&id) && is_eligible(image, id)
    }

    fn send(self: Arc<Self>, cx: &mut Cx) {
        let (mut directories, mut sent) = (Vec::new(), Vec::new());
        while sent.len() < PARTITIONS_MAX {
            let mut state = self.state.lock();
            assert!(state.is_busy, "one AssignReplicasToDirs is in flight at a time");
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
                    assignments.failures.end();
                    assignments.state.lock().backoff_ms = 0;
                    assignments.send(cx);
                }
                Err(error) => assignments.retry(cx, sent, &error),
            }
        });
    }

    /// Those that were accepted, and those refused because they are no longer ours, drop out once the image shows it.
    fn retry(self: Arc<Self>, cx: &Cx, sent: Vec<TopicPartition>, error: &str) {
        if let Some(allowed) = self.failures.allow(cx.now.mono) {
            let (partitions, suppressed) = (sent.len(), allowed.suppressed);
            tracing::warn!(
                partitions,
                error,
                suppressed,
                "reporting the log directories of replicas failed and is retried"
            );
        }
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
    partition_of(image, replica)?.directory(cluster.node_id)
}

fn partition_of<'a>(image: &'a Image, replica: &Replica) -> Option<&'a Partition> {
    image.topic(replica.topic_id)?.partitions.get(&replica.name.partition)
}

fn is_eligible(image: &Image, id: BrokerId) -> bool {
    image.broker(id).is_some_and(|broker| broker.is_eligible())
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
        Some(code) => Err(fencepost_cluster::peers::error_code(code).to_string()),
        None if codes.count() < count => Err("the response omits partitions".to_owned()),
        None => Ok(()),
    }
}
