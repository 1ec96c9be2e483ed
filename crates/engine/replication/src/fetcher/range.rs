//! After `OFFSET_OUT_OF_RANGE`: asks the leader where its log ends, and then where it starts.
//!
//! Source: cluster §11.2, Kafka AbstractFetcherThread.fetchOffsetAndTruncate.

use fencepost_cluster::peers::PeerError;
use fencepost_protocol::messages::{ListOffsetsRequest, ListOffsetsResponse, list_offsets_request};
use fencepost_runtime::{Cx, FetchPosition, Truncation, TruncationTarget};
use fencepost_types::{ErrorCode, Offset, TopicPartition};

use super::response::error_of;
use super::roster::{Line, Pause, Roster};
use super::round::Fetcher;

/// One end of the leader's log, with its timestamp in ListOffsets.
#[derive(Clone, Copy)]
enum Bound {
    End = -1,
    Start = -2,
}

impl Fetcher {
    /// Truncates or restarts the logs whose positions the leader has rejected, and ends their pauses.
    pub(super) fn find_range(&self, cx: &mut Cx, roster: &Roster, rejected: Vec<(Pause, FetchPosition)>) {
        self.list(cx, roster, Bound::End, rejected);
    }

    fn list(&self, cx: &mut Cx, roster: &Roster, bound: Bound, rejected: Vec<(Pause, FetchPosition)>) {
        let topic = |(pause, position): &(Pause, FetchPosition)| {
            let name = &roster.paused(*pause)?.replica.name;
            let partition = list_offsets_request::Partitions {
                partition_index: name.partition.0,
                current_leader_epoch: position.leader_epoch.0,
                timestamp: bound as i64,
            };
            Some(list_offsets_request::Topics { name: name.topic.to_string(), partitions: vec![partition] })
        };
        let topics: Vec<_> = rejected.iter().filter_map(topic).collect();
        if topics.is_empty() {
            return;
        }
        let request =
            ListOffsetsRequest { replica_id: self.shared.cluster.node_id.0, topics, ..Default::default() };
        let versions = list_offsets_request::Partitions::CURRENT_LEADER_EPOCH_FROM..=i16::MAX;
        let then = self.then(move |fetcher, cx, state, response: Result<ListOffsetsResponse, PeerError>| {
            fetcher.compare(cx, &mut state.roster, bound, rejected, &response.unwrap_or_default());
        });
        self.shared.network.call(cx, &self.route(Line::Side), request, versions, self.timeout_ms(0), then);
    }

    fn compare(
        &self,
        cx: &mut Cx,
        roster: &mut Roster,
        bound: Bound,
        rejected: Vec<(Pause, FetchPosition)>,
        response: &ListOffsetsResponse,
    ) {
        let (mut truncations, mut not_ahead) = (Vec::new(), Vec::new());
        for (pause, position) in rejected {
            let Some(entry) = roster.paused(pause) else { continue };
            let mut truncate = |target| truncations.extend(self.truncation(roster, pause, position, target));
            match (bound, offset_of(response, &entry.replica.name)) {
                // An empty log that began again at the leader's end would never get the records below it, and would lose them by leading.
                // So it starts over like a new replica. Differs from Kafka.
                (Bound::End, Ok(end))
                    if end < position.fetch_offset && position.log_start_offset == position.fetch_offset =>
                {
                    truncate(TruncationTarget::LeaderStart(Offset(0)))
                }
                (Bound::End, Ok(end)) if end < position.fetch_offset => {
                    truncate(TruncationTarget::LeaderEnd(end))
                }
                (Bound::End, Ok(_)) => not_ahead.push((pause, position)),
                (Bound::Start, Ok(start)) if start > position.fetch_offset => {
                    truncate(TruncationTarget::LeaderStart(start))
                }
                (Bound::Start, Ok(_)) => self.back_off(cx, roster, pause.key, &ErrorCode::OffsetOutOfRange),
                (_, Err(code)) => {
                    if let (ErrorCode::TopicAuthorizationFailed, Some(entry)) =
                        (code, roster.get_mut(pause.key))
                    {
                        self.mark_failed(
                            cx,
                            entry,
                            &"this broker needs Describe on the topic to find the leader's log start",
                        );
                    }
                    self.back_off(cx, roster, pause.key, &format_args!("ListOffsets: {code}"));
                }
            }
        }
        Truncation::schedule(cx, truncations);
        self.list(cx, roster, Bound::Start, not_ahead);
    }
}

fn offset_of(response: &ListOffsetsResponse, name: &TopicPartition) -> Result<Offset, ErrorCode> {
    let topics = response.topics.iter().filter(|topic| topic.name == *name.topic);
    let found = topics.flat_map(|topic| &topic.partitions).find(|it| it.partition_index == name.partition.0);
    match found.map(|found| (error_of(found.error_code), found.offset)) {
        Some((ErrorCode::None, offset @ 0..)) => Ok(Offset(offset)),
        Some((ErrorCode::None, _)) => Err(ErrorCode::OffsetNotAvailable),
        Some((code, _)) => Err(code),
        None => Err(ErrorCode::NetworkException),
    }
}
