//! `backup restore`.

use std::path::PathBuf;
use std::rc::Rc;
use std::time::Duration;

use clap::Args;
use fencepost_backup::edge::{Directory, Unsynced};
use fencepost_backup::{Choice, Error, LoadOptions, Topics};
use fencepost_cli::prelude::*;
use fencepost_server::{Storage, open_disk};

use super::operator::Operator;
use super::store::{Location, failure, millis, tell_time};
use crate::memory;
use crate::serve::{SettingsArguments, read_settings};

const LOAD_TABLE: &[Table] = &[Table::new("", "point TIME=!time_ms cluster_id topics copied_bytes open")];

fencepost_inspect::view! {
    struct Restored {
        /// The number of the point.
        point: u64,
        /// When its cut was read.
        time_ms: i64,
        /// The data directory; empty with `--into`.
        directory: String,
        /// The new cluster id, or that of the brokers.
        cluster_id: String,
        /// The number of topics, including the internal ones of a directory.
        topics: usize,
        /// The number of transactions that were decided at the point, and have now got their markers.
        finished_transactions: usize,
        /// The number of transactions that were open at the point, and are now aborted.
        aborted_transactions: usize,
        /// The transactional ids with two-phase commit or without expiry, which are neither aborted nor fenced.
        exempt_ids: Vec<String>,
        /// The topics that have records beyond their retention, or near its end.
        expiring_topics: Vec<String>,
        /// All that you should read before you start the node.
        warnings: Vec<String>,
        /// The topics of the source that the backup or the restore was told to leave out.
        left_out_topics: Vec<String>,
        /// The source connectors of Kafka Connect that have offsets in the point.
        source_connectors: Vec<String>,
        /// With `--into`: the groups that get their offsets when the topics open.
        groups: Option<Vec<String>>,
        /// With `--into`: the size of the batches that this run has sent.
        copied_bytes: Option<u64>,
        /// With `--into`: whether clients can use the topics.
        open: Option<bool>,
    }
}

#[derive(Args)]
pub struct Restore {
    #[command(flatten)]
    store: Location,
    /// A Kafka broker properties file for the new node. -X then sets a property of that node.
    #[arg(long, short = 'c', value_name = "server.properties")]
    config: Option<PathBuf>,
    /// The data directory [default: log.dirs of the configuration, or ./fencepost-data].
    #[arg(long, value_name = "DIR")]
    data: Option<PathBuf>,
    /// Load the topics into these running brokers, and write no directory.
    #[arg(long, value_name = "HOST:PORT,…", conflicts_with_all = ["config", "data"])]
    into: Option<String>,
    /// Give the only topic this name.
    #[arg(long = "as", value_name = "NAME", requires = "into", requires = "topic")]
    name: Option<String>,
    /// Leave the topics closed to clients, so that a later run can add a later point.
    #[arg(long, requires = "into")]
    keep_closed: bool,
    /// Give up after the brokers have taken nothing for this time [default: 1m].
    #[arg(long, value_name = "DURATION", value_parser = parse::duration, requires = "into")]
    patience: Option<Duration>,
    /// Restore this point [default: the newest].
    #[arg(long, value_name = "N", conflicts_with = "at")]
    point: Option<u64>,
    /// Restore the newest point up to this time, such as 2026-01-31T09:30:00Z. It is UTC unless it has a zone.
    #[arg(long, value_name = "TIME", value_parser = parse::time_ms, allow_hyphen_values = true)]
    at: Option<i64>,
    /// Restore only this topic and the internal ones. A final * stands for any ending. Can be repeated.
    #[arg(long, value_name = "TOPIC", value_delimiter = ',')]
    topic: Vec<String>,
    /// Leave this topic out. A final * stands for any ending. Can be repeated.
    #[arg(long, value_name = "TOPIC", value_delimiter = ',')]
    exclude: Vec<String>,
    /// Turn retention off for the topics that it would soon shorten, which is the default.
    #[arg(long)]
    keep_records: bool,
    /// Leave retention as it was, so that the node deletes the records that have expired.
    #[arg(long, conflicts_with = "keep_records")]
    keep_retention: bool,
}

