//! A worker's membership in the group, under the classic protocol or that of KIP-848.

use std::rc::Rc;

use bytes::Bytes;
use fencepost_client::requests::code;
use fencepost_kit::Rng;
use fencepost_protocol::messages::{
    ConsumerGroupHeartbeatRequest, HeartbeatRequest, JoinGroupRequest, JoinGroupResponse, OffsetFetchRequest,
    OffsetFetchResponse, SyncGroupRequest, TxnOffsetCommitRequest, consumer_group_heartbeat_request,
    join_group_request, offset_fetch_request, sync_group_request,
};
use fencepost_records::persisted::consumer_protocol_assignment::AssignedPartitions;
use fencepost_records::persisted::{ConsumerProtocolAssignment, ConsumerProtocolSubscription};
use fencepost_types::ErrorCode;
use fencepost_types::wire::{Reader, Writer};

use super::{GROUP, INPUT, PARTITIONS, Pipeline};
use crate::client::SimClient;

/// The session of a classic member. It equals `group.consumer.session.timeout.ms`.
pub(super) const SESSION_MS: i32 = 2_000;
const REBALANCE_TIMEOUT_MS: i32 = 1_500;
/// Longer than a JoinGroup waits, and than most pauses of a broker.
const PATIENCE_MS: u64 = 3_000;
/// Attempts of an OffsetFetch between two heartbeats.
const OFFSET_FETCH_TRIES: u32 = 4;
const JOIN_GROUP_VERSION: i16 = 9;
const SYNC_GROUP_VERSION: i16 = 5;
const HEARTBEAT_VERSION: i16 = 4;
const CONSUMER_GROUP_HEARTBEAT_VERSION: i16 = 1;
const OFFSET_FETCH_VERSION: i16 = 9;
/// The version of subscriptions and assignments.
const EMBEDDED_VERSION: i16 = 3;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Protocol {
    Classic,
    Consumer,
}

pub(super) struct Member {
    pipeline: Rc<Pipeline>,
    name: String,
    protocol: Protocol,
    /// Whether the group has members of both protocols, and so changes its type.
    is_mixed: bool,
    client: SimClient,
    rng: Rng,
    id: String,
    /// The generation or member epoch; `None` until it has joined.
    epoch: Option<i32>,
    owned: Vec<i32>,
    /// The last assignment under KIP-848, which the next heartbeat acknowledges.
    acknowledged: Vec<consumer_group_heartbeat_request::TopicPartitions>,
}

impl Member {
    pub(super) fn new(pipeline: &Rc<Pipeline>, name: &str, protocol: Protocol, is_mixed: bool) -> Self {
        Self {
            pipeline: Rc::clone(pipeline),
            name: name.to_owned(),
            protocol,
            is_mixed,
            client: SimClient::new(&pipeline.handle, name, true).with_patience(PATIENCE_MS),
            rng: pipeline.handle.fork_rng(),
            id: String::new(),
            epoch: None,
            owned: Vec::new(),
            acknowledged: Vec::new(),
        }
    }

    /// Sends a heartbeat, or tries to join. Returns whether the member still has the same epoch and partitions.
    pub(super) async fn poll(&mut self) -> bool {
        let before = (self.epoch, self.owned.clone());
        match (self.protocol, self.epoch) {
            (Protocol::Classic, None) => self.join().await,
            (Protocol::Classic, Some(generation)) => self.classic_heartbeat(generation).await,
            (Protocol::Consumer, _) => self.consumer_heartbeat().await,
        }
        before == (self.epoch, self.owned.clone())
    }

    /// Forgets everything, as a process that restarts. The old member stays until its session ends.
    pub(super) fn restart(&mut self) {
        self.id.clear();
        self.drop_out();
    }

