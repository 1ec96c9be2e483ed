//! What a run leaves behind.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use fencepost_client::protocol::ApiKey;
use fencepost_client::types::TopicPartition;

use super::compare::Output;
use crate::fault::Fault;

pub(crate) type Offsets = BTreeMap<TopicPartition, i64>;

/// What the application's requests have shown about it.
#[derive(Clone, Debug, Default)]
pub(crate) struct Habits {
    pub(crate) apis: BTreeSet<ApiKey>,
    pub(crate) writes_plainly: bool,
    pub(crate) reads_uncommitted: bool,
    /// It reads topics beside its input, so its work may have several stages.
    pub(crate) reads_other_topics: bool,
    pub(crate) omits_group_metadata: bool,
    pub(crate) has_aborted: bool,
    /// It has tried to commit a predecessor's transaction, which we had taken for abandoned.
    pub(crate) has_resumed_orphan: bool,
    pub(crate) is_librdkafka: bool,
    pub(crate) session_timeout: Duration,
    pub(crate) transaction_timeout: Duration,
}

impl Habits {
    pub(crate) fn sends(&self, api: ApiKey) -> bool {
        self.apis.contains(&api)
    }

    pub(crate) fn joins_group(&self) -> bool {
        [ApiKey::JoinGroup, ApiKey::ConsumerGroupHeartbeat, ApiKey::StreamsGroupHeartbeat]
            .into_iter()
            .any(|api| self.sends(api))
    }

    /// Whether committed offsets prove that the output is complete.
    pub(crate) fn is_atomic(&self) -> bool {
        !(self.sends(ApiKey::OffsetCommit) || self.writes_plainly || self.reads_other_topics)
    }

    /// Why `fault` cannot happen to this application.
    #[allow(clippy::wildcard_enum_match_arm, reason = "only a few of the faults matter")]
    pub(crate) fn immunity(&self, fault: Fault) -> Option<String> {
        match fault {
            Fault::AbortableError(_) | Fault::AbortFirst | Fault::LateResponse | Fault::Timeout
                if !self.sends(ApiKey::EndTxn) =>
            {
                Some("the application uses no transactions".into())
            }
            Fault::KillBefore(api)
            | Fault::KillAfter(api)
            | Fault::AbortableError(api)
            | Fault::LostResponse(api)
                if !self.sends(api) =>
            {
                Some(format!("the application sends no {}", api.name()))
            }
            Fault::ZombieInGroup | Fault::Rebalance if !self.joins_group() => {
                Some("the application joins no group".into())
            }
            _ => None,
        }
    }
}

/// The result of one run.
#[derive(Clone, Debug, Default)]
pub(crate) struct Evidence {
    pub(crate) output: Vec<Output>,
    pub(crate) habits: Habits,
    pub(crate) is_hit: bool,
    /// Why the run was given up, as a clause.
    pub(crate) stall: Option<String>,
    /// How far the committed offsets are behind, in the input partitions where they are.
    pub(crate) lag: Offsets,
    /// The number of output records after each wave but the last.
    pub(crate) milestones: Vec<usize>,
    /// The time from the start to the first Fetch of all input partitions.
    pub(crate) startup: Duration,
    /// The longest silence that ended with output.
    pub(crate) latency: Duration,
    /// How often it exited by itself.
    pub(crate) exits: u32,
    pub(crate) duration: Duration,
    /// The last lines that the application printed.
    pub(crate) log: Vec<String>,
}

impl Evidence {
    /// Whether it commits offsets, but has left some input uncommitted, as when a batch is not full.
    pub(crate) fn holds_input_back(&self) -> bool {
        !self.lag.is_empty()
            && (self.habits.sends(ApiKey::OffsetCommit) || self.habits.sends(ApiKey::TxnOffsetCommit))
    }
}
