//! A share consumer of one partition. While there are faults it accepts, releases, rejects and renews, outstays its locks, and
//! closes or drops its session. Afterwards it accepts everything.

use std::rc::Rc;

use fencepost_client::requests::code;
use fencepost_history::Outcome;
use fencepost_history::share::Acknowledgement::{self, Accept, Reject, Release, Renew};
use fencepost_history::share::ShareEvent;
use fencepost_kit::Rng;
use fencepost_protocol::messages::{
    ShareAcknowledgeRequest, ShareFetchRequest, ShareGroupHeartbeatRequest, share_acknowledge_request,
    share_fetch_request, share_fetch_response,
};
use fencepost_records::Batches;
use fencepost_types::{ErrorCode, TopicPartition, Uuid};

use super::records::name;
use super::stage::Stage;
use crate::client::{PATIENCE_MS_MAX, SimClient};
use crate::cluster::QUEUE;

/// The shortest lock that a broker allows.
pub(crate) const LOCK_MS: u64 = 1_000;
const VERSION: i16 = 2;
const HEARTBEAT_VERSION: i16 = 1;
const CLOSING_EPOCH: i32 = -1;
const GAP: i8 = 0;

pub(crate) struct Borrower {
    stage: Rc<Stage>,
    name: String,
    group: &'static str,
    partition: TopicPartition,
    topic_id: Uuid,
    /// Whether it joins the group. Only a group without members can be reset.
    is_member: bool,
    client: SimClient,
    rng: Rng,
    /// Each session has its own member id, so that a late request of one cannot acknowledge for the next.
    sessions: u64,
    epoch: i32,
    /// When the last request was sent that found the session alive.
    alive_us: u64,
    /// The acquired offsets, and whether each has a record.
    held: Vec<(i64, bool)>,
}

/// An offset and what is said about it; `None` for a gap.
type Answer = (i64, Option<Acknowledgement>);

/// The two requests have their own types for the same list.
macro_rules! topics {
    ($module:ident, $borrower:expr, $answers:expr) => {{
        let runs = $answers.chunk_by(|one, next| one.0 + 1 == next.0);
        let batches = runs.map(|run| $module::AcknowledgementBatches {
            first_offset: run[0].0,
            last_offset: run[run.len() - 1].0,
            acknowledge_types: run.iter().map(|(_, kind)| kind.map_or(GAP, |kind| kind as i8)).collect(),
        });
        let partition_index = $borrower.partition.partition.0;
        let partitions =
            vec![$module::Partitions { partition_index, acknowledgement_batches: batches.collect() }];
        vec![$module::Topics { topic_id: $borrower.topic_id, partitions }]
    }};
}

impl Borrower {
    pub(crate) fn new(stage: &Rc<Stage>, name: &str, group: &'static str, partition: i32) -> Self {
        Self {
            stage: Rc::clone(stage),
            name: name.to_owned(),
            group,
            partition: TopicPartition::new(QUEUE, partition),
            topic_id: Uuid::ZERO,
            is_member: true,
            client: stage.client(name, false).with_patience(PATIENCE_MS_MAX),
            rng: stage.handle.fork_rng(),
            sessions: 0,
            epoch: 0,
            alive_us: 0,
            held: Vec::new(),
        }
    }

    /// Makes it act like a member that has expired, and still has its assignment of this topic.
    pub(crate) fn without_membership(self, topic_id: Uuid) -> Self {
        Self { topic_id, is_member: false, ..self }
    }

    /// Works until the faults end, and leaves its locks to expire.
    pub(crate) async fn work(mut self) {
        self.join().await;
        let pause_ms_max = self.rng.pick(&[5, 60, 300]);
        let mut steps = self.stage.steps(u64::MAX);
        while !self.stage.handle.is_at_peace() && steps.next().is_some() {
            self.fetch().await;
            self.stage.handle.sleep(self.rng.below(pause_ms_max)).await;
            match self.rng.below(30) {
                0 => self.end_session(),
                1 => self.acknowledge(&[Accept, Release], CLOSING_EPOCH).await,
                2 => self.stage.handle.sleep(self.rng.range(LOCK_MS - 100, LOCK_MS + 300)).await,
                3 if !self.held.is_empty() => {
                    self.stage.handle.sleep(LOCK_MS * 2 / 3).await;
                    self.acknowledge(&[Renew], self.epoch).await;
                    self.stage.handle.sleep(LOCK_MS * 2 / 3).await;
                }
                4..15 => self.acknowledge(&[Accept, Accept, Accept, Release, Reject], self.epoch).await,
                _ => {}
            }
        }
    }

