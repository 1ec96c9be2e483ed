//! DescribeAcls, CreateAcls, DeleteAcls. There is no authorizer, so all return `SECURITY_DISABLED`.

use fencepost_engine::Cx;
use fencepost_protocol::messages::create_acls_response::Results;
use fencepost_protocol::messages::delete_acls_response::FilterResults;
use fencepost_protocol::messages::{
    CreateAclsRequest, CreateAclsResponse, DeleteAclsRequest, DeleteAclsResponse, DescribeAclsRequest,
    DescribeAclsResponse,
};
use fencepost_types::ErrorCode;

use crate::api::Node;
use crate::api::exchange::Exchange;

const DISABLED: &str = "No Authorizer is configured.";
/// Kafka uses a different error message for DescribeAcls.
const DISABLED_ON_BROKER: &str = "No Authorizer is configured on the broker";

/// Rejects the request.
pub(crate) fn describe_acls(_: &Node, _: &mut Cx, exchange: Exchange, _: DescribeAclsRequest) {
    exchange.respond(DescribeAclsResponse {
        error_code: ErrorCode::SecurityDisabled.code(),
        error_message: Some(DISABLED_ON_BROKER.to_owned()),
        ..Default::default()
    });
}

/// Rejects every creation.
pub(crate) fn create_acls(_: &Node, _: &mut Cx, exchange: Exchange, request: CreateAclsRequest) {
    let refused =
        Results { error_code: ErrorCode::SecurityDisabled.code(), error_message: Some(DISABLED.to_owned()) };
    let results = vec![refused; request.creations.len()];
    exchange.respond(CreateAclsResponse { results, ..Default::default() });
}

/// Rejects every filter.
pub(crate) fn delete_acls(_: &Node, _: &mut Cx, exchange: Exchange, request: DeleteAclsRequest) {
    let refused = FilterResults {
        error_code: ErrorCode::SecurityDisabled.code(),
        error_message: Some(DISABLED.to_owned()),
        matching_acls: Vec::new(),
    };
    let filter_results = vec![refused; request.filters.len()];
    exchange.respond(DeleteAclsResponse { filter_results, ..Default::default() });
}
