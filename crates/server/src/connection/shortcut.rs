//! Lets a sync thread send a response itself.
//!
//! Waking the connection's task takes about as long as handling the request did, and a producer that waits for each response pays
//! that twice for a transaction. Only one response of a round goes this way, so the next sync does not wait for many sockets.

use std::io::IoSlice;
use std::sync::{Arc, Weak};

use fencepost_broker::{Chunk, Frame};
use tokio::net::tcp::OwnedWriteHalf;

use super::transport::{Writing, send};
use crate::threads::syncers::take_response_turn;

/// Another way to a connection's socket. It does not keep the socket open.
pub(crate) struct Shortcut(Weak<OwnedWriteHalf>);

impl Shortcut {
    /// With TLS it leads nowhere.
    pub(crate) fn to(writing: &Writing) -> Self {
        Self(if writing.is_plain() { Arc::downgrade(&writing.socket) } else { Weak::new() })
    }

    /// Sends what the socket takes of `frame` and its length, without waiting, and returns how much. The connection's writer must be
    /// idle. It sends the rest, and meets any error again.
    pub(super) fn try_send(&self, frame: &Frame) -> usize {
        let [Chunk::Held(bytes)] = frame.chunks() else { return 0 };
        if frame.is_last() || !take_response_turn() {
            return 0;
        }
        let Some(socket) = self.0.upgrade() else { return 0 };
        let length = (bytes.len() as u32).to_be_bytes();
        send((*socket).as_ref(), &[IoSlice::new(&length), IoSlice::new(bytes)], false).unwrap_or(0)
    }
}
