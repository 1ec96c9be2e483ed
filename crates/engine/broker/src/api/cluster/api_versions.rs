//! ApiVersions: the versions that this broker supports, and the cluster's features.

use fencepost_cluster::incarnation::RESTARTS_FEATURE;
use fencepost_metadata::features;
use fencepost_protocol::ApiKey;
use fencepost_protocol::messages::api_versions_response::{ApiKeys, FinalizedFeatures, SupportedFeatures};
use fencepost_protocol::messages::{ApiVersionsRequest, ApiVersionsResponse};
use fencepost_runtime::Cx;
use fencepost_types::{BrokerId, ErrorCode};

use crate::api::request::exchange::{Connection, Exchange};
use crate::api::{Node, forward};

/// Below this version features whose lowest level is 0 are left out: old clients choke on them (KAFKA-17011).
const LEVEL_0_FROM: i16 = 4;

/// Responds with the advertised versions of every API, and the features.
pub(crate) fn api_versions(node: &Node, cx: &mut Cx, exchange: Exchange, request: ApiVersionsRequest) {
    let watcher = exchange
        .client_id()
        .strip_prefix("broker-")
        .and_then(|rest| rest.strip_suffix("-watcher")?.parse().ok());
    if let Some(id) = watcher.map(BrokerId).filter(|id| node.cluster.borrow_image().broker(*id).is_some()) {
        node.cluster.traffic.note_watch(cx.now.mono, id, exchange.connection.id);
    }
    exchange.connection.last_marker_request.replace(cx.now.mono);
    let response = response(node, &exchange.connection, exchange.version(), &request);
    exchange.respond(response);
}

/// The response, which is the same before and after a login.
pub(crate) fn response(
    node: &Node,
    connection: &Connection,
    version: i16,
    request: &ApiVersionsRequest,
) -> ApiVersionsResponse {
    if let Err(code) = check(node, version, request) {
        return ApiVersionsResponse { error_code: code.code(), ..no_features() };
    }
    connection.notes.set_library(&request.client_software_name, &request.client_software_version);
    let image = node.cluster.image();
    let shown = |name: &str, lowest: i16| version >= LEVEL_0_FROM || (lowest > 0 && !name.is_empty());
    // The levels that can be finalized. A remote controller goes by the registration; the embedded one allows fewer.
    let forwarder = node.controller.forwarder();
    let mut supported = match forwarder.and(image.broker(node.cluster.node_id)) {
        Some(registered) => registered
            .features
            .iter()
            .filter(|(name, _)| *name != RESTARTS_FEATURE)
            .map(|(name, range)| (name.as_str(), *range))
            .collect(),
        None => features::served(),
    };
    supported.retain(|(name, range)| shown(name, range.min));
    let finalized = image.finalized_features().into_iter().filter(|(_, level)| *level > 0);
    let served = node.versions.advertised().filter(|(key, _)| connection.listener.serves(*key));
    let served = served.filter_map(|(key, ours)| match forwarder.filter(|_| forward::is_forwarded(key)) {
        Some(forwarder) => Some((key, forwarder.shared_versions(key, ours)?)),
        None => Some((key, ours)),
    });
    let api_keys = served.map(|(key, range)| row(key, *range.start(), *range.end())).collect();
    ApiVersionsResponse {
        api_keys,
        supported_features: supported
            .iter()
            .map(|&(name, range)| SupportedFeatures {
                name: name.to_owned(),
                min_version: range.min,
                max_version: range.max,
            })
            .collect(),
        finalized_features_epoch: image.offset().0,
        finalized_features: finalized
            .map(|(name, level)| FinalizedFeatures {
                name,
                max_version_level: level,
                min_version_level: level,
            })
            .collect(),
        ..no_features()
    }
}

/// The response to an unsupported version, to be sent in version 0. It lists only the versions of ApiVersions itself, and
/// the client retries (wire-apis §2, trap 2).
pub(crate) fn unknown_version(node: &Node) -> ApiVersionsResponse {
    let range = node.versions.advertised_range(ApiKey::ApiVersions);
    ApiVersionsResponse {
        error_code: ErrorCode::UnsupportedVersion.code(),
        api_keys: vec![row(ApiKey::ApiVersions, *range.start(), *range.end())],
        ..no_features()
    }
}

fn row(api_key: ApiKey, min_version: i16, max_version: i16) -> ApiKeys {
    ApiKeys { api_key: api_key.code(), min_version, max_version }
}

/// A response without features, the base of error responses.
fn no_features() -> ApiVersionsResponse {
    ApiVersionsResponse { finalized_features_epoch: -1, ..Default::default() }
}

fn check(node: &Node, version: i16, request: &ApiVersionsRequest) -> Result<(), ErrorCode> {
    if version >= ApiVersionsRequest::CLIENT_SOFTWARE_NAME_FROM
        && !(is_software_name(&request.client_software_name)
            && is_software_name(&request.client_software_version))
    {
        return Err(ErrorCode::InvalidRequest);
    }
    // Newer clients may name the cluster and node that they expect (KIP-1242).
    if version < ApiVersionsRequest::NODE_ID_FROM {
        return Ok(());
    }
    match (&request.cluster_id, request.node_id) {
        (None, -1) => Ok(()),
        (Some(cluster_id), node_id) if node_id != -1 => {
            let is_us = *cluster_id == node.cluster.cluster_id && node_id == node.cluster.node_id.0;
            if is_us { Ok(()) } else { Err(ErrorCode::RebootstrapRequired) }
        }
        (None | Some(_), _) => Err(ErrorCode::InvalidRequest),
    }
}

/// `[a-zA-Z0-9]([a-zA-Z0-9.-]*[a-zA-Z0-9])?`
fn is_software_name(text: &str) -> bool {
    let edge = |c: Option<char>| c.is_some_and(|c| c.is_ascii_alphanumeric());
    edge(text.chars().next())
        && edge(text.chars().next_back())
        && text.chars().all(|c| c.is_ascii_alphanumeric() || c == '.' || c == '-')
}
