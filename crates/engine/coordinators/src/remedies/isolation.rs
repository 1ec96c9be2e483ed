//! Which groups are known to read committed.
//!
//! A Fetch names no group, and no request of a group names an isolation level. So the group's coordinator remembers its clients,
//! each leader remembers how its clients fetch, and a hash of the client joins the two.

use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};
use std::sync::atomic::{AtomicU8, Ordering::Relaxed};

use fencepost_events::Client;
use fencepost_lock::Lock;

use crate::presence::client_hash;
use crate::recent::{REMEMBERED, Recent};

/// The most clients of one group. The one that was first seen longest ago makes room.
pub(super) const CLIENTS_MAX: usize = 16;
/// The locks that the groups are spread over. They are noted without the remedy too, so that it applies at once when it is set.
const STRIPES: usize = 32;

/// By a hash of the group's name, which can be long. The newest client comes first.
type Groups = Recent<u64, [Option<u64>; CLIENTS_MAX], { REMEMBERED / STRIPES }>;

#[derive(Default)]
pub struct Isolation {
    /// Whether each client has only ever read committed. Programs can share a client id, so one exception is never forgiven.
    clients: Lock<Recent<u64, bool>>,
    groups: [Lock<Groups>; STRIPES],
}

/// Counts a connection's fetches of each isolation level.
#[derive(Default)]
pub struct FetchCounts([AtomicU8; 2]);

impl FetchCounts {
    /// Whether this Fetch is noted: the first, and one in 256 so that a live consumer is not forgotten.
    #[inline]
    pub fn is_due(&self, reads_committed: bool) -> bool {
        self.0[usize::from(reads_committed)].fetch_add(1, Relaxed) == 0
    }
}

impl Isolation {
    #[cold]
    pub fn note_fetch(&self, client: &Client, reads_committed: bool) {
        let (client, mut clients) = (client_hash(client), self.clients.lock());
        let has_always = clients.get(&client).unwrap_or(true);
        clients.insert(client, has_always && reads_committed);
    }

    /// Notes that a client has fetched or committed the offsets of a group.
    pub fn note_use(&self, client: &Client, group: &str) {
        let (client, group) = (Some(client_hash(client)), digest(group));
        let mut groups = self.stripe(group).lock();
        let mut clients = groups.get(&group).unwrap_or_default();
        if !clients.contains(&client) {
            clients.rotate_right(1);
            clients[0] = client;
        }
        groups.insert(group, clients);
    }

    /// The clients of a group that this broker coordinates.
    pub fn clients_of(&self, group: &str) -> Vec<u64> {
        let group = digest(group);
        self.stripe(group).lock().get(&group).into_iter().flatten().flatten().collect()
    }

    /// Whether some of these have fetched here, and none of them uncommitted. The others may be tools, or read elsewhere.
    pub fn read_committed(&self, clients: &[u64]) -> bool {
        let known = self.clients.lock();
        clients.iter().filter_map(|it| known.get(it)).reduce(|all, it| all && it).unwrap_or(false)
    }

    fn stripe(&self, group: u64) -> &Lock<Groups> {
        &self.groups[group as usize % STRIPES]
    }
}

fn digest(group: &str) -> u64 {
    BuildHasherDefault::<DefaultHasher>::default().hash_one(group)
}
