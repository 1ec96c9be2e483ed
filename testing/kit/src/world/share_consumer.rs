//! A share consumer of partition 0 of one topic, in the group `g`. It sends no heartbeats, which a leader does not ask for.

use std::cell::Cell;

use fencepost_protocol::messages::{
    ShareAcknowledgeRequest, ShareFetchRequest, ShareFetchResponse, share_acknowledge_request,
    share_fetch_request,
};
use fencepost_types::Uuid;

use super::{Call, Client};

/// One member, with its share session.
pub struct ShareConsumer {
    /// Its connection.
    pub client: Client,
    /// The session epoch of its next request.
    pub epoch: Cell<i32>,
    member_id: String,
    topic_id: Uuid,
}

impl ShareConsumer {
    /// The type that accepts a record.
    pub const ACCEPT: i8 = 1;
    /// The type that releases it.
    pub const RELEASE: i8 = 2;
    /// The type that rejects it.
    pub const REJECT: i8 = 3;
    /// The type that renews its lock.
    pub const RENEW: i8 = 4;

    /// A member without a session yet.
    pub fn new(client: Client, member_id: &str, topic_id: Uuid) -> Self {
        Self { client, epoch: Cell::new(0), member_id: member_id.to_owned(), topic_id }
    }

    /// The first offset, last offset and delivery count of each range in a response, which must have no error.
    pub fn acquired(response: &ShareFetchResponse) -> Vec<(i64, i64, i16)> {
        let rows = response.responses.iter().flat_map(|topic| &topic.partitions);
        assert!(response.error_code == 0 && rows.clone().all(|row| row.error_code == 0), "{response:?}");
        rows.flat_map(|row| &row.acquired_records)
            .map(|it| (it.first_offset, it.last_offset, it.delivery_count))
            .collect()
    }

    /// The session's next request: a fetch of 500 records that does not wait.
    pub fn request(&self) -> ShareFetchRequest {
        ShareFetchRequest {
            group_id: Some("g".to_owned()),
            member_id: Some(self.member_id.clone()),
            share_session_epoch: self.epoch.replace(self.epoch.get() + 1),
            max_records: 500,
            batch_size: 500,
            topics: vec![share_fetch_request::Topics {
                topic_id: self.topic_id,
                partitions: vec![Default::default()],
            }],
            ..Default::default()
        }
    }

    /// What such a fetch [acquires](Self::acquired).
    pub fn fetch(&self) -> Vec<(i64, i64, i16)> {
        Self::acquired(&self.client.call(2, &self.request()))
    }

    /// Sends a fetch of one batch that waits for a minute.
    pub fn poll(&self) -> Call<ShareFetchRequest> {
        self.client.send(2, &ShareFetchRequest { max_wait_ms: 60_000, max_records: 1, ..self.request() })
    }

    /// The session's next request: an acknowledgement of one range.
    pub fn acknowledgement(&self, first_offset: i64, last_offset: i64, kind: i8) -> ShareAcknowledgeRequest {
        use share_acknowledge_request::{AcknowledgementBatches, Partitions, Topics};
        let ShareFetchRequest { group_id, member_id, share_session_epoch, .. } = self.request();
        let batch = AcknowledgementBatches { first_offset, last_offset, acknowledge_types: vec![kind] };
        let partitions = vec![Partitions { partition_index: 0, acknowledgement_batches: vec![batch] }];
        let topics = vec![Topics { topic_id: self.topic_id, partitions }];
        ShareAcknowledgeRequest {
            group_id,
            member_id,
            share_session_epoch,
            is_renew_ack: kind == Self::RENEW,
            topics,
        }
    }

    /// Sends that, and returns the partition's error code.
    pub fn acknowledge(&self, first_offset: i64, last_offset: i64, kind: i8) -> i16 {
        self.client.call(2, &self.acknowledgement(first_offset, last_offset, kind)).responses[0].partitions[0]
            .error_code
    }
}
