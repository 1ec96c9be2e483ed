//! `backup take` and `backup run`.

use std::rc::Rc;
use std::time::Duration;

use clap::Args;
use fencepost_backup::{Choice, Error, Head, Host, Options, Store, Topics, Writer};
use fencepost_cli::prelude::*;
use fencepost_config::is_internal;
use fencepost_inspect::text;
use tokio::signal::unix::{SignalKind, signal};

use super::metrics::{Metrics, Standing};
use super::operator::Operator;
use super::store::{Location, POINT_TABLE, Point, failure, millis};

/// A source without changes gets a point within this time, so that the store shows that the backup runs.
const IDLE_MS: i64 = 60_000;
/// `take` runs seldom, and so has more to merge and to renew.
const TAKE_CHORES_MS: i64 = 60_000;
/// The most points that `take` writes while each shows damage that it cannot go on to repair.
const TAKES_MAX: usize = 3;
/// Another backup counts as silent once its point is late by a fixed margin (the first value) plus one
/// interval. The second value caps that interval.
const STANDBY_LAG_MS: (i64, i64) = (2_000, 30_000);
/// A round is not called slow below this time, and a failed one is not repeated sooner.
const SECOND_MS: i64 = 1_000;

#[derive(Args)]
struct Writing {
    #[command(flatten)]
    store: Location,
    /// Delete the points that no time within this needs [default: nothing is deleted].
    #[arg(long, value_name = "DURATION", value_parser = parse::retention)]
    keep: Option<Duration>,
    /// Confirm a --keep that is less than half of the store's last one.
    #[arg(long, short = 'y')]
    yes: bool,
    /// Leave this topic out. A final * stands for any ending. Can be repeated.
    #[arg(long, value_name = "TOPIC", value_delimiter = ',')]
    exclude: Vec<String>,
    /// How much of the store to read each second, to find damage. With 0, only missing objects are found.
    #[arg(long, value_name = "SIZE", default_value = "256KiB", value_parser = parse::size)]
    scrub_rate: u64,
    /// How much to read from the brokers each second, to copy again what the store has lost.
    #[arg(long, value_name = "SIZE", default_value = "20MiB", value_parser = parse::size)]
    repair_rate: u64,
    /// A quiet topic that must not change during a cut. Schemas and Connect's offsets need none. Can be repeated.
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
    fn options(&self) -> Result<Options, Failure> {
        if let Some(topic) = self.exclude.iter().find(|topic| is_internal(topic)) {
            return Err(Failure::usage(format!("--exclude cannot leave out the internal topic {topic}")));
        }
        if self.repair_rate == 0 {
            return Err(Failure::usage("--repair-rate must be above 0"));
        }
        let mut options = Options::new(self.keep.map(millis));
        options.guarded.clone_from(&self.guard);
        options.excluded = Topics::new(&self.exclude);
        options.confirms_keep = self.yes;
        options.scrub_bytes_per_second = self.scrub_rate;
        options.repair_bytes_per_second = self.repair_rate;
        options.known_cluster_id = self.store.memory().and_then(|memory| memory.cluster_id());
        Ok(options)
    }

    /// Returns why it could not.
    fn remember(&self, head: &Head) -> Option<String> {
        let Some(memory) = self.store.memory() else { return Some("this user has no home".into()) };
        memory.remember(&head.cluster_id).err().map(|error| error.to_string())
    }

    /// How to go on after [`Error::Lost`].
    fn new_beginning(&self) -> String {
        let file = self.store.memory().map(|memory| memory.path).filter(|path| path.exists());
        let removal = file.map(|path| format!("remove {}, and ", path.display())).unwrap_or_default();
        format!("to begin a new store there, {removal}start the backup again")
    }

    fn warn_of_unconfirmed(&self, operator: &Operator, writer: &Writer) {
        if let Some((kept_ms, keep)) = writer.unconfirmed_keep_ms().zip(self.keep) {
            operator.warn(&format!(
                "nothing is deleted, because --keep is {} and the store has kept its points for {}; to confirm the shorter \
                 time, run `fencepost backup take` once with these options and --yes",
                text::duration(millis(keep)),
                text::duration(kept_ms)
            ));
        }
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
        let (mut options, cluster) = (self.writing.options()?, session.cluster().await?);
        options.chores_ms = TAKE_CHORES_MS;
        // A script may well move a single point away, and use the place again.
        let known = options.known_cluster_id.take_if(|_| self.writing.keep.is_none());
        let (store, operator) = self.writing.store.open(true)?;
        let mut writer = Writer::new(store, Rc::new(cluster), options);
        let taken = self.take_whole(&mut writer).await;
        warn_of_withheld(&operator, writer.withheld());
        self.writing.warn_of_unconfirmed(&operator, &writer);
        let has_begun_anew = writer.has_found_empty_store();
        writer.close().await;
        operator.end_step();
        let head = taken?;
        if has_begun_anew && known.as_ref() == Some(&head.cluster_id) {
            session.warn("the store has had points, and was empty now; if that is a surprise, check that its disk is mounted");
        }
        // A single point is worth having without it.
        self.writing.remember(&head);
        session.print(&Point::from(head))
    }
}