    /// Accepts records until none has come for longer than a lock lasts.
    pub(crate) async fn drain(mut self) {
        self.stage.extend_deadline();
        self.join().await;
        let mut busy_ms = self.stage.handle.elapsed_ms();
        while self.stage.handle.elapsed_ms() < busy_ms + 2 * LOCK_MS {
            self.fetch().await;
            if self.epoch == 0 || !self.held.is_empty() {
                busy_ms = self.stage.handle.elapsed_ms();
            }
            assert!(!self.stage.is_overdue(), "stuck: {} does not get to the end", self.name);
        }
    }

    /// Sends heartbeats until it has an assignment. The leaders do not ask for one, so it then lets its membership expire.
    async fn join(&mut self) {
        if !self.is_member {
            return;
        }
        let mut request = ShareGroupHeartbeatRequest {
            group_id: self.group.to_owned(),
            member_id: self.name.clone(),
            subscribed_topic_names: Some(vec![QUEUE.to_owned()]),
            ..Default::default()
        };
        loop {
            let answer = self.client.ask(HEARTBEAT_VERSION, &request, |it| code(it.error_code)).await;
            request.member_epoch = match answer.code {
                ErrorCode::None => answer.response.member_epoch,
                ErrorCode::UnknownMemberId | ErrorCode::FencedMemberEpoch => 0,
                code => panic!("fatal error: ShareGroupHeartbeat is answered {code}"),
            };
            if let Some(topic) = answer.response.assignment.iter().flat_map(|it| &it.topic_partitions).next()
            {
                self.topic_id = topic.topic_id;
                return;
            }
            assert!(!self.stage.is_overdue(), "stuck: {} gets no assignment", self.name);
            self.stage.handle.sleep(100).await;
        }
    }

    /// Accepts what it holds, and acquires more.
    async fn fetch(&mut self) {
        let answers = self.answer(&[Accept]);
        let request = ShareFetchRequest {
            group_id: Some(self.group.to_owned()),
            member_id: Some(self.member_id()),
            share_session_epoch: self.epoch,
            max_wait_ms: self.rng.pick(&[20, 400]),
            min_bytes: 1,
            max_bytes: self.rng.pick(&[200, 1 << 20]),
            max_records: self.rng.pick(&[1, 2, 7, 500]),
            batch_size: self.rng.pick(&[1, 500]),
            share_acquire_mode: self.rng.pick(&[0, 1]),
            topics: topics!(share_fetch_request, self, answers),
            ..Default::default()
        };
        let asked_us = self.stage.handle.elapsed_us();
        let response = self.client.call(VERSION, &request).await;
        let Some(response) = response.filter(|it| self.is_served(it.error_code)) else {
            return self.start_over().await;
        };
        (self.epoch, self.alive_us) = (self.epoch + 1, asked_us);
        let Some(row) = response.responses.iter().flat_map(|topic| &topic.partitions).next() else {
            return assert!(answers.is_empty(), "no result: the acknowledgements of {}", self.name);
        };
        self.record_outcome(&answers, code(row.acknowledge_error_code));
        match code(row.error_code) {
            ErrorCode::None => self.take(asked_us, row),
            // Its assignment may have been another partition, and this one is not initialized yet.
            ErrorCode::UnknownServerError => {
                self.stage.handle.mark(&self.name, "finds no state");
                self.start_over().await;
                self.join().await;
            }
            ErrorCode::NotLeaderOrFollower
            | ErrorCode::FencedLeaderEpoch
            | ErrorCode::KafkaStorageError
            | ErrorCode::UnknownTopicId
            | ErrorCode::UnknownTopicOrPartition => self.start_over().await,
            code => panic!("fatal error: a partition of ShareFetch is answered {code}"),
        }
    }

