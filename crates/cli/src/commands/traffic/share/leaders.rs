//! A member's share sessions: one with each leader of its partitions.

use std::collections::BTreeMap;
use std::sync::Arc;

use fencepost_client::protocol::messages::{
    ShareAcknowledgeRequest, ShareFetchRequest, share_acknowledge_request, share_fetch_request,
    share_fetch_response,
};
use fencepost_client::protocol::{ApiKey, Request};
use fencepost_client::requests::code;
use fencepost_client::types::{ErrorCode, TopicPartition, Uuid};
use fencepost_client::{ClientError, Cluster, Encoded, Link, Target};
use futures_util::future::join_all;

use super::member::{Assignment, ShareMember};
use super::{CLOSE_EPOCH, CLOSE_TIME_MAX, OPEN_EPOCH, next_epoch};

const FETCH_BYTES_MAX: i32 = 8 << 20;
/// The acquire mode that does not round up to whole batches, which would use up deliveries of records that are not printed.
/// Source: KIP-1206.
const RECORD_LIMIT: i8 = 1;

type Partitions = BTreeMap<(Uuid, i32), TopicPartition>;

#[derive(Default)]
pub(super) struct Leaders {
    /// By broker id.
    pub(super) sessions: BTreeMap<i32, ShareSession>,
    /// What the sessions cover; `None` if the leaders must be looked up again.
    assignment: Option<Assignment>,
}

impl Leaders {
    /// Opens and closes sessions to match `assignment`. After an error, the sessions with the other leaders can be used.
    pub(super) async fn follow(
        &mut self,
        cluster: &Cluster,
        member: &ShareMember,
        topics: &[String],
        assignment: Assignment,
    ) -> Result<(), ClientError> {
        if self.assignment.as_ref() == Some(&assignment)
            && self.sessions.values().all(ShareSession::is_usable)
        {
            return Ok(());
        }
        self.assignment = None;
        let (mut wanted, mut outcome) = (BTreeMap::<i32, Partitions>::new(), Ok(()));
        for topic in cluster.metadata(Some(topics)).await?.topics {
            outcome = outcome.and(ClientError::check(ApiKey::Metadata, code(topic.error_code)));
            let name = topic.name.unwrap_or_default();
            for it in topic.partitions {
                let key = (topic.topic_id, it.partition_index);
                if assignment.contains(&key) && it.leader_id >= 0 {
                    wanted
                        .entry(it.leader_id)
                        .or_default()
                        .insert(key, TopicPartition::new(name.as_str(), key.1));
                }
            }
        }
        if wanted.values().map(Partitions::len).sum::<usize>() < assignment.len() {
            outcome = outcome.and(ClientError::check(ApiKey::Metadata, ErrorCode::LeaderNotAvailable));
        }
        let outdated =
            self.sessions.extract_if(.., |id, it| !it.is_usable() || wanted.get(id) != Some(&it.partitions));
        join_all(outdated.map(|(_, session)| session.close())).await;
        wanted.retain(|id, _| !self.sessions.contains_key(id));
        // A leader that is down is soon replaced, which only new metadata shows.
        let cluster = cluster.with_timeout(cluster.timeout().min(cluster.config().connect_timeout));
        for (id, partitions) in wanted {
            match cluster.link(&Target::Node(id)).await {
                Ok(link) => drop(self.sessions.insert(id, ShareSession::new(link, member, partitions))),
                Err(error) => outcome = Err(error),
            }
        }
        self.assignment = outcome.is_ok().then_some(assignment);
        outcome
    }

    pub(super) fn look_up_again(&mut self) {
        self.assignment = None;
    }

    pub(super) async fn close(self) {
        join_all(self.sessions.into_values().map(ShareSession::close)).await;
    }
}

/// It ends with its connection, so no request is sent twice.
pub(super) struct ShareSession {
    link: Arc<Link>,
    group_id: String,
    member_id: String,
    partitions: Partitions,
    /// That of the next request.
    epoch: i32,
    has_failed: bool,
}

