//! What a request says, for the trace.

use bytes::Bytes;
use fencepost_protocol::{ApiKey, RequestBody, RequestHeader};
use fencepost_records::BatchHeader;
use fencepost_types::wire::Reader;

/// Decodes a frame that a simulated client has made.
pub(crate) fn body_of(api_key: ApiKey, frame: &Bytes) -> RequestBody {
    let mut reader = Reader::new(frame.clone());
    let version = RequestHeader::decode(&mut reader).expect("it was encoded here").api_version;
    RequestBody::decode(api_key, version, &mut reader).expect("it was encoded here")
}

/// The fields that decide a request's fate, in parentheses. Empty for the less interesting APIs.
pub(crate) fn describe(api_key: ApiKey, frame: &Bytes) -> String {
    let producer = |id: i64, epoch: i16| format!("producer {id} epoch {epoch}");
    let member = |id: &str, epoch: i32| format!("member `{id}` epoch {epoch}");
    let fields = match body_of(api_key, frame) {
        RequestBody::InitProducerId(it) => producer(it.producer_id, it.producer_epoch),
        RequestBody::AddPartitionsToTxn(it) => {
            producer(it.v3_and_below_producer_id, it.v3_and_below_producer_epoch)
        }
        RequestBody::AddOffsetsToTxn(it) => producer(it.producer_id, it.producer_epoch),
        RequestBody::EndTxn(it) => {
            format!(
                "{}, {}",
                if it.committed { "commit" } else { "abort" },
                producer(it.producer_id, it.producer_epoch)
            )
        }
        RequestBody::Produce(it) => {
            let (topic, first) = (&it.topic_data[0].name, &it.topic_data[0].partition_data[0]);
            let header = BatchHeader::parse(first.records.as_deref().unwrap_or_default()).expect("a batch");
            let producer = producer(header.producer_id.0, header.producer_epoch.0);
            format!("{topic}-{}, {producer} sequence {}", first.index, header.base_sequence.0)
        }
        RequestBody::Fetch(it) => {
            let (topic, first) = (&it.topics[0].topic, &it.topics[0].partitions[0]);
            format!("{topic}-{} from {}", first.partition, first.fetch_offset)
        }
        RequestBody::TxnOffsetCommit(it) => {
            let member = member(&it.member_id, it.generation_id_or_member_epoch);
            format!("{}, {member}", producer(it.producer_id, it.producer_epoch))
        }
        RequestBody::SyncGroup(it) => member(&it.member_id, it.generation_id),
        RequestBody::Heartbeat(it) => member(&it.member_id, it.generation_id),
        RequestBody::ConsumerGroupHeartbeat(it) => {
            let owned: Vec<_> = it.topic_partitions.iter().flatten().flat_map(|it| &it.partitions).collect();
            format!("{}, owns {owned:?}", member(&it.member_id, it.member_epoch))
        }
        RequestBody::StreamsGroupHeartbeat(it) => {
            let active: Vec<_> = it.active_tasks.iter().flatten().flat_map(|it| &it.partitions).collect();
            format!("{}, runs {active:?}", member(&it.member_id, it.member_epoch))
        }
        _ => return String::new(),
    };
    format!(" ({fields})")
}
