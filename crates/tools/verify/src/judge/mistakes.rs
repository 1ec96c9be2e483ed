//! Guesses the mistake from a failure's effect and from the application's requests.

use fencepost_protocol::ApiKey;

use super::evidence::Evidence;
use super::report::Finding;
use crate::fault::Fault;

const STARTS_AT_END: &str =
    "A partition without a committed offset starts at its end. Set auto.offset.reset=earliest.";

pub(super) fn mistake(
    fault: Fault,
    finding: Finding,
    is_in_database: bool,
    reference: &Evidence,
    run: &Evidence,
) -> &'static str {
    let sends = |api| run.habits.sends(api) || reference.habits.sends(api);
    let is_disconnect = matches!(fault, Fault::BrokerRestart | Fault::BrokerCrash | Fault::LostResponse(_));
    let is_error = matches!(fault, Fault::AbortFirst | Fault::AbortableError(_) | Fault::Timeout);
    let has_gone_on = (is_error || run.habits.has_aborted) && run.exits == 0;
    let is_one_short = reference.holds_input_back() && reference.lag.values().all(|lag| *lag == 1);
    match finding {
        Finding::AbortedRead if run.habits.reads_uncommitted => {
            "The consumer reads with read_uncommitted. Set isolation.level=read_committed."
        }
        Finding::AbortedRead => "The client library asks for read_committed, but delivers aborted records.",
        _ if run.habits.has_committed_part => {
            "The transaction was committed after a write that was refused and not repeated, so only a part of it is visible. Await the result of each send before the commit, and abort if one has failed."
        }
        _ if run.habits.changes_group && !is_in_database => {
            "Each start has another group.id, and so finds no committed offsets. Keep group.id the same."
        }
        Finding::Stall if run.exits > 1 => "The application cannot start from what the fault left behind.",
        Finding::Stall if is_disconnect && run.habits.is_librdkafka && sends(ApiKey::EndTxn) => {
            "librdkafka waits for a coordinator whose connection is gone. Set connections.max.idle.ms=5000 on the producer, and with a single broker also metadata.recovery.strategy=none."
        }
        Finding::Stall => {
            "An error is swallowed or retried for ever, or a batch is never flushed. Abort and rewind after an abortable error, and exit after a fatal one."
        }
        _ if run.habits.is_streams && !sends(ApiKey::EndTxn) && !is_in_database => {
            "Kafka Streams runs at least once. Set processing.guarantee=exactly_once_v2."
        }
        _ if fault == Fault::KillDuringInput => {
            "A request is stored in several steps, or its repeat is stored again. Write the row and its event in one database transaction, and drop repeats by their id. --in-command must repeat each request that fails."
        }
        _ if run.habits.is_fed_by_command
            && finding == Finding::Loss
            && fault == Fault::KillBefore(ApiKey::Produce) =>
        {
            in_outbox(finding)
        }
        _ if is_in_database && sends(ApiKey::Fetch) => {
            in_sink(fault, finding, reference.habits.commits_offsets())
        }
        _ if run.habits.is_fed_by_command && !reference.habits.commits_offsets() => in_outbox(finding),
        _ if run.habits.writes_plainly || (run.habits.is_read_by_command && !sends(ApiKey::EndTxn)) => {
            "Output is written outside a transaction. Set transactional.id, and commit the output and the offsets together."
        }
        _ if sends(ApiKey::OffsetCommit) && sends(ApiKey::TxnOffsetCommit) => {
            "Offsets are also committed outside the transaction, probably by auto-commit. Set enable.auto.commit=false."
        }
        Finding::Loss if sends(ApiKey::OffsetCommit) => {
            "Offsets are committed before the transaction, by a call or by auto-commit. Set enable.auto.commit=false, and send the offsets to the transaction."
        }
        Finding::Duplicate if sends(ApiKey::OffsetCommit) => {
            "Offsets are committed after the transaction, by a call or by auto-commit. Set enable.auto.commit=false, and send the offsets to the transaction."
        }
        _ if sends(ApiKey::OffsetCommit) => {
            "Offsets are committed outside the transaction, by a call or by auto-commit. Set enable.auto.commit=false, and send the offsets to the transaction."
        }
        Finding::Duplicate if !sends(ApiKey::TxnOffsetCommit) => {
            "Offsets are left to auto-commit, or not stored with the output. Send them to the transaction."
        }
        _ if is_one_short => "The committed offset is that of the last record. Commit the offset after it.",
        Finding::Loss if fault == Fault::KillFirst => STARTS_AT_END,
        Finding::Loss if fault == Fault::AbortFirst => {
            "There is no rewind after an abort where no offset is committed yet. Seek to the first record of the batch."
        }
        Finding::Loss if has_gone_on => {
            "There is no rewind after an abort. Seek to the committed offsets before the next poll."
        }
        Finding::Loss => {
            "Offsets are committed ahead of their output, or records wait only in memory. Commit both in one transaction."
        }
        Finding::WrongResult if is_error && has_gone_on => {
            "State in memory or the consumer's position is not rolled back after an abort. Restore both from what is committed."
        }
        Finding::WrongResult => {
            "State is kept only in memory. Write it to a topic in the same transaction, and restore it with read_committed at each assignment."
        }
        Finding::Duplicate => cause_of_duplicates(fault, run),
    }
}

