//! Questions that Kafka's protocol has no request for. They travel in the event filter of ListTransactions: its first name is
//! the subject, and each further one is a question. The reply to each is the message of one event.
//!
//! A broker that does not know the subject returns no event, and Apache Kafka an empty listing.

use std::ops::RangeInclusive;

use fencepost_events::clip;
use fencepost_peers::{Channel, error_code};
use fencepost_protocol::messages::list_transactions_request::EventFilter;
use fencepost_protocol::messages::{ListTransactionsRequest, ListTransactionsResponse};
use fencepost_types::{ErrorCode, Nanos, Now, ProducerEpoch, ProducerId};

use crate::cluster::batches::{Question, success};
use crate::presence::{ClosedBy, Producer, Sighting};

/// The subject of [`super::departures`].
pub(crate) const CONNECTIONS: &str = "?connections";
/// Asks for the offset of the last metadata record that a broker has applied.
pub(crate) const METADATA: &str = "?metadata";
/// The subject of [`super::trailing_markers`].
pub(crate) const MARKERS: &str = "?markers";
/// The same with the clients of the group. An older broker could not read them under [`MARKERS`].
pub(crate) const SKIPPED: &str = "?skipped";
/// The subjects of [`super::partial_commits`]: a leader's report, and a coordinator's check.
pub(crate) const REFUSED: &str = "?refused";
pub(crate) const REACHED: &str = "?reached";
/// Asks a replica of a tiered partition for its uploads. It has one question, and each event is a row of the answer.
pub(crate) const TIERS: &str = "?tiers";
const NANOS_PER_MS: u64 = 1_000_000;

/// The questions of one subject.
pub(crate) struct Inquiry(pub(crate) &'static str);

impl Question for Inquiry {
    type Key = String;
    /// `None` from a broker that does not know the subject.
    type Reply = Option<String>;
    type Request = ListTransactionsRequest;
    const VERSIONS: RangeInclusive<i16> = 0..=2;
    // A client may wait for the reply.
    const PAUSE_MS: i64 = 0;

    fn channel(&self) -> Channel {
        if matches!(self.0, REFUSED | REACHED) { Channel::REFUSALS } else { Channel::INQUIRIES }
    }

    fn request(&self, questions: &[String]) -> Self::Request {
        let names = [&[self.0.to_owned()], questions].concat();
        ListTransactionsRequest {
            producer_id_filters: vec![ProducerId::NONE.0],
            event_filter: Some(EventFilter { names, ..Default::default() }),
            ..Default::default()
        }
    }

    fn replies(
        questions: &[String],
        response: ListTransactionsResponse,
    ) -> Vec<Result<Self::Reply, ErrorCode>> {
        let answered = success(error_code(response.error_code));
        let mut replies = response.event_log.into_iter().flat_map(|log| log.events).map(|it| it.message);
        questions.iter().map(|_| answered.map(|()| replies.next())).collect()
    }
}

/// A question about [`CONNECTIONS`]: `PRODUCER_ID EPOCH TRANSACTIONAL_ID`.
pub(super) fn question(id: &str, (producer_id, epoch): Producer) -> String {
    format!("{producer_id} {epoch} {}", clip(id))
}

pub(crate) fn parse_question(question: &str) -> Option<(&str, Producer)> {
    let mut words = question.splitn(3, ' ');
    let producer = (ProducerId(words.next()?.parse().ok()?), ProducerEpoch(words.next()?.parse().ok()?));
    Some((words.next()?, producer))
}

/// One line for each sighting. Times are ages in milliseconds, because the brokers' clocks differ.
pub(crate) fn reply(now: Now, sightings: &[Sighting]) -> String {
    let age_ms = |at: Nanos| now.mono.0.saturating_sub(at.0) / NANOS_PER_MS;
    let line = |it: &Sighting| {
        let kind = if it.is_lookup { "lookup" } else { "producer" };
        let (state, closed_ms) = match it.closed {
            None => ("open", 0),
            Some((at, ClosedBy::Client)) => ("client", age_ms(at.mono)),
            Some((at, ClosedBy::Broker)) => ("broker", age_ms(at.mono)),
        };
        format!("{kind} {state} {closed_ms} {} {}\n", age_ms(it.used_at), it.client)
    };
    sightings.iter().map(line).collect()
}

pub(super) fn parse_sighting(now: Now, line: &str) -> Option<Sighting> {
    let [kind, state, closed_ms, used_ms, client, ..] = Vec::from_iter(line.split(' '))[..] else {
        return None;
    };
    let ago = |word: &str| {
        let ms: u64 = word.parse().ok()?;
        let mono = Nanos(now.mono.0.saturating_sub(ms.saturating_mul(NANOS_PER_MS)));
        Some(Now { wall: now.wall.plus(-i64::try_from(ms).ok()?), mono })
    };
    let closed = match state {
        "open" => None,
        "client" => Some((ago(closed_ms)?, ClosedBy::Client)),
        "broker" => Some((ago(closed_ms)?, ClosedBy::Broker)),
        _ => return None,
    };
    Some(Sighting {
        client: client.parse().ok()?,
        is_lookup: kind == "lookup",
        used_at: ago(used_ms)?.mono,
        closed,
    })
}
