//! Disturbs the remote store of a tiered topic while the tellers work, deletes some of its records, and brings it back to the disk.

use std::rc::Rc;
use std::sync::Arc;

use bytes::Bytes;
use fencepost_config::ResourceType;
use fencepost_kit::{Rng, StoreFault, TestStore, requests};
use fencepost_types::TopicPartition;

use super::operator::delete_records;
use super::stage::{PARTITIONS, Stage};
use crate::actors::{Actor, Handle};
use crate::client::SimClient;

const NAME: &str = "storekeeper";
/// The longest fault, and the longest pause between two.
const SPELL_MS_MAX: u64 = 400;

pub(crate) struct Storekeeper {
    stage: Rc<Stage>,
    topic: &'static str,
    rng: Rng,
    client: SimClient,
    deeds: Deeds,
}

/// What it does beside outages.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Deeds {
    All,
    NoDeletions,
    /// The store loses nothing, so that a recall can always end.
    OnlyOutages,
}

impl Storekeeper {
    pub(crate) fn cast(stage: &Rc<Stage>, topic: &'static str) -> Option<Actor> {
        Self::cast_with(stage, topic, Deeds::All)
    }

    pub(crate) fn cast_without_deletions(stage: &Rc<Stage>, topic: &'static str) -> Option<Actor> {
        Self::cast_with(stage, topic, Deeds::NoDeletions)
    }

    pub(crate) fn cast_with_outages(stage: &Rc<Stage>, topic: &'static str) -> Option<Actor> {
        Self::cast_with(stage, topic, Deeds::OnlyOutages)
    }

    fn cast_with(stage: &Rc<Stage>, topic: &'static str, deeds: Deeds) -> Option<Actor> {
        let (rng, client) = (stage.handle.fork_rng(), stage.client(NAME, false).without_copies());
        stage.cast(NAME, Self { stage: Rc::clone(stage), topic, rng, client, deeds }.work())
    }

    async fn work(mut self) {
        while self.stage.is_working(&["teller"]) {
            self.pause(SPELL_MS_MAX).await;
            match self.rng.below(10) {
                0..=3 => self.fail().await,
                4..=5 => self.hang().await,
                _ if self.deeds == Deeds::OnlyOutages => {}
                6..=7 => self.damage().await,
                8 if self.deeds == Deeds::All => self.delete_records().await,
                _ => {
                    let topics = self.rng.pick(&[self.topic, ""]);
                    self.recall(topics).await;
                }
            }
            self.store().repair();
            self.mark_calls();
        }
    }

    /// Each process of the broker has its own handle.
    fn store(&self) -> Arc<TestStore> {
        match &self.stage.handle {
            Handle::Alone(world) => Arc::clone(&world.borrow().store),
            Handle::Cluster(world) => world.cluster.store(),
        }
    }

    async fn pause(&mut self, ms_max: u64) {
        self.stage.handle.sleep(self.rng.range(1, ms_max)).await;
    }

    /// An upload that is acknowledged with [`StoreFault::Blank`] is lost for good.
    async fn fail(&mut self) {
        let blank = if self.deeds == Deeds::OnlyOutages { StoreFault::Error } else { StoreFault::Blank };
        let kinds = [StoreFault::Error, StoreFault::LostResponse, blank, StoreFault::Conflict];
        let (kinds, permille) = ([(); 2].map(|()| self.rng.pick(&kinds)), self.rng.pick(&[50, 300, 1_000]));
        self.stage.handle.note(&format!("fault: {permille} of 1000 calls to the store get {kinds:?}"));
        let mut rng = self.rng.fork();
        // S3 throttles the names of a busy partition, and serves the others.
        let spares_cluster = self.rng.one_in(2);
        self.store().fail(move |_, name| {
            let is_spared = spares_cluster && name.starts_with("cluster/");
            (rng.permille(permille) && !is_spared).then(|| rng.pick(&kinds))
        });
        self.pause(SPELL_MS_MAX).await;
    }

    /// The work of the store waits, and some of it goes on out of order.
    async fn hang(&mut self) {
        self.stage.handle.note("fault: the store hangs");
        self.store().hang();
        for _ in 0..self.rng.range(1, 20) {
            self.pause(SPELL_MS_MAX / 10).await;
            let store = self.store();
            store.release_one(self.rng.below(store.held().max(1) as u64) as usize);
        }
    }

    /// An object is missing, cut or changed for a while.
    async fn damage(&mut self) {
        let objects = Vec::from_iter(self.store().objects());
        let Some((name, intact)) = objects.get(self.rng.below(objects.len().max(1) as u64) as usize) else {
            return;
        };
        let (at, mut flipped) = (self.rng.below(intact.len() as u64) as usize, intact.to_vec());
        flipped[at] ^= 1 << self.rng.below(8);
        let mut choices = vec![Some(Bytes::from(flipped)), Some(intact.slice(..at)), None];
        let damaged = choices.swap_remove(self.rng.below(3) as usize);
        self.stage.handle.note(&format!("fault: {name} in the store is damaged at byte {at}"));
        self.store().put(name, damaged);
        self.pause(SPELL_MS_MAX).await;
        self.store().put(name, Some(intact.clone()));
    }

    async fn delete_records(&mut self) {
        let partition = TopicPartition::new(self.topic, self.rng.pick(&PARTITIONS));
        let before = self.rng.below(self.stage.known(&partition).end as u64 / 2 + 1) as i64;
        delete_records(&self.stage, NAME, &mut self.client, &partition, before).await;
    }

    async fn recall(&mut self, topics: &str) {
        self.stage.handle.note(&format!("fault: the topics to bring back are `{topics}`"));
        let mut request = requests::set_group_configs("", &[("fencepost.remote.log.recall.topics", topics)]);
        request.resources[0].resource_type = ResourceType::BROKER.0;
        self.client.call(1, &request).await;
    }

    fn mark_calls(&self) {
        for (call, _) in
            self.store().take_calls().into_iter().filter(|(_, name)| !name.starts_with("cluster/"))
        {
            self.stage.handle.mark(NAME, &format!("sees a call to {call:?}"));
        }
    }
}
