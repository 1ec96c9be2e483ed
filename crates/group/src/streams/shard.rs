//! The shard that a broker hosts: a [`GroupShard`] that takes the requests of streams groups too.
//!
//! [`Request`], [`Reply`] and [`Soft`] are exhaustive and public, so they are wrapped here and not extended.

use alloc::boxed::Box;
use alloc::collections::BTreeMap;
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::ops::Deref;

use fencepost_coordinator::{Decision, LogPosition, Shard, Token};
use fencepost_types::{Deadline, Now, Offset, TransactionResult};

use crate::config::StreamsConfig;
use crate::memory::{Growth, Ledger, classic_bytes, streams_bytes};
use crate::state::streams_group::StreamsGroup;
use crate::state::streams_memory::StreamsMemory;
use crate::streams::messages::{
    DescribedStreamsGroup, StreamsGroupDescribe, StreamsGroupHeartbeat, StreamsHeartbeatReply, StreamsRefusal,
};
use crate::{GroupConfig, GroupId, GroupRecord, GroupRefusal, GroupShard, Reply, Request, Soft, Topics};

/// The groups of one partition of `__consumer_offsets`, with every request that they take.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct FullShard(GroupShard, Ledger);

/// A request to a [`FullShard`].
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
#[non_exhaustive]
#[allow(
    clippy::large_enum_variant,
    reason = "the large one is the common one, and a box would cost it an allocation"
)]
pub enum FullRequest {
    /// One that a [`GroupShard`] takes. Those about offsets, listing and deleting apply to streams groups too.
    Group(Request),
    /// A member of a streams group joins, renews its session, or leaves.
    StreamsHeartbeat(Box<StreamsGroupHeartbeat>),
    /// A streams group is described.
    StreamsDescribe(StreamsGroupDescribe),
    /// [`Self::StreamsHeartbeat`], whose reply has only [`StreamsHeartbeatReply::shared_endpoints`]. A copy of that list costs
    /// as much as the group has tasks.
    StreamsHeartbeatShared(Box<StreamsGroupHeartbeat>),
}

/// The reply to the [`FullRequest`] of the same name.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum FullReply {
    /// From the [`GroupShard`].
    Group(Reply),
    /// To StreamsGroupHeartbeat.
    StreamsHeartbeat(Box<Result<StreamsHeartbeatReply, StreamsRefusal>>),
    /// To StreamsGroupDescribe.
    StreamsDescribe(Box<Result<DescribedStreamsGroup, StreamsRefusal>>),
}

/// A change of a [`FullShard`]'s soft state.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct FullSoft(Change);

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
enum Change {
    Group(Soft),
    Streams(GroupId, Box<StreamsMemory>),
}

type FullDecision = Decision<GroupRecord, FullSoft, FullReply>;

impl FullRequest {
    /// See [`Request::existing_topics_mut`].
    pub fn existing_topics_mut(&mut self) -> Option<&mut Arc<Topics>> {
        match self {
            Self::Group(request) => request.existing_topics_mut(),
            Self::StreamsHeartbeat(request) | Self::StreamsHeartbeatShared(request) => {
                Some(&mut request.topics)
            }
            Self::StreamsDescribe(_) => None,
        }
    }
}

impl FullShard {
    /// A coordinator without groups, before its log is replayed.
    pub fn new(config: Arc<GroupConfig>, streams_config: Arc<StreamsConfig>) -> Self {
        Self(GroupShard { streams_config, ..GroupShard::new(config) }, Ledger::default())
    }

    /// Replaces the configuration. Running timers keep their deadlines.
    pub fn configure(&mut self, config: Arc<GroupConfig>, streams_config: Arc<StreamsConfig>) {
        self.0.configure(config);
        self.0.streams_config = streams_config;
    }

    /// The durable state of the streams groups, for comparison with another replay of the log.
    pub fn streams_groups(&self) -> &BTreeMap<GroupId, StreamsGroup> {
        &self.0.streams
    }

    /// About how much memory the groups take, with their members and offsets.
    pub fn kept_bytes(&self) -> usize {
        self.1.total_bytes()
    }