/// For an application that sends its offsets to the transaction.
#[allow(clippy::wildcard_enum_match_arm, reason = "only a few of the faults matter")]
fn cause_of_duplicates(fault: Fault, run: &Evidence) -> &'static str {
    match fault {
        Fault::Zombie => {
            "The successor does not fence its predecessor. Keep transactional.id the same across restarts, and exit when fenced."
        }
        Fault::ZombieInGroup | Fault::Rebalance if run.habits.omits_group_metadata => {
            "The offsets are sent without the consumer's group metadata, so a former owner can still commit. If the client takes only a group id, as aiokafka and KafkaJS do, use one transactional.id for each input partition, and initialize it at each assignment. Otherwise pass that metadata."
        }
        Fault::ZombieInGroup | Fault::Rebalance => {
            "Records of partitions that were taken away are still processed. Drop them in a rebalance listener, and give all instances one group.id."
        }
        Fault::LateResponse | Fault::LostResponse(_) | Fault::BrokerCrash => {
            "A call whose outcome is unknown is taken for failed. Repeat the same call, or start again from the committed offsets."
        }
        Fault::AbortFirst | Fault::AbortableError(_) | Fault::Timeout => {
            "After an error, records are both sent again and read again. Abort, drop them, and seek to the committed offsets."
        }
        _ => {
            "A transaction lacks some offsets of the records that it handles, or a restart does not begin at the committed offsets."
        }
    }
}

fn in_outbox(finding: Finding) -> &'static str {
    if finding == Finding::Loss {
        "An event is marked as sent, or its request is answered, before the broker has acknowledged it. Store it first, \
         send it, wait for the acknowledgement, and only then mark it. If it only waits for a lease to end, \
         shorten the lease or raise --stall-timeout."
    } else {
        "An event is sent again after a crash, as every outbox must. Give it an id that stays, let its readers drop \
         repeats, and compare what they keep: --out-command 'fencepost consume TOPIC --exit | sort -u'."
    }
}

fn in_sink(fault: Fault, finding: Finding, commits_offsets: bool) -> &'static str {
    match (fault, finding) {
        (Fault::KillFirst, Finding::Loss | Finding::WrongResult) => STARTS_AT_END,
        (Fault::Zombie | Fault::ZombieInGroup | Fault::Rebalance, _) if !commits_offsets => {
            "A former owner of the partition still writes to the database. Check the stored offset in the transaction \
             that changes the data, and skip a record below it."
        }
        _ if !commits_offsets => {
            "The offsets are stored apart from the data, or not at all. Write both in one database transaction, and \
             start from the stored offsets. If it stores only full batches, let it also store them after a pause."
        }
        (_, Finding::Loss) => {
            "A record's offset or id is committed before its data. Write the id and the data in one database \
             transaction, and commit offsets only after it."
        }
        _ => {
            "A record that is delivered again changes the database again, or one is skipped. Deduplicate: store its id \
             or offset in the same database transaction as its data, and commit offsets only after that."
        }
    }
}
