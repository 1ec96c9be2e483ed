//! Consumers outside any group.

use std::cell::RefCell;
use std::rc::Rc;

use fencepost_client::requests::{Isolation, fetch};
use fencepost_history::Event;
use fencepost_kit::{Rng, requests};
use fencepost_types::{ErrorCode, Offset, TopicPartition};

use super::stage::{PARTITIONS, Stage};
use crate::actors::{Actor, Handle};
use crate::client::SimClient;

/// Pause between two rounds, at most.
const PAUSE_MS_MAX: u64 = 150;

/// A follower's parameters.
#[derive(Clone, Debug)]
pub(crate) struct Habits {
    pub(crate) topic: String,
    pub(crate) isolation: Isolation,
    /// It reads for as long as actors with these roles work.
    pub(crate) writers: &'static [&'static str],
    /// A small limit ends its responses in the middle of transactions.
    pub(crate) bytes_max: Option<i32>,
    /// How often it asks the leader for the ends of a partition.
    pub(crate) lists_one_in: u64,
}

/// Reads a topic from its start to its end, and now and then again.
pub(crate) struct Follower {
    stage: Rc<Stage>,
    name: String,
    rng: Rng,
    client: SimClient,
    habits: Habits,
    /// After the last record that it has seen, by partition.
    positions: [i64; PARTITIONS.len()],
    /// The ends that it was last told.
    ends: [(i64, i64); PARTITIONS.len()],
}

/// Where the followers wait for the end of the run.
pub(crate) type Bench = Rc<RefCell<Vec<Follower>>>;

impl Habits {
    /// A read_committed reader with no special habit.
    pub(crate) fn new(topic: &str, writers: &'static [&'static str]) -> Self {
        Self {
            topic: topic.to_owned(),
            isolation: Isolation::ReadCommitted,
            writers,
            bytes_max: None,
            lists_one_in: 0,
        }
    }
}

impl Follower {
    pub(crate) fn new(stage: &Rc<Stage>, name: &str, habits: Habits) -> Self {
        let (rng, client) = (stage.handle.fork_rng(), stage.client(name, true));
        let (positions, ends) = Default::default();
        Self { stage: Rc::clone(stage), name: name.to_owned(), rng, client, habits, positions, ends }
    }

    /// Reads until its writers have finished, and then waits on the bench.
    pub(crate) fn cast(mut self, bench: &Bench) -> Option<Actor> {
        let bench = Rc::clone(bench);
        Rc::clone(&self.stage).cast(&self.name.clone(), async move {
            self.stage.handle.note(&format!("{}: {:?}", self.name, self.habits));
            while self.stage.is_working(self.habits.writers) {
                self.round().await;
                self.stage.handle.sleep(self.rng.range(1, PAUSE_MS_MAX)).await;
            }
            bench.borrow_mut().push(self);
        })
    }

    async fn round(&mut self) {
        for index in PARTITIONS {
            let mut at = if self.rng.one_in(4) { 0 } else { self.positions[index as usize] };
            let wait_ms = self.rng.pick(&[0, 0, 20, 90]);
            while let Some(next) = self.read(index, at, wait_ms, None).await {
                at = next;
            }
            if self.rng.one_in(self.habits.lists_one_in) {
                self.stage
                    .ends(&self.name, &mut self.client, &TopicPartition::new(&*self.habits.topic, index))
                    .await;
            }
        }
    }

    /// Goes on until it is at `end`, or until the time for recovery is over.
    pub(super) async fn catch_up(&mut self, partition: &TopicPartition, end: i64) {
        if *partition.topic != *self.habits.topic {
            return;
        }
        let (index, handle) = (partition.partition.0, self.stage.handle.clone());
        handle.record(&self.name, Event::Follow { partition: partition.to_string() });
        let mut at = self.positions[index as usize];
        if at >= end {
            self.stage.record_read(
                &self.name,
                partition,
                self.is_committed(),
                handle.elapsed_us(),
                at..at,
                Vec::new(),
            );
        }
        while at < end && !self.stage.is_overdue() {
            if let Some(next) = self.read(index, at, 0, Some(4)).await {
                at = next;
            } else {
                self.client.forget_leaders();
                handle.sleep(50).await;
            }
        }
    }

