//! Judges a run by its output, and names the likely mistake.

use bytes::Bytes;
use fencepost_client::protocol::ApiKey;

use super::compare::{Compare, Mismatch};
use super::evidence::Evidence;
use super::report::{Case, Finding, NO_FAULT, Sample, Status};
use crate::fault::Fault;

/// The most records shown of each kind: missing, duplicated and unexpected.
const SAMPLES_MAX: usize = 3;
const SHOWN_BYTES_MAX: usize = 200;
const COMPARISONS: &str = "compare by key (--compare key), by JSON fields (--compare field:NAME), or the last value of each key (--compare last)";

/// Why a run without faults cannot be the reference.
pub(crate) fn unfit(compare: &Compare, run: &Evidence) -> Option<Case> {
    let trouble = run
        .stall
        .clone()
        .or_else(|| run.output.is_empty().then(|| "the application committed no output".into()));
    let (reason, hint) = match trouble {
        Some(reason) if run.habits.apis.is_empty() => (
            reason,
            "the command must stay in the foreground, and connect to the address in FENCEPOST_BROKERS",
        ),
        Some(reason) => (
            reason,
            "check --in and --out; --records FILE gives it input that it understands, and --stall-timeout more time",
        ),
        None => (compare.objection(&run.output)?, COMPARISONS),
    };
    Some(Case {
        hint: Some(hint.into()),
        log: run.log.clone(),
        ..Case::new(NO_FAULT, Status::CannotJudge).because(reason)
    })
}

/// How two runs without faults differ.
pub(crate) fn unsteady(compare: &Compare, first: &Evidence, second: &Evidence) -> Option<Case> {
    let mismatches = compare.mismatches(&first.output, &second.output);
    if mismatches.is_empty() {
        return None;
    }
    if second.stall.is_some() && !first.holds_input_back() {
        return unfit(compare, second);
    }
    let hint = match Compare::suggest(&first.output, &second.output) {
        _ if first.holds_input_back() && first.lag != second.lag => {
            "it leaves the last records uncommitted; choose a --count that fills its batches".into()
        }
        Some(better) => format!("the two runs agree under `--compare {better}`; you can {COMPARISONS}"),
        None => format!("{COMPARISONS}; keep local state in FENCEPOST_STATE_DIR, which is new in each run"),
    };
    let case = Case::new(NO_FAULT, Status::CannotJudge).because("the output differs even without faults");
    Some(Case { hint: Some(hint), ..with_records(case, &mismatches) })
}

pub(crate) fn judge(compare: &Compare, fault: Fault, reference: &Evidence, run: &Evidence) -> Case {
    let mismatches = compare.mismatches(&reference.output, &run.output);
    let mut case = with_records(Case::new(fault, Status::Passed), &mismatches);
    case.duration_ms = run.duration.as_millis() as u64;
    case.story = run.is_hit.then(|| fault.story());
    if mismatches.is_empty() && (run.stall.is_none() || !run.is_hit) {
        let is_untested = fault == Fault::AbortedInput && run.habits.reads_uncommitted;
        return if run.is_hit && !is_untested {
            case
        } else {
            Case { status: Status::NotHit, ..case }.because(miss(fault))
        };
    }
    case.reason.clone_from(&run.stall);
    if run.stall.is_some() {
        case.log.clone_from(&run.log);
    }
    if !run.is_hit {
        case.reason.get_or_insert_with(|| "the output differs, although the fault was not hit".into());
        return Case { status: Status::CannotJudge, ..case };
    }
    if run.habits.has_resumed_orphan {
        let reason = "it resumes a transaction after it has begun to read, when verify has aborted that";
        return Case { status: Status::CannotJudge, ..case }.because(reason);
    }
    if may_be_other_tail(compare, &case, reference, run) {
        let hint = Some("choose a --count that fills its batches".into());
        return Case { status: Status::CannotJudge, hint, ..case }.because(
            "the application leaves its last records uncommitted, and not the same ones in each run",
        );
    }
    let has_surplus = case.duplicated + case.unexpected > 0;
    let finding = match (case.missing > 0, has_surplus) {
        (_, true) if fault == Fault::AbortedInput && run.stall.is_none() => Finding::AbortedRead,
        (true, _) | (false, false) if run.stall.is_some() => Finding::Stall,
        (true, false) => Finding::Loss,
        (false, _) if case.duplicated > 0 => Finding::Duplicate,
        _ => Finding::WrongResult,
    };
    let likely_mistake = Some(mistake(fault, finding, reference, run).into());
    Case { status: Status::Failed, finding: Some(finding), likely_mistake, ..case }
}

