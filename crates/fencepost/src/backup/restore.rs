//! `backup restore`.

use clap::Args;
use fencepost_backup::edge::{Directory, Unsynced};
use fencepost_backup::{Choice, Topics};
use fencepost_cli::prelude::*;
use fencepost_server::{Storage, open_disk};

use super::store::{Location, failure, tell_time};
use crate::serve::{SettingsArguments, read_settings};

fencepost_inspect::view! {
    struct Restored {
        /// The number of the point.
        point: u64,
        /// When its cut was read.
        time_ms: i64,
        /// The data directory.
        directory: String,
        /// The new cluster id.
        cluster_id: String,
        /// The number of topics, including the internal ones.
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
    }
}

#[derive(Args)]
pub struct Restore {
    #[command(flatten)]
    store: Location,
    #[command(flatten)]
    node: SettingsArguments,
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
    const SPEC: Spec =
        Spec::new("backup restore", "Turn a point into the data directory of a standalone node")
            .examples(&[
                ("Restore the newest point", "backup restore backups --data restored"),
                (
                    "Go back to before a mistake",
                    "backup restore backups -c server.properties --at 2026-01-31T09:30:00Z",
                ),
                (
                    "Get a deleted topic back",
                    "backup restore backups --data beside --point 41 --topic orders",
                ),
            ])
            .prints::<Restored>(&[Table::new(
                "",
                "point TIME=!time_ms directory cluster_id topics finished_transactions aborted_transactions",
            )])
            .offline()
            .threaded();

    async fn run(&self, session: &Session) -> Result<(), Failure> {
        let settings = read_settings(&self.node, None, None).map_err(Failure::local)?;
        let Storage::Directory(path) = &settings.storage else { unreachable!("no option asks for memory") };
        if settings.log_dirs.iter().any(|other| other != path) {
            return Err(Failure::usage("a restore fills one directory, and the settings name several")
                .hint("name one with --data; you can add others to log.dirs afterwards"));
        }
        let (store, operator) = self.store.open(false)?;
        let choice = self.point.map(Choice::Number).or(self.at.map(Choice::At)).unwrap_or(Choice::Newest);
        self.at.inspect(|at_ms| tell_time(session, *at_ms));
        let (included, excluded) = (Topics::new(&self.topic), Topics::new(&self.exclude));
        let restore = fencepost_backup::Restore::find_topics(&store, choice, included, excluded).await;
        let restore = restore.map_err(failure)?;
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
        };
        restored.warnings.extend(self.warnings(&restored));
        session.print(&restored)?;
        session.flush()?;
        restored.warnings.iter().for_each(|warning| session.warn(warning));
        session.hint("restart all clients, delete the local state of Kafka Streams, and back the node up to a new store");
        Ok(())
    }
}

impl Restore {
    fn warnings(&self, restored: &Restored) -> Vec<String> {
        let retention = if self.keep_retention {
            "retention will soon shorten these topics"
        } else {
            "these topics keep their old records, and grow until you set their retention.ms and retention.bytes again"
        };
        let exemption = "these transactional ids are not fenced, and their owners must resume from a checkpoint that was \
                         complete before the point";
        let left_out = "these topics are left out, so a transaction that wrote to them has only its other records, the groups \
                        that wrote them will not write them again, and the groups that read them lose those offsets";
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
