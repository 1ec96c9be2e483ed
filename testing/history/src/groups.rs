//! The checks of a group's offsets, and of the output that it has made of its input.

use std::collections::BTreeMap;

use crate::facts::{Facts, Group, Write};
use crate::{Anomaly, Entry, Kind, Source};

/// The committed outputs of one group and input partition, with the name of their own partition.
type Outputs<'a> = Vec<(&'a str, &'a Source, &'a Write<'a>)>;

pub(crate) fn check(facts: &Facts, found: &mut Vec<Anomaly>) {
    for ((name, partition), group) in &facts.groups {
        if let Some((why, evidence)) = wrong_position(facts, group) {
            let sentence = format!("the offset of group {name} for {partition} {why}");
            found.push(Anomaly::new(Kind::WrongGroupOffset, sentence, evidence));
        }
    }
    for ((name, partition), outputs) in outputs(facts) {
        let group = facts.groups.get(&(name, partition));
        if let Some((why, evidence)) = wrong_output(facts, partition, group, &outputs) {
            found.push(Anomaly::new(
                Kind::WrongOutput,
                format!("group {name} on {partition}: {why}"),
                evidence,
            ));
        }
    }
}

/// Each fetched offset must come from a commit that was not replaced before the request.
fn wrong_position<'a>(facts: &Facts<'a>, group: &Group<'a>) -> Option<(&'static str, Vec<&'a Entry>)> {
    // An entry that shows an offset committed, and the earliest send that this can have been.
    let mut known: Vec<(&Entry, &Entry)> =
        group.commits.iter().filter_map(|(send, txn, _)| Some((facts.txns[txn].proof?, *send))).collect();
    for &(position, asked_us, offset) in &group.positions {
        let explanations = group.explanations(&facts.txns, position, offset);
        if offset.is_some() && explanations.is_empty() {
            let sends = group.commits.iter().filter(|(_, _, sent)| Some(*sent) == offset);
            let stories = sends.flat_map(|(send, txn, _)| [Some(*send), facts.txns[txn].end]).flatten();
            return Some(("was never committed", stories.chain([position]).collect()));
        }
        let commit_us = explanations.iter().filter_map(|(_, txn)| Some(facts.txns[txn].commit?.at_us)).max();
        let mut earlier = known.iter().filter(|(proof, _)| proof.at_us < asked_us);
        if let Some((proof, send)) = earlier.find(|(_, send)| commit_us < Some(send.at_us)) {
            return Some(("is out of date", vec![send, proof, position]));
        }
        known.extend(explanations.first().map(|(send, _)| (position, *send)));
    }
    None
}

/// By group and input partition. A group whose outputs were all aborted has an empty list.
pub(crate) fn outputs<'a>(facts: &'a Facts<'a>) -> BTreeMap<(&'a str, &'a str), Outputs<'a>> {
    let mut all: BTreeMap<_, Outputs> = BTreeMap::new();
    for (name, partition) in &facts.partitions {
        for (source, write) in partition.writes.iter().filter_map(|it| Some((it.source?, it))) {
            let outputs = all.entry((&*source.group, &*source.partition)).or_default();
            if facts.is_committed(write) && (write.is_promised() || write.last_seen.is_some()) {
                outputs.push((name, source, write));
            }
        }
    }
    all
}

fn wrong_output<'a>(
    facts: &Facts<'a>,
    input: &str,
    group: Option<&Group<'a>>,
    outputs: &Outputs<'a>,
) -> Option<(String, Vec<&'a Entry>)> {
    let writes = facts.partitions.get(input).into_iter().flat_map(|partition| &partition.writes);
    let mut inputs: Vec<(i64, &Entry)> = writes
        .filter(|write| facts.is_committed(write))
        .flat_map(|write| write.offsets.iter().map(|(offset, entry)| (*offset, *entry)))
        .collect();
    inputs.sort_by_key(|(offset, _)| *offset);
    let last = group.and_then(|group| group.positions.last());
    let end = last.and_then(|(_, _, offset)| *offset).unwrap_or(0);
    let story = |write| facts.story(write).into_iter().chain(last.map(|it| it.0)).collect();

    let mut made: BTreeMap<i64, (&str, &Write)> = BTreeMap::new();
    for &(partition, Source { offset, count, .. }, write) in outputs {
        if let Some((_, other)) = made.insert(*offset, (partition, write)) {
            let evidence = [facts.story(other), facts.story(write)].concat();
            return Some((format!("the input at {offset} has two outputs"), evidence));
        }
        let Ok(before) = inputs.binary_search_by_key(offset, |(offset, _)| *offset) else {
            return Some((
                format!("there is an output for {offset}, where no input is committed"),
                story(write),
            ));
        };
        if *offset >= end {
            return Some((format!("the input at {offset} has an output, but is not consumed"), story(write)));
        }
        if let Some(count) = count.filter(|count| *count != before as u64) {
            return Some((
                format!("the state counts {count} inputs below {offset}, not {before}"),
                story(write),
            ));
        }
    }
    if let Some((offset, entry)) =
        inputs.iter().find(|(offset, _)| *offset < end && !made.contains_key(offset))
    {
        let evidence = last.map(|it| it.0).into_iter().chain([*entry]).collect();
        return Some((format!("the input at {offset} is consumed, but has no output"), evidence));
    }
    let mut latest: BTreeMap<&str, &Write> = BTreeMap::new();
    for (offset, (partition, write)) in made.into_iter().filter(|(_, (_, it))| !it.offsets.is_empty()) {
        if let Some(earlier) =
            latest.insert(partition, write).filter(|it| it.last_offset() > write.last_offset())
        {
            let evidence = [facts.story(earlier), facts.story(write)].concat();
            return Some((format!("the output for {offset} is before that of an earlier input"), evidence));
        }
    }
    None
}
