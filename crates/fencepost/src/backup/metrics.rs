//! What `backup run` tells Prometheus.

use std::fmt::Write;
use std::sync::{Arc, Mutex, MutexGuard};

use axum::Router;
use axum::http::header::CONTENT_TYPE;
use axum::routing::get;
use fencepost_backup::Head;
use fencepost_cli::prelude::*;
use fencepost_inspect::text;
use tokio::net::TcpListener;

#[derive(Default)]
pub struct Standing {
    /// When the store last had all of the source. It is 0 while no point is known to be whole, so that the alert fires.
    pub whole_ms: i64,
    pub newest: Option<Head>,
    pub is_pruning_paused: bool,
}

#[derive(Clone, Default)]
pub struct Metrics(Arc<Mutex<Standing>>);

impl Metrics {
    pub fn lock(&self) -> MutexGuard<'_, Standing> {
        self.0.lock().expect("no holder panics")
    }

    pub async fn serve(&self, session: &Session, address: &str) -> Result<(), Failure> {
        let socket = TcpListener::bind(address).await;
        let socket =
            socket.map_err(|error| Failure::local(format!("cannot listen on {address}: {error}")))?;
        session.note(format!("metrics are at http://{}/metrics", socket.local_addr()?));
        let this = self.clone();
        let page =
            move || std::future::ready(([(CONTENT_TYPE, "text/plain; version=0.0.4")], this.lock().page()));
        tokio::spawn(fencepost_server::serve_http(socket, Router::new().route("/metrics", get(page))));
        Ok(())
    }
}

impl Standing {
    fn page(&self) -> String {
        let mut page = String::new();
        let mut gauge = |name: &str, help: &str, value: f64| {
            let _ = write!(page, "# HELP {name} {help}\n# TYPE {name} gauge\n{name} {value}\n");
        };
        let age = text::now_ms().saturating_sub(self.whole_ms).max(0) as f64 / 1e3;
        gauge("fencepost_backup_point_age_seconds", "Time since the store last had all of the source.", age);
        let is_paused = self.is_pruning_paused.into();
        gauge(
            "fencepost_backup_pruning_paused",
            "Whether a shorter --keep waits for a confirmation.",
            is_paused,
        );
        if let Some(head) = &self.newest {
            gauge("fencepost_backup_point_number", "The number of the newest point.", head.number as f64);
            let is_doubtful = head.is_doubtful.into();
            gauge(
                "fencepost_backup_point_doubtful",
                "Whether the newest point may lack records.",
                is_doubtful,
            );
        }
        page
    }
}
