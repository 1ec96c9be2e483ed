//! Asks for offsets, and notes the answers in the history.

use fencepost_client::requests::code;
use fencepost_history::Event;
use fencepost_kit::requests::{self, READ_COMMITTED, READ_UNCOMMITTED};
use fencepost_protocol::messages::offset_fetch_request::{Groups, GroupsTopics};
use fencepost_protocol::messages::{OffsetFetchRequest, OffsetFetchResponse, list_offsets_response};
use fencepost_types::{ErrorCode, TopicPartition};

use super::stage::Stage;
use crate::client::SimClient;

const LIST_OFFSETS_VERSION: i16 = 7;
const OFFSET_FETCH_VERSION: i16 = 9;
const LATEST: i64 = -1;
const EARLIEST: i64 = -2;
/// The maximum number of attempts for one query.
const TRIES: u32 = 4;

impl Stage {
    /// The last stable offset and the high watermark. `None` if no leader has told both.
    pub(super) async fn ends(
        &self,
        name: &str,
        client: &mut SimClient,
        partition: &TopicPartition,
    ) -> Option<(i64, i64)> {
        let asked_us = self.handle.elapsed_us();
        let stable = self.list_offset(name, client, partition, LATEST, READ_COMMITTED).await?;
        let high = self.list_offset(name, client, partition, LATEST, READ_UNCOMMITTED).await?;
        // A standalone broker has no successor that knows more.
        let epochs = [&stable, &high].map(|it| if self.handle.is_cluster() { it.leader_epoch } else { 0 });
        (epochs[0] == epochs[1]).then(|| {
            self.record_ends(name, partition, asked_us, epochs[0], (stable.offset, high.offset));
            (stable.offset, high.offset)
        })
    }

    pub(super) fn record_ends(
        &self,
        name: &str,
        partition: &TopicPartition,
        asked_us: u64,
        leader_epoch: i32,
        (last_stable_offset, high_watermark): (i64, i64),
    ) {
        let partition = partition.to_string();
        self.handle.record(
            name,
            Event::Ends { partition, asked_us, leader_epoch, last_stable_offset, high_watermark },
        );
    }

    pub(super) async fn log_start(
        &self,
        name: &str,
        client: &mut SimClient,
        partition: &TopicPartition,
    ) -> Option<i64> {
        Some(self.list_offset(name, client, partition, EARLIEST, READ_UNCOMMITTED).await?.offset)
    }

    async fn list_offset(
        &self,
        name: &str,
        client: &mut SimClient,
        partition: &TopicPartition,
        timestamp: i64,
        isolation_level: i8,
    ) -> Option<list_offsets_response::Partitions> {
        let mut request = requests::list_offsets(&partition.topic, timestamp, -1, isolation_level);
        request.topics[0].partitions[0].partition_index = partition.partition.0;
        let mut answer = client
            .try_ask(LIST_OFFSETS_VERSION, &request, |it| code(it.topics[0].partitions[0].error_code), TRIES)
            .await?;
        if !answer.code.is_none() {
            self.record_fatal(name, "ListOffsets", answer.code);
            return None;
        }
        answer.response.topics[0].partitions.pop()
    }

    /// A group's offset, or 0 if it has none. `member` is an id and an epoch. Errors: the code, or `None` if the offset is not
    /// stable or there is no response.
    pub(super) async fn stable_offset(
        &self,
        name: &str,
        client: &mut SimClient,
        (group, partition): (&str, &TopicPartition),
        member: Option<(&str, i32)>,
    ) -> Result<i64, Option<ErrorCode>> {
        let topic = GroupsTopics {
            name: partition.topic.to_string(),
            partition_indexes: vec![partition.partition.0],
            ..Default::default()
        };
        let asked = Groups {
            group_id: group.to_owned(),
            member_id: member.map(|(id, _)| id.to_owned()),
            member_epoch: member.map_or(-1, |(_, epoch)| epoch),
            topics: Some(vec![topic]),
        };
        let request = OffsetFetchRequest { groups: vec![asked], require_stable: true, ..Default::default() };
        let asked_us = self.handle.elapsed_us();
        let answer = client.try_ask(OFFSET_FETCH_VERSION, &request, offset_code, TRIES).await.ok_or(None)?;
        if !answer.code.is_none() {
            return Err(Some(answer.code));
        }
        let offset =
            Some(answer.response.groups[0].topics[0].partitions[0].committed_offset).filter(|it| *it != -1);
        let (group, partition) = (group.to_owned(), partition.to_string());
        self.handle.record(name, Event::Position { group, partition, asked_us, offset });
        Ok(offset.unwrap_or(0))
    }
}

fn offset_code(response: &OffsetFetchResponse) -> ErrorCode {
    match code(response.groups[0].error_code) {
        ErrorCode::None => code(response.groups[0].topics[0].partitions[0].error_code),
        code => code,
    }
}
