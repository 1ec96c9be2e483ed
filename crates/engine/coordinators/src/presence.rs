//! Which connections a transactional producer has to this broker, who closed them, and when.
//!
//! A connection belongs to a producer once a request on it has named the producer's id and epoch. Such a request takes only its
//! own connection's lock. The shared table is locked, before that one, for a connection's first use of an id and for its end.

pub mod spares;

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::sync::atomic::AtomicBool;

use fencepost_events::{Client, clip};
use fencepost_lock::Lock;
use fencepost_protocol::inquiry::{ConnectionRow, ConnectionState};
use fencepost_runtime::ConnectionId;
use fencepost_types::{Nanos, Now, ProducerEpoch, ProducerId};

/// The most ids that are remembered of one connection. The one that it has not named for longest makes room.
const IDS_OF_A_CONNECTION_MAX: usize = 32;
/// The most ids that are remembered of all closed connections. The oldest make room.
const CLOSED_MAX: usize = 16_384;
/// The most sightings of one producer that are reported.
const SIGHTINGS_MAX: usize = 16;
/// A client may have closed a connection as idle if the producer has not used it for this long.
const IDLE_MS_MIN: i64 = 500;
const NANOS_PER_MS: u64 = 1_000_000;
/// franz-go closes a connection after 30 idle seconds by default, and older releases sooner.
const REAPED_MS_MIN: i64 = 15_000;
/// The client of a lookup that stands for several which were left out.
const ANY_CLIENT: u64 = 0;

pub type Producer = (ProducerId, ProducerEpoch);

/// The side that ended a connection. The operating system closes those of a dead process in its name.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum ClosedBy {
    Client,
    /// Also stands for any other close that says nothing about the client.
    #[default]
    Broker,
}

/// What is known of a producer's connections.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Seen {
    Never,
    Connected,
    /// All are closed, and this is about the last.
    Closed {
        at: Now,
        by: ClosedBy,
    },
}

/// One connection that has named a transactional id.
#[derive(Clone, Copy, Debug)]
pub struct Sighting {
    /// A hash of the client's id, host and principal.
    pub client: u64,
    /// Whether it has named the id without a producer id, which anyone may do.
    pub(crate) is_lookup: bool,
    pub(crate) used_at: Nanos,
    pub(crate) closed: Option<(Now, ClosedBy)>,
}

impl Sighting {
    /// The last of the connections that have named the producer itself.
    pub fn last_own(all: &[Self]) -> Option<&Self> {
        all.iter().filter(|it| !it.is_lookup).max_by_key(|it| it.end())
    }

    /// From when the connection was idle, if it closed after that.
    pub fn idle_before_close(&self) -> Option<Nanos> {
        let idle_from = self.used_at.plus_ms(IDLE_MS_MIN);
        self.closed.filter(|(at, _)| at.mono >= idle_from).map(|_| idle_from)
    }

    /// The sighting as another broker or a tool gets it.
    pub fn to_row(self, now: Now) -> ConnectionRow {
        let age_ms = |at: Nanos| now.mono.0.saturating_sub(at.0) / NANOS_PER_MS;
        let mut row = ConnectionRow::default();
        (row.is_lookup, row.used_ms, row.client) = (self.is_lookup, age_ms(self.used_at), self.client);
        (row.state, row.closed_ms) = match self.closed {
            None => (ConnectionState::Open, 0),
            Some((at, ClosedBy::Client)) => (ConnectionState::ClosedByClient, age_ms(at.mono)),
            Some((at, ClosedBy::Broker)) => (ConnectionState::ClosedByBroker, age_ms(at.mono)),
        };
        row
    }

    /// Another broker's sighting, by this broker's clock. `None` if an age is out of range.
    pub(crate) fn from_row(now: Now, row: &ConnectionRow) -> Option<Self> {
        let ago = |ms: u64| {
            let mono = Nanos(now.mono.0.saturating_sub(ms.saturating_mul(NANOS_PER_MS)));
            Some(Now { wall: now.wall.plus(-i64::try_from(ms).ok()?), mono })
        };
        let closed = match row.state {
            ConnectionState::Open => None,
            ConnectionState::ClosedByClient => Some((ago(row.closed_ms)?, ClosedBy::Client)),
            ConnectionState::ClosedByBroker => Some((ago(row.closed_ms)?, ClosedBy::Broker)),
        };
        Some(Self { client: row.client, is_lookup: row.is_lookup, used_at: ago(row.used_ms)?.mono, closed })
    }

    /// Sorts open connections last.
    fn end(&self) -> (bool, Option<(Nanos, ClosedBy)>) {
        (self.closed.is_none(), self.closed.map(|(at, by)| (at.mono, by)))
    }
}

