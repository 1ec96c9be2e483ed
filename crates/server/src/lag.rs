//! `GET /lag`, `GET /lag?group=NAME`: how far groups are behind, as JSON.

use std::sync::{Arc, Weak};

use axum::extract::{Query, State};
use axum::http::StatusCode;
use axum::http::header::CONTENT_TYPE;
use axum::response::{IntoResponse, Response};
use fencepost_broker::{Broker, GroupLag, LagLimits, LagReport, PartitionLag, RecordsLeft};
use serde_json::{Value, json};
use tokio::sync::{Mutex, Semaphore};

/// Serves one request at a time, so that lag queries cannot starve Kafka clients of disk I/O.
#[derive(Clone)]
pub(crate) struct LagPage {
    /// Weak, because a connection may outlive the broker and must not keep its directory locked.
    broker: Weak<Broker>,
    /// Closed when the broker stops.
    turn: Arc<Semaphore>,
    /// Held while logs are read.
    work: Arc<Mutex<()>>,
}

impl LagPage {
    /// Creates the endpoint for `broker`.
    pub(crate) fn new(broker: &Arc<Broker>) -> Self {
        Self { broker: Arc::downgrade(broker), turn: Arc::new(Semaphore::new(1)), work: Arc::default() }
    }

    /// Rejects waiting requests and waits for the running one, which holds a reference to the broker.
    pub(crate) async fn stop(self) {
        self.turn.close();
        drop(self.work.lock().await);
    }
}

/// Handles one request. A blocking thread reads the logs and keeps the permit even if the client disconnects.
pub(crate) async fn page(
    State(page): State<LagPage>,
    Query(query): Query<Vec<(String, String)>>,
) -> Response {
    let group = match &query[..] {
        [] => None,
        [(key, name)] if key == "group" => Some(name.clone()),
        _ => return (StatusCode::BAD_REQUEST, "ask /lag or /lag?group=NAME\n").into_response(),
    };
    let gone = || (StatusCode::SERVICE_UNAVAILABLE, "the broker stops\n").into_response();
    let Ok(turn) = page.turn.acquire_owned().await else { return gone() };
    let Ok(work) = page.work.try_lock_owned() else { return gone() };
    let answered = tokio::task::spawn_blocking(move || {
        let broker = page.broker.upgrade();
        let text =
            broker.map(|broker| json_of(&broker.lag(group.as_deref(), LagLimits::default())).to_string());
        drop((work, turn));
        text
    });
    match answered.await {
        Ok(Some(text)) => ([(CONTENT_TYPE, "application/json")], text).into_response(),
        Ok(None) | Err(_) => gone(),
    }
}

fn json_of(report: &LagReport) -> Value {
    let groups: Vec<_> = report.groups.iter().map(group_json).collect();
    json!({ "groups": groups, "complete": report.is_complete })
}

fn group_json(group: &GroupLag) -> Value {
    let partitions: Vec<_> = group.partitions.iter().map(partition_json).collect();
    json!({ "group": group.group, "partitions": partitions })
}

fn partition_json(row: &PartitionLag) -> Value {
    let at = row.standing.as_ref().ok();
    let (records, unknown) = match row.records {
        RecordsLeft::Counted(records) => (Some(records), None),
        RecordsLeft::BeyondLimit => (None, Some("more batches than are looked at")),
        RecordsLeft::NothingCommitted => (None, Some("no offset counts yet")),
        RecordsLeft::Unreadable(code) => (None, Some(code.name())),
    };
    json!({
        "topic": &*row.partition.topic,
        "partition": row.partition.partition.0,
        "committed_offset": row.committed_offset.map(|offset| offset.0),
        "pending_transactions": row.pending_transactions,
        "log_start_offset": at.map(|at| at.log_start_offset.0),
        "last_stable_offset": at.map(|at| at.last_stable_offset.0),
        "high_watermark": at.map(|at| at.high_watermark.0),
        "log_end_offset": at.map(|at| at.log_end_offset.0),
        "lag": row.lag(),
        "stable_lag": row.stable_lag(),
        "records": records,
        "records_unknown": unknown,
    })
}
