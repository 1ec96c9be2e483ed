//! The format of a history.

use serde::{Deserialize, Serialize};

/// One line.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Entry {
    /// Microseconds on a clock that all clients share. Entries with equal times count as concurrent.
    pub at_us: u64,
    /// One instance of a client. Its successor has another name.
    pub client: String,
    /// What it did or saw.
    #[serde(flatten)]
    pub event: Event,
}

/// What a client did or saw. A partition has any name, such as `orders-0`. `asked_us` is when the request was first sent.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "op", rename_all = "snake_case", deny_unknown_fields)]
#[expect(missing_docs, reason = "each variant explains its fields")]
pub enum Event {
    /// It asks for an epoch, which fences the other instances. Its transactions may be aborted after `timeout_ms`.
    Init { transactional_id: String, timeout_ms: u64 },
    /// It has the epoch.
    Initialized,
    /// It begins a transaction, whose name `txn` is unique in the history.
    Begin { txn: String },
    /// It sends a record, whose `value` is unique in the partition. Only a record that may be compacted has a `key`.
    Send {
        partition: String,
        value: String,
        #[serde(default, skip_serializing_if = "Option::is_none")]
        txn: Option<String>,
        #[serde(default, skip_serializing_if = "Option::is_none")]
        key: Option<String>,
        #[serde(default)]
        delivery: Delivery,
        #[serde(default, skip_serializing_if = "Option::is_none")]
        source: Option<Source>,
    },
    /// The outcome of a send, and the offset in the response.
    Sent { partition: String, value: String, outcome: Outcome, offset: Option<i64> },
    /// It sends a group's offset in a transaction.
    Offsets { txn: String, group: String, partition: String, offset: i64 },
    /// It asks to commit.
    Commit { txn: String },
    /// Whether the transaction is committed. One that is aborted has failed.
    End { txn: String, outcome: Outcome },
    /// It got a fatal error, by Kafka's name for it.
    Fatal { request: String, code: String },
    /// It intends to read the partition to its end.
    Follow { partition: String },
    /// It read from offset `from` up to `next`, where it goes on, and got these offsets and values.
    Read {
        partition: String,
        isolation: Isolation,
        asked_us: u64,
        from: i64,
        next: i64,
        records: Vec<(i64, String)>,
    },
    /// A leader told it where the partition ends. A deposed leader may know less than its successor.
    Ends {
        partition: String,
        asked_us: u64,
        #[serde(default)]
        leader_epoch: i32,
        last_stable_offset: i64,
        high_watermark: i64,
    },
    /// It fetched a group's offset with `require_stable`.
    Position { group: String, partition: String, asked_us: u64, offset: Option<i64> },
    /// It listed the transactions of all coordinators, and these are not complete.
    Undecided { asked_us: u64, transactional_ids: Vec<String> },
    /// It asks to delete the records below an offset.
    DeleteRecords { partition: String, before: i64 },
    /// It asks to write an abort marker for the transaction that begins at `from`, which may tear it.
    ForceAbort { partition: String, transactional_id: String, from: i64 },
    /// The faults have ended. Within this time, [`Self::Ends`] must show each partition stable to its end, each follower and
    /// each group must have got there, and [`Self::Undecided`] must be empty.
    Peace { within_ms: u64 },
}

/// What a client knows of an operation.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Outcome {
    /// It has taken effect.
    Confirmed,
    /// It never will.
    Failed,
    /// It may have, or may do so later.
    Unknown,
}

/// What the producer's settings promise for a confirmed record.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Delivery {
    /// Idempotent.
    #[default]
    ExactlyOnce,
    /// `acks=all` without idempotence.
    AtLeastOnce,
    /// Fewer acknowledgements.
    BestEffort,
}

/// A consumer's `isolation.level`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Isolation {
    /// It sees aborted and open transactions too.
    ReadUncommitted,
    /// It sees only committed ones.
    ReadCommitted,
}

/// The input of an output record. A group makes exactly one output of each input.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Source {
    /// The group that consumed it.
    pub group: String,
    /// Its partition.
    pub partition: String,
    /// Its offset.
    pub offset: i64,
    /// How many inputs came before it in the partition, by the state of a worker that counts them.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub count: Option<u64>,
}
