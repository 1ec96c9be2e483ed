//! The log directories in the metadata: what it says about each replica's files, and what the controller must be told.
//!
//! Source: KIP-858, KIP-1066, cluster §14.

mod assignments;
pub mod startup;
pub mod strays;

use std::sync::{Arc, Weak};

use fencepost_cluster::appliers::{Applier, Change, Publisher, name_of};
use fencepost_cluster::peers::ControllerLink;
use fencepost_cluster::view::ClusterView;
use fencepost_metadata::image::{LOST, Partition};
use fencepost_metadata::{MetadataVersion, PartitionDelta};
use fencepost_runtime::{Cleaner, Cx, Directory, DirectoryWatcher, MoveHost, Mover, Replica, Replicas};
use fencepost_storage::StorageError;
use fencepost_types::{Nanos, TopicPartition, Uuid};

use crate::fetcher::Fetchers;
use assignments::{Assignments, assigned_directory};

/// Keeps the metadata in step with the log directories. It is the applier after that of the replicas.
pub struct Directories {
    cluster: Arc<ClusterView>,
    replicas: Arc<Replicas>,
    publisher: Weak<Publisher>,
    fetchers: Arc<Fetchers>,
    pub assignments: Arc<Assignments>,
    pub mover: Arc<Mover>,
}

impl Directories {
    pub fn new(
        cluster: &Arc<ClusterView>,
        replicas: &Arc<Replicas>,
        publisher: &Arc<Publisher>,
        fetchers: Arc<Fetchers>,
        link: Arc<dyn ControllerLink>,
        cleaner: Arc<Cleaner>,
    ) -> Arc<Self> {
        let directories = Arc::new(Self {
            cluster: Arc::clone(cluster),
            replicas: Arc::clone(replicas),
            publisher: Arc::downgrade(publisher),
            fetchers,
            assignments: Assignments::new(Arc::clone(cluster), Arc::clone(replicas), link),
            mover: Mover::new(Arc::clone(replicas), cleaner, Arc::new(Moves(cluster.clone()))),
        });
        replicas.watch_directories(Arc::<Self>::downgrade(&directories));
        directories
    }
}

impl Applier for Directories {
    fn apply(&self, cx: &mut Cx, change: &Change) -> Result<(), StorageError> {
        let id = self.cluster.node_id;
        for local in change.local.leaders.iter().chain(&change.local.followers) {
            let (name, PartitionDelta { old, new, .. }) = (name_of(local), &local.partition);
            // Only a member of the ISR becomes an eligible leader, but one update can hold both steps.
            if new.eligible_leader_replicas.contains(&id)
                && old.as_ref().is_some_and(|old| old.complete_replicas().all(|it| it != id))
                && let Some(replica) = self.replicas.get(&name)
            {
                replica.seen_in_sync();
            }
            self.assignments.check(cx, name);
        }
        let registered = change.image.broker(id).map_or(&[][..], |own| &own.cordoned_directories);
        let is_unreported =
            |it: &Directory| it.is_online() && it.is_cordoned() != registered.contains(&it.id());
        if change.image.metadata_version() >= Some(MetadataVersion::CORDONED_DIRECTORIES)
            && self.replicas.data_directories().any(is_unreported)
        {
            self.cluster.heartbeat_now(cx);
        }
        self.mover.wake(cx);
        if change.is_first { self.mover.resume(cx) } else { Ok(()) }
    }
}

impl DirectoryWatcher for Directories {
    fn directory_failed(&self, cx: &mut Cx) {
        self.cluster.heartbeat_now(cx);
        self.replicas.damaged().into_iter().for_each(|name| self.replica_changed(cx, name));
        self.mover.wake(cx);
    }

    fn replica_changed(&self, cx: &mut Cx, name: TopicPartition) {
        self.fetchers.drop_if_offline(cx, &name);
        // A replica that is lost already causes no change of the metadata, which would otherwise have it copied again.
        let is_lost = |replica: Arc<Replica>| {
            assigned_directory(&self.cluster, &self.cluster.image(), &replica) == Some(LOST)
        };
        let follows = |it: &Partition| it.leader != self.cluster.node_id;
        if self.replicas.is_damaged(&name)
            && self.cluster.image().partition(&name.topic, name.partition).is_some_and(follows)
            && self.replicas.get(&name).is_some_and(is_lost)
            && let Some(publisher) = self.publisher.upgrade()
        {
            publisher.revisit(cx, std::slice::from_ref(&name));
        }
        self.assignments.check(cx, name);
    }
}

/// Tells the [`Mover`] what the metadata and the quotas say about a replica's move between directories.
struct Moves(Arc<ClusterView>);

impl MoveHost for Moves {
    fn assigned_directory(&self, replica: &Replica) -> Option<Uuid> {
        assigned_directory(&self.0, &self.0.image(), replica)
    }

    fn throttle(&self, now: Nanos, bytes: usize) -> i64 {
        self.0.throttles.log_dirs.record(now, bytes);
        self.0.throttles.log_dirs.delay_ms(now)
    }
}
