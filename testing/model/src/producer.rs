//! A transactional producer that follows its script, and treats errors as Kafka's Java client does.

use fencepost_types::{ErrorCode, Sequence, TransactionResult};

use crate::message::{Batch, Call, Identity, Message, Record, Response, Sender, name, verb};
use crate::scenario::Rule;
use crate::world::{PARTITIONS, Turn};

/// A request that is refused more often than this is taken to be refused forever.
const REFUSALS_MAX: u8 = 8;

#[derive(Clone, Copy, Default, PartialEq, Hash)]
pub(crate) struct Producer {
    pub(crate) phase: Phase,
    /// `None` until it is initialized.
    pub(crate) identity: Option<Identity>,
    pub(crate) connection: u8,
    /// The place in the script.
    transaction: usize,
    position: usize,
    sequences: [Sequence; PARTITIONS],
    /// The retriable errors that the current request has got.
    refusals: u8,
    /// Below version 2, a failed batch leaves the sequences in doubt, so a new epoch follows the abort (KIP-360).
    needs_new_epoch: bool,
}

#[derive(Clone, Copy, Default, PartialEq, Hash)]
pub(crate) enum Phase {
    #[default]
    NotStarted,
    Initializing,
    Adding,
    Producing,
    /// All records are acknowledged, and the application may commit or abort.
    Deciding,
    Ending(TransactionResult),
    Finished,
    Crashed,
    /// The application can go on with a new producer.
    Fenced,
    /// The application cannot go on.
    Failed(ErrorCode),
    /// It retries without end.
    Stuck,
}

impl Phase {
    pub(crate) fn awaits_response(self) -> bool {
        matches!(self, Self::Initializing | Self::Adding | Self::Producing | Self::Ending(_))
    }
}

