//! The places in which connections beyond a limit may show that they are a broker's. They count toward no limit.
//!
//! Clients that keep retrying would fill all places. So some are kept from the addresses that have just turned out to be clients'.
//! A queue would not do: the clients in it can take longer than a broker waits for its login.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use tokio::time::Instant;

use crate::connection::pending_logins::{PendingLogins, SILENT_FOR_MAX};

/// How long an address counts as a client's. A restarted broker may get it next.
const REMEMBERED_FOR: Duration = Duration::from_secs(60);
/// Beyond this many addresses, all are forgotten.
const REMEMBERED_MAX: usize = 65_536;

pub(super) struct Reserve {
    /// For the inter-broker listener: the kept places, and those for any address. Then those for the other listeners, where only
    /// `doctor` has a use for one.
    parts: [Part; 3],
    /// The addresses whose last connection in the reserve was no broker's, and when it ended.
    clients: BTreeMap<IpAddr, Instant>,
}

#[derive(Clone)]
pub(super) struct Part {
    pub(super) logins: Arc<PendingLogins>,
    /// How long a connection that has sent nothing is sure of its place.
    pub(super) silent_for_max: Duration,
    places: usize,
}

impl Reserve {
    pub(super) fn new(places: usize) -> Self {
        let part = |places, silent_for_max| Part { logins: PendingLogins::new(), silent_for_max, places };
        // A broker sends at once. Where it shares its address with idle clients, only that tells them apart.
        let for_any = part(places / 2, Duration::ZERO);
        let parts = [part(places / 4, SILENT_FOR_MAX), for_any, part(places / 4, SILENT_FOR_MAX)];
        Self { parts, clients: BTreeMap::new() }
    }

    /// The parts that a new connection may use, in the order in which to try them.
    pub(super) fn parts_for(&self, is_inter_broker: bool, address: IpAddr, now: Instant) -> &[Part] {
        let is_client = self.clients.get(&address).is_some_and(|at| now < *at + REMEMBERED_FOR);
        if is_inter_broker { &self.parts[usize::from(is_client)..2] } else { &self.parts[2..] }
    }

    pub(super) fn note_client(&mut self, address: IpAddr, now: Instant) {
        if self.clients.len() >= REMEMBERED_MAX {
            self.clients.clear();
        }
        self.clients.insert(address, now);
    }

    pub(super) fn note_broker(&mut self, address: IpAddr) {
        self.clients.remove(&address);
    }
}

impl Part {
    /// From when the end of a connection that enters `now` says something about its address. Where it is not sure of its place,
    /// a broker can be evicted before its request is read. If that made it a client, each retry would keep it from the kept places.
    pub(super) fn tried_from(&self, now: Instant) -> Instant {
        now + SILENT_FOR_MAX.saturating_sub(self.silent_for_max)
    }

    pub(super) fn has_room(&self) -> bool {
        self.logins.count_and_bytes().0 < self.places
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn some_places_are_kept_from_the_address_of_a_client() {
        let (mut reserve, now) = (Reserve::new(32), Instant::now());
        let [client, other] = [[127, 0, 0, 2], [127, 0, 0, 3]].map(IpAddr::from);
        let places = |reserve: &Reserve, address, now| -> usize {
            reserve.parts_for(true, address, now).iter().map(|part| part.places).sum()
        };
        reserve.note_client(client, now);
        assert_eq!([places(&reserve, client, now), places(&reserve, other, now)], [16, 24]);
        assert_eq!(places(&reserve, client, now + REMEMBERED_FOR), 24);
        reserve.note_broker(client);
        assert_eq!(places(&reserve, client, now), 24);
    }
}
