//! What is in flight, and how a story names it.

use std::fmt::{self, Display, Formatter};

use fencepost_partition::VerificationGuard;
use fencepost_types::{
    CoordinatorEpoch, ErrorCode, Offset, ProducerEpoch, ProducerId, Sequence, TransactionResult,
    TransactionVersion,
};

/// A request, or the one response that can be slow.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) enum Message {
    /// From a producer to its coordinator.
    Call(Sender, Call),
    /// From a producer to a leader.
    Produce(Batch),
    /// From a leader to the coordinator: add the partition, or verify that it was added.
    Verify(Verification),
    /// The coordinator has agreed.
    Verified(Verification),
    /// From a coordinator to a leader.
    Marker(Marker),
}

/// What follows from a log, and may have to wait for it.
#[derive(Clone, Copy, PartialEq, Hash)]
pub(crate) enum Output {
    Respond(Sender, Response),
    Send(Message),
    /// The coordinator learns that its marker is written.
    Written(Marker),
}

/// A producer's request to its coordinator.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) enum Call {
    Init { expected: Option<Identity> },
    Add { identity: Identity, partition: usize },
    End { identity: Identity, result: TransactionResult },
}

/// What a producer gets back. Some responses have the identity to go on with.
pub(crate) type Response = Result<Option<Identity>, ErrorCode>;

/// Where a response goes. A producer reads only from its newest connection.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) struct Sender {
    pub(crate) producer: usize,
    pub(crate) connection: u8,
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) struct Identity {
    pub(crate) producer_id: ProducerId,
    pub(crate) epoch: ProducerEpoch,
}

/// A batch of one record.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) struct Batch {
    pub(crate) sender: Sender,
    pub(crate) identity: Identity,
    pub(crate) partition: usize,
    pub(crate) sequence: Sequence,
    pub(crate) record: Record,
}

/// A record's place in the scripts.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) struct Record {
    pub(crate) producer: usize,
    pub(crate) transaction: usize,
    pub(crate) position: usize,
}

/// A batch that waits for the coordinator.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) struct Verification {
    pub(crate) batch: Batch,
    pub(crate) guard: VerificationGuard,
    pub(crate) leader_epoch: u8,
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) struct Marker {
    pub(crate) coordinator: usize,
    pub(crate) coordinator_epoch: CoordinatorEpoch,
    pub(crate) decided_at: Offset,
    pub(crate) partition: usize,
    pub(crate) identity: Identity,
    pub(crate) result: TransactionResult,
    pub(crate) version: TransactionVersion,
    /// Whether its sender still waits for the response.
    pub(crate) is_awaited: bool,
}

impl Message {
    /// The producer's connection on which the message, or the Produce behind it, was sent.
    pub(crate) fn sender(&self) -> Option<Sender> {
        match self {
            Self::Call(sender, _) => Some(*sender),
            Self::Produce(batch) => Some(batch.sender),
            Self::Verify(waiting) | Self::Verified(waiting) => Some(waiting.batch.sender),
            Self::Marker(_) => None,
        }
    }
}

impl Record {
    /// Sets of records are bit masks.
    pub(crate) fn bit(self) -> u64 {
        1 << (self.producer * 16 + self.transaction * 4 + self.position)
    }

    /// The set of the `count` records of one transaction.
    pub(crate) fn all_of(producer: usize, transaction: usize, count: usize) -> u64 {
        (0..count).map(|position| Self { producer, transaction, position }.bit()).sum()
    }
}

/// Producers are called A, B and so on.
pub(crate) fn name(producer: usize) -> char {
    char::from(b'A' + producer as u8)
}

pub(crate) fn verb(result: TransactionResult) -> &'static str {
    if result.is_commit() { "commit" } else { "abort" }
}

impl Display for Message {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        match self {
            Self::Call(sender, call) => write!(f, "{}'s {call}", name(sender.producer)),
            Self::Produce(Batch { record, identity, sequence, .. }) => {
                write!(f, "Produce({record}, {identity}, sequence {sequence})")
            }
            Self::Verify(Verification { batch, .. }) => {
                write!(f, "partition {}'s AddPartitionsToTxn for {}", batch.partition, batch.record)
            }
            Self::Verified(Verification { batch, .. }) => {
                write!(f, "the coordinator's consent to {}", batch.record)
            }
            Self::Marker(Marker { result, identity, coordinator_epoch, .. }) => {
                write!(
                    f,
                    "WriteTxnMarkers({}, {identity}, coordinator epoch {coordinator_epoch})",
                    verb(*result)
                )
            }
        }
    }
}

impl Display for Call {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        match self {
            Self::Init { expected: None } => write!(f, "InitProducerId"),
            Self::Init { expected: Some(identity) } => write!(f, "InitProducerId({identity})"),
            Self::Add { identity, partition } => {
                write!(f, "AddPartitionsToTxn(partition {partition}, {identity})")
            }
            Self::End { identity, result } => write!(f, "EndTxn({}, {identity})", verb(*result)),
        }
    }
}

impl Display for Identity {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        write!(f, "producer id {}, epoch {}", self.producer_id, self.epoch)
    }
}

/// `A2.1` is the first record of A's second transaction.
impl Display for Record {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        write!(f, "record {}{}.{}", name(self.producer), self.transaction + 1, self.position + 1)
    }
}
