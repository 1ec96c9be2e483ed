//! How a new metadata image takes effect. Startup and every later change take the same path: the delta between the
//! published image and the new one goes through the appliers.
//!
//! ```text
//! image visible ─► apply: replicas, groups, transactions ─► configure: each ─► activate: each
//! ```
//!
//! Source: Kafka BrokerMetadataPublisher.

use std::sync::Arc;

use fencepost_config::{ResourceType, StaticConfig};
use fencepost_engine::{Cx, Kernel, Lane, Lock, Recovering, Replicas, ShardHost, Shards};
use fencepost_metadata::{Delta, Image, LocalChange, LocalChanges};
use fencepost_storage::{Shortage, StorageError};
use fencepost_types::{Now, TopicPartition};

use super::view::ClusterView;

/// Delay before a replica that lacked a file handle is opened again.
const OPEN_RETRY_MS: i64 = 100;

/// A part of the broker that follows the metadata. Appliers run one at a time, in a fixed order, and the new image is
/// already visible to request handlers.
pub(crate) trait Applier: Send + Sync {
    /// Takes up and gives up the roles that `change` names. Must be safe to repeat for the same leaders.
    fn apply(&self, _cx: &mut Cx, _change: &Change) -> Result<(), StorageError> {
        Ok(())
    }

    /// Applies changed settings.
    fn configure(&self, _changed: ChangedConfigs) {}

    /// Starts the work that needs all appliers to be up to date.
    fn activate(self: Arc<Self>, _cx: &mut Cx) {}
}

/// One step of the metadata, as the appliers see it.
pub(crate) struct Change {
    pub(crate) image: Arc<Image>,
    pub(crate) delta: Delta,
    /// The part of the delta that concerns this broker's replicas.
    pub(crate) local: LocalChanges,
    /// Whether this is the first image of the process, in which everything is new.
    pub(crate) is_first: bool,
}

/// Which settings have changed.
#[derive(Clone, Copy)]
pub(crate) enum ChangedConfigs<'a> {
    /// The broker's own, and with them the defaults of everything else.
    All,
    /// At most the features, topics and groups that the delta names.
    Of(&'a Delta),
}

/// Publishes images: updates the view, then runs the appliers.
pub(crate) struct Publisher {
    view: Arc<ClusterView>,
    replicas: Arc<Replicas>,
    /// Empty until the first image. Locked for a whole publication, before any other lock.
    appliers: Lock<Vec<Arc<dyn Applier>>>,
}

impl Publisher {
    pub(crate) fn new(view: Arc<ClusterView>, replicas: Arc<Replicas>) -> Arc<Self> {
        Arc::new(Self { view, replicas, appliers: Lock::default() })
    }

    /// Publishes the first image to `appliers`, which also get all later ones. Recovery can take long, so the clock is read
    /// again before timers start.
    ///
    /// Errors: a log cannot be opened.
    pub(crate) fn open(
        &self,
        kernel: &Arc<Kernel>,
        clock: &dyn Fn() -> Now,
        appliers: Vec<Arc<dyn Applier>>,
        image: Arc<Image>,
    ) -> Result<(), StorageError> {
        let change = Change { is_first: true, ..self.show(image) };
        kernel.enter(clock(), |cx| appliers.iter().try_for_each(|applier| applier.apply(cx, &change)))?;
        self.appliers.lock().clone_from(&appliers);
        kernel.enter(clock(), |cx| appliers.into_iter().for_each(|applier| applier.activate(cx)));
        Ok(())
    }

    /// Publishes `image`, up to which the metadata log is durable. Threads may bring images in any order: an image that is
    /// not newer than the published one is ignored, so on return the caller's changes are in effect.
    pub(crate) fn publish(self: &Arc<Self>, cx: &mut Cx, image: Arc<Image>) {
        let appliers = self.appliers.lock();
        if !appliers.is_empty() && image.offset() > self.view.image().offset() {
            self.run(cx, &appliers, self.show(image));
        }
    }

    /// Replaces the static settings with what `merge` makes of the current ones, if anything.
    pub(crate) fn reload<E>(
        &self,
        merge: impl FnOnce(&StaticConfig) -> Result<Option<Arc<StaticConfig>>, E>,
    ) -> Result<(), E> {
        let appliers = self.appliers.lock();
        if let Some(statics) = merge(&self.view.statics())? {
            self.view.set_statics(statics);
            self.view.resolve_config();
            appliers.iter().for_each(|applier| applier.configure(ChangedConfigs::All));
        }
        Ok(())
    }