impl Seen {
    /// Sums up the sightings of one producer, on any number of brokers.
    ///
    /// A client that has closed or lost its connections opens another to look up its brokers. That one counts as the producer's.
    pub fn from_sightings(all: &[Sighting]) -> Self {
        let Some(last) = Sighting::last_own(all) else { return Self::Never };
        let idle_from = last.used_at.plus_ms(IDLE_MS_MIN);
        let left_at = last.closed.filter(|(_, by)| *by == ClosedBy::Client).map(|(at, _)| at.mono);
        let is_later = |it: &&Sighting| left_at.is_some_and(|at| it.used_at > at.min(idle_from));
        let lookups = all.iter().filter(|it| [last.client, ANY_CLIENT].contains(&it.client)).filter(is_later);
        let closed = lookups.chain([last]).max_by_key(|it| it.end()).and_then(|it| it.closed);
        closed.map_or(Self::Connected, |(at, by)| Self::Closed { at, by })
    }
}

/// What one connection has said about transactional ids. It outlives the connection.
#[derive(Default)]
pub struct ConnectionUses {
    uses: Lock<Uses>,
    /// Whether it is known to be no [spare](spares).
    is_busy: AtomicBool,
}

#[derive(Default)]
struct Uses {
    ids: Vec<Use>,
    closed_at: Option<Now>,
    closed_by: ClosedBy,
    is_reconnect: Option<bool>,
    spare: Option<Box<spares::Spare>>,
}

struct Use {
    /// Clipped. The producer id tells long ones apart.
    id: Arc<str>,
    client: u64,
    /// The newest producer that it has named, and when it last named one.
    producer: Option<(Producer, Nanos)>,
    looked_up_at: Option<Nanos>,
}

impl Use {
    fn renew(&mut self, now: Nanos, producer: Option<Producer>) {
        match (producer, self.producer) {
            (None, _) => self.looked_up_at = Some(now),
            (Some(new), Some((old, _))) if new.0 == old.0 => self.producer = Some((new.max(old), now)),
            (Some(new), _) => self.producer = Some((new, now)),
        }
    }
}

impl ConnectionUses {
    pub fn note_closed_by_client(&self) {
        self.uses.lock().closed_by = ClosedBy::Client;
    }

    /// For a client that opens no connection in place of an idle one. Its close of such a one must not count as its end.
    pub fn excuse_idle_close(&self, now: Nanos) {
        let mut uses = self.uses.lock();
        let used_at =
            uses.ids.iter().filter_map(|it| it.producer.map(|(_, at)| at).or(it.looked_up_at)).max();
        if uses.closed_at.is_none() && used_at.is_some_and(|at| at.plus_ms(REAPED_MS_MIN) <= now) {
            uses.closed_by = ClosedBy::Broker;
        }
    }

    /// Notes a request that names `id`. Returns false if it needs [`Presence::add`] instead.
    pub fn renew(&self, now: Nanos, id: &str, producer: Option<Producer>) -> bool {
        let id = clip(id);
        self.uses.lock().ids.iter_mut().rfind(|it| *it.id == *id).map(|it| it.renew(now, producer)).is_some()
    }
}

/// The connections of all transactional ids.
#[derive(Default)]
pub struct Presence(Lock<Table>);

#[derive(Default)]
struct Table {
    by_id: BTreeMap<(Arc<str>, ConnectionId), Arc<ConnectionUses>>,
    /// The keys of closed connections, oldest first.
    closed: VecDeque<(Arc<str>, ConnectionId)>,
}

impl Presence {
    /// Notes a connection's first request that names `id`.
    #[cold]
    pub fn add(
        &self,
        now: Nanos,
        (connection, shared): (ConnectionId, &Arc<ConnectionUses>),
        client: &Client,
        id: &str,
        producer: Option<Producer>,
    ) {
        let mut table = self.0.lock();
        // Another thread may have added it meanwhile.
        if shared.renew(now, id, producer) {
            return;
        }
        let mut uses = shared.uses.lock();
        if uses.closed_at.is_some() {
            return;
        }
        if uses.ids.len() == IDS_OF_A_CONNECTION_MAX {
            uses.ids.sort_by_key(|it| it.producer.map(|(_, at)| at));
            table.by_id.remove(&(uses.ids.remove(0).id, connection));
        }
        let mut new =
            Use { id: clip(id).into(), client: client_hash(client), producer: None, looked_up_at: None };
        new.renew(now, producer);
        table.by_id.insert((Arc::clone(&new.id), connection), Arc::clone(shared));
        uses.ids.reserve_exact(1);
        uses.ids.push(new);
    }

    /// Notes the end of a connection. Only the first call counts.
    pub fn close(&self, now: Now, connection: ConnectionId, shared: &ConnectionUses) {
        let mut uses = shared.uses.lock();
        if uses.closed_at.is_some() {
            return;
        }
        uses.closed_at = Some(now);
        let keys: Vec<_> = uses.ids.iter().map(|it| (Arc::clone(&it.id), connection)).collect();
        let (spare, by) = (uses.spare.take(), uses.closed_by);
        drop(uses);
        if let Some(spare) = spare {
            self.close_spare(now, connection, &spare, by);
        }
        for key in keys {
            let mut table = self.0.lock();
            if table.closed.len() == CLOSED_MAX
                && let Some(oldest) = table.closed.pop_front()
            {
                table.by_id.remove(&oldest);
            }
            table.closed.push_back(key);
        }
    }

