//! `backup take` and `backup run`.

use std::rc::Rc;
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering::Relaxed};
use std::time::Duration;

use axum::Router;
use axum::http::header::CONTENT_TYPE;
use axum::routing::get;
use clap::Args;
use fencepost_backup::{Choice, Error, Host, Options, Writer};
use fencepost_cli::prelude::*;
use fencepost_inspect::text;
use tokio::net::TcpListener;
use tokio::signal::unix::{SignalKind, signal};

use super::operator::Operator;
use super::store::{Location, POINT_TABLE, Point, failure, millis};

/// A source without changes gets a point within this time, so that the store shows that the backup runs.
const IDLE_MS: i64 = 60_000;
/// `take` runs seldom, and so has more to merge and to renew.
const TAKE_CHORES_MS: i64 = 60_000;
/// A round is not called slow below this time, and a failed one is not repeated sooner.
const SECOND_MS: i64 = 1_000;

#[derive(Args)]
struct Writing {
    #[command(flatten)]
    store: Location,
    /// Delete the points that are older than this, except the newest [default: nothing is deleted].
    #[arg(long, value_name = "DURATION", value_parser = parse::duration)]
    keep: Option<Duration>,
    /// A quiet topic that describes others, such as _schemas: it must not change during a cut. Can be repeated.
    #[arg(long, value_name = "TOPIC", value_delimiter = ',')]
    guard: Vec<String>,
}

#[derive(Args)]
pub struct Take {
    #[command(flatten)]
    writing: Writing,
    /// Give up after this time without progress.
    #[arg(long, value_name = "DURATION", default_value = "1m", value_parser = parse::duration)]
    patience: Duration,
}

#[derive(Args)]
pub struct Run {
    #[command(flatten)]
    writing: Writing,
    /// The time from one point to the next.
    #[arg(long, value_name = "DURATION", default_value = "5s", value_parser = parse::duration)]
    every: Duration,
    /// Serve the age of the last point for Prometheus at /metrics.
    #[arg(long, value_name = "HOST:PORT")]
    metrics: Option<String>,
}

impl Writing {
    fn options(&self) -> Options {
        let mut options = Options::new(self.keep.map(millis));
        options.guarded.clone_from(&self.guard);
        options
    }
}

impl Command for Take {
    const SPEC: Spec = Spec::new("backup take", "Copy what is new to a store, and write one point")
        .examples(&[
            ("Back up a running broker into a directory", "backup take backups -b localhost:9092"),
            ("Keep a week of points in S3", "backup take s3://bucket/kafka --keep 7d"),
        ])
        .prints::<Point>(POINT_TABLE)
        .threaded();

    async fn run(&self, session: &Session) -> Result<(), Failure> {
        let (cluster, mut options) = (session.cluster().await?, self.writing.options());
        options.chores_ms = TAKE_CHORES_MS;
        let (store, operator) = self.writing.store.open(true)?;
        let mut writer = Writer::new(store, Rc::new(cluster), options);
        let taken = writer.take(millis(self.patience), 0).await;
        warn_of_withheld(&operator, writer.withheld());
        writer.close().await;
        operator.end_step();
        session.print(&Point::from(taken.map_err(failure)?.0))
    }
}

impl Command for Run {
    const SPEC: Spec = Spec::new("backup run", "Write a point every few seconds, until a signal stops it")
        .examples(&[(
            "Lose only seconds in a disaster",
            "backup run s3://bucket/kafka --keep 7d --metrics 127.0.0.1:9405",
        )])
        .own_output()
        .threaded();

    async fn run(&self, session: &Session) -> Result<(), Failure> {
        if millis(self.every) == 0 {
            return Err(Failure::usage("--every must be at least a millisecond"));
        }
        let (mut terminate, mut interrupt) =
            (signal(SignalKind::terminate())?, signal(SignalKind::interrupt())?);
        // The store needs no farewell, because a kill may come at any moment too.
        tokio::select! {
            ended = self.write_points(session) => ended,
            _ = terminate.recv() => Ok(()),
            _ = interrupt.recv() => Ok(()),
        }
    }
}

