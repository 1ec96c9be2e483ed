//! Which of a fetcher's two connections is the main one, and whether they work.
//!
//! No partition waits for a connection to open while another could carry it. Opening one takes a login, and may fail for minutes
//! while the open ones work: if names do not resolve, or the leader has reached a limit.

use fencepost_engine::Cx;
use fencepost_peers::{Answer, Channel, PeerError, Route};
use fencepost_types::Nanos;

use super::roster::Line;
use super::round::Fetcher;
use crate::cluster::probes::{PROBE_BACKOFF_MS, PROVEN_FOR_MS, probe};

/// By line.
pub(super) struct Connections([Connection; 2]);

struct Connection {
    channel: Channel,
    /// Whether its last request got a response; `None` if it has had none.
    has_responded: Option<bool>,
    proven_until: Nanos,
    next_probe_at: Nanos,
}

impl Connections {
    pub(super) fn new(channels: [Channel; 2]) -> Self {
        Self(channels.map(|channel| Connection {
            channel,
            has_responded: None,
            proven_until: Nanos(0),
            next_probe_at: Nanos(0),
        }))
    }

    pub(super) fn channel(&self, line: Line) -> Channel {
        self.0[line as usize].channel
    }

    pub(super) fn has_failed(&self, line: Line) -> bool {
        self.0[line as usize].has_responded == Some(false)
    }

    /// Notes how a request has ended. The lines may have changed places since it was sent.
    pub(super) fn note_ending(&mut self, now: Nanos, channel: Channel, has_responded: bool) {
        for connection in self.0.iter_mut().filter(|it| it.channel == channel) {
            connection.has_responded = Some(has_responded);
            connection.proven_until = if has_responded { now.plus_ms(PROVEN_FOR_MS) } else { now };
            connection.next_probe_at = if has_responded { now } else { now.plus_ms(PROBE_BACKOFF_MS) };
        }
    }
}

impl Fetcher {
    /// Whether the connection of `line` has responded lately. If not, it finds that out for a later call.
    pub(super) fn is_proven(&self, cx: &mut Cx, line: Line) -> bool {
        let (now, mut connections) = (cx.now.mono, self.connections.lock());
        let connection = &mut connections.0[line as usize];
        if now < connection.proven_until.max(connection.next_probe_at) {
            return now < connection.proven_until;
        }
        let (channel, timeout_ms) = (connection.channel, self.timeout_ms(0));
        connection.next_probe_at = now.plus_ms(timeout_ms);
        drop(connections);
        let then = self.then(move |fetcher, cx, _, response: Result<Answer, PeerError>| {
            fetcher.connections.lock().note_ending(cx.now.mono, channel, response.is_ok());
        });
        let route = Route { peer: self.leader.clone(), channel };
        self.shared.network.exchange(cx, &route, probe(), timeout_ms, Box::new(then));
        false
    }

    /// Whether one of its connections still works. That one is then the main one. This opens none that has failed or was never used.
    pub(super) fn find_working_connection(&self, cx: &mut Cx) -> bool {
        let working = [Line::Main, Line::Side].into_iter().find(|line| {
            let has_responded = self.connections.lock().0[*line as usize].has_responded;
            has_responded == Some(true) && self.is_proven(cx, *line)
        });
        let mut connections = self.connections.lock();
        if working == Some(Line::Side) && connections.has_failed(Line::Main) {
            connections.0.swap(0, 1);
        }
        working.is_some() && !connections.has_failed(Line::Main)
    }
}
