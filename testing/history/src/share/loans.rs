//! The entries of share consumers, sorted by share partition and offset.

use std::collections::BTreeMap;

use super::event::{Acknowledgement, ShareEntry, ShareEvent};
use super::setbacks::Setbacks;
use crate::{Anomaly, Isolation, Kind, Outcome};

/// One group's work on one partition.
pub(super) struct Queue<'a> {
    pub(super) group: &'a str,
    pub(super) partition: &'a str,
    pub(super) isolation: Isolation,
    pub(super) delivery_limit: i16,
    /// By offset, oldest first.
    pub(super) loans: BTreeMap<i64, Vec<Loan<'a>>>,
    pub(super) setbacks: Setbacks,
    lock_us: u64,
    unlocks: Vec<&'a ShareEntry>,
}

/// One delivery of a record.
pub(super) struct Loan<'a> {
    pub(super) acquired: &'a ShareEntry,
    pub(super) asked_us: u64,
    pub(super) value: &'a str,
    pub(super) delivery_count: i16,
    answers: Vec<Answer<'a>>,
}

struct Answer<'a> {
    sent: &'a ShareEntry,
    kind: Acknowledgement,
    outcome: Option<(&'a ShareEntry, Outcome)>,
}

type Queues<'a> = BTreeMap<(&'a str, &'a str), Queue<'a>>;

/// Adds to `found` where the entries are malformed.
pub(super) fn queues_of<'a>(shared: &'a [ShareEntry], found: &mut Vec<Anomaly>) -> Vec<Queue<'a>> {
    let mut entries = Vec::from_iter(shared);
    entries.sort_by_key(|entry| (!matches!(entry.event, ShareEvent::Follow { .. }), entry.at_us));
    let mut queues = Queues::new();
    for entry in entries {
        if let Err(why) = add(&mut queues, entry) {
            found.push(Anomaly::new(Kind::Malformed, format!("{why}\n{entry}"), []));
        }
    }
    for Queue { loans, setbacks, .. } in queues.values_mut() {
        loans.values().flatten().for_each(|loan| setbacks.add_loan(loan));
    }
    queues.into_values().collect()
}

fn add<'a>(queues: &mut Queues<'a>, entry: &'a ShareEntry) -> Result<(), &'static str> {
    const NOT_FOLLOWED: &str = "the group does not follow the partition";
    match &entry.event {
        ShareEvent::Follow { group, partition, isolation, lock_ms, delivery_limit } => {
            let queue = Queue {
                group,
                partition,
                isolation: *isolation,
                delivery_limit: *delivery_limit,
                loans: BTreeMap::new(),
                setbacks: Setbacks::default(),
                lock_us: lock_ms.saturating_mul(1_000),
                unlocks: Vec::new(),
            };
            queues.insert((group, partition), queue);
        }
        ShareEvent::Acquired { group, partition, asked_us, records } => {
            let queue = queues.get_mut(&(&**group, &**partition)).ok_or(NOT_FOLLOWED)?;
            for (offset, value, count) in records {
                let loan = Loan {
                    acquired: entry,
                    asked_us: *asked_us,
                    value,
                    delivery_count: *count,
                    answers: Vec::new(),
                };
                queue.loans.entry(*offset).or_default().push(loan);
            }
        }
        ShareEvent::Acknowledge { group, partition, r#type, offsets } => {
            let queue = queues.get_mut(&(&**group, &**partition)).ok_or(NOT_FOLLOWED)?;
            for offset in offsets {
                let loan = queue.loans_of(entry, *offset).next_back().ok_or("it was not acquired")?;
                loan.answers.push(Answer { sent: entry, kind: *r#type, outcome: None });
            }
        }
        ShareEvent::Acknowledged { group, partition, offsets, outcome } => {
            let queue = queues.get_mut(&(&**group, &**partition)).ok_or(NOT_FOLLOWED)?;
            for offset in offsets {
                let answer = queue.loans_of(entry, *offset).flat_map(|loan| &mut loan.answers).next_back();
                answer.ok_or("it was not acknowledged")?.outcome = Some((entry, *outcome));
            }
        }
        ShareEvent::Reset { group, partition, since_us, start_offset } => {
            let queue = queues.get_mut(&(&**group, &**partition)).ok_or(NOT_FOLLOWED)?;
            queue.setbacks.add_reset(*since_us, entry.at_us, *start_offset);
        }
        ShareEvent::Truncation { partition, end_offset } => {
            for queue in queues.values_mut().filter(|queue| queue.partition == partition) {
                queue.setbacks.add_truncation(entry.at_us, *end_offset);
            }
        }
        ShareEvent::Unlock { .. } => queues.values_mut().for_each(|queue| queue.unlocks.push(entry)),
    }
    Ok(())
}

impl<'a> Queue<'a> {
    /// Before this time the broker cannot have lent the record again.
    pub(super) fn held_until_us(&self, loan: &Loan) -> u64 {
        let unlocks = self.unlocks.iter().filter(|it| it.at_us >= loan.asked_us).filter_map(|entry| {
            let ShareEvent::Unlock { since_us, holder } = &entry.event else { return None };
            holder.as_ref().is_none_or(|it| *it == loan.acquired.client).then_some(*since_us)
        });
        let unlocked_us = unlocks.min().unwrap_or(u64::MAX);
        let mut until_us = loan.asked_us.saturating_add(self.lock_us).min(unlocked_us);
        for answer in &loan.answers {
            // A late acknowledgement also succeeds, if somebody else has finished the record.
            let is_in_time = answer.confirmed_us().is_some_and(|at_us| at_us < until_us);
            match answer.kind {
                Acknowledgement::Accept | Acknowledgement::Reject if is_in_time => return unlocked_us,
                Acknowledgement::Renew if is_in_time => {
                    until_us = answer.sent.at_us.saturating_add(self.lock_us).min(unlocked_us);
                }
                Acknowledgement::Release => until_us = until_us.min(answer.sent.at_us),
                Acknowledgement::Accept | Acknowledgement::Reject | Acknowledgement::Renew => {}
            }
        }
        until_us
    }

    fn loans_of(
        &mut self,
        entry: &ShareEntry,
        offset: i64,
    ) -> impl DoubleEndedIterator<Item = &mut Loan<'a>> {
        self.loans.get_mut(&offset).into_iter().flatten().filter(|it| it.acquired.client == entry.client)
    }
}

impl<'a> Loan<'a> {
    /// When its holder learned that the record is finished.
    pub(super) fn finished_us(&self) -> Option<u64> {
        self.final_answers().find_map(Answer::confirmed_us)
    }

    pub(super) fn may_be_finished_since(&self, since_us: u64) -> bool {
        self.final_answers().any(|answer| {
            !matches!(answer.outcome, Some((_, Outcome::Failed)))
                && answer.confirmed_us().is_none_or(|at_us| at_us >= since_us)
        })
    }

    pub(super) fn story(&self) -> impl Iterator<Item = &'a ShareEntry> {
        let answers = self.answers.iter().flat_map(|it| [Some(it.sent), it.outcome.map(|(entry, _)| entry)]);
        [self.acquired].into_iter().chain(answers.flatten())
    }

    fn final_answers(&self) -> impl Iterator<Item = &Answer<'a>> {
        self.answers.iter().filter(|it| matches!(it.kind, Acknowledgement::Accept | Acknowledgement::Reject))
    }
}

impl Answer<'_> {
    fn confirmed_us(&self) -> Option<u64> {
        self.outcome.filter(|(_, outcome)| *outcome == Outcome::Confirmed).map(|(entry, _)| entry.at_us)
    }
}
