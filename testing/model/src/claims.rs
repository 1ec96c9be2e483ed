//! What holds in every state, and what some state must show so that a model cannot pass by exploring nothing.

use fencepost_types::ProducerId;
use stateright::{Expectation, Property};

use crate::message::{Message, Record};
use crate::producer::Phase;
use crate::scenario::Scenario;
use crate::world::{Sight, World};

/// A statement about all states of a model, or about at least one.
pub type Claim = Property<Scenario>;

/// The claims about all states.
pub const EXACTLY_ONCE: [Claim; 7] = [
    NOTHING_HANGS,
    NOTHING_TEARS,
    NOTHING_IS_LOST,
    NO_ABORTED_READ,
    NO_DUPLICATE,
    FENCING_HOLDS,
    NO_FATAL_ERROR,
];

/// At rest, no producer waits, every transaction is complete, and readers reach the end of each partition.
pub const NOTHING_HANGS: Claim = always("nothing hangs", |scenario, world| {
    !world.is_at_rest(scenario)
        || world.producers.iter().all(|it| !it.phase.awaits_response() && it.phase != Phase::Stuck)
            && world.coordinators.iter().all(|it| !it.is_completing())
            && world.partitions.iter().all(|it| it.last_stable_offset() == it.states.map_end_offset())
});

/// At rest, readers see all records of a transaction or none.
pub const NOTHING_TEARS: Claim = always("nothing tears", |scenario, world| {
    let is_whole = |records: u64| [0, records].contains(&(world.visible() & records));
    !world.is_at_rest(scenario)
        || scenario.producers.iter().enumerate().all(|(producer, script)| {
            let mut transactions = script.transactions.iter().enumerate();
            transactions.all(|(at, partitions)| is_whole(Record::all_of(producer, at, partitions.len())))
        })
});

/// At rest, readers see every record of a confirmed commit.
pub const NOTHING_IS_LOST: Claim = always("nothing is lost", |scenario, world| {
    world.commits_confirmed & !world.visible() == 0 || !world.is_at_rest(scenario)
});

/// Readers see a record only after its producer has asked to commit it.
pub const NO_ABORTED_READ: Claim =
    always("only commits are read", |_, world| world.visible() & !world.commits_asked == 0);

/// Readers skip no record of a confirmed commit and see none without a commit, unless the leader has reported it as in doubt.
pub const NO_SILENT_REVERSAL: Claim = always("no outcome is reversed in silence", |_, world| {
    world.partitions.iter().all(|it| {
        let reversed = (it.skipped() & world.commits_confirmed) | (it.visible & !world.commits_asked);
        reversed & !it.in_doubt == 0
    })
});

/// A leader's own marker commits only what its producer has asked to commit.
pub const NO_GUESSED_COMMIT: Claim = always("no leader guesses a commit", |_, world| {
    world.partitions.iter().all(|it| it.settled & it.visible & !world.commits_asked == 0)
});

/// A leader's own marker aborts no record of a confirmed commit.
pub const NO_GUESSED_ABORT: Claim = always("no leader guesses an abort", |_, world| {
    world.partitions.iter().all(|it| it.settled & it.skipped() & world.commits_confirmed == 0)
});

/// Leaders can prove the outcome of all records that have missed their marker.
pub const NOTHING_IS_IN_DOUBT: Claim =
    always("nothing is in doubt", |_, world| world.partitions.iter().all(|it| it.in_doubt == 0));

/// At rest, no producer waits, and every transaction is complete at its coordinator.
pub const NO_PRODUCER_WAITS: Claim = always("no producer waits", |scenario, world| {
    !world.is_at_rest(scenario)
        || world.producers.iter().all(|it| !it.phase.awaits_response() && it.phase != Phase::Stuck)
            && world.coordinators.iter().all(|it| !it.is_completing())
});

/// No record is in a log twice.
pub const NO_DUPLICATE: Claim =
    always("no record is written twice", |_, world| !world.partitions.iter().any(|it| it.has_duplicate()));

/// Once its successor is initialized, a producer appends no batch, and opens or ends no transaction.
pub const FENCING_HOLDS: Claim = always("fencing holds", |_, world| !world.has_zombie_written);

/// The only error that ends a producer is being fenced, by a timeout or by an InitProducerId that it does not wait for.
pub const NO_FATAL_ERROR: Claim = always("no fatal error", |scenario, world| {
    world.producers.iter().zip(scenario.producers).all(|(producer, script)| match producer.phase {
        Phase::Failed(_) => false,
        Phase::Fenced => world.coordinators[script.transactional_id].has_cause_to_fence,
        _ => true,
    })
});

/// A coordinator that waits for the response to a marker is still completing that decision. So it has neither verified a batch of
/// the producer's next transaction nor sent a marker for it, whichever connections carry them.
pub const MARKERS_KEEP_THEIR_ORDER: Claim = always("a producer's markers keep their order", |_, world| {
    world.in_flight.iter().all(|message| match message {
        Message::Marker(marker) if marker.is_awaited => {
            world.coordinators[marker.coordinator].owed_decision() == Some(marker.decided_at)
        }
        _ => true,
    })
});

