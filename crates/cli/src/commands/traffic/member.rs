//! Membership in a consumer group, by the classic protocol with the range assignor, which every broker and the default
//! settings of the usual clients support.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use fencepost_client::protocol::Request;
use fencepost_client::protocol::messages::{
    HeartbeatRequest, JoinGroupRequest, JoinGroupResponse, LeaveGroupRequest, OffsetCommitRequest,
    OffsetCommitResponse, OffsetFetchRequest, OffsetFetchResponse, SyncGroupRequest, join_group_request,
    leave_group_request, offset_commit_request, offset_fetch_request, sync_group_request,
};
use fencepost_client::records::persisted::consumer_protocol_assignment::AssignedPartitions;
use fencepost_client::records::persisted::{ConsumerProtocolAssignment, ConsumerProtocolSubscription};
use fencepost_client::requests::code;
use fencepost_client::types::wire::{Decoded, Reader, Writer};
use fencepost_client::types::{ErrorCode, Offset, TopicPartition};
use fencepost_client::{ClientError, Cluster, Config, Target, by_topic};
use tokio::task::JoinSet;

use super::reader::Offsets;
use crate::commands::change::misrouted;
use crate::prelude::*;

const PROTOCOL_TYPE: &str = "consumer";
const ASSIGNOR: &str = "range";
/// The defaults of Java's consumer.
const SESSION_TIMEOUT_MS: i32 = 45_000;
const REBALANCE_TIMEOUT_MS: i32 = 300_000;
/// How long the coordinator may hold a JoinGroup or a SyncGroup.
const JOIN_TIME_MAX: Duration = Duration::from_millis(REBALANCE_TIMEOUT_MS as u64 + 5_000);
const HEARTBEAT_INTERVAL: Duration = Duration::from_secs(1);
/// How long a coordinator that is down delays the exit.
const LEAVE_TIME_MAX: Duration = Duration::from_secs(5);
/// How often one join starts again because the group has changed meanwhile.
const JOINS_MAX: usize = 50;
/// The last OffsetFetch version for a single group.
const OFFSET_FETCH_VERSION_MAX: i16 = 7;
/// The codes that say that the member's generation is over.
const OUTDATED: [ErrorCode; 3] =
    [ErrorCode::RebalanceInProgress, ErrorCode::IllegalGeneration, ErrorCode::UnknownMemberId];

pub(super) struct Member {
    cluster: Cluster,
    /// Has connections of its own, because a held JoinGroup delays all that follows it on its connection.
    joining: Cluster,
    group_id: String,
    member_id: String,
    generation_id: i32,
    /// They run on another thread, so that a slow reader of stdout does not cost the membership.
    heartbeats: JoinSet<()>,
    must_rejoin: Arc<AtomicBool>,
    committed: Offsets,
    /// What has reached stdout, and is not yet committed.
    pending: Offsets,
}

impl Member {
    pub(super) fn new(cluster: Cluster, group_id: &str) -> Self {
        let config = Config { request_timeout: JOIN_TIME_MAX, ..cluster.config().clone() };
        Self {
            joining: Cluster::with_connector(config, cluster.connector()).with_timeout(JOIN_TIME_MAX),
            cluster,
            group_id: group_id.to_owned(),
            member_id: String::new(),
            generation_id: -1,
            heartbeats: JoinSet::new(),
            must_rejoin: Arc::default(),
            committed: Offsets::new(),
            pending: Offsets::new(),
        }
    }

    /// Subscribes to the topics of `partitions`, which are sorted. Returns this member's share.
    pub(super) async fn join(
        &mut self,
        partitions: &[TopicPartition],
    ) -> Result<Vec<TopicPartition>, Failure> {
        self.heartbeats.abort_all();
        // A coordinator that is down fails here, within --timeout.
        self.cluster.link(&self.coordinator()).await?;
        let mut last = ErrorCode::None;
        for _ in 0..JOINS_MAX {
            match self.try_join(partitions).await? {
                Ok(assigned) => {
                    self.start_heartbeats();
                    self.committed = self.fetch_offsets(&assigned).await?;
                    return Ok(assigned);
                }
                Err(code) => last = code,
            }
            if last == ErrorCode::UnknownMemberId {
                self.member_id.clear();
            } else if last != ErrorCode::MemberIdRequired && !OUTDATED.contains(&last) {
                break;
            }
        }
        Err(Failure::refused(format!("cannot join the group `{}`", self.group_id), last, None))
    }