impl Command for Restore {
    const SPEC: Spec = Spec::new(
        "backup restore",
        "Load a point into running brokers, or turn it into the data directory of a node",
    )
    .examples(&[
        ("Restore the newest point", "backup restore backups --data restored"),
        (
            "Go back to before a mistake",
            "backup restore backups -c server.properties --at 2026-01-31T09:30:00Z",
        ),
        (
            "Get a deleted topic back",
            "backup restore backups --into localhost:9092 --point 41 --topic orders",
        ),
        ("Load the bulk of a move", "backup restore backups --into new:9092 --keep-closed"),
    ])
    .prints::<Restored>(&[Table::new(
        "",
        "point TIME=!time_ms directory cluster_id topics finished_transactions aborted_transactions",
    )])
    .changes()
    .threaded();

    async fn run(&self, session: &Session) -> Result<(), Failure> {
        if self.into.is_some() {
            memory::reuse_large_buffers();
            Box::pin(self.load(session)).await
        } else {
            Box::pin(self.write(session)).await
        }
    }
}

impl Restore {
    async fn find(&self, session: &Session) -> Result<(fencepost_backup::Restore, Rc<Operator>), Failure> {
        let (store, operator) = self.store.open(false)?;
        let choice = self.point.map(Choice::Number).or(self.at.map(Choice::At)).unwrap_or(Choice::Newest);
        self.at.inspect(|at_ms| tell_time(session, *at_ms));
        let (included, excluded) = (Topics::new(&self.topic), Topics::new(&self.exclude));
        let restore = fencepost_backup::Restore::find_topics(&store, choice, included, excluded).await;
        Ok((restore.map_err(failure)?, operator))
    }

    async fn load(&self, session: &Session) -> Result<(), Failure> {
        let (cluster, (restore, operator)) = (session.cluster().await?, self.find(session).await?);
        let options = LoadOptions {
            name: self.name.clone(),
            keeps_closed: self.keep_closed,
            keeps_records: !self.keep_retention,
            is_dry_run: session.is_dry_run(),
            patience_ms: millis(self.patience.unwrap_or(Duration::from_secs(60))),
        };
        let done = restore.load(&cluster, &options).await;
        operator.end_step();
        let (point, done) =
            (restore.point().number, done.map_err(|error| load_failure(error, restore.point().number))?);
        let names =
            |is_new| Vec::from_iter(done.topics.iter().filter(|it| it.is_new == is_new).map(|it| &*it.name));
        let steps = [
            ("create", names(true)),
            ("top up", names(false)),
            (
                "give offsets to",
                done.groups.iter().map(String::as_str).filter(|_| !self.keep_closed).collect(),
            ),
        ];
        let steps = steps.into_iter().filter(|(_, names)| !names.is_empty());
        let steps =
            Vec::from_iter(steps.map(|(verb, names)| format!("{verb} {}", names.join(", ")))).join("; ");
        let ending = if self.keep_closed { "keep the topics closed" } else { "open the topics" };
        let plan = Plan::new(format!("Load point {point}: {steps}; {ending}"));
        let mut restored = Restored {
            point,
            time_ms: restore.point().time_ms,
            directory: String::new(),
            cluster_id: done.cluster_id,
            topics: done.topics.len(),
            finished_transactions: done.finished,
            aborted_transactions: done.aborted,
            exempt_ids: Vec::new(),
            expiring_topics: done.expiring.into_iter().collect(),
            // To restore one topic, all others are left out.
            left_out_topics: done.left_out.into_iter().filter(|_| self.topic.is_empty()).collect(),
            source_connectors: Vec::new(),
            warnings: done.warnings.into_iter().collect(),
            groups: Some(done.groups.into_iter().collect()),
            copied_bytes: Some(done.copied_bytes),
            open: Some(!self.keep_closed),
        };
        restored.warnings.extend(self.warnings(&restored));
        if session.approve(&plan)? {
            session.set_tables(LOAD_TABLE);
            session.print(&restored)?;
        }
        session.flush()?;
        restored.warnings.iter().for_each(|warning| session.warn(warning));
        Ok(())
    }

