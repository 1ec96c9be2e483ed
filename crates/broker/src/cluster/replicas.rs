//! The first applier: deletes, leads and follows replicas as the metadata says.
//!
//! Source: Kafka ReplicaManager.applyDelta.

use std::sync::Arc;

use fencepost_config::{Durability, ResourceType};
use fencepost_engine::{Cx, NewReplica, Recovering, Replica, ReplicaConfig, Replicas};
use fencepost_metadata::LocalChange;
use fencepost_storage::{LogConfig, StorageError};
use fencepost_types::TopicPartition;

use super::appliers::{Applier, Change, ChangedConfigs, name_of};
use super::placement::placement;
use super::view::ClusterView;
use crate::settings::{log_config, replica_config};

/// Keeps the replicas in step with the metadata.
pub(crate) struct ReplicaApplier {
    pub(crate) cluster: Arc<ClusterView>,
    pub(crate) replicas: Arc<Replicas>,
    pub(crate) durability: Durability,
}

impl Applier for ReplicaApplier {
    fn apply(&self, cx: &mut Cx, change: &Change) -> Result<(), StorageError> {
        for (topic, index) in &change.local.deleted {
            let name = TopicPartition { topic: topic.name.clone(), partition: *index };
            self.replicas.delete(
                cx,
                &name,
                topic.id,
                self.cluster.topic_config(&topic.name).file_delete_delay_ms,
            );
        }
        if !change.local.deleted.is_empty() {
            self.replicas.forget_deleted(cx);
        }
        // Open replicas change their roles first, because opening the others can fail.
        let mut unopened = Vec::new();
        for local in change.local.followers.iter().chain(&change.local.leaders) {
            let new = &local.partition.new;
            match self.find(local) {
                Some(replica) if new.leader == self.cluster.node_id => replica.lead(cx, new.leader_epoch),
                Some(replica) => replica.follow(cx, new.leader_epoch),
                None => unopened.push(local),
            }
        }
        for of_topic in unopened.chunk_by(|a, b| a.partition.topic.id == b.partition.topic.id) {
            self.open(cx, of_topic, change)?;
        }
        if change.is_first { self.replicas.prune_checkpoints(cx) } else { Ok(()) }
    }

    fn configure(&self, changed: ChangedConfigs) {
        let replicas = match changed {
            ChangedConfigs::All => self.replicas.all(),
            ChangedConfigs::Of(delta) => {
                let topics = delta.configs.iter().filter(|resource| resource.kind == ResourceType::TOPIC);
                topics.flat_map(|topic| self.replicas.of_topic(&topic.name.as_str().into())).collect()
            }
        };
        for of_topic in replicas.chunk_by(|a, b| a.topic_id == b.topic_id) {
            let (log_config, config) = self.configs_of(&of_topic[0].name.topic);
            of_topic.iter().for_each(|replica| replica.configure(log_config.clone(), config));
        }
    }
}

impl ReplicaApplier {
    /// Opens replicas of one topic.
    fn open(&self, cx: &mut Cx, of_topic: &[&LocalChange], change: &Change) -> Result<(), StorageError> {
        let topic = &of_topic[0].partition.topic;
        let (log_config, config) = self.configs_of(&topic.name);
        of_topic.iter().try_for_each(|local| {
            if change.is_first {
                let total = change.local.followers.len() + change.local.leaders.len();
                cx.kernel.edge.recovering(Recovering::Logs, self.replicas.count(), total);
            }
            let new = NewReplica {
                name: name_of(local),
                topic_id: topic.id,
                leader_epoch: local.partition.new.leader_epoch,
                is_leader: local.partition.new.leader == self.cluster.node_id,
                log_config: log_config.clone(),
                config,
                predates_start: change.is_first,
                placement: placement(
                    &self.cluster,
                    &self.replicas,
                    &change.image,
                    &topic.name,
                    &local.partition.new,
                ),
            };
            self.replicas.open(cx, &new)
        })
    }

    fn find(&self, change: &LocalChange) -> Option<Arc<Replica>> {
        self.replicas
            .get(&name_of(change))
            .filter(|replica| replica.topic_id == change.partition.topic.id && replica.directory().is_some())
    }

    fn configs_of(&self, topic: &str) -> (LogConfig, ReplicaConfig) {
        let (broker, topic) = (self.cluster.config(), self.cluster.topic_config(topic));
        let expiration_ms = i64::from(broker.producer_id_expiration_ms);
        (log_config(&topic, expiration_ms), replica_config(&broker, &topic, self.durability))
    }
}
