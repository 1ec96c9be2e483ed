//! The checks of one group's work on one partition.

use super::loans::{Loan, Queue};
use crate::facts::{Facts, Partition, Write};
use crate::{Anomaly, Delivery, Isolation, Kind, Outcome};

type Finding = (Kind, &'static str);

pub(super) fn check(facts: &Facts, queue: &Queue, found: &mut Vec<Anomaly>) {
    let unwritten = Partition::default();
    let partition = facts.partitions.get(queue.partition).unwrap_or(&unwritten);
    let mut report = |offset: i64, value: &str, (kind, what): Finding| {
        let mut story: Vec<_> =
            queue.loans.get(&offset).into_iter().flatten().flat_map(Loan::story).collect();
        story.sort_by_key(|entry| entry.at_us);
        let first = format!("in {} of group {}, `{value}` at {offset} {what}", queue.partition, queue.group);
        let lines = Vec::from_iter([first].into_iter().chain(story.iter().map(ToString::to_string)));
        let evidence = partition.write(value).map(|write| facts.story(write)).unwrap_or_default();
        found.push(Anomaly::new(kind, lines.join("\n"), evidence));
    };
    for (offset, loans) in &queue.loans {
        let wrong = |loan: &Loan| wrong_record(facts, queue, partition.write(loan.value), *offset, loan);
        if let Some((loan, finding)) = loans.iter().find_map(|loan| Some((loan, wrong(loan)?))) {
            report(*offset, loan.value, finding);
        } else if let Some(finding) = lent_twice(queue, *offset, loans) {
            report(*offset, loans[0].value, finding);
        }
    }
    let deleted_below = partition.deletions.iter().map(|(_, before)| *before).max().unwrap_or(0);
    let (start_offset, since_us) = queue.setbacks.owed_from();
    for write in partition.writes.iter().filter(|write| is_owed(queue, write)) {
        for (offset, _) in write.offsets.range(deleted_below.max(start_offset)..) {
            let is_kept = |at_us| queue.setbacks.lost_us(*offset, at_us).is_none();
            let mut loans =
                queue.loans.get(offset).into_iter().flatten().filter(|loan| is_kept(loan.acquired.at_us));
            let ends = |loan: &Loan| {
                loan.may_be_finished_since(since_us) || loan.delivery_count >= queue.delivery_limit
            };
            if is_kept(write.send.at_us) && !loans.any(ends) {
                report(*offset, write.value, (Kind::Skipped, "is lost: it was never accepted or rejected"));
            }
        }
    }
}

fn wrong_record(
    facts: &Facts,
    queue: &Queue,
    write: Option<&Write>,
    offset: i64,
    loan: &Loan,
) -> Option<Finding> {
    let at_us = loan.acquired.at_us;
    let Some(write) = write.filter(|it| it.outcome != Outcome::Failed && it.send.at_us <= at_us) else {
        return Some((Kind::Phantom, "was delivered, but it was refused or not sent"));
    };
    let is_uncommitted =
        facts.txn_of(write).is_some_and(|txn| !txn.may_be_committed(at_us) || txn.proof.is_none());
    if queue.isolation == Isolation::ReadCommitted && is_uncommitted {
        return Some((Kind::AbortedRead, "was delivered, but its transaction was not committed"));
    }
    let is_elsewhere =
        write.delivery == Delivery::ExactlyOnce && write.offsets.keys().any(|it| *it != offset);
    is_elsewhere.then_some((Kind::ChangedOffset, "was delivered, but it has another offset"))
}

fn lent_twice(queue: &Queue, offset: i64, loans: &[Loan]) -> Option<Finding> {
    if loans.iter().any(|loan| queue.setbacks.forbids(offset, loan)) {
        return Some((Kind::Duplicate, "was delivered, but the group was reset to a later offset"));
    }
    let repeats = |first: &Loan, second: &Loan| {
        first.finished_us().is_some_and(|at_us| second.asked_us > at_us)
            && !queue.setbacks.may_undo(offset, first, second)
    };
    if loans.iter().any(|first| loans.iter().any(|second| repeats(first, second))) {
        return Some((Kind::Duplicate, "was delivered again after a confirmed accept or reject"));
    }
    // A response can be late, so the broker may have lent it in either order.
    let may_follow = |first: &Loan, second: &Loan| {
        queue.held_until_us(first) <= second.acquired.at_us
            || queue.setbacks.may_unlock(offset, first, second)
    };
    let mut pairs =
        loans.iter().enumerate().flat_map(|(at, one)| loans[..at].iter().map(move |other| (one, other)));
    let overlaps = pairs.any(|(one, other)| !may_follow(one, other) && !may_follow(other, one));
    overlaps.then_some((Kind::Duplicate, "had two holders at once"))
}

/// Compaction may remove a record with a key before the group gets there.
fn is_owed(queue: &Queue, write: &Write) -> bool {
    write.key.is_none() && (write.last_seen.is_some() || queue.isolation == Isolation::ReadUncommitted)
}
