//! `fencepost reassign`: moves replicas between brokers and between log directories. Source: KIP-455.
//!
//! ```text
//! planning ─► planner          decides what moves
//!    └──────► job ─► requests, throttle, moves ─► placement, stored        carries it out
//! file: the plan as Kafka's JSON
//! ```

pub(crate) mod file;
mod job;
mod moves;
mod placement;
mod planner;
mod planning;
mod replicate;
mod requests;
mod stored;
mod throttle;

use std::path::PathBuf;

use clap::Args;
use fencepost_client::types::{ErrorCode, TopicPartition};

use super::change::{self, Outcome, listed};
use super::positions::{self, Selector, name};
use crate::prelude::*;
pub(super) use file::Wanted;
pub(super) use job::{Job, Pace};
use moves::{Move, Moves};
pub(super) use placement::Placement;
use placement::ids;
pub(super) use planning::{Drain, Propose};
pub use replicate::Replicate;
use requests::Changes;
use throttle::Throttle;

#[derive(Args)]
pub(super) struct Run {
    /// The plan, from `reassign plan` or in the format of Kafka's tool; - is stdin.
    #[arg(value_name = "FILE")]
    plan: PathBuf,
    #[command(flatten)]
    pace: Pace,
}

impl Command for Run {
    const SPEC: Spec = change::spec("reassign run", "Carry out a plan, and wait for its end")
        .aliases(&["execute"])
        .examples(&[
            ("Move replicas at up to 50 MiB/s on each broker", "reassign run plan.json --throttle 50MiB"),
            ("Keep a plan that undoes it", "reassign run plan.json --rollback undo.json"),
        ]);

    async fn run(&self, session: &Session) -> Result<(), Failure> {
        let targets = file::read(&self.plan)?;
        Job::new(session, Placement::read(session).await?, targets).await?.run(&self.pace).await
    }
}

#[derive(Args)]
#[group(skip)]
struct Selection {
    /// Whole topics, or some of their partitions [default: all].
    #[arg(value_name = "TOPIC[/0,1]", add = complete::topics())]
    partitions: Vec<Selector>,
}

impl Selection {
    /// `None` stands for all.
    async fn named(&self, session: &Session) -> Result<Option<Vec<TopicPartition>>, Failure> {
        Ok(Some(positions::select(session, &self.partitions).await?).filter(|all| !all.is_empty()))
    }

    /// The selected partitions, whether they move or not.
    async fn all(&self, session: &Session) -> Result<Vec<TopicPartition>, Failure> {
        match self.named(session).await? {
            Some(named) => Ok(named),
            None => Ok(Placement::read(session).await?.replicas.into_keys().collect()),
        }
    }

    /// The selected moves, and the others.
    async fn moves(&self, session: &Session) -> Result<(Vec<Move>, Vec<Move>), Failure> {
        let named = self.named(session).await?;
        let is_selected = |it: &Move| named.as_ref().is_none_or(|all| all.binary_search(&it.key()).is_ok());
        Ok(Moves::read(session, None).await?.moves.into_iter().partition(is_selected))
    }
}

/// The sorted partitions of moves.
fn partitions_of(moves: &[Move]) -> Vec<TopicPartition> {
    let mut partitions: Vec<_> = moves.iter().map(Move::key).collect();
    partitions.dedup();
    partitions
}

#[derive(Args)]
pub(super) struct Status {
    #[command(flatten)]
    selection: Selection,
}

impl Command for Status {
    const SPEC: Spec = Spec::new("reassign status", "Show the moves that are under way")
        .aliases(&["list", "ls"])
        .examples(&[("Follow the moves", "reassign status --watch")])
        .prints::<Moves>(&[Table::new(
            "moves",
            "topic partition from to COPIED=copied_bytes SIZE=size_bytes +from_path to_path",
        )])
        .watchable();

    async fn run(&self, session: &Session) -> Result<(), Failure> {
        let view = Moves::read(session, self.selection.named(session).await?.as_deref()).await?;
        session.print(&view)?;
        session.require_complete(&view.omissions)
    }
}

#[derive(Args)]
pub(super) struct Wait {
    #[command(flatten)]
    selection: Selection,
}

impl Command for Wait {
    const SPEC: Spec =
        change::spec("reassign wait", "Wait for the moves that are under way, and remove their throttle")
            .examples(&[("Finish what `--no-wait` or Kafka's tool has begun", "reassign wait")]);

    async fn run(&self, session: &Session) -> Result<(), Failure> {
        let (own, others) = self.selection.moves(session).await?;
        let moving = partitions_of(&own);
        // Moves that have ended already may have left a throttle too.
        let partitions = self.selection.all(session).await?;
        let throttle = Throttle::left_behind(true);
        let mut plan = Plan::new(format!("Wait for {} moves, then remove the throttles.", own.len()));
        throttle.removal(session, &partitions, &others).await?.add_to(&mut plan, session).await?;
        if !session.approve(&plan)? {
            return Ok(());
        }
        moves::wait(session, &moving).await?;
        let released = job::release(session, &throttle, &partitions).await;
        change::report(session, moving.iter().map(|it| Outcome::new(&name(it), "ended", 0, None)).collect())
            .and(released)
    }
}

#[derive(Args)]
pub(super) struct Cancel {
    #[command(flatten)]
    selection: Selection,
}

impl Command for Cancel {
    const SPEC: Spec =
        change::spec("reassign cancel", "Undo the moves that are under way, and remove their throttle")
            .examples(&[
                ("Cancel all moves", "reassign cancel"),
                ("Cancel those of one topic", "reassign cancel orders"),
            ]);

    async fn run(&self, session: &Session) -> Result<(), Failure> {
        let (own, others) = self.selection.moves(session).await?;
        if own.is_empty() {
            session.note("Nothing is being moved.");
            session.hint("`fencepost reassign wait` removes the throttle of moves that have ended");
            return change::report(session, Vec::new());
        }
        let mut changes = Changes::default();
        for it in &own {
            match &it.from_path {
                Some(path) => {
                    drop(changes.directories.entry(it.from[0]).or_default().insert(it.key(), path.clone()))
                }
                None => drop(changes.brokers.insert(it.key(), None)),
            }
        }
        let moving = partitions_of(&own);
        // The partitions of the same plan that have arrived are still throttled.
        let partitions = self.selection.all(session).await?;
        let throttle = Throttle::left_behind(!changes.directories.is_empty());
        let mut plan = Plan::dangerous(format!(
            "Cancel the moves of {}, and remove their throttle. What has been copied is deleted, and the \
             order of the replicas can differ from that before the move.",
            listed(moving.iter().map(name))
        ));
        changes.add_to(&mut plan, session).await?;
        throttle.removal(session, &partitions, &others).await?.add_to(&mut plan, session).await?;
        if !session.approve(&plan)? {
            return Ok(());
        }
        let refusals = changes.send(session).await?;
        let released = job::release(session, &throttle, &partitions).await;
        let outcomes = own.iter().map(|it| {
            let name = name(&it.key());
            let place = it.from_path.clone().unwrap_or_else(|| ids(&it.from));
            match refusals.get(&it.key()).cloned().unwrap_or_default() {
                (code, _) if code == ErrorCode::NoReassignmentInProgress.code() => {
                    Outcome::new(&name, "had ended already", 0, None)
                }
                (code, message) => {
                    Outcome::new(&name, &format!("cancelled, stays on {place}"), code, message)
                }
            }
        });
        change::report(session, outcomes.collect()).and(released)
    }
}
