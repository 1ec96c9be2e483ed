//! The moves that are under way, between brokers and between directories, and the wait for their end.

use std::time::Duration;

use fencepost_client::types::TopicPartition;
use fencepost_inspect::view::Omission;
use indicatif::{ProgressBar, ProgressStyle};
use tokio::time::{sleep, timeout};

use super::placement::{self, without};
use super::stored::Stored;
use crate::commands::traffic::interruption;
use crate::prelude::*;

/// The pause between two looks doubles from the first to the second.
pub(super) const PAUSE_MIN: Duration = Duration::from_millis(100);
const PAUSE_MAX: Duration = Duration::from_secs(1);
const BAR: &str = "{prefix} {wide_bar} {binary_bytes}/{binary_total_bytes} ETA {eta} {msg}";

fencepost_inspect::view! {
    /// The moves that are under way.
    pub(super) struct Moves {
        /// By topic and partition.
        pub(super) moves: Vec<Move>,
        /// What could not be examined.
        pub(super) omissions: Vec<Omission>,
    }

    /// A partition on its way to other brokers, or a replica on its way to another directory.
    pub(super) struct Move {
        /// The topic's name.
        pub(super) topic: String,
        /// The partition's index.
        pub(super) partition: i32,
        /// The brokers before the move.
        pub(super) from: Vec<i32>,
        /// The brokers after it. Between directories, both lists have only the replica's broker.
        to: Vec<i32>,
        /// The directory before a move between directories.
        pub(super) from_path: Option<String>,
        /// The directory after it.
        to_path: Option<String>,
        /// What has been copied.
        copied_bytes: i64,
        /// What is to be copied in all. It grows with the partition.
        size_bytes: i64,
    }
}

impl Moves {
    /// Those of these sorted partitions, or all.
    pub(super) async fn read(
        session: &Session,
        partitions: Option<&[TopicPartition]>,
    ) -> Result<Self, Failure> {
        let ongoing = placement::ongoing(session).await?;
        let stored = Stored::read(session).await?;
        let between_brokers = ongoing.into_iter().map(|(partition, it)| {
            let adding = without(&it.to, &it.from);
            Move {
                topic: partition.topic.to_string(),
                partition: partition.partition.0,
                from: it.from,
                to: it.to,
                from_path: None,
                to_path: None,
                copied_bytes: adding.iter().map(|id| stored.replica_bytes(&partition, *id)).sum(),
                size_bytes: stored.copy_bytes(&partition, adding.len()),
            }
        });
        let between_directories = stored.0.replicas.iter().filter(|it| it.future).filter_map(|future| {
            let replica =
                stored.replica(&TopicPartition::new(&*future.topic, future.partition), future.broker_id)?;
            Some(Move {
                topic: future.topic.to_string(),
                partition: future.partition,
                from: vec![future.broker_id],
                to: vec![future.broker_id],
                from_path: Some(replica.directory.to_string()),
                to_path: Some(future.directory.to_string()),
                copied_bytes: future.size_bytes.min(replica.size_bytes),
                size_bytes: replica.size_bytes,
            })
        });
        let mut moves: Vec<_> = between_brokers.chain(between_directories).collect();
        moves.retain(|it| partitions.is_none_or(|all| all.binary_search(&it.key()).is_ok()));
        moves.sort_by(|a, b| (&a.topic, a.partition).cmp(&(&b.topic, b.partition)));
        Ok(Self { moves, omissions: stored.0.omissions })
    }
}

impl Move {
    pub(super) fn key(&self) -> TopicPartition {
        TopicPartition::new(&*self.topic, self.partition)
    }

    pub(super) fn is_between_directories(&self) -> bool {
        self.from_path.is_some()
    }
}

/// Shows a progress bar until none of these sorted partitions moves. Only a `--timeout` that the user gave ends it sooner.
pub(super) async fn wait(session: &Session, partitions: &[TopicPartition]) -> Result<(), Failure> {
    let bar = session.progress("Moving", Some(0));
    bar.set_style(ProgressStyle::with_template(BAR).expect("a valid template"));
    let limit = session.options.connection.timeout.unwrap_or(Duration::MAX);
    let interrupted = interruption(true)?;
    let ended = tokio::select! {
        done = timeout(limit, follow(session, partitions, &bar)) => {
            done.unwrap_or_else(|_| Err(Failure::found("timed out")))
        }
        () = interrupted => Err(Failure::found("interrupted")),
    };
    let inspector = session.inspector().await?;
    ended.map_err(|failure| {
        Failure::new(failure.exit(), &format!("{failure}; the moves go on, and any throttle stays")).hint(
            format!(
                "`{}` waits for them and removes the throttle, and `{}` undoes them",
                inspector.command(&["reassign", "wait"]),
                inspector.command(&["reassign", "cancel"])
            ),
        )
    })
}

/// It outlasts a broker's restart.
async fn follow(session: &Session, partitions: &[TopicPartition], bar: &ProgressBar) -> Result<(), Failure> {
    let mut pause = PAUSE_MIN;
    let mut is_reachable = true;
    loop {
        match Moves::read(session, Some(partitions)).await {
            Ok(found) if found.moves.is_empty() => return Ok(()),
            Ok(found) => {
                show(bar, &found.moves);
                is_reachable = true;
            }
            Err(failure) if failure.exit() != Exit::Unreachable => return Err(failure),
            Err(failure) if std::mem::take(&mut is_reachable) => {
                bar.suspend(|| session.warn(format!("{failure}; still waiting")));
            }
            Err(_) => {}
        }
        sleep(pause).await;
        pause = PAUSE_MAX.min(pause * 2);
    }
}

/// A move that has ended is no longer listed, so the bar's length is the most that was ever listed.
fn show(bar: &ProgressBar, moves: &[Move]) {
    let sum =
        |bytes: fn(&Move) -> i64| moves.iter().map(bytes).fold(0, i64::saturating_add).max(0).unsigned_abs();
    let listed = sum(|it| it.size_bytes);
    let length = bar.length().unwrap_or(0).max(listed);
    bar.set_length(length);
    bar.set_position(length - listed.saturating_sub(sum(|it| it.copied_bytes)));
    bar.set_message(format!("({} left)", moves.len()));
}