    /// How a decision about `group` would change that group's share in [`Self::kept_bytes`].
    pub fn growth(&self, group: &GroupId, decision: &FullDecision) -> Growth {
        let soft_bytes = decision.soft.iter().rev().find_map(|soft| match &soft.0 {
            Change::Group(Soft::PutClassic(group)) => Some(classic_bytes(group)),
            Change::Group(Soft::Forget(_)) => Some(0),
            Change::Group(_) => None,
            Change::Streams(_, memory) => Some(streams_bytes(memory)),
        });
        let producer = decision.transactional.map(|(producer_id, _)| producer_id);
        self.1.growth(&self.0, group, &decision.records, producer, soft_bytes)
    }

    fn heartbeat(
        &self,
        now: Now,
        token: Token,
        request: &StreamsGroupHeartbeat,
        copies_endpoints: bool,
    ) -> FullDecision {
        let (draft, mut reply) = match self.0.streams_heartbeat(now, request) {
            Ok(decided) => decided,
            Err(refusal) => {
                return Decision::answer(token, FullReply::StreamsHeartbeat(Box::new(Err(refusal))));
            }
        };
        let copied = reply.shared_endpoints.as_ref().filter(|_| copies_endpoints);
        reply.endpoints = copied.map(|list| list.entries().cloned().collect());
        let mut soft = wrapped(draft.soft);
        soft.push(FullSoft(Change::Streams(draft.id, Box::new(draft.memory))));
        let reply = FullReply::StreamsHeartbeat(Box::new(Ok(reply)));
        Decision { soft, ..Decision::write(draft.records, token, reply) }
    }
}

impl Deref for FullShard {
    type Target = GroupShard;

    fn deref(&self) -> &GroupShard {
        &self.0
    }
}

impl Shard for FullShard {
    type Request = FullRequest;
    type Record = GroupRecord;
    type Soft = FullSoft;
    type Reply = FullReply;
    type Refusal = GroupRefusal;

    fn decide(&self, now: Now, token: Token, request: &FullRequest) -> Result<FullDecision, GroupRefusal> {
        match request {
            FullRequest::Group(request) => {
                let Decision { records, transactional, soft, replies } =
                    self.0.decide(now, token, request)?;
                let replies = replies.into_iter().map(|(token, reply)| (token, FullReply::Group(reply)));
                Ok(Decision { records, transactional, soft: wrapped(soft), replies: replies.collect() })
            }
            FullRequest::StreamsHeartbeat(request) => Ok(self.heartbeat(now, token, request, true)),
            FullRequest::StreamsHeartbeatShared(request) => Ok(self.heartbeat(now, token, request, false)),
            FullRequest::StreamsDescribe(request) => {
                let described = self.0.streams_describe(&request.group);
                Ok(Decision::answer(token, FullReply::StreamsDescribe(Box::new(described))))
            }
        }
    }

    fn replay(&mut self, at: LogPosition, record: &GroupRecord) {
        self.1.replay(&mut self.0, at, record);
    }

    fn replay_marker(&mut self, at: LogPosition, result: TransactionResult) {
        self.1.replay_marker(&mut self.0, at, result);
    }

    fn hold_back(&mut self, end_offset: Offset, record: &GroupRecord) {
        self.0.hold_back(end_offset, record);
    }

    fn acknowledged(&mut self, high_watermark: Offset) {
        self.0.acknowledged(high_watermark);
    }

    fn absorb(&mut self, now: Now, soft: FullSoft) {
        match soft.0 {
            Change::Group(soft) => self.1.absorb(&mut self.0, now, soft),
            Change::Streams(group, memory) => {
                self.0.volatile.streams.insert(group.clone(), *memory);
                self.1.count_soft(&self.0, &group);
            }
        }
    }

    fn loaded(&mut self, now: Now) {
        self.0.loaded(now);
    }

    fn next_deadline(&self) -> Option<Deadline> {
        self.0.next_deadline()
    }

    fn tick() -> FullRequest {
        FullRequest::Group(GroupShard::tick())
    }

    fn check(&self) {
        self.0.check();
        self.1.check(&self.0);
    }
}

fn wrapped(soft: Vec<Soft>) -> Vec<FullSoft> {
    soft.into_iter().map(|soft| FullSoft(Change::Group(soft))).collect()
}
