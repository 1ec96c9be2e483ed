//! A worker's membership in the group, under the classic protocol, that of KIP-848, or that of streams groups (KIP-1071).

use std::rc::Rc;

use bytes::Bytes;
use fencepost_client::requests::code;
use fencepost_kit::{Rng, requests};
use fencepost_protocol::messages::{
    ConsumerGroupHeartbeatRequest, HeartbeatRequest, JoinGroupRequest, JoinGroupResponse, LeaveGroupRequest,
    StreamsGroupHeartbeatRequest, SyncGroupRequest, consumer_group_heartbeat_request, join_group_request,
    leave_group_request, streams_group_heartbeat_request, sync_group_request,
};
use fencepost_records::persisted::consumer_protocol_assignment::AssignedPartitions;
use fencepost_records::persisted::{ConsumerProtocolAssignment, ConsumerProtocolSubscription};
use fencepost_types::ErrorCode;
use fencepost_types::wire::{Reader, Writer};

use super::{INPUT, Pipeline, input};
use crate::cast::stage::PARTITIONS;
use crate::client::SimClient;

/// The session of a classic member. It equals `group.consumer.session.timeout.ms`.
pub(super) const SESSION_MS: i32 = 2_000;
const REBALANCE_TIMEOUT_MS: i32 = 1_500;
/// Longer than a JoinGroup waits, and than most pauses of a broker.
const PATIENCE_MS: u64 = 3_000;
/// The member epoch with which a member leaves.
const LEAVING: i32 = -1;
/// The status of a streams group whose internal topics are being created, and of one whose assignment is delayed.
const PASSING_STATUSES: [i8; 2] = [3, 5];
/// A coordinator that is cut off from the controller may not know the input yet. Kafka Streams waits two heartbeats for that.
const MISSING_SOURCE_TOPICS: i8 = 1;
const JOIN_GROUP_VERSION: i16 = 9;
const SYNC_GROUP_VERSION: i16 = 5;
const HEARTBEAT_VERSION: i16 = 4;
const CONSUMER_GROUP_HEARTBEAT_VERSION: i16 = 1;
const STREAMS_GROUP_HEARTBEAT_VERSION: i16 = 1;
const LEAVE_GROUP_VERSION: i16 = 5;
/// The version of subscriptions and assignments.
const EMBEDDED_VERSION: i16 = 3;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Protocol {
    Classic,
    Consumer,
    Streams,
}

pub(super) struct Member {
    pipeline: Rc<Pipeline>,
    name: String,
    protocol: Protocol,
    client: SimClient,
    rng: Rng,
    id: String,
    /// The generation or member epoch; `None` until it has joined.
    epoch: Option<i32>,
    /// Its partitions, or its active tasks.
    owned: Vec<i32>,
    standby: Vec<i32>,
    /// The last assignment under KIP-848, which the next heartbeat acknowledges.
    acknowledged: Vec<consumer_group_heartbeat_request::TopicPartitions>,
}

impl Member {
    pub(super) fn new(pipeline: &Rc<Pipeline>, name: &str, protocol: Protocol) -> Self {
        Self {
            pipeline: Rc::clone(pipeline),
            name: name.to_owned(),
            protocol,
            client: pipeline.stage.client(name, true).with_patience(PATIENCE_MS),
            rng: pipeline.stage.handle.fork_rng(),
            id: String::new(),
            epoch: None,
            owned: Vec::new(),
            standby: Vec::new(),
            acknowledged: Vec::new(),
        }
    }

    /// Sends a heartbeat, or tries to join. Returns whether the member still has the same epoch and partitions.
    pub(super) async fn poll(&mut self) -> bool {
        let before = (self.epoch, self.owned.clone());
        match (self.protocol, self.epoch) {
            (Protocol::Classic, None) => self.join().await,
            (Protocol::Classic, Some(generation)) => self.classic_heartbeat(generation).await,
            (Protocol::Consumer, epoch) => self.consumer_heartbeat(epoch.unwrap_or(0)).await,
            (Protocol::Streams, epoch) => self.streams_heartbeat(epoch.unwrap_or(0)).await,
        }
        before == (self.epoch, self.owned.clone())
    }

    /// Whether it has lost its partitions and kept its id. A consumer with a rebalance listener then joins again only after it has heard of
    /// the loss. In a group that was emptied and replaced, it could otherwise get the epoch that an open transaction still names.
    pub(super) fn waits_for_its_application(&self) -> bool {
        self.epoch.is_none() && self.protocol != Protocol::Classic
    }

    /// Forgets everything, as a process that restarts. The old member stays until its session ends.
    pub(super) fn restart(&mut self) {
        self.id.clear();
        self.drop_out();
    }

    /// Says once that it leaves, and then forgets everything.
    pub(super) async fn leave(&mut self) {
        match self.protocol {
            _ if self.epoch.is_none() => return,
            Protocol::Classic => {
                let members =
                    vec![leave_group_request::Members { member_id: self.id.clone(), ..Default::default() }];
                let request = LeaveGroupRequest { group_id: self.group(), members, ..Default::default() };
                self.client.call(LEAVE_GROUP_VERSION, &request).await;
            }
            Protocol::Consumer => self.consumer_heartbeat(LEAVING).await,
            Protocol::Streams => self.streams_heartbeat(LEAVING).await,
        }
        self.pipeline.stage.handle.mark(&self.name, &format!("leaves a {:?} group", self.protocol));
        self.restart();
    }