impl Turn<'_> {
    /// Moves a producer to `phase`, and sends the request that belongs to it.
    pub(crate) fn enter(&mut self, producer: usize, phase: Phase) {
        let state = &mut self.world.producers[producer];
        state.phase = phase;
        state.refusals = 0;
        self.send_request(producer);
    }

    pub(crate) fn end_transaction(&mut self, producer: usize, result: TransactionResult) {
        let transaction = self.world.producers[producer].transaction;
        self.tell(|| format!("{} asks to {} transaction {}", name(producer), verb(result), transaction + 1));
        if result.is_commit() {
            self.world.commits_asked |= self.records_of_transaction(producer);
        }
        self.enter(producer, Phase::Ending(result));
    }

    pub(crate) fn resend(&mut self, producer: usize) {
        self.tell(|| {
            format!("{} gets no response, and sends its request again on a new connection", name(producer))
        });
        self.reconnect(producer);
    }

    pub(crate) fn reconnect(&mut self, producer: usize) {
        self.world.producers[producer].connection += 1;
        self.send_request(producer);
    }

    pub(crate) fn give_up(&mut self, producer: usize) {
        self.tell(|| format!("{} gets no response to its Produce, and gives up", name(producer)));
        self.world.producers[producer].connection += 1;
        self.abort_after_failed_batch(producer);
    }

    pub(crate) fn crash(&mut self, producer: usize) {
        self.tell(|| format!("{} crashes", name(producer)));
        self.world.producers[producer].connection += 1;
        self.enter(producer, Phase::Crashed);
    }

    /// Hands a response to its producer, unless that has left the connection.
    pub(crate) fn respond(&mut self, to: Sender, response: Response) {
        if !self.world.is_listening(to) {
            return;
        }
        match response {
            Ok(identity) => self.succeed(to.producer, identity),
            Err(code) => self.fail(to.producer, code),
        }
    }

    fn succeed(&mut self, producer: usize, identity: Option<Identity>) {
        if let Some(identity) = identity {
            self.take_identity(producer, identity);
        }
        match self.world.producers[producer].phase {
            Phase::Adding => return self.enter(producer, Phase::Producing),
            Phase::Producing => {
                let partition = self.partition_of_record(producer);
                let state = &mut self.world.producers[producer];
                state.sequences[partition] = state.sequences[partition].next();
                state.position += 1;
            }
            Phase::Ending(result) => {
                self.tell(|| format!("{}'s {} is confirmed", name(producer), verb(result)));
                if result.is_commit() {
                    self.world.commits_confirmed |= self.records_of_transaction(producer);
                }
                let state = &mut self.world.producers[producer];
                state.transaction += 1;
                state.position = 0;
            }
            _ => {}
        }
        self.enter(producer, self.next_phase(producer));
    }

    fn take_identity(&mut self, producer: usize, identity: Identity) {
        self.tell(|| format!("{} gets {identity}", name(producer)));
        let state = &mut self.world.producers[producer];
        let is_first = state.identity.replace(identity).is_none();
        state.sequences = Default::default();
        state.needs_new_epoch = false;
        if let Some(successor) = self.scenario.successor_of(producer).filter(|_| is_first) {
            self.start_successor(successor, identity);
        }
    }

    fn start_successor(&mut self, successor: usize, predecessor: Identity) {
        if self.scenario.has(Rule::Fencing) {
            return self.enter(successor, Phase::Initializing);
        }
        self.tell(|| format!("{} takes over with the same epoch", name(successor)));
        self.world.producers[successor].identity = Some(predecessor);
        self.enter(successor, self.next_phase(successor));
    }

    fn next_phase(&self, producer: usize) -> Phase {
        let script = self.scenario.producers[producer];
        let state = &self.world.producers[producer];
        let Some(partitions) = script.transactions.get(state.transaction) else { return Phase::Finished };
        match partitions.get(state.position) {
            _ if state.needs_new_epoch => Phase::Initializing,
            None => Phase::Deciding,
            Some(_) if script.version.bumps_epoch() => Phase::Producing,
            Some(partition) if partitions[..state.position].contains(partition) => Phase::Producing,
            Some(_) => Phase::Adding,
        }
    }

    fn fail(&mut self, producer: usize, code: ErrorCode) {
        self.tell(|| format!("{} gets {code}", name(producer)));
        let is_old = !self.scenario.producers[producer].version.bumps_epoch();
        let state = &mut self.world.producers[producer];
        match code {
            ErrorCode::ConcurrentTransactions
            | ErrorCode::NotCoordinator
            | ErrorCode::NotEnoughReplicas
            | ErrorCode::NotLeaderOrFollower => {
                state.refusals += 1;
                if state.refusals > REFUSALS_MAX {
                    state.phase = Phase::Stuck;
                }
                self.send_request(producer);
            }
            ErrorCode::InvalidProducerEpoch if state.phase == Phase::Producing => {
                self.abort_after_failed_batch(producer);
            }
            ErrorCode::ProducerFenced => self.enter(producer, Phase::Fenced),
            // Below version 2, this is how a producer learns that its exhausted producer id was replaced.
            ErrorCode::InvalidProducerIdMapping if is_old => self.enter(producer, Phase::Fenced),
            _ => self.enter(producer, Phase::Failed(code)),
        }
    }

    fn abort_after_failed_batch(&mut self, producer: usize) {
        let is_old = !self.scenario.producers[producer].version.bumps_epoch();
        self.world.producers[producer].needs_new_epoch = is_old;
        self.end_transaction(producer, TransactionResult::Abort);
    }

    fn send_request(&mut self, producer: usize) {
        let state = self.world.producers[producer];
        let sender = Sender { producer, connection: state.connection };
        let message = match (state.phase, state.identity) {
            (Phase::Initializing, expected) => Message::Call(sender, Call::Init { expected }),
            (Phase::Adding, Some(identity)) => {
                Message::Call(sender, Call::Add { identity, partition: self.partition_of_record(producer) })
            }
            (Phase::Producing, Some(identity)) => {
                let partition = self.partition_of_record(producer);
                let record = Record { producer, transaction: state.transaction, position: state.position };
                let sequence = state.sequences[partition];
                Message::Produce(Batch { sender, identity, partition, sequence, record })
            }
            (Phase::Ending(result), Some(identity)) => Message::Call(sender, Call::End { identity, result }),
            _ => return,
        };
        self.send(message);
    }

    fn partition_of_record(&self, producer: usize) -> usize {
        let state = &self.world.producers[producer];
        self.scenario.producers[producer].transactions[state.transaction][state.position]
    }

    fn records_of_transaction(&self, producer: usize) -> u64 {
        let transaction = self.world.producers[producer].transaction;
        let count = self.scenario.producers[producer].transactions[transaction].len();
        Record::all_of(producer, transaction, count)
    }
}
