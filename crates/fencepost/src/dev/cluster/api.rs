//! The fault API and the probes of a local cluster.

use std::sync::Arc;
use std::time::UNIX_EPOCH;

use axum::extract::{self, Request};
use axum::http::StatusCode;
use axum::routing::{any, get};
use axum::{Json, Router};
use fencepost_cli::DevState;
use fencepost_inspect::shape::Envelope;
use serde_json::{Value, json};

use super::nodes::{Nodes, State};
use crate::address::joined;
use crate::dev::routes::{Refusal, read, refuse};

const SINGLE_ONLY: &str = "a cluster's faults are `fault kill`, `fault stop` and `fault restart`; \
                           the others and the clock need `fencepost dev` without --nodes";
const CALLS: &str =
    "the calls are GET nodes, POST kill, stop or restart with ?node=ID[,ID], and GET or DELETE faults";

type Shared = extract::State<Arc<Nodes>>;

pub fn router(nodes: &Arc<Nodes>) -> Router {
    Router::new()
        .route("/v1/dev/{*call}", any(handle))
        .route("/readyz", get(async |nodes: Shared| probe(&nodes, true)))
        .route("/livez", get(async |nodes: Shared| probe(&nodes, false)))
        .route("/startupz", get(async |nodes: Shared| probe(&nodes, false)))
        .with_state(Arc::clone(nodes))
}

async fn handle(nodes: Shared, request: Request) -> Result<Json<Value>, Refusal> {
    let (head, query) = read(request).await?;
    let path: Vec<_> = head.uri.path().trim_start_matches("/v1/dev/").split('/').collect();
    let parameters: Vec<_> = query.iter().map(|(key, value)| (key.as_str(), value.as_str())).collect();
    let failed = |why: String| refuse(StatusCode::INTERNAL_SERVER_ERROR, &why);
    match (head.method.as_str(), &path[..], &parameters[..]) {
        ("GET", ["nodes"], []) => {}
        ("POST", ["kill"], [("node", list)]) => nodes.kill(&chosen(&nodes, "killing", list)?),
        ("POST", ["stop"], [("node", list)]) => nodes.stop(&chosen(&nodes, "stopping", list)?).await,
        ("POST", ["restart"], [("node", list)]) => {
            nodes.restart(&chosen(&nodes, "restarting", list)?).await.map_err(failed)?
        }
        ("GET", ["faults"], []) => return Ok(faults(&nodes, "fault list")),
        ("DELETE", ["faults"], []) => {
            nodes.restart(&nodes.ids(|node| node.state != State::Running)).await.map_err(failed)?;
            return Ok(faults(&nodes, "fault clear"));
        }
        (_, ["faults", _] | ["hang" | "advance" | "advertise"], _) => {
            return Err(refuse(StatusCode::BAD_REQUEST, SINGLE_ONLY));
        }
        _ => return Err(refuse(StatusCode::BAD_REQUEST, CALLS)),
    }
    Ok(Json(json!(Envelope::new(&format!("fault {}", path[0]), &nodes.views()))))
}

/// Checks a list of ids, and logs what is `being_done` to them.
fn chosen(nodes: &Nodes, being_done: &str, list: &str) -> Result<Vec<i32>, Refusal> {
    let all = nodes.ids(|_| true);
    let known = |text: &str| {
        let unknown = || format!("there is no node {text}; the nodes are {}", joined(&all));
        text.parse()
            .ok()
            .filter(|id| all.contains(id))
            .ok_or_else(|| refuse(StatusCode::BAD_REQUEST, &unknown()))
    };
    let ids: Vec<_> = list.split(',').map(known).collect::<Result<_, _>>()?;
    tracing::info!("{being_done} node {}", joined(&ids));
    Ok(ids)
}

fn faults(nodes: &Nodes, command: &str) -> Json<Value> {
    let down = nodes.views().into_iter().filter(|node| node.pid.is_none());
    let state = DevState {
        broker_time_ms: UNIX_EPOCH.elapsed().unwrap_or_default().as_millis() as u64,
        ahead_ms: 0,
        faults: down.map(|node| format!("{} node={}", node.state, node.node_id)).collect(),
        hanging: None,
    };
    Json(json!(Envelope::new(command, &state)))
}

/// In the form of a broker's probes.
fn probe(nodes: &Nodes, needs_all: bool) -> (StatusCode, Json<Value>) {
    let (done, total) = (nodes.ids(|node| node.state == State::Running).len(), nodes.ids(|_| true).len());
    let missing =
        Vec::from_iter((done < total).then(|| json!({ "what": "nodes", "done": done, "total": total })));
    let ok = missing.is_empty() || !needs_all;
    let body =
        json!({ "ok": ok, "state": "running", "missing": missing, "stalled": [], "offline_partitions": 0 });
    (if ok { StatusCode::OK } else { StatusCode::SERVICE_UNAVAILABLE }, Json(body))
}
