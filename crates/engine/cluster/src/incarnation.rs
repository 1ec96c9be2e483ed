//! What Fencepost adds to a registration, in fields that Kafka's controllers store without acting on them.

use fencepost_metadata::Image;
use fencepost_metadata::image::Broker;
use fencepost_types::{BrokerId, Uuid};

/// How our incarnation ids begin. The last byte makes the UUID one of version 8, and Java's are of version 4.
const ID_PREFIX: [u8; 7] = *b"fencep\x80";

/// A feature that is never finalized. Its highest level counts the processes that have resumed the registration. Nothing else in
/// the metadata tells them apart.
pub const RESTARTS_FEATURE: &str = "fencepost.restarts";

/// A feature that is never finalized. A broker claims it if its settings name a remote store.
pub(crate) const STORE_FEATURE: &str = "fencepost.remote.store";

/// A feature that is never finalized. A broker claims it if it keeps clients away from a topic that a restore loads.
pub const LOAD_FEATURE: &str = "fencepost.load";

/// A feature that is never finalized. Rebuilt metadata has it for a broker that the operator has given up, until that registers again.
pub(crate) const GIVEN_UP_FEATURE: &str = "fencepost.given.up";

/// The id of a new process.
pub(crate) fn new_id(random: u128) -> Uuid {
    let mut id = Uuid::from_random(random);
    id.0[..ID_PREFIX.len()].copy_from_slice(&ID_PREFIX);
    id
}

pub fn is_fencepost(broker: &Broker) -> bool {
    broker.incarnation_id.0.starts_with(&ID_PREFIX)
}

/// Whether an elected replica can copy the log of a follower on broker `id`. A Java follower serves no records above its high
/// watermark, and a broker that was unregistered or given up is gone for good.
pub fn serves_its_leader(image: &Image, id: BrokerId) -> bool {
    image
        .broker(id)
        .is_some_and(|broker| is_fencepost(broker) && !broker.features.contains_key(GIVEN_UP_FEATURE))
}

/// See [`RESTARTS_FEATURE`].
pub fn restarts(broker: &Broker) -> i16 {
    broker.features.get(RESTARTS_FEATURE).map_or(0, |range| range.max)
}

/// See `STORE_FEATURE`.
pub fn has_store(broker: &Broker) -> bool {
    broker.features.contains_key(STORE_FEATURE)
}
