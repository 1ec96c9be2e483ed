//! A partition leader: the wiring around [`ProducerStates`], and a reader with `read_committed`.

use std::convert::Infallible;

use fencepost_coordinator::ordering::{Outcome, Purpose};
use fencepost_partition::{
    AbortedTxn, AppendOrigin, BatchContent, BatchFacts, ProducerStates, Staged, VerificationGuard,
    collect_aborted,
};
use fencepost_types::{ErrorCode, Millis, Offset, ProducerId, Sequence};

use crate::disk::Write;
use crate::message::{Batch, Identity, Marker, Message, Output, Record, Verification};
use crate::scenario::Rule;
use crate::world::{Sight, Turn};

#[derive(Clone, Default, PartialEq, Hash)]
pub(crate) struct Partition {
    pub(crate) states: ProducerStates,
    pub(crate) aborted: Vec<AbortedTxn>,
    records: Vec<(Offset, ProducerId, Record)>,
    pub(crate) is_leaderless: bool,
    leader_epoch: u8,
    /// The set of records that [`Self::read_committed`] returns.
    pub(crate) visible: u64,
}

impl Partition {
    pub(crate) fn last_stable_offset(&self) -> Offset {
        self.states.last_stable_offset(self.states.map_end_offset(), Offset(0))
    }

    pub(crate) fn read_committed(&self) -> Vec<Record> {
        let end = self.last_stable_offset();
        let Ok(aborted) =
            collect_aborted(Offset(0), end, self.aborted.iter().copied().map(Ok::<_, Infallible>));
        let is_aborted = |offset: &Offset, producer_id: ProducerId| {
            let mut own = aborted.iter().filter(|txn| txn.producer_id == producer_id);
            own.any(|txn| (txn.first_offset..txn.last_offset).contains(offset))
        };
        let committed =
            self.records.iter().filter(|(offset, id, _)| *offset < end && !is_aborted(offset, *id));
        committed.map(|(_, _, record)| *record).collect()
    }

    pub(crate) fn has_duplicate(&self) -> bool {
        let distinct = self.records.iter().fold(0, |set, (_, _, record)| set | record.bit());
        distinct.count_ones() as usize != self.records.len()
    }

    fn facts(&self, identity: Identity, base_sequence: Sequence, content: BatchContent) -> BatchFacts {
        BatchFacts {
            base_offset: self.states.map_end_offset(),
            last_offset_delta: 0,
            producer_id: identity.producer_id,
            producer_epoch: identity.epoch,
            base_sequence,
            max_timestamp: Millis(0),
            is_transactional: true,
            content,
        }
    }

    fn append(&mut self, facts: &BatchFacts) {
        if let Some(completed) = self.states.replay(Some(Millis(0)), facts) {
            self.aborted.extend(self.states.aborted_txn(&completed));
        }
    }

    /// The high watermark reaches the end of the log.
    pub(crate) fn acknowledge(&mut self) {
        self.states.on_high_watermark(self.states.map_end_offset());
        self.states.check();
        self.visible = self.read_committed().iter().fold(0, |set, record| set | record.bit());
    }
}

