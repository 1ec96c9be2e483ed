//! The model that all coordinators share: a state machine derived by replaying its log.
//!
//! ```text
//! request ──► decide (reads the state) ──► records + reply
//!                                            │ appended as one batch
//!                                            ▼
//!                                          replay (the only way the state changes)
//!                                            │
//!                                            ▼ high watermark passes the records
//!                                          reply
//! ```
//!
//! Invariants
//! - C1: `decide` does not modify state, so a failed append leaves the state unchanged.
//! - C2: state after any run equals state replayed from the log.
//! - C3: pending work (markers, expiry) is derived from the state, never tracked separately.
//! - C4: only an append runs ahead of the records that it follows from, and only where one journal orders local logs.
//!
//! Source: Kafka CoordinatorShard, CoordinatorResult, CoordinatorRuntime.

#![no_std]
#![cfg_attr(not(test), warn(clippy::wildcard_enum_match_arm))]

extern crate alloc;

pub mod ordering;
mod unacknowledged;

use alloc::vec::Vec;
use bytes::Bytes;
use fencepost_types::wire::DecodeError;
use fencepost_types::{Deadline, ErrorCode, Now, Offset, ProducerEpoch, ProducerId, TransactionResult};

pub use unacknowledged::Unacknowledged;

/// Identifies a parked request within a shard. The engine assigns tokens and maps them to the waiting callers.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Token(pub u64);

/// One coordinator partition as a state machine. See the crate documentation.
///
/// A shard keeps two kinds of state apart. Durable state comes from the log, and only `replay` changes it. Soft state,
/// such as sessions and members waiting in a rebalance, is changed only by `absorb` and is lost on restart, as in
/// Kafka.
pub trait Shard {
    /// The requests that the shard handles. `decide` may see one request several times, so it takes a reference.
    type Request;
    /// A record in the shard's log.
    type Record: Record;
    /// A change to the soft state. Shards without soft state use `!`.
    type Soft;
    /// The result of a request, delivered once the records are durable.
    type Reply;
    /// The reason for rejecting a request, delivered immediately.
    type Refusal: Refusal;

    /// Decides a request without changing state. `token` identifies the request. If the decision has no reply for it,
    /// the request stays parked until a later decision replies.
    fn decide(
        &self,
        now: Now,
        token: Token,
        request: &Self::Request,
    ) -> Result<Decision<Self::Record, Self::Soft, Self::Reply>, Self::Refusal>;

    /// Applies a record that is already in the log, after an append or during loading. Cannot fail.
    fn replay(&mut self, at: LogPosition, record: &Self::Record);

    /// Applies a transaction marker that is already in this shard's log. Shards whose log holds no transactional
    /// records ignore it.
    fn replay_marker(&mut self, at: LogPosition, result: TransactionResult) {
        let _ = (at, result);
    }

    /// Called before the [`Shard::replay`] of a record that a successor may lack. Reads must not show the record until the
    /// high watermark has reached `end_offset`, the end of its batch.
    fn hold_back(&mut self, end_offset: Offset, record: &Self::Record) {
        let _ = (end_offset, record);
    }

    /// Lets reads show the records that were [held back](Shard::hold_back) and are below `high_watermark`.
    fn acknowledged(&mut self, high_watermark: Offset) {
        let _ = high_watermark;
    }

    /// Applies a change to the soft state, after the decision's records have been appended and replayed.
    fn absorb(&mut self, now: Now, soft: Self::Soft);

    /// Called once after the whole log is replayed and before the first `decide`. In-memory timers start at `now`.
    fn loaded(&mut self, now: Now) {
        let _ = now;
    }

    /// The shard's earliest deadline, if any. When it is due, the engine submits the request from [`Shard::tick`].
    fn next_deadline(&self) -> Option<Deadline>;

    /// The request that the engine submits repeatedly while [`Shard::next_deadline`] is due.
    fn tick() -> Self::Request;

    /// Panics if an invariant is broken. Called after every step in tests, simulation and models.
    fn check(&self);
}

/// A record's offset and the producer of its batch.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct LogPosition {
    /// The record's offset.
    pub offset: Offset,
    /// The batch's producer id, or [`ProducerId::NONE`].
    pub producer_id: ProducerId,
    /// The batch's producer epoch, or [`ProducerEpoch::NONE`].
    pub producer_epoch: ProducerEpoch,
    /// Whether the batch is transactional.
    pub is_transactional: bool,
}

impl LogPosition {
    /// A record of an ordinary batch.
    pub fn plain(offset: Offset) -> Self {
        Self {
            offset,
            producer_id: ProducerId::NONE,
            producer_epoch: ProducerEpoch::NONE,
            is_transactional: false,
        }
    }
}

/// What a shard decided: records to append as one batch, and the replies that wait until they are durable.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Decision<R, S, P> {
    /// Appended in order as one batch. If empty, the replies still wait for earlier appends to become durable.
    pub records: Vec<R>,
    /// Set when the batch belongs to a producer's transaction.
    pub transactional: Option<(ProducerId, ProducerEpoch)>,
    /// Soft-state changes, absorbed in order once the records have been replayed.
    pub soft: Vec<S>,
    /// Replies to this request or to parked ones. A request without a reply stays parked.
    pub replies: Vec<(Token, P)>,
}

impl<R, S, P> Decision<R, S, P> {
    /// A decision with no records, changes or replies.
    pub fn nothing() -> Self {
        Self { records: Vec::new(), transactional: None, soft: Vec::new(), replies: Vec::new() }
    }

    /// Writes `records` as one ordinary batch, then replies to `token`.
    pub fn write(records: Vec<R>, token: Token, reply: P) -> Self {
        Self { records, transactional: None, soft: Vec::new(), replies: alloc::vec![(token, reply)] }
    }

    /// Writes nothing, and replies to `token` once all earlier appends are durable.
    pub fn answer(token: Token, reply: P) -> Self {
        Self::write(Vec::new(), token, reply)
    }
}

/// A value that is kept in a coordinator's log.
pub trait Record: Sized {
    /// The record's key and value as Kafka writes them; a `None` value is a tombstone. Metadata records have no key.
    fn encode(&self) -> (Option<Bytes>, Option<Bytes>);

    /// Decodes a record. Returns `Ok(None)` for an unknown type or version, which the caller skips.
    fn decode(key: Option<&Bytes>, value: Option<&Bytes>) -> Result<Option<Self>, DecodeError>;
}

/// Why a shard rejected a request.
pub trait Refusal {
    /// The code that goes on the wire, before any mapping for old clients.
    fn code(&self) -> ErrorCode;
}
