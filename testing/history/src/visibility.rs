//! A commit that has returned in time holds no reader back.
//!
//! A last stable offset points at the first record of the oldest open transaction. So it names the transaction to blame, and
//! one that merely waits behind another is never accused.

use std::collections::BTreeMap;

use crate::facts::{Facts, Partition, Txn};
use crate::{Anomaly, Event, Kind, Outcome};

pub(crate) fn check(facts: &Facts, within_us: u64, found: &mut Vec<Anomaly>) {
    for (name, partition) in &facts.partitions {
        let sights = facts.entries.iter().filter_map(|entry| {
            let Event::Ends { ref partition, asked_us, leader_epoch, last_stable_offset, .. } = entry.event
            else {
                return None;
            };
            (partition == name).then_some((*entry, asked_us, leader_epoch, last_stable_offset))
        });
        // The last that each leader has told.
        let reached: BTreeMap<i32, i64> =
            sights.clone().map(|(_, _, epoch, stable)| (epoch, stable)).collect();
        let mut writes: BTreeMap<_, _> =
            partition.writes.iter().filter_map(|it| Some((it.promised_offset?, it))).collect();
        for (sight, asked_us, epoch, stable) in sights {
            // The marker may have gone to a successor that this leader did not know of.
            let may_be_deposed = reached[&epoch] <= stable && reached.keys().next_back() != Some(&epoch);
            let returned_us = writes.get(&stable).and_then(|it| returned_us(facts.txn_of(it)?, within_us));
            if returned_us.is_some_and(|at_us| at_us < asked_us)
                && !may_be_deposed
                && !may_be_log_start(partition, stable)
                && let Some(write) = writes.remove(&stable)
            {
                let sentence = format!("in {name}, `{}` is not visible after its commit", write.value);
                found.push(Anomaly::new(
                    Kind::Skipped,
                    sentence,
                    facts.story(write).into_iter().chain([sight]),
                ));
            }
        }
    }
}

/// When the commit was confirmed, unless it took so long that the broker may have stopped waiting.
fn returned_us(txn: &Txn, within_us: u64) -> Option<u64> {
    let (commit, end) = txn.commit.zip(txn.end).filter(|_| txn.outcome == Outcome::Confirmed)?;
    (end.at_us - commit.at_us < within_us).then_some(end.at_us)
}

/// An open transaction whose first records are deleted holds the last stable offset at the log's start.
fn may_be_log_start(partition: &Partition, offset: i64) -> bool {
    partition.deletions.iter().any(|(_, before)| *before >= offset)
}