    /// The group's offset, or 0 if it has none. `None` if it is not stable or there is no response. Checks invariant 15.
    pub(super) async fn stable_offset(&mut self, partition: i32) -> Option<i64> {
        let topic = offset_fetch_request::GroupsTopics {
            name: INPUT.to_owned(),
            partition_indexes: vec![partition],
            ..Default::default()
        };
        let epoch = self.epoch.filter(|_| self.protocol == Protocol::Consumer);
        let group = offset_fetch_request::Groups {
            group_id: GROUP.to_owned(),
            member_id: epoch.map(|_| self.id.clone()),
            member_epoch: epoch.unwrap_or(-1),
            topics: Some(vec![topic]),
        };
        let request = OffsetFetchRequest { groups: vec![group], require_stable: true, ..Default::default() };
        let known = self.pipeline.progress(partition).committed;
        let answer =
            self.client.try_ask(OFFSET_FETCH_VERSION, &request, offset_code, OFFSET_FETCH_TRIES).await?;
        if !self.accepts("OffsetFetch", answer.code) {
            return None;
        }
        let offset = answer.response.groups[0].topics[0].partitions[0].committed_offset.max(0);
        let requested = self.pipeline.progress(partition).requested;
        assert!(
            (known..=requested).contains(&offset),
            "{} gets the stable offset {offset} for {INPUT}-{partition}: {known} is committed, {requested} requested",
            self.name
        );
        self.pipeline.update(partition, |it| it.committed = it.committed.max(offset));
        Some(offset)
    }

    /// The partitions that it may work on.
    pub(super) fn owned(&self) -> &[i32] {
        &self.owned
    }

    /// Names the member in a commit, so that the group can fence it (KIP-447).
    pub(super) fn sign(&self, request: &mut TxnOffsetCommitRequest) {
        request.member_id.clone_from(&self.id);
        request.generation_id_or_member_epoch = self.epoch.expect("only a member has partitions");
    }

    async fn join(&mut self) {
        let subscription =
            ConsumerProtocolSubscription { topics: vec![INPUT.to_owned()], ..Default::default() };
        let metadata = embed(|writer| subscription.encode(writer, EMBEDDED_VERSION));
        let request = JoinGroupRequest {
            group_id: GROUP.to_owned(),
            session_timeout_ms: SESSION_MS,
            rebalance_timeout_ms: REBALANCE_TIMEOUT_MS,
            member_id: self.id.clone(),
            protocol_type: "consumer".to_owned(),
            protocols: vec![join_group_request::Protocols { name: "range".to_owned(), metadata }],
            ..Default::default()
        };
        let answer = self.client.try_ask(JOIN_GROUP_VERSION, &request, |it| code(it.error_code), 1).await;
        let Some(answer) = answer else { return };
        if answer.code == ErrorCode::MemberIdRequired {
            self.id = answer.response.member_id;
        } else if self.accepts("JoinGroup", answer.code) {
            self.sync(answer.response).await;
        }
    }

    async fn sync(&mut self, joined: JoinGroupResponse) {
        let request = SyncGroupRequest {
            group_id: GROUP.to_owned(),
            generation_id: joined.generation_id,
            member_id: self.id.clone(),
            assignments: self.assign(&joined),
            protocol_type: joined.protocol_type,
            protocol_name: joined.protocol_name,
            ..Default::default()
        };
        let answer = self.client.try_ask(SYNC_GROUP_VERSION, &request, |it| code(it.error_code), 1).await;
        let Some(answer) = answer.filter(|it| self.accepts("SyncGroup", it.code)) else { return };
        let mut reader = Reader::new(answer.response.assignment);
        let assignment =
            reader.i16().and_then(|version| ConsumerProtocolAssignment::decode(&mut reader, version));
        let assignment = assignment.unwrap_or_else(|error| panic!("{}'s assignment: {error}", self.name));
        self.owned = assignment.assigned_partitions.into_iter().flat_map(|it| it.partitions).collect();
        self.epoch = Some(joined.generation_id);
    }