    /// Fetches, and returns the next offset. `None` if there is nothing new.
    async fn read(&mut self, index: i32, from: i64, wait_ms: i32, tries: Option<u32>) -> Option<i64> {
        let (partition, stage) = (TopicPartition::new(&*self.habits.topic, index), Rc::clone(&self.stage));
        let mut request = fetch(&[(partition.clone(), Offset(from))], self.habits.isolation, wait_ms);
        if let Some(bytes_max) = self.habits.bytes_max {
            request.topics[0].partitions[0].partition_max_bytes = bytes_max;
        }
        // The broker creates a changelog when the first worker joins.
        let tries = tries.or((!stage.partitions.borrow().contains_key(&partition)).then_some(1));
        let asked_us = stage.handle.elapsed_us();
        let fetched = match stage.fetch(&self.name, &mut self.client, &request, tries).await {
            Ok(fetched) => fetched,
            Err(Some(ErrorCode::OffsetOutOfRange)) => return self.reset(&partition, from).await,
            Err(_) => return None,
        };
        if let Some((offset, _)) = fetched.records.last() {
            self.positions[index as usize] = self.positions[index as usize].max(offset + 1);
        }
        let ends = (fetched.last_stable_offset, fetched.high_watermark);
        // In a cluster, the response may come from a follower, which knows less than its leader.
        if std::mem::replace(&mut self.ends[index as usize], ends) != ends && !stage.handle.is_cluster() {
            stage.record_ends(&self.name, &partition, asked_us, 0, ends);
        }
        if ends.0 < ends.1 {
            stage.handle.mark(&self.name, &format!("{:?} meets an open transaction", self.habits.isolation));
        }
        Some(fetched.next).filter(|next| *next > from)
    }

    /// Goes on at the log's start. The history takes that as a read without records, which only a deletion excuses.
    async fn reset(&mut self, partition: &TopicPartition, from: i64) -> Option<i64> {
        self.client.forget_leaders();
        let known = self.stage.known(partition);
        if from >= known.deleted_below && known.retention_ms.is_none() {
            // A follower may be behind.
            if !self.stage.handle.is_cluster() {
                self.stage.record_fatal(&self.name, "Fetch", ErrorCode::OffsetOutOfRange);
            }
            return None;
        }
        let asked_us = self.stage.handle.elapsed_us();
        let start =
            self.stage.log_start(&self.name, &mut self.client, partition).await.filter(|it| *it > from)?;
        self.stage.record_retention(partition, start);
        self.stage.record_read(&self.name, partition, self.is_committed(), asked_us, from..start, Vec::new());
        self.stage.handle.mark(&self.name, "skips deleted records");
        Some(start)
    }

    fn is_committed(&self) -> bool {
        self.habits.isolation == Isolation::ReadCommitted
    }
}

/// A read_uncommitted reader that stays with a broker that has become a follower, and after an error starts over near the end.
pub(crate) fn roamer(stage: &Rc<Stage>, name: &str, partition: TopicPartition) -> Option<Actor> {
    let (mut client, mut rng) = (stage.client(name, true), stage.handle.fork_rng());
    let (own_stage, own_name) = (Rc::clone(stage), name.to_owned());
    stage.cast(name, async move {
        let (stage, mut offset) = (own_stage, 0);
        while !stage.handle.is_at_peace() {
            let (topic, index) = (&partition.topic, partition.partition.0);
            let request = requests::long_poll(topic, index, offset, requests::READ_UNCOMMITTED, 80);
            offset = match stage.fetch(&own_name, &mut client, &request, Some(1)).await {
                Ok(fetched) => fetched.next,
                Err(_) => (last_offset(&stage, &partition) - rng.below(20) as i64).max(0),
            };
            stage.handle.sleep(rng.below(200)).await;
        }
    })
}

fn last_offset(stage: &Stage, partition: &TopicPartition) -> i64 {
    match &stage.handle {
        Handle::Alone(_) => stage.known(partition).end,
        Handle::Cluster(world) => {
            world.watch.borrow().committed(partition).last().map_or(0, |it| it.last_offset().0)
        }
    }
}
