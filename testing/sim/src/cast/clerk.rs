//! A client without transactions, on topics that the history is not about. It writes keys and tombstones, or is a plain group
//! that purges its input.

use fencepost_client::requests::{code, produce_code};
use fencepost_kit::{Rng, requests};
use fencepost_protocol::messages::{FindCoordinatorRequest, OffsetCommitRequest};
use fencepost_records::BatchBuilder;
use fencepost_types::{LeaderEpoch, Offset, TopicPartition};

use super::operator::deletion;
use super::stage::{PARTITIONS, Stage};
use crate::actors::Handle;
use crate::client::SimClient;

/// The plain group, its input and its output. An output record holds the offset up to which the input is processed.
pub(crate) const RELAYS: &str = "relays";
pub(crate) const MIDDLE: &str = "middle";
pub(crate) const RELAYED: &str = "relayed";
const PRODUCE_VERSION: i16 = 12;
pub(crate) const OFFSET_COMMIT_VERSION: i16 = 8;
const TRIES: u32 = 20;
const KEYS: u64 = 8;

pub(crate) struct Clerk {
    handle: Handle,
    client: SimClient,
    rng: Rng,
    pub(crate) acks: i16,
}

/// What a clerk does again and again.
#[derive(Clone, Copy)]
pub(crate) enum Chore {
    Relay,
    Edit(&'static str),
    /// Also deletes the older records now and then.
    EditAndPurge(&'static str),
}

impl Clerk {
    pub(crate) fn new(stage: &Stage, name: &str) -> Self {
        let (handle, client) = (stage.handle.clone(), stage.client(name, false));
        Self { rng: handle.fork_rng(), handle, client, acks: -1 }
    }

    /// Goes on until the faults end.
    pub(crate) async fn work(mut self, chore: Chore) {
        let (pause_ms_max, steps) = (self.rng.pick(&[60, 300]), self.handle.notebook().cut.steps(u64::MAX));
        for _ in 0..steps {
            let index = self.rng.pick(&PARTITIONS);
            match chore {
                _ if self.handle.is_at_peace() => return,
                Chore::Relay => _ = self.relay(index).await,
                Chore::Edit(topic) => _ = self.edit(topic, index).await,
                Chore::EditAndPurge(topic) => {
                    if let Some(end) = self.edit(topic, index).await.filter(|_| self.rng.one_in(5)) {
                        let before = end - self.rng.below(4) as i64;
                        self.purge(topic, index, before.max(0)).await;
                    }
                }
            }
            self.handle.sleep(self.rng.below(pause_ms_max)).await;
        }
    }

    /// Adds to the input, writes the output, commits, and purges the input.
    pub(crate) async fn relay(&mut self, index: i32) -> Option<()> {
        let end = self.edit(MIDDLE, index).await?;
        self.write(RELAYED, index, &[(0, Some(end))]).await?;
        // This creates the coordinator's topic.
        self.client.call(3, &FindCoordinatorRequest { key: RELAYS.to_owned(), ..Default::default() }).await;
        let request = commit(index, end);
        let answer = self.client.try_ask(
            OFFSET_COMMIT_VERSION,
            &request,
            |it| code(it.topics[0].partitions[0].error_code),
            TRIES,
        );
        let code = answer.await?.code;
        assert!(code.is_none(), "fatal error: OffsetCommit is answered {code}");
        self.purge(MIDDLE, index, end).await;
        Some(())
    }

    /// Writes one batch of keys and values, and returns its end.
    pub(crate) async fn write(
        &mut self,
        topic: &str,
        index: i32,
        records: &[(u64, Option<i64>)],
    ) -> Option<i64> {
        let mut batch = BatchBuilder::new(Offset(0), LeaderEpoch::NONE);
        for (key, value) in records {
            let value = value.map(i64::to_be_bytes);
            batch.append(self.handle.wall(), Some(&key.to_be_bytes()), value.as_ref().map(|it| &it[..]), &[]);
        }
        Some(self.send(topic, index, batch).await? + records.len() as i64)
    }

    #[cfg(test)]
    pub(crate) async fn write_text_key(&mut self, topic: &str, key: &str) {
        let mut batch = BatchBuilder::new(Offset(0), LeaderEpoch::NONE);
        batch.append(self.handle.wall(), Some(key.as_bytes()), Some(&[0; 8]), &[]);
        self.send(topic, 0, batch).await.expect("the leader responds");
    }

    /// Writes one record of about so many bytes.
    pub(crate) async fn write_bulk(&mut self, topic: &str, index: i32, bytes: usize) {
        let (mut batch, word) =
            (BatchBuilder::new(Offset(0), LeaderEpoch::NONE), self.rng.bits().to_be_bytes());
        batch.append(self.handle.wall(), Some(&word), Some(&word.repeat(bytes / word.len())), &[]);
        self.send(topic, index, batch).await;
    }

    #[cfg(test)]
    pub(crate) async fn call<R: fencepost_protocol::Request>(
        &mut self,
        version: i16,
        request: &R,
    ) -> R::Response {
        self.client.call(version, request).await.expect("the broker responds")
    }

    /// Returns its base offset.
    async fn send(&mut self, topic: &str, index: i32, batch: BatchBuilder) -> Option<i64> {
        let batch = batch.build().expect("it is not compressed").into_bytes();
        let request = requests::produce(None, self.acks, vec![(topic, index, batch)]);
        let answer = self.client.try_ask(PRODUCE_VERSION, &request, produce_code, TRIES).await?;
        assert!(answer.code.is_none(), "fatal error: Produce to {topic} is answered {}", answer.code);
        Some(answer.response.responses[0].partition_responses[0].base_offset)
    }

    async fn edit(&mut self, topic: &str, index: i32) -> Option<i64> {
        let (count, rng) = (self.rng.pick(&[1, 3]), &mut self.rng);
        let records = (0..count).map(|_| (rng.below(KEYS), (!rng.one_in(3)).then(|| rng.bits() as i64)));
        let records = Vec::from_iter(records);
        self.write(topic, index, &records).await
    }

    pub(crate) async fn purge(&mut self, topic: &str, index: i32, before: i64) {
        self.client.call(2, &deletion(&TopicPartition::new(topic, index), before)).await;
    }
}

/// The plain group's commit for one partition of its input.
pub(crate) fn commit(index: i32, offset: i64) -> OffsetCommitRequest {
    let mut request = requests::commit_offset(RELAYS, offset);
    (request.topics[0].name, request.topics[0].partitions[0].partition_index) = (MIDDLE.to_owned(), index);
    request
}
