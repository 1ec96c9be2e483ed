//! Entries in words.

use std::fmt::{Display, Formatter, Result};

use crate::{Entry, Event, Isolation, Outcome};

/// The most records of one read that are shown.
const RECORDS_SHOWN_MAX: usize = 6;

impl Display for Entry {
    fn fmt(&self, f: &mut Formatter<'_>) -> Result {
        write!(f, "{:>12.3} ms  {} {}", self.at_us as f64 / 1e3, self.client, self.event)
    }
}

impl Display for Event {
    fn fmt(&self, f: &mut Formatter<'_>) -> Result {
        match self {
            Self::Init { transactional_id, .. } => write!(f, "initializes the id {transactional_id}"),
            Self::Initialized => write!(f, "has its epoch"),
            Self::Begin { txn } => write!(f, "begins {txn}"),
            Self::Send { partition, value, txn, source, .. } => {
                write!(f, "sends `{value}` to {partition}")?;
                txn.iter().try_for_each(|txn| write!(f, " in {txn}"))?;
                source.iter().try_for_each(|it| write!(f, ", for {} at {}", it.partition, it.offset))
            }
            Self::Sent { partition, value, outcome, offset } => match (outcome, offset) {
                (Outcome::Confirmed, Some(at)) => {
                    write!(f, "is told that `{value}` is in {partition} at {at}")
                }
                (Outcome::Confirmed, None) => write!(f, "is told that `{value}` is in {partition}"),
                (Outcome::Failed, _) => write!(f, "is told that {partition} has refused `{value}`"),
                (Outcome::Unknown, _) => write!(f, "does not learn whether `{value}` is in {partition}"),
            },
            Self::Offsets { txn, group, partition, offset } => {
                write!(f, "sends offset {offset} of group {group} for {partition} in {txn}")
            }
            Self::Commit { txn } => write!(f, "asks to commit {txn}"),
            Self::End { txn, outcome: Outcome::Confirmed } => write!(f, "is told that {txn} is committed"),
            Self::End { txn, outcome: Outcome::Failed } => write!(f, "knows that {txn} is not committed"),
            Self::End { txn, outcome: Outcome::Unknown } => write!(f, "does not learn how {txn} has ended"),
            Self::Fatal { request, code } => write!(f, "gets {code} for {request}"),
            Self::Follow { partition } => write!(f, "follows {partition}"),
            Self::Read { partition, isolation, from, next, records, .. } => {
                let level = if *isolation == Isolation::ReadCommitted { "committed" } else { "uncommitted" };
                write!(f, "reads {partition} from {from} up to {next}, {level}:")?;
                for (offset, value) in records.iter().take(RECORDS_SHOWN_MAX) {
                    write!(f, " {offset}=`{value}`")?;
                }
                match records.len() {
                    0 => write!(f, " no record"),
                    1..=RECORDS_SHOWN_MAX => Ok(()),
                    count => write!(f, " and {} more", count - RECORDS_SHOWN_MAX),
                }
            }
            Self::Ends { partition, leader_epoch, last_stable_offset, high_watermark, .. } => write!(
                f,
                "sees {partition} stable up to {last_stable_offset} of {high_watermark}, in leader epoch {leader_epoch}"
            ),
            Self::Position { group, partition, offset: Some(offset), .. } => {
                write!(f, "gets the stable offset {offset} of group {group} for {partition}")
            }
            Self::Position { group, partition, offset: None, .. } => {
                write!(f, "is told that group {group} has no offset for {partition}")
            }
            Self::Undecided { transactional_ids, .. } => {
                write!(f, "lists the undecided transactions: {transactional_ids:?}")
            }
            Self::DeleteRecords { partition, before } => write!(f, "deletes {partition} below {before}"),
            Self::ForceAbort { partition, transactional_id, from } => {
                write!(f, "forces an abort of {transactional_id} in {partition} from {from}")
            }
            Self::Peace { within_ms } => write!(f, "ends the faults, and allows {within_ms} ms"),
        }
    }
}