    /// Drops the appliers. No later image is published.
    pub(crate) fn close(&self) {
        self.appliers.lock().clear();
    }

    /// Makes `image` visible, and returns what it changes.
    fn show(&self, image: Arc<Image>) -> Change {
        let delta = Delta::between(&self.view.image(), &image);
        self.view.set_image(Arc::clone(&image), &delta);
        if ChangedConfigs::Of(&delta).touches(ResourceType::BROKER) {
            self.view.resolve_config();
        }
        if delta.acls && self.view.config().authorizer_class_name.is_empty() {
            tracing::warn!(
                "the metadata has ACLs, but they are not enforced: authorizer.class.name is not set"
            );
        }
        Change { image, local: delta.local_changes(self.view.node_id), delta, is_first: false }
    }

    fn run(self: &Arc<Self>, cx: &mut Cx, appliers: &[Arc<dyn Applier>], change: Change) {
        for applier in appliers {
            match applier.apply(cx, &change) {
                Ok(()) => {}
                // Until the retry, clients get a retriable error for these partitions.
                Err(error) if error.shortage() == Some(Shortage::Handles) => {
                    tracing::warn!(%error, "partitions wait to be opened: no file handle is left");
                    let (publisher, leaders) = (Arc::clone(self), change.local.leaders.clone());
                    cx.after(Lane::Prompt, OPEN_RETRY_MS, move |cx| publisher.retry(cx, leaders));
                }
                Err(error) => self.replicas.fail(cx, &error),
            }
        }
        let named = ChangedConfigs::Of(&change.delta);
        let changed = if named.touches(ResourceType::BROKER) { ChangedConfigs::All } else { named };
        appliers.iter().for_each(|applier| applier.configure(changed));
        appliers.iter().for_each(|applier| Arc::clone(applier).activate(cx));
    }

    /// Applies `leaders` again, except those deleted or moved away meanwhile.
    fn retry(self: &Arc<Self>, cx: &mut Cx, mut leaders: Vec<LocalChange>) {
        let appliers = self.appliers.lock();
        let image = self.view.image();
        leaders.retain(|led| {
            image.topic(led.partition.topic.id).is_some()
                && self.view.leader_of(&name_of(led)) == Some(self.view.node_id)
        });
        let local = LocalChanges { leaders, ..LocalChanges::default() };
        self.run(cx, &appliers, Change { image, delta: Delta::default(), local, is_first: false });
    }
}

impl Change {
    /// Resigns the shards whose partitions this broker no longer leads, and elects those that it leads now. `empty` makes a
    /// shard to load into.
    pub(crate) fn move_shards<H: ShardHost>(
        &self,
        cx: &mut Cx,
        shards: &Shards<H>,
        replicas: &Replicas,
        empty: impl Fn() -> H::Shard,
    ) {
        if let Some(topic) = self.image.topic_by_name(&shards.topic) {
            shards.set_partition_count(topic.partitions.len() as i32);
        }
        let is_ours = |change: &&LocalChange| change.partition.topic.name == shards.topic;
        let deleted = self.local.deleted.iter().filter(|(topic, _)| topic.name == shards.topic);
        let followed = self.local.followers.iter().filter(is_ours).map(|change| change.partition.index);
        deleted.map(|(_, index)| *index).chain(followed).for_each(|index| shards.resign(cx, index));
        let led: Vec<_> =
            self.local.leaders.iter().filter(is_ours).filter_map(|led| replicas.get(&name_of(led))).collect();
        for (done, replica) in led.iter().enumerate() {
            if self.is_first {
                cx.kernel.edge.recovering(Recovering::Shards(&shards.topic), done, led.len());
            }
            shards.elect(cx, replica, empty());
        }
    }
}

impl ChangedConfigs<'_> {
    /// Whether the settings of some resource of this kind may have changed.
    pub(crate) fn touches(self, kind: ResourceType) -> bool {
        match self {
            Self::All => true,
            Self::Of(delta) => delta.configs.iter().any(|resource| resource.kind == kind),
        }
    }
}

/// The partition that `change` is about.
pub(super) fn name_of(change: &LocalChange) -> TopicPartition {
    TopicPartition { topic: change.partition.topic.name.clone(), partition: change.partition.index }
}

#[cfg(test)]
mod tests;
