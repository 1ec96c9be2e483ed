//! The APIs of share groups and streams groups are advertised but rejected, as in Kafka with `share.version` and
//! `streams.version` 0.
//!
//! Source: KIP-932, KIP-1071; the responses are those of Kafka 4.4.0 at these levels.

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