/// The markers of two producers are on their way to one leader, so either can arrive first.
pub const MARKERS_OVERLAP: Claim = sometimes("two producers' markers overlap", |_, world| {
    overlap(world, |message| match message {
        Message::Marker(marker) => Some((marker.partition, marker.coordinator)),
        _ => None,
    })
});

/// The same for the verifications of one leader.
pub const VERIFICATIONS_OVERLAP: Claim = sometimes("two producers' verifications overlap", |_, world| {
    overlap(world, |message| match message {
        Message::Verify(waiting) => Some((waiting.batch.partition, waiting.batch.sender.producer)),
        _ => None,
    })
});

/// Every transaction of every script is committed and read.
pub const ALL_COMMIT: Claim = sometimes("all transactions commit", |scenario, world| {
    let records = scenario.producers.iter().flat_map(|script| script.transactions).map(|it| it.len());
    world.commits_confirmed == world.visible()
        && world.visible().count_ones() as usize == records.sum::<usize>()
});

/// A partition has committed and aborted records.
pub const ABORT_BESIDE_COMMIT: Claim = sometimes("an abort lies beside a commit", |_, world| {
    world.partitions.iter().any(|it| it.visible != 0 && !it.aborted.is_empty())
});

/// Two transactions are open in one partition.
pub const INTERLEAVED: Claim = sometimes("two transactions interleave", |_, world| {
    world.partitions.iter().any(|it| it.states.open_transaction_count() > 1)
});

/// A producer is fenced.
pub const FENCED: Claim =
    sometimes("a producer is fenced", |_, world| world.producers.iter().any(|it| it.phase == Phase::Fenced));

/// A producer writes under the producer id that has replaced an exhausted one.
pub const ROTATED: Claim = sometimes("a new producer id is used", |_, world| {
    let txns = world.coordinators.iter().filter_map(|it| it.txn());
    let mut rotated = txns.filter(|txn| txn.replaced_producer_id != ProducerId::NONE);
    rotated.any(|txn| world.partitions.iter().any(|it| it.states.producer(txn.producer_id).is_some()))
});

/// A leader recognizes a batch that it has written.
pub const DUPLICATE: Claim =
    sometimes("a duplicate is recognized", |_, world| world.sight == Some(Sight::Duplicate));

/// A leader refuses a batch to which the coordinator had agreed.
pub const OVERTAKEN_BATCH: Claim =
    sometimes("a marker overtakes a verified batch", |_, world| world.sight == Some(Sight::OvertakenBatch));

/// A leader refuses a marker.
pub const LATE_MARKER: Claim =
    sometimes("a late marker is refused", |_, world| world.sight == Some(Sight::LateMarker));

/// A marker is due in a partition without a leader.
pub const MARKER_WITHOUT_LEADER: Claim =
    sometimes("a marker finds no leader", |_, world| world.sight == Some(Sight::MarkerWithoutLeader));

/// A commit arrives after the coordinator's abort.
pub const LATE_COMMIT: Claim =
    sometimes("a commit comes after the abort", |_, world| world.sight == Some(Sight::LateCommit));

/// A coordinator refuses a request for the connection that it came on.
pub const DOUBTFUL: Claim =
    sometimes("a request is doubtful", |_, world| world.sight == Some(Sight::Doubtful));

/// A new coordinator lacks its predecessor's Prepare record.
pub const LOST_DECISION: Claim =
    sometimes("a failover loses a decision", |_, world| world.sight == Some(Sight::LostDecision));

/// A new coordinator finds a Prepare record.
pub const RESUMED_DECISION: Claim =
    sometimes("a failover resumes a decision", |_, world| world.sight == Some(Sight::ResumedDecision));

/// One sync of the journal covers a coordinator's record and a partition's batch.
pub const SHARED_SYNC: Claim =
    sometimes("two steps share a sync", |_, world| world.sight == Some(Sight::SharedSync));

/// A leader writes a marker that the coordinator has dropped.
pub const SETTLED: Claim =
    sometimes("a lost marker is written", |_, world| world.sight == Some(Sight::Settled));

/// A leader goes on without a proof.
pub const IN_DOUBT: Claim =
    sometimes("records are in doubt", |_, world| world.partitions.iter().any(|it| it.in_doubt != 0));

/// Whether two messages in flight have the same partition and different owners.
fn overlap(world: &World, partition_and_owner: fn(&Message) -> Option<(usize, usize)>) -> bool {
    let all = || world.in_flight.iter().filter_map(partition_and_owner);
    all().any(|(partition, owner)| all().any(|other| other.0 == partition && other.1 != owner))
}

const fn always(name: &'static str, condition: fn(&Scenario, &World) -> bool) -> Claim {
    Property { expectation: Expectation::Always, name, condition }
}

const fn sometimes(name: &'static str, condition: fn(&Scenario, &World) -> bool) -> Claim {
    Property { expectation: Expectation::Sometimes, name, condition }
}