impl Take {
    async fn take_whole(&self, writer: &mut Writer) -> Result<Head, Failure> {
        let mut takes = 0;
        while takes < TAKES_MAX {
            let (head, _) = match writer.take(millis(self.patience), 0).await {
                Err(error @ Error::Lost(_)) => {
                    return Err(Failure::found(error).hint(self.writing.new_beginning()));
                }
                taken => taken.map_err(failure)?,
            };
            writer.finish().await;
            if writer.is_whole() {
                return Ok(head);
            }
            takes += usize::from(!writer.is_repairing());
        }
        Err(Failure::found("a point was written, but the store is damaged or cannot be read")
            .hint("`fencepost backup verify` says which points are whole"))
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
        let (mut options, cluster) = (self.writing.options()?, session.cluster().await?);
        let (every_ms, round_ms) = (millis(self.every), millis(self.every).max(SECOND_MS));
        options.standby_ms = every_ms + every_ms.min(STANDBY_LAG_MS.1) + STANDBY_LAG_MS.0;
        options.repair_ms = round_ms;
        let (store, operator) = self.writing.store.open(true)?;
        let metrics = self.serve_metrics(session, &store).await?;
        let mut writer = Writer::new(store, Rc::new(cluster), options);
        // After a restart the first point can be a whole interval away, and the chart's probe waits for this file.
        if let Some(memory) = self.writing.store.memory() {
            writer.on_standby(move |cluster_id| _ = memory.remember(cluster_id));
        }
        let (mut has_point, mut is_news, mut withheld) = (false, true, Vec::new());
        loop {
            let (began_ms, repaired_ms) = (operator.elapsed_ms(), writer.repaired_ms());
            let taken = writer.take(round_ms, IDLE_MS - 2 * round_ms).await;
            let took_ms = operator.elapsed_ms() - began_ms;
            operator.end_step();
            let (head, cut_ms) = match taken {
                Ok(point) => point,
                Err(error) => {
                    self.endure(error, has_point, &operator, &metrics)?;
                    is_news = true;
                    operator.sleep(SECOND_MS - took_ms).await;
                    continue;
                }
            };
            if std::mem::take(&mut is_news) {
                session.note(format!(
                    "point {} has the source as of {}",
                    head.number,
                    text::exact_timestamp(cut_ms)
                ));
            } else if took_ms - (writer.repaired_ms() - repaired_ms) > round_ms {
                operator.warn("the backup does not keep up: a round takes longer than --every, so a disaster would lose more");
            }
            if withheld != writer.withheld() {
                withheld = writer.withheld().to_vec();
                warn_of_withheld(&operator, &withheld);
            }
            self.writing.warn_of_unconfirmed(&operator, &writer);
            if !std::mem::replace(&mut has_point, true)
                && let Some(why) = self.writing.remember(&head)
            {
                operator.warn(&format!(
                    "after a restart, a lost store would pass for a new one: {why}; set XDG_STATE_HOME"
                ));
            }
            let whole_ms = |writer: &Writer| if writer.is_whole() { cut_ms } else { 0 };
            let is_pruning_paused = writer.unconfirmed_keep_ms().is_some();
            *metrics.lock() = Standing { whole_ms: whole_ms(&writer), newest: Some(head), is_pruning_paused };
            writer.rest(every_ms - took_ms).await;
            metrics.lock().whole_ms = whole_ms(&writer);
        }
    }

    /// Wrong settings show at the start. Later, the operator can mend a right or a disk while this runs.
    fn endure(
        &self,
        error: Error,
        has_point: bool,
        operator: &Operator,
        metrics: &Metrics,
    ) -> Result<(), Failure> {
        let is_of_store = matches!(error, Error::Store(_) | Error::Lost(_) | Error::Damage(_));
        if matches!(error, Error::Unusable(_)) || !(has_point || is_of_store || error.may_pass()) {
            return Err(failure(error));
        }
        if matches!(error, Error::Lost(_) | Error::Damage(_)) {
            metrics.lock().whole_ms = 0;
        }
        let is_lost = matches!(error, Error::Lost(_));
        let advice = if is_lost { format!("; {}", self.writing.new_beginning()) } else { String::new() };
        operator.warn(&format!("no point yet: {error}{advice}"));
        Ok(())
    }

    async fn serve_metrics(&self, session: &Session, store: &Store) -> Result<Metrics, Failure> {
        let metrics = Metrics::default();
        if let Some(address) = &self.metrics {
            // A restart must not make an old point, a damaged one or none look new.
            let newest = store.find(Choice::Newest).await.ok();
            let whole_ms = match &newest {
                Some(head) if !head.is_damaged && store.can_read_entry(head).await => head.time_ms,
                Some(_) | None => 0,
            };
            *metrics.lock() = Standing { whole_ms, newest, is_pruning_paused: false };
            metrics.serve(session, address).await?;
        }
        Ok(metrics)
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
