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
        } else if let Some(finding) = lent_twice(queue, loans) {
            report(*offset, loans[0].value, finding);
        }
    }
    let deleted_below = partition.deletions.iter().map(|(_, before)| *before).max().unwrap_or(0);
    for write in partition.writes.iter().filter(|write| is_owed(queue, write)) {
        for (offset, _) in write.offsets.range(deleted_below..) {
            let mut loans = queue.loans.get(offset).into_iter().flatten();
            if !loans.any(|loan| loan.may_be_finished() || loan.delivery_count >= queue.delivery_limit) {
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

fn lent_twice(queue: &Queue, loans: &[Loan]) -> Option<Finding> {
    let finished_us = loans.iter().filter_map(Loan::finished_us).min().unwrap_or(u64::MAX);
    if loans.iter().any(|loan| loan.asked_us > finished_us) {
        return Some((Kind::Duplicate, "was delivered again after a confirmed accept or reject"));
    }
    // A response can be late, so the broker may have lent it in either order.
    let may_follow = |first: &Loan, second: &Loan| queue.held_until_us(first) <= second.acquired.at_us;
    let mut pairs =
        loans.iter().enumerate().flat_map(|(at, one)| loans[..at].iter().map(move |other| (one, other)));
    let overlaps = pairs.any(|(one, other)| !may_follow(one, other) && !may_follow(other, one));
    overlaps.then_some((Kind::Duplicate, "had two holders at once"))
}

/// Compaction may remove a record with a key before the group gets there.
fn is_owed(queue: &Queue, write: &Write) -> bool {
    write.key.is_none() && (write.last_seen.is_some() || queue.isolation == Isolation::ReadUncommitted)
}
