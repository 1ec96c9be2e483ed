//! The simulation scenarios.

pub mod bank;
pub mod hanging;

use crate::trace::{Fingerprint, Trace};

/// A workload and its checks.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Scenario {
    /// Transfers between two accounts: see [`bank`].
    Bank,
    /// Hanging transactions are healed: see [`hanging`].
    Hanging,
}

/// The statistics of a run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Summary {
    /// Used to compare two runs of one seed.
    pub fingerprint: Fingerprint,
    /// The number of crashes and shutdowns.
    pub accidents: u64,
    /// Transactions whose commit was acknowledged.
    pub committed: u64,
    /// Transactions whose outcome their client never learned.
    pub unknown: u64,
    /// All other transactions.
    pub aborted: u64,
}

impl Scenario {
    /// All layouts.
    pub const ALL: [Self; 2] = [Self::Bank, Self::Hanging];

    /// Its name on the command line.
    pub fn name(self) -> &'static str {
        match self {
            Self::Bank => "bank",
            Self::Hanging => "hanging",
        }
    }

    /// From its name.
    pub fn from_name(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|scenario| scenario.name() == name)
    }

    /// Runs the scenario with a seed. Panics if a check fails.
    pub fn run(self, seed: u64, trace: Trace) -> Summary {
        match self {
            Self::Bank => bank::run(seed, trace),
            Self::Hanging => hanging::run(seed, trace),
        }
    }
}