    /// The group's offset, or 0 if it has none. `None` if it is not stable or there is no response.
    pub(super) async fn stable_offset(&mut self, index: i32) -> Option<i64> {
        let member =
            self.epoch.filter(|_| self.protocol != Protocol::Classic).map(|epoch| (&*self.id, epoch));
        let place = (self.pipeline.application.group, &input(index));
        match self.pipeline.stage.stable_offset(&self.name, &mut self.client, place, member).await {
            Ok(offset) => {
                self.pipeline.note_committed(index, offset);
                Some(offset)
            }
            Err(code) => {
                self.accepts("OffsetFetch", code?);
                None
            }
        }
    }

    /// The partitions that it may work on.
    pub(super) fn owned(&self) -> &[i32] {
        &self.owned
    }

    /// The tasks whose state it keeps up to date for another member.
    pub(super) fn standby(&self) -> &[i32] {
        &self.standby
    }

    /// Its id and epoch.
    pub(super) fn signature(&self) -> (String, i32) {
        (self.id.clone(), self.epoch.expect("only a member has partitions"))
    }

    async fn join(&mut self) {
        let subscription =
            ConsumerProtocolSubscription { topics: vec![INPUT.to_owned()], ..Default::default() };
        let metadata = embed(|writer| subscription.encode(writer, EMBEDDED_VERSION));
        let request = JoinGroupRequest {
            group_id: self.group(),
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
            group_id: self.group(),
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
            group_id: self.group(),
            generation_id,
            member_id: self.id.clone(),
            group_instance_id: None,
        };
        let answer = self.client.try_ask(HEARTBEAT_VERSION, &request, |it| code(it.error_code), 1).await;
        if let Some(answer) = answer {
            self.accepts("Heartbeat", answer.code);
        }
    }

    async fn consumer_heartbeat(&mut self, member_epoch: i32) {
        self.choose_id();
        let request = ConsumerGroupHeartbeatRequest {
            group_id: self.group(),
            member_id: self.id.clone(),
            member_epoch,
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

    /// Each worker is a process with one thread.
    async fn streams_heartbeat(&mut self, member_epoch: i32) {
        use streams_group_heartbeat_request::{ActiveTasks, StandbyTasks};
        self.choose_id();
        let replicas = if self.pipeline.stage.handle.is_cluster() { 3 } else { 1 };
        let join = requests::join_streams_group(&self.group(), &self.id, INPUT, replicas);
        let tasks =
            |numbers: &[i32]| (!numbers.is_empty()).then(|| ("0".to_owned(), numbers.to_vec())).into_iter();
        let active =
            tasks(&self.owned).map(|(subtopology_id, partitions)| ActiveTasks { subtopology_id, partitions });
        let standby = tasks(&self.standby)
            .map(|(subtopology_id, partitions)| StandbyTasks { subtopology_id, partitions });
        let request = StreamsGroupHeartbeatRequest {
            member_epoch,
            rebalance_timeout_ms: REBALANCE_TIMEOUT_MS,
            topology: join.topology.filter(|_| member_epoch == 0),
            active_tasks: Some(active.collect()),
            standby_tasks: Some(standby.collect()),
            process_id: Some(self.name.clone()),
            ..join
        };
        let is_input_new = self.pipeline.stage.handle.is_topic_unknown_somewhere(INPUT);
        let answer =
            self.client.try_ask(STREAMS_GROUP_HEARTBEAT_VERSION, &request, |it| code(it.error_code), 1).await;
        let Some(answer) = answer.filter(|it| self.accepts("StreamsGroupHeartbeat", it.code)) else { return };
        let response = answer.response;
        for status in response.status.iter().flatten() {
            self.pipeline.stage.handle.mark(&self.name, &format!("status {}", status.status_code));
            let may_be_stale = status.status_code == MISSING_SOURCE_TOPICS && is_input_new;
            // Kafka Streams ends its thread after the others.
            assert!(
                PASSING_STATUSES.contains(&status.status_code) || may_be_stale,
                "fatal error: {} gets {status:?}",
                self.name
            );
        }
        self.epoch = Some(response.member_epoch);
        if let (Some(active), Some(standby)) = (response.active_tasks, response.standby_tasks) {
            self.owned = active.into_iter().flat_map(|it| it.partitions).collect();
            self.standby = standby.into_iter().flat_map(|it| it.partitions).collect();
            let twice = self.owned.iter().find(|task| self.standby.contains(task));
            assert!(twice.is_none(), "a task in two roles: {} has {twice:?}", self.name);
        }
    }

    fn choose_id(&mut self) {
        if self.id.is_empty() {
            self.id = format!("{}-{:x}", self.name, self.rng.bits());
        }
    }

    /// Whether `code` is no error. Any that a consumer does not recover from is noted as fatal.
    fn accepts(&mut self, request: &str, code: ErrorCode) -> bool {
        if !code.is_none() && !self.is_dropped_by(code) {
            self.pipeline.stage.record_fatal(&self.name, request, code);
            self.restart();
        }
        code.is_none()
    }

    /// Whether `code` says that the member must join again. If so, it gives up its partitions.
    pub(super) fn is_dropped_by(&mut self, code: ErrorCode) -> bool {
        match code {
            ErrorCode::UnknownMemberId if self.protocol == Protocol::Classic => self.id.clear(),
            ErrorCode::UnknownMemberId
            | ErrorCode::IllegalGeneration
            | ErrorCode::RebalanceInProgress
            | ErrorCode::FencedMemberEpoch
            | ErrorCode::StaleMemberEpoch => {}
            // As in Kafka, when the group became a classic one after this member's session had ended.
            ErrorCode::GroupIdNotFound if self.pipeline.is_mixed && self.epoch.is_some() => {}
            _ => return false,
        }
        self.drop_out();
        true
    }

    fn group(&self) -> String {
        self.pipeline.application.group.to_owned()
    }

    fn drop_out(&mut self) {
        self.epoch = None;
        self.owned.clear();
        self.standby.clear();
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
