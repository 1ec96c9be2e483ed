//! The ends of a partition never go back, and after the faults everything gets to them in time.

use std::collections::BTreeMap;

use crate::facts::{Facts, Partition};
use crate::{Anomaly, Entry, Event, Kind, groups};

/// One [`Event::Ends`].
#[derive(Clone, Copy)]
struct Ends<'a> {
    entry: &'a Entry,
    asked_us: u64,
    leader_epoch: i32,
    stable: i64,
    high: i64,
}

pub(crate) fn check(facts: &Facts, found: &mut Vec<Anomaly>) {
    let Some((peace, deadline_us)) = facts.peace else { return };
    let mut all_ends: BTreeMap<&str, Vec<Ends>> = BTreeMap::new();
    for &entry in &facts.entries {
        if let Event::Ends { ref partition, asked_us, leader_epoch, last_stable_offset, high_watermark } =
            entry.event
        {
            let ends =
                Ends { entry, asked_us, leader_epoch, stable: last_stable_offset, high: high_watermark };
            all_ends.entry(partition).or_default().push(ends);
        }
    }
    for (name, ends) in &all_ends {
        let deletions = facts.partitions.get(name).into_iter().flat_map(|it| &it.deletions);
        if let Some(evidence) = going_back(ends, deletions.map(|(_, below)| *below).max()) {
            found.push(Anomaly::new(
                Kind::WentBack,
                format!("the ends of {name} contradict each other"),
                evidence,
            ));
        }
    }

    let mut stuck = |sentence, last: Option<&Entry>| {
        found.push(Anomaly::new(Kind::Stuck, sentence, last.into_iter().chain([peace])));
    };
    for (name, partition) in &facts.partitions {
        let ends = all_ends.get(name).map_or(&[][..], Vec::as_slice);
        let Some(end) = settled_end(partition, ends, peace.at_us, deadline_us) else {
            stuck(
                format!("the last stable offset of {name} does not reach the end"),
                ends.last().map(|it| it.entry),
            );
            continue;
        };
        for follow in followers(facts, name) {
            let mut reads = partition.reads.iter().filter(|read| read.entry.client == follow.client);
            if !reads.clone().any(|read| read.next >= end && read.entry.at_us <= deadline_us) {
                let last = reads.next_back().map_or(follow, |read| read.entry);
                stuck(format!("{} does not reach the end of {name} at {end}", follow.client), Some(last));
            }
        }
    }
    for (group, input) in groups::outputs(facts).into_keys() {
        let writes = facts.partitions.get(input).into_iter().flat_map(|partition| &partition.writes);
        let last_input = writes.filter(|it| facts.is_committed(it)).filter_map(|it| it.promised_offset).max();
        let positions = facts.groups.get(&(group, input)).map_or(&[][..], |it| &it.positions);
        let has_passed = |offset| last_input.is_none() || offset > last_input;
        if !positions.iter().any(|(entry, _, offset)| has_passed(*offset) && entry.at_us <= deadline_us) {
            stuck(
                format!("group {group} does not reach the end of {input}"),
                positions.last().map(|it| it.0),
            );
        }
    }
    if let Err(last) = all_decided(facts, peace.at_us, deadline_us) {
        stuck("not every transaction is decided".to_owned(), last);
    }
}

/// Two sights of which the later is lower, though its leader is no older.
fn going_back<'a>(all: &[Ends<'a>], deleted_below: Option<i64>) -> Option<[&'a Entry; 2]> {
    // Only a sight that says something new needs to be compared with the later ones.
    let mut news: Vec<Ends> = Vec::new();
    for ends in all {
        if ends.stable > ends.high {
            return Some([ends.entry; 2]);
        }
        let mut earlier =
            news.iter().filter(|it| it.entry.at_us < ends.asked_us && it.leader_epoch <= ends.leader_epoch);
        // As in Kafka, a transaction that began in deleted records holds the stable offset at the log start, and each replica applies
        // its own retention. So a new leader can have a lower one.
        let is_at_start =
            |it: &Ends| it.leader_epoch < ends.leader_epoch && Some(ends.stable) <= deleted_below;
        if let Some(higher) =
            earlier.find(|it| (it.stable > ends.stable && !is_at_start(it)) || it.high > ends.high)
        {
            return Some([higher.entry, ends.entry]);
        }
        let values = |it: &Ends| (it.leader_epoch, it.stable, it.high);
        if news.last().map(values) != Some(values(ends)) {
            news.push(*ends);
        }
    }
    None
}

/// The end of a partition that is stable in time, after its last send, and is so at the last sight too.
fn settled_end(partition: &Partition, all: &[Ends], peace_us: u64, deadline_us: u64) -> Option<i64> {
    let quiet_us = partition.writes.last().map_or(0, |write| write.send.at_us).max(peace_us);
    let first = all.iter().find(|it| it.asked_us >= quiet_us && it.stable == it.high)?;
    let stays = all.last().is_some_and(|it| it.stable == it.high);
    (stays && first.entry.at_us <= deadline_us).then_some(first.high)
}

fn followers<'a>(facts: &Facts<'a>, name: &str) -> impl Iterator<Item = &'a Entry> {
    let follows =
        move |entry: &&Entry| matches!(&entry.event, Event::Follow { partition } if partition == name);
    facts.entries.iter().copied().filter(follows)
}

/// Errors: the last listing, unless one after the last transaction's beginning is empty in time, and the last one is too.
fn all_decided<'a>(facts: &Facts<'a>, peace_us: u64, deadline_us: u64) -> Result<(), Option<&'a Entry>> {
    let Some(last_begin_us) = facts.txns.values().map(|txn| txn.begin.at_us).max() else { return Ok(()) };
    let (mut is_in_time, mut last) = (false, Err(None));
    for &entry in &facts.entries {
        if let Event::Undecided { asked_us, transactional_ids } = &entry.event {
            let is_clear = transactional_ids.is_empty() && *asked_us >= last_begin_us.max(peace_us);
            is_in_time |= is_clear && entry.at_us <= deadline_us;
            last = if is_clear && is_in_time { Ok(()) } else { Err(Some(entry)) };
        }
    }
    last
}