    /// Notes that everything before `offsets` has reached stdout, and commits that.
    pub(super) async fn commit(&mut self, session: &Session, offsets: &Offsets) -> Result<(), Failure> {
        let changed =
            offsets.iter().filter(|(partition, offset)| self.committed.get(partition) != Some(offset));
        self.pending = changed.map(|(partition, offset)| (partition.clone(), *offset)).collect();
        self.commit_pending(session).await
    }

    /// Completes a commit that a signal has interrupted, and gives the partitions to the other members at once.
    pub(super) async fn leave(mut self, session: &Session) -> Result<(), Failure> {
        let committed = self.commit_pending(session).await;
        self.heartbeats.abort_all();
        if !self.member_id.is_empty() {
            let member =
                leave_group_request::Members { member_id: self.member_id.clone(), ..Default::default() };
            let request = LeaveGroupRequest {
                group_id: self.group_id.clone(),
                members: vec![member],
                member_id: self.member_id.clone(),
            };
            // If it fails, the session times out.
            let _ = self.cluster.with_timeout(LEAVE_TIME_MAX).call(&self.coordinator(), &request).await;
        }
        committed
    }

    pub(super) fn must_rejoin(&self) -> bool {
        self.must_rejoin.load(Ordering::Relaxed)
    }

    /// The group's offsets in this member's partitions, where it has any.
    pub(super) fn committed(&self) -> &Offsets {
        &self.committed
    }

    async fn try_join(
        &mut self,
        partitions: &[TopicPartition],
    ) -> Result<Result<Vec<TopicPartition>, ErrorCode>, Failure> {
        let (coordinator, request) = (self.coordinator(), self.join_request(partitions));
        let joined =
            self.joining.call_checked(&coordinator, &request, |it| misrouted([it.error_code].into_iter()));
        let joined = joined.await?;
        if !joined.member_id.is_empty() {
            self.member_id.clone_from(&joined.member_id);
        }
        if joined.error_code != 0 {
            return Ok(Err(code(joined.error_code)));
        }
        self.generation_id = joined.generation_id;
        let request = SyncGroupRequest {
            group_id: self.group_id.clone(),
            generation_id: self.generation_id,
            member_id: self.member_id.clone(),
            group_instance_id: None,
            protocol_type: Some(PROTOCOL_TYPE.to_owned()),
            protocol_name: Some(ASSIGNOR.to_owned()),
            assignments: self.assign(&joined).await?,
        };
        let synced =
            self.joining.call_checked(&coordinator, &request, |it| misrouted([it.error_code].into_iter()));
        let synced = synced.await?;
        if synced.error_code != 0 {
            return Ok(Err(code(synced.error_code)));
        }
        // A leader may leave out a member that gets nothing.
        if synced.assignment.is_empty() {
            return Ok(Ok(Vec::new()));
        }
        let assigned = assignment(Reader::new(synced.assignment));
        assigned
            .map(Ok)
            .map_err(|why| Failure::found(format!("cannot read the group leader's assignment: {why}")))
    }

