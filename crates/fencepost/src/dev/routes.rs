//! The fault API under `/v1/dev`. Only `fencepost dev` adds it to the admin listener.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::UNIX_EPOCH;

use axum::extract::{Query, Request};
use axum::http::StatusCode;
use axum::http::request::Parts;
use axum::routing::any;
use axum::{Json, Router};
use fencepost_cli::{DevState, Hung, parse};
use fencepost_inspect::shape::Envelope;
use fencepost_testkit::{Control, Error, Fault, HangingTransaction, Partition};
use serde_json::{Value, json};
use tokio::sync::Mutex;

/// The longest query string, which bounds what a fault keeps.
const QUERY_BYTES_MAX: usize = 1_024;
const CALLS: &str = "the calls are GET or DELETE faults, POST or DELETE faults/NAME, POST hang?partition=TOPIC/N, \
                     POST advance?by=DURATION and POST advertise?address=HOST:PORT[&listener=NAME]";

/// A response with an error message.
pub(super) type Refusal = (StatusCode, Json<Value>);

pub(super) fn router(control: Control) -> Router {
    let control = Arc::new(Mutex::new(control));
    Router::new().route("/v1/dev/{*call}", any(move |request| handle(control, request)))
}

/// The head and the parameters of a call.
pub(super) async fn read(request: Request) -> Result<(Parts, BTreeMap<String, String>), Refusal> {
    let (head, body) = request.into_parts();
    // A browser adds Origin to every POST and DELETE, also after DNS rebinding, and a page cannot prevent that.
    if head.headers.contains_key("origin") {
        return Err(refuse(StatusCode::FORBIDDEN, "the fault API cannot be called from a web page"));
    }
    let is_short = head.uri.query().unwrap_or_default().len() <= QUERY_BYTES_MAX;
    let (true, Ok(Query(query)), Ok(_)) =
        (is_short, Query::try_from_uri(&head.uri), axum::body::to_bytes(body, 0).await)
    else {
        return Err(refuse(
            StatusCode::BAD_REQUEST,
            "parameters go in a query string of up to 1 KiB, and the body is empty",
        ));
    };
    Ok((head, query))
}

async fn handle(control: Arc<Mutex<Control>>, request: Request) -> Result<Json<Value>, Refusal> {
    let (head, query) = read(request).await?;
    // One call at a time has a thread, even if its client has left.
    let control = control.lock_owned().await;
    let called = tokio::task::spawn_blocking(move || {
        let (command, hung) = call(&control, head.method.as_str(), head.uri.path(), query)?;
        Ok(Json(json!(Envelope::new(command, &state(&control, hung)))))
    });
    match called.await.unwrap_or(Err(Error::NotRunning)) {
        Ok(state) => Ok(state),
        Err(error @ (Error::Invalid(_) | Error::Refused { .. })) => {
            Err(refuse(StatusCode::BAD_REQUEST, &error.to_string()))
        }
        Err(error) => Err(refuse(StatusCode::SERVICE_UNAVAILABLE, &error.to_string())),
    }
}

/// Carries out a call, and returns the name of the command that makes it.
fn call(
    control: &Control,
    method: &str,
    path: &str,
    query: BTreeMap<String, String>,
) -> Result<(&'static str, Option<HangingTransaction>), Error> {
    let path: Vec<_> = path.trim_start_matches("/v1/dev/").split('/').collect();
    let parameters: Vec<_> = query.iter().map(|(key, value)| (key.as_str(), value.as_str())).collect();
    let (command, done) = match (method, &path[..], &parameters[..]) {
        ("GET", ["faults"], []) => ("fault list", Ok(())),
        ("POST", ["faults", name], _) => ("fault inject", control.inject(Fault::parse(name, query.clone())?)),
        ("DELETE", ["faults"], []) => ("fault clear", control.clear_faults()),
        ("DELETE", ["faults", name], []) => ("fault clear", control.clear_fault(name)),
        ("POST", ["advance"], [("by", span)]) => {
            ("fault advance", control.advance(parse::duration(span).map_err(Error::Invalid)?))
        }
        ("POST", ["advertise"], [("address", address)] | [("address", address), ("listener", _)]) => {
            ("fault advertise", control.advertise(query.get("listener").map(String::as_str), address))
        }
        ("POST", ["hang"], [("partition", partition)]) => {
            let Partition { topic, index } = partition.parse()?;
            return Ok(("fault hang", Some(control.hang_partition(&topic, index)?)));
        }
        (_, ["nodes" | "kill" | "stop" | "restart"], _) => {
            return Err(Error::Invalid(
                "this is a single broker; `fencepost dev --nodes 3` has nodes to kill".into(),
            ));
        }
        _ => return Err(Error::Invalid(CALLS.to_owned())),
    };
    done.map(|()| (command, None))
}

fn state(control: &Control, hung: Option<HangingTransaction>) -> DevState {
    DevState {
        broker_time_ms: control.now().duration_since(UNIX_EPOCH).unwrap_or_default().as_millis() as u64,
        ahead_ms: control.ahead().as_millis() as u64,
        faults: control.faults().iter().map(Fault::to_string).collect(),
        hanging: hung.map(
            |HangingTransaction { transactional_id, producer_id, producer_epoch, first_offset }| Hung {
                transactional_id,
                producer_id,
                producer_epoch,
                first_offset,
            },
        ),
    }
}

pub(super) fn refuse(status: StatusCode, message: &str) -> Refusal {
    (status, Json(json!({ "error": message })))
}
