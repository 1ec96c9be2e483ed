//! APIs that are advertised but rejected: those of share groups, as in Kafka with `share.version` 0, and the one that
//! stores a streams group's topology description, as in Kafka without a plug-in for it.
//!
//! Source: KIP-932, KIP-1331; the responses are those of Kafka 4.4.0.

use fencepost_engine::Cx;
use fencepost_protocol::RequestBody;
use fencepost_types::ErrorCode;

use crate::api::Node;
use crate::api::request::exchange::Exchange;
use crate::api::response::error_response::refuse;

/// Rejects the request. As in Kafka, no right is checked first.
pub(crate) fn reject(_: &Node, _: &mut Cx, exchange: Exchange, request: impl Into<RequestBody>) {
    refuse(exchange, request, ErrorCode::UnsupportedVersion);
}