    async fn write(&self, session: &Session) -> Result<(), Failure> {
        let Some(properties) = session.node_properties().filter(|_| !session.is_dry_run()) else {
            return Err(Failure::usage(
                "a restore to a directory connects to no broker, and has no --dry-run",
            )
            .hint("--into names the running brokers that get the topics"));
        };
        let node = SettingsArguments::new(self.config.clone(), self.data.clone(), properties.to_vec());
        let settings = read_settings(&node, None, None).map_err(Failure::local)?;
        let Storage::Directory(path) = &settings.storage else { unreachable!("no option asks for memory") };
        if settings.log_dirs.iter().any(|other| other != path) {
            return Err(Failure::usage("a restore fills one directory, and the settings name several")
                .hint("name one with --data; you can add others to log.dirs afterwards"));
        }
        let (restore, operator) = self.find(session).await?;
        restore.check_settings(&settings.broker).map_err(failure)?;
        let directory = Directory::claim(path).map_err(failure)?;
        let disk = Unsynced::over(open_disk(&Storage::Directory(directory.inner())).map_err(Failure::local)?);
        let done = restore.write_unfinished(disk, &settings.broker, !self.keep_retention).await;
        operator.end_step();
        let done = done.map_err(|error| {
            let hint =
                format!("run the command again with --point {}, and it continues", restore.point().number);
            if error.is_interruption() { Failure::local(error).hint(hint) } else { failure(error) }
        })?;
        let syncing = session.progress("syncing", None);
        directory.finish().map_err(failure)?;
        drop(syncing);

        let mut restored = Restored {
            point: restore.point().number,
            time_ms: restore.point().time_ms,
            directory: path.display().to_string(),
            cluster_id: done.cluster_id,
            topics: done.topics,
            finished_transactions: done.finished,
            aborted_transactions: done.aborted,
            exempt_ids: done.exempt,
            expiring_topics: done.expiring.into_iter().collect(),
            left_out_topics: done.left_out.into_iter().collect(),
            source_connectors: done.connectors.into_iter().collect(),
            warnings: done.warnings,
            groups: None,
            copied_bytes: None,
            open: None,
        };
        restored.warnings.extend(self.warnings(&restored));
        session.print(&restored)?;
        session.flush()?;
        restored.warnings.iter().for_each(|warning| session.warn(warning));
        session.hint("restart all clients, delete the local state of Kafka Streams, and back the node up to a new store");
        Ok(())
    }

    fn warnings(&self, restored: &Restored) -> Vec<String> {
        let retention = if self.keep_retention {
            "retention will soon shorten these topics"
        } else {
            "these topics keep their old records, and grow until you set their retention.ms and retention.bytes again"
        };
        let exemption = "these transactional ids are not fenced, and their owners must resume from a checkpoint that was \
                         complete before the point";
        let left_out = "these topics are left out, so a transaction that wrote to them brings only its other records, the groups \
                        that wrote them will not write them again, and the groups that read them bring no offsets for them";
        let connectors = "these source connectors skip rows in silence if their source has forgotten what they acknowledged \
                          after the point, as a replication slot of PostgreSQL does; follow \"Sources that forget\" in \
                          `fencepost help backups` before you start them";
        let lists = [
            (retention, &restored.expiring_topics),
            (exemption, &restored.exempt_ids),
            (left_out, &restored.left_out_topics),
            (connectors, &restored.source_connectors),
        ];
        let filled = lists.into_iter().filter(|(_, names)| !names.is_empty());
        filled.map(|(text, names)| format!("{text}: {}", names.join(", "))).collect()
    }
}

#[expect(clippy::wildcard_enum_match_arm, reason = "the others mean the same for every restore")]
fn load_failure(error: Error, point: u64) -> Failure {
    let again =
        format!("the topics stay closed; once the cause is gone, run the command again with --point {point}");
    match error {
        Error::Exists(_) => Failure::found(error).hint(
            "nothing was overwritten; if an earlier run has opened them, there is nothing left to do; otherwise restore a topic \
             beside it with --topic and --as, leave it out with --exclude, or delete it",
        ),
        Error::Conflict(_) => Failure::found(error)
            .hint("to load a topic anew, delete it from these brokers with `fencepost topic delete`, and run the command again"),
        Error::Denied(_) => Failure::new(Exit::Refused, &error).hint("`fencepost help backups` lists the rights of a restore"),
        Error::Unsettled(_) | Error::Outage(_) => Failure::found(error).hint(again),
        _ => failure(error),
    }
}
