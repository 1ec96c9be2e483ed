//! Delegation tokens (KIP-48). They require an authenticated listener, so every request is rejected.
//!
//! Source: Kafka KafkaApis.allowTokenRequests and DelegationTokenManager, as observed in version 4.4.0.

use fencepost_engine::Cx;
use fencepost_protocol::messages::{
    CreateDelegationTokenRequest, CreateDelegationTokenResponse, DescribeDelegationTokenRequest,
    DescribeDelegationTokenResponse, ExpireDelegationTokenRequest, ExpireDelegationTokenResponse,
    RenewDelegationTokenRequest, RenewDelegationTokenResponse,
};
use fencepost_types::ErrorCode;

use crate::api::Node;
use crate::api::exchange::Exchange;

/// Only principals that have authenticated by other means may request tokens.
const REFUSED: i16 = ErrorCode::DelegationTokenRequestNotAllowed.code();
/// The wire value for a missing timestamp.
const NO_TIMESTAMP: i64 = -1;

/// Rejects the request. The owner in the response defaults to the requester.
pub(crate) fn create(_: &Node, _: &mut Cx, exchange: Exchange, request: CreateDelegationTokenRequest) {
    let requester = exchange.principal().clone();
    let named =
        |given: Option<String>, own: &str| given.filter(|name| !name.is_empty()).unwrap_or(own.to_owned());
    exchange.respond(CreateDelegationTokenResponse {
        error_code: REFUSED,
        principal_type: named(request.owner_principal_type, requester.kind()),
        principal_name: named(request.owner_principal_name, requester.name()),
        token_requester_principal_type: requester.kind().to_owned(),
        token_requester_principal_name: requester.name().to_owned(),
        issue_timestamp_ms: NO_TIMESTAMP,
        expiry_timestamp_ms: NO_TIMESTAMP,
        max_timestamp_ms: NO_TIMESTAMP,
        ..Default::default()
    });
}

/// Rejects the request.
pub(crate) fn renew(_: &Node, _: &mut Cx, exchange: Exchange, _: RenewDelegationTokenRequest) {
    exchange.respond(RenewDelegationTokenResponse {
        error_code: REFUSED,
        expiry_timestamp_ms: NO_TIMESTAMP,
        ..Default::default()
    });
}

/// Rejects the request.
pub(crate) fn expire(_: &Node, _: &mut Cx, exchange: Exchange, _: ExpireDelegationTokenRequest) {
    exchange.respond(ExpireDelegationTokenResponse {
        error_code: REFUSED,
        expiry_timestamp_ms: NO_TIMESTAMP,
        ..Default::default()
    });
}

/// Rejects the request.
pub(crate) fn describe(_: &Node, _: &mut Cx, exchange: Exchange, _: DescribeDelegationTokenRequest) {
    exchange.respond(DescribeDelegationTokenResponse { error_code: REFUSED, ..Default::default() });
}
