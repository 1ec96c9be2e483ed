//! What startup, shutdown and the checks ask of every coordinator. The broker's `life/wiring.rs` has the one list of them.

use std::fmt::Debug;

use fencepost_cluster::appliers::Applier;
use fencepost_config::{BrokerConfig, InternalTopic};
use fencepost_runtime::{Cx, ShardHost, Shards, load};
use fencepost_shard::Shard;
use fencepost_types::{ErrorCode, Offset};

/// What differs between the coordinators. Nothing has a default, so a new one must consider each.
pub(crate) trait CoordinatorHost: ShardHost {
    /// See [`Self::replayable`].
    type Replayable: PartialEq + Debug;

    /// The topic that a standalone node creates at startup; `None` if that waits for its first use.
    fn internal_topic(config: &BrokerConfig) -> Option<InternalTopic>;

    /// A shard that has replayed nothing.
    fn empty_shard(&self) -> Self::Shard;

    /// The part of a shard's state that a load of its log must give again.
    fn replayable(shard: &Self::Shard) -> Self::Replayable;
}

/// The shards of one coordinator, whatever their type.
pub trait Coordinator: Applier {
    /// See `CoordinatorHost::internal_topic`.
    fn internal_topic(&self, config: &BrokerConfig) -> Option<InternalTopic>;

    /// Fails the requests that wait for other clients.
    fn release_parked(&self, cx: &mut Cx);

    /// Stops all shards.
    fn resign_all(&self, cx: &mut Cx);

    /// Panics if an invariant of a shard is broken.
    fn check(&self);

    /// C2: panics unless each shard matches a fresh load of its log.
    fn verify_replay(&self);
}

impl<H: CoordinatorHost> Coordinator for Shards<H>
where
    Self: Applier,
{
    fn internal_topic(&self, config: &BrokerConfig) -> Option<InternalTopic> {
        H::internal_topic(config)
    }

    fn release_parked(&self, cx: &mut Cx) {
        self.all().iter().for_each(|cell| cell.release_parked(cx));
    }

    fn resign_all(&self, cx: &mut Cx) {
        Shards::resign_all(self, cx);
    }

    fn check(&self) {
        self.all().iter().for_each(|cell| cell.read(Shard::check));
    }

    fn verify_replay(&self) {
        self.check();
        for cell in self.all() {
            let name = &cell.replica.name;
            match load::<H>(&cell.replica, self.host.empty_shard(), Offset(0)) {
                Ok(loaded) => {
                    loaded.check();
                    let live = cell.read(H::replayable);
                    assert_eq!(live, H::replayable(&loaded), "the live and the replayed state of {name}");
                }
                Err(code) => assert_ne!(code, ErrorCode::CorruptMessage, "the log of {name} cannot be read"),
            }
        }
    }
}

/// What the clients of a group or share coordinator get for an error of its log.
///
/// Source: Kafka GroupCoordinatorService's mapping of append errors (coordinator §11.2).
#[expect(clippy::wildcard_enum_match_arm, reason = "there are too many error codes to list")]
pub(crate) fn append_error(code: ErrorCode) -> ErrorCode {
    match code {
        ErrorCode::UnknownTopicOrPartition
        | ErrorCode::NotEnoughReplicas
        | ErrorCode::NotEnoughReplicasAfterAppend
        | ErrorCode::RequestTimedOut => ErrorCode::CoordinatorNotAvailable,
        ErrorCode::NotLeaderOrFollower | ErrorCode::KafkaStorageError => ErrorCode::NotCoordinator,
        ErrorCode::MessageTooLarge | ErrorCode::RecordListTooLarge | ErrorCode::InvalidFetchSize => {
            ErrorCode::UnknownServerError
        }
        code => code,
    }
}