/// One partition of a response.
pub(super) struct Fetched {
    pub(super) topic_id: Uuid,
    pub(super) partition: TopicPartition,
    pub(super) answer: share_fetch_response::Partitions,
}

impl ShareSession {
    fn new(link: Arc<Link>, member: &ShareMember, partitions: Partitions) -> Self {
        let (group_id, member_id) = (member.group_id.clone(), member.member_id.clone());
        Self { link, group_id, member_id, partitions, epoch: OPEN_EPOCH, has_failed: false }
    }

    pub(super) async fn fetch(
        &mut self,
        max_records: i32,
        max_wait_ms: i32,
    ) -> Result<Vec<Fetched>, ClientError> {
        let added = Vec::from_iter(self.partitions.keys().filter(|_| self.epoch == OPEN_EPOCH));
        let topics = added.chunk_by(|a, b| a.0 == b.0).map(|keys| share_fetch_request::Topics {
            topic_id: keys[0].0,
            partitions: (keys.iter())
                .map(|key| share_fetch_request::Partitions { partition_index: key.1, ..Default::default() })
                .collect(),
        });
        let request = ShareFetchRequest {
            group_id: Some(self.group_id.clone()),
            member_id: Some(self.member_id.clone()),
            share_session_epoch: self.epoch,
            max_wait_ms,
            min_bytes: 1,
            max_bytes: FETCH_BYTES_MAX,
            max_records,
            batch_size: max_records,
            share_acquire_mode: RECORD_LIMIT,
            topics: topics.collect(),
            ..Default::default()
        };
        let mut fetched = Vec::new();
        for topic in self.call(&request, |it| it.error_code).await?.responses {
            fetched.extend(topic.partitions.into_iter().filter_map(|answer| {
                let partition = self.partitions.get(&(topic.topic_id, answer.partition_index))?.clone();
                Some(Fetched { topic_id: topic.topic_id, partition, answer })
            }));
        }
        Ok(fetched)
    }

    /// Errors: that of the request, or of its first partition that has one.
    pub(super) async fn acknowledge(
        &mut self,
        topics: BTreeMap<Uuid, Vec<share_acknowledge_request::Partitions>>,
    ) -> Result<(), ClientError> {
        let topics = topics
            .into_iter()
            .map(|(topic_id, partitions)| share_acknowledge_request::Topics { topic_id, partitions });
        let request = ShareAcknowledgeRequest {
            group_id: Some(self.group_id.clone()),
            member_id: Some(self.member_id.clone()),
            share_session_epoch: self.epoch,
            is_renew_ack: false,
            topics: topics.collect(),
        };
        let response = self.call(&request, |it| it.error_code).await?;
        let mut partitions = response.responses.iter().flat_map(|topic| &topic.partitions);
        partitions.try_for_each(|it| ClientError::check(ApiKey::ShareAcknowledge, code(it.error_code)))
    }

    /// Releases the records that it still holds. If that fails, the end of the connection or of their locks does it.
    async fn close(mut self) {
        if std::mem::replace(&mut self.epoch, CLOSE_EPOCH) != OPEN_EPOCH {
            let _ = tokio::time::timeout(CLOSE_TIME_MAX, self.acknowledge(BTreeMap::new())).await;
        }
    }

    async fn call<R: Request>(
        &mut self,
        request: &R,
        error_code: fn(&R::Response) -> i16,
    ) -> Result<R::Response, ClientError> {
        let version = self.link.apis().version(R::API_KEY, 0..=i16::MAX)?;
        self.epoch = next_epoch(self.epoch);
        self.has_failed = true;
        let response = self.link.exchange(Encoded::new(request, version)).await?.decode()?;
        ClientError::check(R::API_KEY, code(error_code(&response)))?;
        self.has_failed = false;
        Ok(response)
    }

    fn is_usable(&self) -> bool {
        !self.has_failed && self.link.is_usable()
    }
}