    /// What this broker knows of the instance that has `producer`. Those that it has fenced do not count. Nor do spares,
    /// which may be another program's: they stop an abort, but must not hide a warning.
    pub(crate) fn of(&self, id: &str, producer: Producer) -> Seen {
        Seen::from_sightings(&self.sightings(id, producer))
    }

    /// When each id was last looked up, over a connection that was still open after `since`.
    pub fn lookups(&self, since: Nanos) -> Vec<(Arc<str>, Nanos)> {
        let all: Vec<_> =
            self.0.lock().by_id.iter().map(|((id, _), it)| (Arc::clone(id), Arc::clone(it))).collect();
        let lookups =
            all.into_iter().filter(|(id, _)| !id.starts_with(spares::PREFIX)).filter_map(|(id, shared)| {
                let uses = shared.uses.lock();
                let at = uses.ids.iter().find(|it| it.id == id)?.looked_up_at?;
                uses.closed_at.is_none_or(|closed| closed.mono > since).then_some((id, at))
            });
        lookups.collect()
    }

    /// The evidence for `Self::of`. If there is too much, the open connections and the last closed ones are kept.
    pub fn sightings(&self, id: &str, (producer_id, epoch): Producer) -> Vec<Sighting> {
        let id: Arc<str> = clip(id).into();
        let range = (Arc::clone(&id), ConnectionId(0))..=(Arc::clone(&id), ConnectionId(u64::MAX));
        let connections: Vec<_> = self.0.lock().by_id.range(range).map(|(_, it)| Arc::clone(it)).collect();
        let (mut own, mut lookups) = (Vec::new(), Vec::new());
        for shared in connections {
            let uses = shared.uses.lock();
            let Some(it) = uses.ids.iter().find(|it| it.id == id) else { continue };
            let closed = uses.closed_at.map(|at| (at, uses.closed_by));
            let sighting = |is_lookup, used_at| Sighting { client: it.client, is_lookup, used_at, closed };
            let current = it.producer.filter(|(named, _)| named.0 == producer_id && named.1 >= epoch);
            own.extend(current.map(|(_, at)| sighting(false, at)));
            lookups.extend(it.looked_up_at.map(|at| sighting(true, at)));
        }
        let newest = |mut all: Vec<Sighting>| {
            all.sort_by_key(|it| (it.closed.is_none(), it.closed.map(|(at, _)| at.mono), it.used_at));
            all.into_iter().rev()
        };
        let mut lookups = newest(lookups);
        let mut kept: Vec<_> = newest(own).take(SIGHTINGS_MAX / 2).collect();
        kept.extend(lookups.by_ref().take(SIGHTINGS_MAX / 2 - 1));
        // Anyone can add lookups, and must not make a producer seem gone by crowding out its own.
        kept.extend(lookups.reduce(|sum, it| Sighting {
            client: if sum.client == it.client { it.client } else { ANY_CLIENT },
            used_at: sum.used_at.max(it.used_at),
            ..sum
        }));
        kept
    }
}

/// FNV-1a, because brokers of different builds compare it.
pub(crate) fn client_hash(client: &Client) -> u64 {
    let text = format!("{} {} {}", client.peer.ip().to_canonical(), client.principal, client.id);
    text.bytes()
        .fold(0xcbf2_9ce4_8422_2325, |hash, byte| (hash ^ u64::from(byte)).wrapping_mul(0x100_0000_01b3))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Neither many ids on one connection nor many connections grow the table, and what is forgotten proves nothing.
    #[test]
    fn the_table_is_bounded() {
        let (presence, producer) = (Presence::default(), (ProducerId(1), ProducerEpoch(0)));
        let client = Client::new("", ([127, 0, 0, 1], 0).into(), "");
        for number in 0..=CLOSED_MAX / IDS_OF_A_CONNECTION_MAX {
            let (connection, uses) = (ConnectionId(number as u64), Arc::default());
            for id in 0..=IDS_OF_A_CONNECTION_MAX {
                presence.add(
                    Nanos(0),
                    (connection, &uses),
                    &client,
                    &format!("{number}-{id}"),
                    Some(producer),
                );
            }
            presence.close(Now::default(), connection, &uses);
        }
        assert_eq!(presence.0.lock().by_id.len(), CLOSED_MAX);
        let closed = Seen::Closed { at: Now::default(), by: ClosedBy::Broker };
        assert_eq!(
            ["0-1", "1-0", "1-1"].map(|id| presence.of(id, producer)),
            [Seen::Never, Seen::Never, closed]
        );
    }
}
