//! The inter-broker APIs for share group state. At `share.version` 0 no broker is a share coordinator.
//!
//! Source: KIP-932; Kafka ShareCoordinatorService while it is not active.

use fencepost_engine::Cx;
use fencepost_protocol::messages::{
    DeleteShareGroupStateRequest, DeleteShareGroupStateResponse, InitializeShareGroupStateRequest,
    InitializeShareGroupStateResponse, ReadShareGroupStateRequest, ReadShareGroupStateResponse,
    ReadShareGroupStateSummaryRequest, ReadShareGroupStateSummaryResponse, WriteShareGroupStateRequest,
    WriteShareGroupStateResponse, delete_share_group_state_response, initialize_share_group_state_response,
    read_share_group_state_response, read_share_group_state_summary_response,
    write_share_group_state_response,
};
use fencepost_types::ErrorCode;

use crate::api::Node;
use crate::api::request::exchange::Exchange;

const REFUSED: i16 = ErrorCode::NotCoordinator.code();

fn text(what: &str) -> Option<String> {
    Some(format!("Unable to {what}: This is not the correct coordinator."))
}

/// Defines a handler that rejects every partition. The optional last argument supplies a row's remaining fields.
macro_rules! refuse {
    ($name:ident, $request:ty, $response:ident, $module:ident, $what:literal $(, $rest:expr)?) => {
        /// Rejects every partition.
        pub(crate) fn $name(_: &Node, _: &mut Cx, exchange: Exchange, request: $request) {
            let results = request.topics.into_iter().map(|topic| {
                let partitions = topic.partitions.iter().map(|requested| $module::Partitions {
                    partition: requested.partition,
                    error_code: REFUSED,
                    error_message: text($what),
                    $(..$rest)?
                });
                $module::Results { topic_id: topic.topic_id, partitions: partitions.collect() }
            });
            exchange.respond($response { results: results.collect() });
        }
    };
}

refuse!(
    initialize,
    InitializeShareGroupStateRequest,
    InitializeShareGroupStateResponse,
    initialize_share_group_state_response,
    "initialize share group state"
);
refuse!(
    read,
    ReadShareGroupStateRequest,
    ReadShareGroupStateResponse,
    read_share_group_state_response,
    "read share group state",
    Default::default()
);
refuse!(
    write,
    WriteShareGroupStateRequest,
    WriteShareGroupStateResponse,
    write_share_group_state_response,
    "write share group state"
);
refuse!(
    delete,
    DeleteShareGroupStateRequest,
    DeleteShareGroupStateResponse,
    delete_share_group_state_response,
    "delete share group state"
);
refuse!(
    read_summary,
    ReadShareGroupStateSummaryRequest,
    ReadShareGroupStateSummaryResponse,
    read_share_group_state_summary_response,
    "read share group state summary",
    Default::default()
);
