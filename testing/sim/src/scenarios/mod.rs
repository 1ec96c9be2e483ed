//! The simulation scenarios.

pub mod bank;
mod extras;
pub mod hanging;
mod pipeline;
pub mod replication;

pub use crate::trace::Summary;
use crate::trace::Trace;

/// A workload and its checks.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Scenario {
    /// Transfers between two accounts: see [`bank`].
    Bank,
    /// Hanging transactions are healed: see [`hanging`].
    Hanging,
    /// Idempotent producers on three brokers: see [`replication`].
    Replication,
    /// The bank on three brokers.
    ClusterBank,
}

impl Scenario {
    /// All scenarios.
    pub const ALL: [Self; 4] = [Self::Bank, Self::Hanging, Self::Replication, Self::ClusterBank];

    /// Its name on the command line.
    pub fn name(self) -> &'static str {
        match self {
            Self::Bank => "bank",
            Self::Hanging => "hanging",
            Self::Replication => "replication",
            Self::ClusterBank => "cluster-bank",
        }
    }

    /// A run of all scenarios gives this one every n-th seed, because three brokers take longer than one.
    pub fn seed_step(self) -> usize {
        match self {
            Self::Bank | Self::Hanging => 1,
            Self::Replication | Self::ClusterBank => 100,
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
            Self::Replication => replication::run(seed, trace),
            Self::ClusterBank => bank::run_in_cluster(seed, trace),
        }
    }
}