/// Whether the difference could come from which records were left in an unfinished batch.
fn may_be_other_tail(compare: &Compare, case: &Case, reference: &Evidence, run: &Evidence) -> bool {
    let is_ahead = reference.lag.iter().any(|(at, lag)| run.lag.get(at).is_none_or(|own| own < lag));
    let is_behind = run.lag.iter().any(|(at, own)| reference.lag.get(at).is_none_or(|lag| own > lag));
    let is_explained = match compare {
        Compare::Last => is_ahead || is_behind,
        Compare::Records | Compare::Key | Compare::Fields(_) => {
            (case.missing == 0 || is_behind) && (case.duplicated + case.unexpected == 0 || is_ahead)
        }
    };
    let lacks_a_wave =
        run.stall.is_some() && reference.milestones.last().is_some_and(|count| run.output.len() <= *count);
    reference.holds_input_back() && is_explained && !lacks_a_wave
}

#[allow(clippy::wildcard_enum_match_arm, reason = "only a few of the faults matter")]
fn miss(fault: Fault) -> &'static str {
    match fault {
        Fault::Zombie | Fault::ZombieInGroup | Fault::Rebalance => {
            "no second process took up work beside the first"
        }
        Fault::AbortedInput => {
            "it reads with read_uncommitted, but these aborted records do not show in its output"
        }
        Fault::Timeout => "no transaction was open that could time out",
        _ => "the request that it waits for did not come",
    }
}

fn mistake(fault: Fault, finding: Finding, reference: &Evidence, run: &Evidence) -> &'static str {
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
        Finding::Stall if run.exits > 1 => "The application cannot start from what the fault left behind.",
        Finding::Stall if is_disconnect && run.habits.is_librdkafka => {
            "librdkafka waits for a coordinator whose connection is gone. Set connections.max.idle.ms=5000 on the producer."
        }
        Finding::Stall => {
            "An error is swallowed or retried for ever, or a batch is never flushed. Abort and rewind after an abortable error, and exit after a fatal one."
        }
        _ if run.habits.writes_plainly => {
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
        Finding::Loss if fault == Fault::KillFirst => {
            "A partition without a committed offset starts at its end. Set auto.offset.reset=earliest."
        }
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
            "The offsets are sent without the consumer's group metadata, so a former owner can still commit. Pass that metadata."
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

fn with_records(mut case: Case, mismatches: &[Mismatch<'_>]) -> Case {
    let mut tally = |count: &dyn Fn(&Mismatch<'_>) -> usize| {
        case.records.extend(mismatches.iter().filter(|it| count(it) > 0).take(SAMPLES_MAX).map(sample));
        mismatches.iter().map(count).sum()
    };
    case.missing = tally(&|it| it.missing());
    case.duplicated = tally(&|it| it.duplicated());
    case.unexpected = tally(&|it| it.unexpected());
    case
}

fn sample(mismatch: &Mismatch<'_>) -> Sample {
    let record = mismatch.found.last().or(mismatch.expected.last()).expect("the counts differ");
    let places = mismatch.found.iter().take(SAMPLES_MAX);
    Sample {
        topic: record.topic.to_string(),
        key: record.key.as_ref().map(shown),
        value: record.value.as_ref().map(shown),
        expected: mismatch.expected.len(),
        found: mismatch.found.len(),
        at: places.map(|it| format!("{}/{}@{}", it.topic, it.partition, it.offset)).collect(),
    }
}

fn shown(bytes: &Bytes) -> String {
    let text = str::from_utf8(bytes).map_or_else(|_| bytes.escape_ascii().to_string(), str::to_owned);
    let end = text.floor_char_boundary(SHOWN_BYTES_MAX);
    if end < text.len() { format!("{}…", &text[..end]) } else { text }
}
