//! Consume, transform, produce: the workers of one group copy each partition of `input` to the same partition of their output,
//! and commit their offsets in the same transactions. An output record holds the offset of its input.
//!
//! The workers of a streams group also count the inputs of each task, and keep the count in a compacted changelog.
//!
//! The workers follow the protocol, and their transactions never time out. They also abort, restart, and sleep through
//! rebalances. This checks invariants 14 to 16.

mod member;
mod store;
mod worker;

use std::cell::Cell;
use std::rc::Rc;

use fencepost_types::TopicPartition;

use super::producer::Dialect;
use super::stage::{PARTITIONS, Stage};
use crate::actors::Actor;
pub(crate) use member::Protocol;
use worker::Worker;

pub(crate) const INPUT: &str = "input";
/// The role of the producers that write the input.
pub(crate) const FEEDER: &str = "feeder";

/// The names of one group and its topics.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Application {
    pub(crate) role: &'static str,
    pub(crate) group: &'static str,
    pub(crate) output: &'static str,
    pub(crate) changelog: Option<&'static str>,
}

/// A classic or KIP-848 group, or a mix of both.
pub(crate) const COPIERS: Application =
    Application { role: "worker", group: "copiers", output: "output", changelog: None };
/// A streams group.
pub(crate) const COUNTERS: Application = Application {
    role: "streamer",
    group: "counters",
    output: "counts",
    changelog: Some("counters-changelog"),
};

/// A worker's parameters.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Habits {
    pub(crate) protocol: Protocol,
    pub(crate) dialect: Dialect,
    /// How often it oversleeps in a transaction. Aborts and restarts are about as frequent.
    pub(crate) dawdles_one_in: u64,
    /// The most heartbeats in a transaction, as from a thread of their own. It still commits with its earlier epoch.
    pub(crate) heartbeats_in_txn: u64,
    /// How often it leaves the group and joins again.
    pub(crate) leaves_one_in: u64,
    /// Whether the old instance tries to go on after a restart.
    pub(crate) leaves_zombies: bool,
}

impl Habits {
    /// A worker with no special habit.
    pub(crate) fn new(protocol: Protocol, dialect: Dialect) -> Self {
        Self {
            protocol,
            dialect,
            dawdles_one_in: 16,
            heartbeats_in_txn: 0,
            leaves_one_in: 0,
            leaves_zombies: false,
        }
    }
}

/// What the workers of one group share.
pub(crate) struct Pipeline {
    stage: Rc<Stage>,
    application: Application,
    /// Whether the group has members of both protocols, and so changes its type.
    is_mixed: bool,
    /// The highest offset that a worker knows to be committed, by partition.
    committed: [Cell<i64>; PARTITIONS.len()],
}

impl Pipeline {
    /// The input and output must exist. The broker creates a missing changelog.
    pub(crate) fn new(stage: &Rc<Stage>, application: Application, is_mixed: bool) -> Rc<Self> {
        Rc::new(Self { stage: Rc::clone(stage), application, is_mixed, committed: Default::default() })
    }

    /// A worker. It finishes when the feeders have, and all their input is copied.
    pub(crate) fn worker(self: &Rc<Self>, number: usize, habits: Habits) -> Option<Actor> {
        let name = format!("{}-{number}", self.application.role);
        self.stage.cast(&name, Worker::new(self, &name, habits).work())
    }

    fn is_done(&self) -> bool {
        let is_copied =
            |index: i32| self.committed[index as usize].get() >= self.stage.known(&input(index)).end;
        !self.stage.is_working(&[FEEDER]) && PARTITIONS.into_iter().all(is_copied)
    }

    fn note_committed(&self, index: i32, offset: i64) {
        self.committed[index as usize].update(|known| known.max(offset));
    }
}

fn input(index: i32) -> TopicPartition {
    TopicPartition::new(INPUT, index)
}