    /// Gives each partition to a random member. Only the leader is told of any.
    fn assign(&mut self, joined: &JoinGroupResponse) -> Vec<sync_group_request::Assignments> {
        let owners = PARTITIONS.map(|_| self.rng.below(joined.members.len() as u64));
        let mut assignments = Vec::new();
        for (number, member) in (0..).zip(&joined.members) {
            let partitions = PARTITIONS.into_iter().filter(|it| owners[*it as usize] == number).collect();
            let assignment = ConsumerProtocolAssignment {
                assigned_partitions: vec![AssignedPartitions { topic: INPUT.to_owned(), partitions }],
                user_data: None,
            };
            assignments.push(sync_group_request::Assignments {
                member_id: member.member_id.clone(),
                assignment: embed(|writer| assignment.encode(writer, EMBEDDED_VERSION)),
            });
        }
        assignments
    }

    async fn classic_heartbeat(&mut self, generation_id: i32) {
        let request = HeartbeatRequest {
            group_id: GROUP.to_owned(),
            generation_id,
            member_id: self.id.clone(),
            group_instance_id: None,
        };
        let answer = self.client.try_ask(HEARTBEAT_VERSION, &request, |it| code(it.error_code), 1).await;
        if let Some(answer) = answer {
            self.accepts("Heartbeat", answer.code);
        }
    }

    async fn consumer_heartbeat(&mut self) {
        if self.id.is_empty() {
            self.id = format!("{}-{:x}", self.name, self.rng.bits());
        }
        let request = ConsumerGroupHeartbeatRequest {
            group_id: GROUP.to_owned(),
            member_id: self.id.clone(),
            member_epoch: self.epoch.unwrap_or(0),
            rebalance_timeout_ms: REBALANCE_TIMEOUT_MS,
            subscribed_topic_names: Some(vec![INPUT.to_owned()]),
            topic_partitions: Some(self.acknowledged.clone()),
            ..Default::default()
        };
        let answer = self
            .client
            .try_ask(CONSUMER_GROUP_HEARTBEAT_VERSION, &request, |it| code(it.error_code), 1)
            .await;
        let Some(answer) = answer.filter(|it| self.accepts("ConsumerGroupHeartbeat", it.code)) else {
            return;
        };
        self.epoch = Some(answer.response.member_epoch);
        let Some(assignment) = answer.response.assignment else { return };
        self.owned = assignment.topic_partitions.iter().flat_map(|it| it.partitions.clone()).collect();
        self.acknowledged.clear();
        for topic in assignment.topic_partitions {
            self.acknowledged.push(consumer_group_heartbeat_request::TopicPartitions {
                topic_id: topic.topic_id,
                partitions: topic.partitions,
            });
        }
    }

    /// Whether `code` is no error. After one that a consumer recovers from, the member must join again; any other breaks
    /// invariant 16.
    pub(super) fn accepts(&mut self, request: &str, code: ErrorCode) -> bool {
        match code {
            ErrorCode::None => return true,
            ErrorCode::UnknownMemberId if self.protocol == Protocol::Classic => self.id.clear(),
            ErrorCode::UnknownMemberId
            | ErrorCode::IllegalGeneration
            | ErrorCode::RebalanceInProgress
            | ErrorCode::FencedMemberEpoch
            | ErrorCode::StaleMemberEpoch => {}
            // As in Kafka, when the group became a classic one after this member's session had ended.
            ErrorCode::GroupIdNotFound if self.is_mixed && self.epoch.is_some() => {}
            _ => panic!("a fatal error: {}'s {request} is answered {code}", self.name),
        }
        self.drop_out();
        false
    }

    fn drop_out(&mut self) {
        self.epoch = None;
        self.owned.clear();
        self.acknowledged.clear();
    }
}

/// A subscription or an assignment, after its version.
fn embed(encode: impl FnOnce(&mut Writer)) -> Bytes {
    let mut writer = Writer::new();
    writer.i16(EMBEDDED_VERSION);
    encode(&mut writer);
    writer.into_bytes()
}

fn offset_code(response: &OffsetFetchResponse) -> ErrorCode {
    match code(response.groups[0].error_code) {
        ErrorCode::None => code(response.groups[0].topics[0].partitions[0].error_code),
        code => code,
    }
}