    async fn acknowledge(&mut self, choices: &[Acknowledgement], epoch: i32) {
        if self.held.is_empty() {
            return;
        }
        let answers = self.answer(choices);
        let request = ShareAcknowledgeRequest {
            group_id: Some(self.group.to_owned()),
            member_id: Some(self.member_id()),
            share_session_epoch: epoch,
            is_renew_ack: choices.contains(&Renew),
            topics: topics!(share_acknowledge_request, self, answers),
        };
        let response = self.client.call(VERSION, &request).await;
        let Some(response) = response.filter(|it| self.is_served(it.error_code)) else {
            return self.start_over().await;
        };
        self.epoch += 1;
        self.record_outcome(&answers, code(response.responses[0].partitions[0].error_code));
        if epoch == CLOSING_EPOCH {
            self.end_session();
        }
    }

    /// Only the ranges say what is delivered.
    fn take(&mut self, asked_us: u64, row: &share_fetch_response::Partitions) {
        let mut records = Vec::new();
        for batch in Batches::new(row.records.clone().unwrap_or_default().into_bytes()).flatten() {
            let all = batch.records().expect("a batch can be read").map(|it| it.expect("so can its records"));
            for record in all.filter(|_| !batch.header().is_control()) {
                let offset = batch.base_offset().0 + i64::from(record.offset_delta);
                let range = row
                    .acquired_records
                    .iter()
                    .find(|it| (it.first_offset..=it.last_offset).contains(&offset));
                records
                    .extend(range.map(|range| (offset, name(batch.header(), &record), range.delivery_count)));
            }
        }
        let offsets = row.acquired_records.iter().flat_map(|range| range.first_offset..=range.last_offset);
        self.held = offsets.map(|offset| (offset, records.iter().any(|it| it.0 == offset))).collect();
        if records.iter().any(|(_, _, count)| *count > 1) {
            self.stage.handle.mark(&self.name, "gets a record again");
        }
        if !records.is_empty() {
            self.record(|group, partition| ShareEvent::Acquired { group, partition, asked_us, records });
        }
    }

    /// Chooses an answer for each offset that it holds. It keeps those that it renews.
    fn answer(&mut self, choices: &[Acknowledgement]) -> Vec<Answer> {
        let choose = |(offset, has_record): (i64, bool)| (offset, has_record.then(|| self.rng.pick(choices)));
        let answers: Vec<Answer> = self.held.drain(..).map(choose).collect();
        for kind in [Accept, Release, Reject, Renew] {
            let offsets: Vec<i64> = answers.iter().filter(|it| it.1 == Some(kind)).map(|it| it.0).collect();
            if kind == Renew {
                self.held = offsets.iter().map(|offset| (*offset, true)).collect();
            }
            if !offsets.is_empty() {
                self.record(|group, partition| ShareEvent::Acknowledge {
                    group,
                    partition,
                    r#type: kind,
                    offsets,
                });
            }
        }
        answers
    }

    fn record_outcome(&self, answers: &[Answer], code: ErrorCode) {
        let outcome = match code {
            ErrorCode::None => Outcome::Confirmed,
            ErrorCode::InvalidRecordState | ErrorCode::InvalidRequest => Outcome::Failed,
            _ => Outcome::Unknown,
        };
        let offsets: Vec<i64> = answers.iter().filter(|it| it.1.is_some()).map(|it| it.0).collect();
        if !offsets.is_empty() {
            self.stage.handle.mark(&self.name, &format!("acknowledgement {code}"));
            self.record(|group, partition| ShareEvent::Acknowledged { group, partition, offsets, outcome });
        }
    }

    fn is_served(&self, error_code: i16) -> bool {
        match code(error_code) {
            ErrorCode::None => true,
            ErrorCode::ShareSessionNotFound | ErrorCode::InvalidShareSessionEpoch => false,
            code => panic!("fatal error: {} is answered {code}", self.name),
        }
    }

    async fn start_over(&mut self) {
        self.end_session();
        self.client.forget_leaders();
        self.stage.handle.sleep(self.rng.range(5, 80)).await;
    }

    fn end_session(&mut self) {
        let unlock = ShareEvent::Unlock { since_us: self.alive_us, holder: Some(self.member_id()) };
        self.stage.record_share(&self.name, unlock);
        self.client.hang_up();
        self.held.clear();
        self.sessions += 1;
        self.epoch = 0;
    }

    fn record(&self, event: impl FnOnce(String, String) -> ShareEvent) {
        self.stage.record_share(&self.member_id(), event(self.group.to_owned(), self.partition.to_string()));
    }

    fn member_id(&self) -> String {
        format!("{}.{}", self.name, self.sessions)
    }
}
