//! Tells [`Presence`] which producer a request comes from.

use fencepost_engine::Cx;

use super::exchange::Exchange;
use crate::presence::{Presence, Producer};

/// Java's producer puts its transactional id after this, unless it is given a client id.
const JAVA_CLIENT_PREFIX: &str = "producer-";

impl Exchange {
    /// Notes that the request names a transactional id. With a `producer`, the client must have the right to write with that id.
    pub(in crate::api) fn note_use(
        &self,
        cx: &Cx,
        presence: &Presence,
        id: &str,
        producer: Option<Producer>,
    ) {
        let connection = &self.connection;
        if !connection.uses.renew(cx.now.mono, id, producer) {
            presence.add(cx.now.mono, (connection.id, &connection.uses), &self.client(), id, producer);
        }
    }

    /// Notes a Metadata request, which is all that Java's producer sends after it has closed an idle connection.
    pub(in crate::api) fn note_lookup(&self, cx: &Cx, presence: &Presence) {
        if let Some(id) = self.client_id().strip_prefix(JAVA_CLIENT_PREFIX) {
            self.note_use(cx, presence, id, None);
        }
    }
}
