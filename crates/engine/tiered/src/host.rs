//! What tiering needs from the broker.

use std::sync::Arc;

use fencepost_config::{TieredConfig, TieredTopicConfig};
use fencepost_runtime::{Cx, Replica};
use fencepost_types::{BrokerId, ErrorCode, Nanos, PartitionIndex, TopicName, Uuid};

/// Takes the rows of another broker's [`Tiers::answer`](crate::Tiers::answer).
pub type OnAnswer = Box<dyn FnOnce(&mut Cx, Result<Vec<String>, ErrorCode>) + Send>;

/// The metadata as the broker has it now, and the way to other brokers. All but [`Host::ask`] is called under a replica's lock.
pub trait Host: Send + Sync {
    /// The broker's.
    fn settings(&self) -> Arc<TieredConfig>;

    /// A topic's settings; `None` if the metadata lacks it.
    fn topic(&self, id: Uuid) -> Option<TieredTopicConfig>;

    /// This broker's id in a cluster; `None` on a standalone node.
    fn id_in_cluster(&self) -> Option<BrokerId>;

    /// The registered brokers that have a store in their settings.
    fn brokers_with_store(&self) -> Vec<BrokerId>;

    /// Those of them that are alive, in the order of their ids.
    fn live_brokers_with_store(&self) -> Vec<BrokerId>;

    /// The id with which a live broker has registered, which no process under other controllers has.
    fn incarnation(&self, now: Nanos, broker: BrokerId) -> Option<Uuid>;

    /// Whether a topic's remote segments are to come back to the disk.
    fn is_recalled(&self, id: Uuid) -> bool;

    /// The other replicas of a partition.
    fn peers(&self, now: Nanos, replica: &Replica) -> Peers;

    /// The topic of a partition that has no replica on this broker, and the brokers of those replicas that may have a store.
    fn replicas_elsewhere(&self, topic_id: Uuid, index: PartitionIndex)
    -> Option<(TopicName, Vec<BrokerId>)>;

    /// Sends a question once.
    fn ask(&self, cx: &mut Cx, broker: BrokerId, concern: Concern, question: String, then: OnAnswer);
}

/// What a question is about. Each concern has its own connection, so that one cannot use up the time of the other.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Concern {
    /// The last expired upload, for which every idle partition may ask in every turn, and after every DeleteRecords.
    LastExpired,
    /// Anything else. Local retention and deletions wait for these answers.
    Others,
}

/// The other replicas of a partition.
#[derive(Clone, Debug, Default)]
pub struct Peers {
    /// Their brokers, also those that a reassignment adds or removes.
    pub others: Vec<BrokerId>,
    /// One of them that cannot read the store.
    pub without_store: Option<BrokerId>,
    /// The one that leads, if it is alive and can read the store.
    pub leader: Option<BrokerId>,
    /// Whether all are alive, and a controller has lately taken this broker for alive too.
    pub are_all_alive: bool,
}
