//! The APIs of share groups and streams groups are advertised but rejected, as in Kafka with `share.version` and
//! `streams.version` 0.
//!
//! Source: KIP-932, KIP-1071; the responses are those of Kafka 4.4.0 at these levels.

use std::collections::BTreeSet;

use fencepost_engine::Cx;
use fencepost_protocol::messages::{
    AlterShareGroupOffsetsRequest, AlterShareGroupOffsetsResponse, DeleteShareGroupOffsetsRequest,
    DeleteShareGroupOffsetsResponse, DescribeShareGroupOffsetsRequest, DescribeShareGroupOffsetsResponse,
    ShareAcknowledgeRequest, ShareAcknowledgeResponse, ShareFetchRequest, ShareFetchResponse,
    ShareGroupDescribeRequest, ShareGroupDescribeResponse, ShareGroupHeartbeatRequest,
    ShareGroupHeartbeatResponse, StreamsGroupDescribeRequest, StreamsGroupDescribeResponse,
    StreamsGroupHeartbeatRequest, StreamsGroupHeartbeatResponse,
    StreamsGroupTopologyDescriptionUpdateRequest, StreamsGroupTopologyDescriptionUpdateResponse,
    describe_share_group_offsets_response, share_group_describe_response, streams_group_describe_response,
};
use fencepost_types::ErrorCode;

use crate::api::Node;
use crate::api::exchange::Exchange;

const REFUSED: i16 = ErrorCode::UnsupportedVersion.code();
/// Kafka's default message for the code, which it sends in responses built from an exception.
const TEXT: &str = "The version of API is not supported.";

/// Rejects the request.
pub(crate) fn share_group_heartbeat(_: &Node, _: &mut Cx, exchange: Exchange, _: ShareGroupHeartbeatRequest) {
    exchange.respond(ShareGroupHeartbeatResponse { error_code: REFUSED, ..Default::default() });
}

/// Rejects each distinct group.
pub(crate) fn share_group_describe(
    _: &Node,
    _: &mut Cx,
    exchange: Exchange,
    request: ShareGroupDescribeRequest,
) {
    let groups = distinct(request.group_ids).map(|group_id| share_group_describe_response::Groups {
        error_code: REFUSED,
        group_id,
        ..Default::default()
    });
    exchange.respond(ShareGroupDescribeResponse { groups: groups.collect(), ..Default::default() });
}

/// Rejects the request.
pub(crate) fn share_fetch(_: &Node, _: &mut Cx, exchange: Exchange, _: ShareFetchRequest) {
    exchange.respond(ShareFetchResponse { error_code: REFUSED, ..Default::default() });
}

/// Rejects the request.
pub(crate) fn share_acknowledge(_: &Node, _: &mut Cx, exchange: Exchange, _: ShareAcknowledgeRequest) {
    exchange.respond(ShareAcknowledgeResponse { error_code: REFUSED, ..Default::default() });
}

/// Rejects each distinct group.
pub(crate) fn describe_share_group_offsets(
    _: &Node,
    _: &mut Cx,
    exchange: Exchange,
    request: DescribeShareGroupOffsetsRequest,
) {
    let group_ids = request.groups.into_iter().map(|group| group.group_id);
    let groups = distinct(group_ids).map(|group_id| describe_share_group_offsets_response::Groups {
        error_code: REFUSED,
        group_id,
        ..Default::default()
    });
    exchange.respond(DescribeShareGroupOffsetsResponse { groups: groups.collect(), ..Default::default() });
}

/// Rejects the request.
pub(crate) fn alter_share_group_offsets(
    _: &Node,
    _: &mut Cx,
    exchange: Exchange,
    _: AlterShareGroupOffsetsRequest,
) {
    exchange.respond(AlterShareGroupOffsetsResponse {
        error_code: REFUSED,
        error_message: Some(TEXT.to_owned()),
        ..Default::default()
    });
}

/// Rejects the request.
pub(crate) fn delete_share_group_offsets(
    _: &Node,
    _: &mut Cx,
    exchange: Exchange,
    _: DeleteShareGroupOffsetsRequest,
) {
    exchange.respond(DeleteShareGroupOffsetsResponse {
        error_code: REFUSED,
        error_message: Some(TEXT.to_owned()),
        ..Default::default()
    });
}

/// Rejects the request.
pub(crate) fn streams_group_heartbeat(
    _: &Node,
    _: &mut Cx,
    exchange: Exchange,
    _: StreamsGroupHeartbeatRequest,
) {
    exchange.respond(StreamsGroupHeartbeatResponse { error_code: REFUSED, ..Default::default() });
}

/// Rejects each distinct group.
pub(crate) fn streams_group_describe(
    _: &Node,
    _: &mut Cx,
    exchange: Exchange,
    request: StreamsGroupDescribeRequest,
) {
    let groups = distinct(request.group_ids).map(|group_id| streams_group_describe_response::Groups {
        error_code: REFUSED,
        group_id,
        ..Default::default()
    });
    exchange.respond(StreamsGroupDescribeResponse { groups: groups.collect(), ..Default::default() });
}

/// Rejects the request.
pub(crate) fn streams_group_topology(
    _: &Node,
    _: &mut Cx,
    exchange: Exchange,
    _: StreamsGroupTopologyDescriptionUpdateRequest,
) {
    exchange
        .respond(StreamsGroupTopologyDescriptionUpdateResponse { error_code: REFUSED, ..Default::default() });
}

/// Removes duplicate ids, so that they cannot inflate the response.
fn distinct(ids: impl IntoIterator<Item = String>) -> impl Iterator<Item = String> {
    let mut seen = BTreeSet::new();
    ids.into_iter().filter(move |id| seen.insert(id.clone()))
}