    fn join_request(&self, partitions: &[TopicPartition]) -> JoinGroupRequest {
        let subscription = ConsumerProtocolSubscription {
            topics: by_topic(partitions).map(|(name, _)| name).collect(),
            // Only a changed subscription starts a rebalance, which new partitions need.
            user_data: Some(partitions.len().to_string().into()),
            ..Default::default()
        };
        let mut metadata = Writer::new();
        metadata.i16(ConsumerProtocolSubscription::VERSION_MAX);
        subscription.encode(&mut metadata, ConsumerProtocolSubscription::VERSION_MAX);
        JoinGroupRequest {
            group_id: self.group_id.clone(),
            session_timeout_ms: SESSION_TIMEOUT_MS,
            rebalance_timeout_ms: REBALANCE_TIMEOUT_MS,
            member_id: self.member_id.clone(),
            protocol_type: PROTOCOL_TYPE.to_owned(),
            protocols: vec![join_group_request::Protocols {
                name: ASSIGNOR.to_owned(),
                metadata: metadata.into_bytes(),
            }],
            ..Default::default()
        }
    }

    /// The shares of all members. Only the leader is told of any.
    async fn assign(
        &self,
        joined: &JoinGroupResponse,
    ) -> Result<Vec<sync_group_request::Assignments>, Failure> {
        let mut subscribers = BTreeMap::<String, BTreeSet<&str>>::new();
        for member in &joined.members {
            for topic in subscription(Reader::new(member.metadata.clone())).unwrap_or_default() {
                subscribers.entry(topic).or_default().insert(&member.member_id);
            }
        }
        let mut shares = BTreeMap::<&str, Vec<AssignedPartitions>>::new();
        let names: Vec<_> = subscribers.keys().cloned().collect();
        for found in self.cluster.metadata(Some(&names)).await?.topics {
            let topic = found.name.unwrap_or_default();
            let Some(members) = subscribers.get(&topic) else { continue };
            for (rank, member) in members.iter().enumerate() {
                let partitions = range(rank, members.len(), found.partitions.len());
                shares
                    .entry(member)
                    .or_default()
                    .push(AssignedPartitions { topic: topic.clone(), partitions });
            }
        }
        let assignments = joined.members.iter().map(|member| {
            let assigned_partitions = shares.remove(member.member_id.as_str()).unwrap_or_default();
            let mut bytes = Writer::new();
            bytes.i16(0);
            ConsumerProtocolAssignment { assigned_partitions, user_data: None }.encode(&mut bytes, 0);
            sync_group_request::Assignments {
                member_id: member.member_id.clone(),
                assignment: bytes.into_bytes(),
            }
        });
        Ok(assignments.collect())
    }

    fn start_heartbeats(&mut self) {
        self.must_rejoin = Arc::default();
        let request = HeartbeatRequest {
            group_id: self.group_id.clone(),
            generation_id: self.generation_id,
            member_id: self.member_id.clone(),
            group_instance_id: None,
        };
        let (cluster, coordinator, must_rejoin) =
            (self.cluster.clone(), self.coordinator(), Arc::clone(&self.must_rejoin));
        self.heartbeats = JoinSet::new();
        self.heartbeats.spawn(async move {
            loop {
                tokio::time::sleep(HEARTBEAT_INTERVAL).await;
                let beat = cluster.call_checked(&coordinator, &request, |it| it.error_code).await;
                if beat.is_err_and(|error| error.code().is_some()) {
                    must_rejoin.store(true, Ordering::Relaxed);
                }
            }
        });
    }

    async fn fetch_offsets(&self, partitions: &[TopicPartition]) -> Result<Offsets, Failure> {
        let topics = by_topic(partitions)
            .map(|(name, partition_indexes)| offset_fetch_request::Topics { name, partition_indexes });
        let request = OffsetFetchRequest {
            group_id: self.group_id.clone(),
            topics: Some(topics.collect()),
            require_stable: true,
            groups: Vec::new(),
        };
        let error_code = |it: &OffsetFetchResponse| {
            let partitions = it.topics.iter().flat_map(|topic| &topic.partitions);
            first_error(std::iter::once(it.error_code).chain(partitions.map(|it| it.error_code)))
        };
        let cluster = self.cluster.at_versions(1..=OFFSET_FETCH_VERSION_MAX);
        let mut offsets = Offsets::new();
        for topic in cluster.call_checked(&self.coordinator(), &request, error_code).await?.topics {
            for it in topic.partitions.iter().filter(|it| it.committed_offset >= 0) {
                offsets.insert(
                    TopicPartition::new(topic.name.as_str(), it.partition_index),
                    Offset(it.committed_offset),
                );
            }
        }
        offsets.retain(|partition, _| partitions.binary_search(partition).is_ok());
        Ok(offsets)
    }