impl Run {
    async fn write_points(&self, session: &Session) -> Result<(), Failure> {
        let (cluster, every_ms) = (session.cluster().await?, millis(self.every));
        let (store, operator) = self.writing.store.open(true)?;
        let newest_ms = Arc::new(AtomicI64::new(0));
        if let Some(address) = &self.metrics {
            // A restart must not make an old point look new, so one that cannot be read counts as from 1970.
            match store.find(Choice::Newest).await {
                Ok(head) => newest_ms.store(head.time_ms, Relaxed),
                Err(Error::Unusable(_)) => newest_ms.store(text::now_ms(), Relaxed),
                Err(_) => {}
            }
            serve_metrics(session, address, Arc::clone(&newest_ms)).await?;
        }
        let mut writer = Writer::new(store, Rc::new(cluster), self.writing.options());
        let (mut has_point, mut is_news, mut withheld) = (false, true, Vec::new());
        loop {
            let began_ms = operator.elapsed_ms();
            let taken = writer.take(every_ms.max(SECOND_MS), IDLE_MS - 2 * every_ms.max(SECOND_MS)).await;
            let took_ms = operator.elapsed_ms() - began_ms;
            operator.end_step();
            let (head, cut_ms) = match taken {
                Ok(point) => point,
                // Wrong settings show at the start. Later, the operator can mend a right or a disk while this runs.
                Err(error @ (Error::Damage(_) | Error::Unusable(_))) => return Err(failure(error)),
                Err(error) if !has_point && !error.may_pass() && !matches!(error, Error::Store(_)) => {
                    return Err(failure(error));
                }
                Err(error) => {
                    operator.warn(&format!("no point yet: {error}"));
                    is_news = true;
                    operator.sleep(SECOND_MS - took_ms).await;
                    continue;
                }
            };
            newest_ms.store(cut_ms, Relaxed);
            if std::mem::take(&mut is_news) {
                session.note(format!(
                    "point {} has the source as of {}",
                    head.number,
                    text::timestamp(cut_ms)
                ));
            } else if took_ms > every_ms.max(SECOND_MS) {
                operator.warn("the backup does not keep up: a round takes longer than --every, so a disaster would lose more");
            }
            if withheld != writer.withheld() {
                withheld = writer.withheld().to_vec();
                warn_of_withheld(&operator, &withheld);
            }
            has_point = true;
            operator.sleep(every_ms - took_ms).await;
        }
    }
}

fn warn_of_withheld(operator: &Operator, withheld: &[String]) {
    if !withheld.is_empty() {
        operator.warn(&format!(
            "the source does not give these out, so the backup lacks them: {}",
            withheld.join(", ")
        ));
    }
}

async fn serve_metrics(session: &Session, address: &str, newest_ms: Arc<AtomicI64>) -> Result<(), Failure> {
    const AGE: &str = "fencepost_backup_point_age_seconds";
    let socket = TcpListener::bind(address).await;
    let socket = socket.map_err(|error| Failure::local(format!("cannot listen on {address}: {error}")))?;
    session.note(format!("metrics are at http://{}/metrics", socket.local_addr()?));
    let page = move || {
        let age = text::now_ms().saturating_sub(newest_ms.load(Relaxed)).max(0) as f64 / 1e3;
        let text = format!(
            "# HELP {AGE} Time since the store last had all of the source.\n# TYPE {AGE} gauge\n{AGE} {age}\n"
        );
        std::future::ready(([(CONTENT_TYPE, "text/plain; version=0.0.4")], text))
    };
    tokio::spawn(fencepost_server::serve_http(socket, Router::new().route("/metrics", get(page))));
    Ok(())
}
