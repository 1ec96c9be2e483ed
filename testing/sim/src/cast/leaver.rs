//! A producer that closes connections in the middle of its transactions. Each commits the offset after its own last record, so
//! that a marker often follows that offset.

use std::rc::Rc;

use fencepost_client::requests::{add_partitions_code, code, txn_offset_commit_code};
use fencepost_kit::Rng;
use fencepost_types::{ErrorCode, Offset, TopicPartition, TransactionResult};

use super::producer::{Dialect, ENDLESS_MS, PRODUCE_TIMEOUT_MS, Producer};
use super::stage::{PARTITIONS, Stage};
use crate::actors::Actor;
use crate::client::{PATIENCE_MS_MAX, SimClient};

/// The topic that it writes to.
pub(crate) const TOPIC: &str = "events";
/// The prefix of the ids that never time out.
pub(crate) const SINK: &str = "sink";
/// The prefix of its groups.
pub(crate) const GROUP: &str = "lean";
const SINK_TIMEOUT_MS: i32 = 200;
/// Longer than the grace time, and than a sink's timeout.
const PAUSE_MS: u64 = 1_200;

/// What happens to one transaction.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Fate {
    /// The producer closes its connection to the coordinator, writes on, and pauses.
    Idles,
    /// It closes all connections, and returns after a time around the grace time.
    Returns,
    /// It closes all connections for good.
    Dies,
}

/// Runs one instance of the id `name` for each of `fates`.
pub(crate) fn leaver(stage: &Rc<Stage>, name: String, dialect: Dialect, fates: Vec<Fate>) -> Option<Actor> {
    let (own, mut rng) = (Rc::clone(stage), stage.handle.fork_rng());
    stage.cast(&name.clone(), async move {
        let mut producer = Producer::new(&own, &name, &name, dialect);
        // A cut keeps the last ones, so that no death loses its successor.
        for &fate in &fates[fates.len() - own.steps(fates.len() as u64).count()..] {
            let client = || own.client(&name, false).without_copies().with_patience(PATIENCE_MS_MAX);
            let mut instance =
                Instance { stage: &own, producer: &mut producer, control: client(), writes: client() };
            if instance.live(fate, &mut rng).await.is_none() {
                instance.producer.mark("loses its transaction");
                // It may still be open, and has no timeout that would end it.
                instance.init().await;
            }
        }
    })
}

struct Instance<'a> {
    stage: &'a Stage,
    producer: &'a mut Producer,
    /// Its connections to coordinators.
    control: SimClient,
    /// Those to leaders.
    writes: SimClient,
}

impl Instance<'_> {
    async fn live(&mut self, fate: Fate, rng: &mut Rng) -> Option<()> {
        let partitions = PARTITIONS.map(|index| TopicPartition::new(TOPIC, index));
        let (handle, group) = (&self.stage.handle, format!("{GROUP}-{}", self.producer.name));
        self.init().await;
        self.producer.begin();
        self.add(&partitions, &group).await?;
        let offset = self.write(&partitions[0]).await?.next();
        let request = self.producer.offsets(&group, &[(partitions[0].clone(), offset)]);
        let version = self.producer.dialect.versions().txn_offset_commit;
        let answer = self.control.ask(version, &request, txn_offset_commit_code).await;
        self.accept("TxnOffsetCommit", answer.code)?;

        let left_us = handle.elapsed_us();
        self.control.hang_up();
        match fate {
            Fate::Idles => {}
            Fate::Returns => {
                self.writes.hang_up();
                handle.sleep(rng.below(PAUSE_MS)).await;
            }
            Fate::Dies => {
                self.writes.hang_up();
                return Some(());
            }
        }
        // Only this write shows that it has a connection: a broker may have failed with the earlier one.
        let written = self.write(&partitions[1]).await;
        self.stage
            .remedies
            .borrow_mut()
            .absences
            .push((self.producer.name.clone(), left_us..handle.elapsed_us()));
        written?;
        handle.sleep(PAUSE_MS).await;
        let code = self.producer.end(&mut self.control, TransactionResult::Commit, None).await?;
        self.accept("EndTxn", code)?;
        self.producer.mark(&format!("{fate:?} and commits"));
        let asked = (&*group, &partitions[0]);
        let reported = self.stage.stable_offset(&self.producer.name, &mut self.control, asked, None).await;
        if reported.is_ok_and(|reported| reported > offset.0) {
            self.producer.mark("gets an offset past a marker");
        }
        Some(())
    }

    async fn init(&mut self) {
        let timeout_ms = if self.producer.name.starts_with(SINK) { SINK_TIMEOUT_MS } else { ENDLESS_MS };
        self.producer.forget_epoch();
        let code = self.producer.init(&mut self.control, timeout_ms, false).await;
        assert!(code.is_none(), "fatal error: InitProducerId is answered {code}");
    }

    async fn add(&mut self, partitions: &[TopicPartition], group: &str) -> Option<()> {
        let Producer { dialect, identity, .. } = &*self.producer;
        if dialect.bumps_epoch() {
            return Some(());
        }
        let versions = dialect.add_versions();
        let answer =
            self.control.ask(versions.0, &identity.add_partitions(partitions), add_partitions_code).await;
        self.accept("AddPartitionsToTxn", answer.code)?;
        let answer =
            self.control.ask(versions.1, &identity.add_offsets(group), |it| code(it.error_code)).await;
        self.accept("AddOffsetsToTxn", answer.code)
    }

    async fn write(&mut self, partition: &TopicPartition) -> Option<Offset> {
        let batch = self.producer.batch(partition, &[(None, 0)]);
        let request = self.producer.identity.produce(&[batch], PRODUCE_TIMEOUT_MS);
        let version = self.producer.dialect.versions().produce;
        let answer =
            self.stage.produce(&mut self.writes, version, &request, None, self.producer.terms()).await?;
        self.accept("Produce", answer.code)?;
        Some(Offset(answer.response.responses[0].partition_responses[0].base_offset))
    }

    fn accept(&self, request: &str, code: ErrorCode) -> Option<()> {
        (self.producer.survives(request, code) && code.is_none()).then_some(())
    }
}
