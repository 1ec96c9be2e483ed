//! Questions that Kafka's protocol has no request for. They travel in the event filter of ListTransactions: its first name is
//! the subject, and each further one is a question. The reply to each is the message of one event.
//!
//! A broker that does not know the subject returns no event, and Apache Kafka an empty listing.

use std::ops::RangeInclusive;

use fencepost_peers::{Channel, error_code};
use fencepost_protocol::messages::list_transactions_request::EventFilter;
use fencepost_protocol::messages::{ListTransactionsRequest, ListTransactionsResponse};
use fencepost_types::{ErrorCode, ProducerId};

use crate::transactions::remote::witness::batches::{Question, success};

/// The subject of [`super::departures`].
pub(crate) const CONNECTIONS: &str = "?connections";
/// Asks for the offset of the last metadata record that a broker has applied.
pub(crate) const METADATA: &str = "?metadata";
/// The subject of [`super::trailing_markers`].
pub(crate) const MARKERS: &str = "?markers";

/// The questions of one subject.
pub(super) struct Inquiry(pub(super) &'static str);

impl Question for Inquiry {
    type Key = String;
    /// `None` from a broker that does not know the subject.
    type Reply = Option<String>;
    type Request = ListTransactionsRequest;
    const VERSIONS: RangeInclusive<i16> = 0..=2;
    const CHANNEL: Channel = Channel::INQUIRIES;
    // A client may wait for the reply.
    const PAUSE_MS: i64 = 0;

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
