//! A partition leader: the wiring around [`ProducerStates`], and a reader with `read_committed`.

use fencepost_partition::{
    AbortedTxn, AppendOrigin, BatchContent, BatchFacts, ProducerStates, Staged, VerificationGuard,
    collect_aborted,
};
use fencepost_shard::ordering::{Outcome, Purpose};
use fencepost_transaction::{
    History, HistorySearch, MarkerSearch, OpenRecords, is_later_marker, proven_outcome,
};
use fencepost_types::{ErrorCode, Millis, Offset, ProducerEpoch, ProducerId, Sequence, TransactionResult};

use crate::coordinator::topic_partition;
use crate::disk::Write;
use crate::message::{Batch, Identity, Marker, Message, Output, Record, Verification, verb};
use crate::scenario::Rule;
use crate::world::{Sight, Turn};

#[derive(Clone, Default, PartialEq, Hash)]
pub(crate) struct Partition {
    pub(crate) states: ProducerStates,
    pub(crate) aborted: Vec<AbortedTxn>,
    records: Vec<(Offset, Identity, Record)>,
    pub(crate) is_leaderless: bool,
    leader_epoch: u8,
    /// The set of records that [`Self::read_committed`] returns.
    pub(crate) visible: u64,
    /// The set of records whose outcome the leader has reported as unproven.
    pub(crate) in_doubt: u64,
    /// The set of records that a marker of the leader itself has ended.
    pub(crate) settled: u64,
    /// Every batch, with its result if it is a marker. It is empty unless the scenario keeps its history.
    batches: Vec<(Identity, Option<TransactionResult>)>,
}

impl Partition {
    pub(crate) fn last_stable_offset(&self) -> Offset {
        self.states.last_stable_offset(self.states.map_end_offset(), Offset(0))
    }

    pub(crate) fn read_committed(&self) -> Vec<Record> {
        let end = self.last_stable_offset();
        let Ok(aborted) = collect_aborted(Offset(0), end, self.aborted.iter().copied().map(Ok::<_, !>));
        let is_aborted = |offset: &Offset, producer_id: ProducerId| {
            let mut own = aborted.iter().filter(|txn| txn.producer_id == producer_id);
            own.any(|txn| (txn.first_offset..txn.last_offset).contains(offset))
        };
        let committed = self
            .records
            .iter()
            .filter(|(offset, id, _)| *offset < end && !is_aborted(offset, id.producer_id));
        committed.map(|(_, _, record)| *record).collect()
    }

    /// The set of records that readers pass over as aborted.
    pub(crate) fn skipped(&self) -> u64 {
        let stable = self.records.iter().filter(|(offset, ..)| *offset < self.last_stable_offset());
        stable.fold(0, |set, (_, _, record)| set | record.bit()) & !self.visible
    }

    /// The records of the producer's open transaction, each with its epoch.
    fn open_records(&self, producer_id: ProducerId) -> impl Iterator<Item = (ProducerEpoch, Record)> {
        let first = self.states.producer(producer_id).and_then(|entry| entry.current_txn_first_offset);
        let open = self.records.iter().filter(move |(offset, identity, _)| {
            identity.producer_id == producer_id && first.is_some_and(|first| *offset >= first)
        });
        open.map(|(_, identity, record)| (identity.epoch, *record))
    }

    /// Completes `history` from the batches before the open records.
    fn look_back(&self, history: History, producer_id: ProducerId, epoch: ProducerEpoch) -> Option<History> {
        let first = self.states.producer(producer_id)?.current_txn_first_offset?;
        let mut search = MarkerSearch::new(history, producer_id, epoch)?;
        for (offset, (identity, marker)) in (0..first.0).map(Offset).zip(&self.batches) {
            search.read(offset..offset.next(), (identity.producer_id, identity.epoch), *marker);
        }
        Some(search.history(first))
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
        if self.scenario.has(Rule::SettlingBeforeBatch) {
            self.settle_open_records(batch.partition, batch.identity.producer_id, |open| {
                batch.identity.epoch > open
            });
        }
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

    /// Ends the producer's open records if their epoch `is_over`. This is one step, because a final history never changes.
    fn settle_open_records(
        &mut self,
        index: usize,
        producer_id: ProducerId,
        is_over: impl Fn(ProducerEpoch) -> bool,
    ) {
        let partition = &self.world.partitions[index];
        let Some(entry) = partition.states.producer(producer_id).filter(|it| is_over(it.producer_epoch))
        else {
            return;
        };
        let Some((first_epoch, record)) = partition.open_records(producer_id).next() else { return };
        let epochs = first_epoch..=entry.producer_epoch;
        let coordinator = &self.world.coordinators[self.scenario.producers[record.producer].transactional_id];
        let history =
            coordinator.search(HistorySearch::new(producer_id, topic_partition(index), epochs.clone()));
        let completed = partition.look_back(history, producer_id, first_epoch);
        let open = OpenRecords {
            producer_id,
            history: Some(completed.filter(|_| first_epoch == entry.producer_epoch).unwrap_or(history)),
            epochs,
            last_timestamp: Millis(0),
            may_lack_marker: true,
            may_lack_decision: self.scenario.has(Rule::Verification),
            are_verified: self.scenario.has(Rule::Verification),
            written_during: None,
        };
        let records = partition.open_records(producer_id).fold(0, |set, (_, record)| set | record.bit());
        let Some(result) = proven_outcome(&open, false) else {
            self.world.partitions[index].edit().in_doubt |= records;
            return self.tell(|| "it reports the open records as in doubt".into());
        };
        let identity =
            Identity { producer_id, epoch: entry.producer_epoch.next().expect("a later epoch exists") };
        let marker = fencepost_partition::Marker { result, coordinator_epoch: entry.coordinator_epoch };
        let facts = partition.facts(identity, Sequence::NONE, BatchContent::Marker(marker));
        let verification = partition.states.verification(producer_id).cloned();
        self.tell(|| format!("it first writes the lost {} marker", verb(result)));
        self.append(index, &facts, None);
        self.world.partitions[index].edit().settled |= records;
        if let Some(entry) = verification {
            self.world.partitions[index].edit().states.resume_verification(producer_id, entry);
        }
        self.world.sight = Some(Sight::Settled);
    }

    fn append(&mut self, index: usize, facts: &BatchFacts, record: Option<Record>) {
        let before = self.world.partitions[index].clone();
        let partition = self.world.partitions[index].edit();
        let identity = Identity { producer_id: facts.producer_id, epoch: facts.producer_epoch };
        partition.records.extend(record.map(|record| (facts.base_offset, identity, record)));
        if self.scenario.keeps_history() {
            let marker =
                if let BatchContent::Marker(marker) = facts.content { Some(marker.result) } else { None };
            partition.batches.push((identity, marker));
        }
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
        if self.scenario.has(Rule::SettlingBeforeMarker) {
            self.settle_open_records(marker.partition, producer_id, |open| is_later_marker(open, epoch));
        }
        let partition = &self.world.partitions[marker.partition];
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