impl Turn<'_> {
    /// The first half of a Produce. Returns `None` while the partition has no leader to send it to.
    pub(crate) fn produce(&mut self, batch: Batch) -> Option<()> {
        if self.world.partitions[batch.partition].is_leaderless {
            return None;
        }
        if !self.scenario.has(Rule::Verification) {
            self.append_batch(batch, None);
            return Some(());
        }
        let adds = self.scenario.producers[batch.sender.producer].version.bumps_epoch();
        let Identity { producer_id, epoch } = batch.identity;
        let partition = self.world.partitions[batch.partition].edit();
        let leader_epoch = partition.leader_epoch;
        match partition.states.start_verification(Millis(0), producer_id, epoch, batch.sequence, adds) {
            Ok(None) => self.append_batch(batch, None),
            Ok(Some(guard)) => {
                self.tell(|| "it asks the coordinator".into());
                self.send(Message::Verify(Verification { batch, guard, leader_epoch }));
            }
            Err(refusal) => self.refuse_batch(batch, refusal.code()),
        }
        Some(())
    }

    /// The second half.
    pub(crate) fn verified(&mut self, Verification { batch, guard, leader_epoch }: Verification) {
        if leader_epoch == self.world.partitions[batch.partition].leader_epoch {
            self.append_batch(batch, Some(guard));
        } else {
            self.refuse_batch(batch, ErrorCode::NotLeaderOrFollower);
        }
    }

    fn append_batch(&mut self, batch: Batch, guard: Option<VerificationGuard>) {
        let partition = &self.world.partitions[batch.partition];
        let facts = partition.facts(batch.identity, batch.sequence, BatchContent::Data);
        // A coordinator's batches have no sequences.
        let origin =
            if self.scenario.has(Rule::Sequences) { AppendOrigin::Client } else { AppendOrigin::Coordinator };
        let outcome =
            match partition.states.stage(origin, &facts, guard, self.scenario.has(Rule::Verification)) {
                Ok(Staged::Append) => {
                    self.tell(|| format!("it appends the record at offset {}", facts.base_offset));
                    self.append(batch.partition, &facts, Some(batch.record));
                    self.note_write(batch.sender.producer);
                    Outcome::Appended
                }
                Ok(Staged::Duplicate { base_offset, .. }) => {
                    self.tell(|| format!("it has the record at offset {base_offset} already"));
                    self.world.sight = Some(Sight::Duplicate);
                    Outcome::Unchanged { is_final: false }
                }
                Err(refusal) => {
                    if guard.is_some() {
                        self.world.sight = Some(Sight::OvertakenBatch);
                    }
                    return self.refuse_batch(batch, refusal.code());
                }
            };
        let wait = self.scenario.wait_for(Purpose::Respond, outcome, &[batch.partition]);
        self.output_of_partition(batch.partition, wait, Output::Respond(batch.sender, Ok(None)));
    }

    fn append(&mut self, index: usize, facts: &BatchFacts, record: Option<Record>) {
        let before = self.world.partitions[index].clone();
        let partition = self.world.partitions[index].edit();
        partition.records.extend(record.map(|record| (facts.base_offset, facts.producer_id, record)));
        partition.append(facts);
        self.write(Write::Batch(index, before));
    }

    fn refuse_batch(&mut self, batch: Batch, code: ErrorCode) {
        self.tell(|| "it refuses the batch".into());
        self.respond(batch.sender, Err(code));
    }

    /// Returns the code for the coordinator.
    pub(crate) fn write_marker(&mut self, marker: Marker) -> ErrorCode {
        let Marker { identity, result, coordinator_epoch, .. } = marker;
        let partition = &self.world.partitions[marker.partition];
        if partition.is_leaderless {
            self.tell(|| "it has no leader".into());
            self.world.sight = Some(Sight::MarkerWithoutLeader);
            return ErrorCode::UnknownTopicOrPartition;
        }
        let version = self.scenario.has(Rule::MarkerVersion).then_some(marker.version.level() as i8);
        let Identity { producer_id, epoch } = identity;
        let origin = AppendOrigin::Coordinator;
        if let Err(refusal) =
            partition.states.stage_marker(origin, producer_id, epoch, coordinator_epoch, version)
        {
            self.tell(|| format!("it refuses: {refusal}"));
            self.world.sight = Some(Sight::LateMarker);
            return refusal.code();
        }
        let content = BatchContent::Marker(fencepost_partition::Marker { result, coordinator_epoch });
        let facts = partition.facts(identity, Sequence::NONE, content);
        self.tell(|| format!("it appends the marker at offset {}", facts.base_offset));
        self.append(marker.partition, &facts, None);
        ErrorCode::None
    }

    pub(crate) fn lose_leader(&mut self, index: usize) {
        self.tell(|| format!("partition {index} loses its leader"));
        let partition = self.world.partitions[index].edit();
        partition.is_leaderless = true;
        partition.leader_epoch += 1;
        partition.states.cancel_verifications();
    }

    pub(crate) fn elect_leader(&mut self, index: usize) {
        self.tell(|| format!("partition {index} has a leader again"));
        self.world.partitions[index].edit().is_leaderless = false;
    }
}