    async fn commit_pending(&mut self, session: &Session) -> Result<(), Failure> {
        if self.pending.is_empty() {
            return Ok(());
        }
        let error_code = |it: &OffsetCommitResponse| {
            first_error(it.topics.iter().flat_map(|topic| &topic.partitions).map(|it| it.error_code))
        };
        let result = self.call_again_if_lost(&self.commit_request(), error_code).await;
        let pending = std::mem::take(&mut self.pending);
        match result {
            Ok(_) => self.committed.extend(pending),
            Err(error) if error.code().is_some_and(|code| OUTDATED.contains(&code)) => {
                session.warn(
                    "the group has rebalanced before the commit, so the last records will be read again",
                );
                self.must_rejoin.store(true, Ordering::Relaxed);
            }
            Err(error) => return Err(error.into()),
        }
        Ok(())
    }

    fn commit_request(&self) -> OffsetCommitRequest {
        let partitions: Vec<_> = self.pending.keys().cloned().collect();
        let topics = by_topic(&partitions).map(|(name, indexes)| {
            let partition = |partition_index| offset_commit_request::Partitions {
                partition_index,
                committed_offset: self.pending[&TopicPartition::new(name.as_str(), partition_index)].0,
                committed_leader_epoch: -1,
                committed_metadata: Some(String::new()),
            };
            let partitions = indexes.into_iter().map(partition).collect();
            offset_commit_request::Topics { name, partitions, ..Default::default() }
        });
        OffsetCommitRequest {
            group_id: self.group_id.clone(),
            generation_id_or_member_epoch: self.generation_id,
            member_id: self.member_id.clone(),
            topics: topics.collect(),
            ..Default::default()
        }
    }

    /// The client repeats no write whose response is lost, but the same commit does no harm twice.
    async fn call_again_if_lost<R: Request<Response: Send> + Sync>(
        &self,
        request: &R,
        error_code: fn(&R::Response) -> i16,
    ) -> Result<R::Response, ClientError> {
        let coordinator = self.coordinator();
        match self.cluster.call_checked(&coordinator, request, error_code).await {
            Err(ClientError::Io { .. }) => self.cluster.call_checked(&coordinator, request, error_code).await,
            result => result,
        }
    }

    fn coordinator(&self) -> Target {
        Target::Group(self.group_id.clone())
    }
}

/// The partitions of the member at `rank`. Source: Kafka RangeAssignor.
fn range(rank: usize, members: usize, partitions: usize) -> Vec<i32> {
    let start = |rank: usize| (rank * (partitions / members) + rank.min(partitions % members)) as i32;
    (start(rank)..start(rank + 1)).collect()
}

/// Later versions only append fields, here and in an assignment.
fn subscription(mut reader: Reader) -> Decoded<Vec<String>> {
    let version = reader.i16()?.min(ConsumerProtocolSubscription::VERSION_MAX);
    Ok(ConsumerProtocolSubscription::decode(&mut reader, version)?.topics)
}

fn assignment(mut reader: Reader) -> Decoded<Vec<TopicPartition>> {
    let version = reader.i16()?.min(ConsumerProtocolAssignment::VERSION_MAX);
    let mut partitions = BTreeSet::new();
    for it in ConsumerProtocolAssignment::decode(&mut reader, version)?.assigned_partitions {
        let topic = fencepost_client::types::TopicName::from(it.topic);
        partitions.extend(it.partitions.iter().map(|index| TopicPartition::new(topic.clone(), *index)));
    }
    Ok(partitions.into_iter().collect())
}

fn first_error(mut codes: impl Iterator<Item = i16>) -> i16 {
    codes.find(|code| *code != 0).unwrap_or(0)
}
