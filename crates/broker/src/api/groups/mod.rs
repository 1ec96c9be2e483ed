//! The APIs of the group coordinator: membership, offsets and administration.

pub(crate) mod admin;
pub(crate) mod classic;
pub(crate) mod consumer;
pub(crate) mod offset_fetch;
pub(crate) mod offset_places;
pub(crate) mod offsets;
pub(crate) mod share_state;
pub(crate) mod switched_off;

use super::exchange::Exchange;

/// The client of a request, as a group records it.
fn client_of(exchange: &Exchange) -> fencepost_group::Client {
    fencepost_group::Client {
        id: exchange.client_id().into(),
        host: format!("/{}", exchange.connection.peer.ip()).into(),
    }
}
