//! The checks of each partition's records.

use std::collections::{BTreeMap, BTreeSet};

use crate::facts::{Facts, Partition, Read, Write};
use crate::{Anomaly, Delivery, Entry, Kind, Outcome};

struct Log<'a> {
    facts: &'a Facts<'a>,
    name: &'a str,
    partition: &'a Partition<'a>,
    /// The record at each known offset.
    records: BTreeMap<i64, &'a Write<'a>>,
    found: &'a mut Vec<Anomaly>,
}

pub(crate) fn check(facts: &Facts, found: &mut Vec<Anomaly>) {
    for (name, partition) in &facts.partitions {
        let mut log = Log { facts, name, partition, records: BTreeMap::new(), found };
        log.place_records();
        log.check_order_of_sends();
        let mut reported = log.check_nothing_is_lost();
        for read in &partition.reads {
            log.check_what_was_read(read, &mut reported);
            log.check_what_was_passed_over(read, &mut reported);
        }
    }
}

impl<'a> Log<'a> {
    fn place_records(&mut self) {
        for write in &self.partition.writes {
            if write.offsets.len() > 1 && write.delivery == Delivery::ExactlyOnce {
                let sentence = format!("`{}` is at {:?}", write.value, write.offsets.keys());
                self.report(Kind::Duplicate, sentence, write.offsets.values().copied().chain([write.send]));
            }
            for (offset, entry) in &write.offsets {
                if let Some(other) = self.records.insert(*offset, write) {
                    let sentence = format!("offset {offset} has `{}` and `{}`", other.value, write.value);
                    self.report(Kind::ChangedOffset, sentence, [other.offsets[offset], entry]);
                }
            }
        }
    }

    /// A record comes after those that were confirmed before it was sent, and after the earlier ones of an idempotent producer.
    fn check_order_of_sends(&mut self) {
        let placed = self.partition.writes.iter().filter_map(|it| Some((it.promised_offset?, it)));
        let mut by_client: BTreeMap<&str, (i64, &Write)> = BTreeMap::new();
        for (offset, write) in placed.clone().filter(|(_, it)| it.delivery == Delivery::ExactlyOnce) {
            if let Some((before, earlier)) = by_client.insert(&write.send.client, (offset, write))
                && offset < before
            {
                self.report_overtaking(earlier, write);
            }
        }
        let mut placed: Vec<_> = placed.collect();
        placed.sort_by_key(|(offset, _)| *offset);
        let mut sent_last: Option<(i64, &Write)> = None;
        for (offset, write) in placed {
            if let Some((before, later)) = sent_last
                && before < offset
                && write.sent.is_some_and(|sent| sent.at_us < later.send.at_us)
            {
                self.report_overtaking(write, later);
            }
            if sent_last.is_none_or(|(_, it)| it.send.at_us < write.send.at_us) {
                sent_last = Some((offset, write));
            }
        }
    }

    fn report_overtaking(&mut self, earlier: &Write<'a>, later: &Write<'a>) {
        let sentence = format!("`{}` has overtaken `{}`", later.value, earlier.value);
        let evidence = [Some(earlier.send), earlier.sent, Some(later.send), later.sent];
        self.report(Kind::Reordered, sentence, evidence.into_iter().flatten());
    }

    /// What was confirmed or read must be read again after the faults. Returns the values that were not.
    fn check_nothing_is_lost(&mut self) -> BTreeSet<&'a str> {
        let peace_us = self.facts.peace.map_or(0, |(entry, _)| entry.at_us);
        let last_reads = self.partition.reads.iter().filter(|it| it.is_committed && it.asked_us >= peace_us);
        // A later restart may have cut the log short.
        let mut kept: BTreeSet<&str> = BTreeSet::new();
        for read in last_reads.clone() {
            let later_end = self.partition.end.filter(|(asked_us, _)| *asked_us > read.entry.at_us);
            let end = later_end.map_or(i64::MAX, |(_, end)| end);
            kept.extend(read.records.iter().filter(|(offset, _)| *offset < end).map(|(_, value)| &**value));
        }
        let mut lost = BTreeSet::new();
        for write in self.partition.writes.iter().filter(|it| !kept.contains(it.value)) {
            let is_owed =
                (write.is_promised() || !write.offsets.is_empty()) && self.facts.is_committed(write);
            let is_replaced =
                || self.successors(write, write.last_offset()).any(|it| self.facts.is_committed(it));
            if !is_owed || self.may_be_removed(write, write.last_offset(), u64::MAX) || is_replaced() {
                continue;
            }
            let covers =
                |read: &&Read| write.last_offset().is_some_and(|at| (read.from..read.next).contains(&at));
            let missing_in = last_reads.clone().find(covers).map(|read| read.entry);
            let evidence = self.facts.story(write).into_iter().chain(write.last_seen).chain(missing_in);
            if let Some(txn) = self.facts.txn_of(write).filter(|txn| txn.outcome != Outcome::Confirmed) {
                let sentence =
                    format!("`{}` is missing, though its transaction has taken effect", write.value);
                self.report(Kind::TornTransaction, sentence, evidence.chain([txn.begin]));
            } else {
                self.report(Kind::LostWrite, format!("`{}` is missing in the end", write.value), evidence);
            }
            lost.insert(write.value);
        }
        lost
    }

    fn check_what_was_read(&mut self, read: &Read<'a>, reported: &mut BTreeSet<&'a str>) {
        let mut lowest = read.from;
        for (offset, value) in read.records {
            if !(lowest..read.next).contains(offset) {
                let sentence = format!("offset {offset} was read where {lowest} or a later one was due");
                self.report(Kind::Reordered, sentence, [read.entry]);
            }
            lowest = offset.saturating_add(1);
            let write = self.partition.write(value);
            let sent = write.filter(|it| it.outcome != Outcome::Failed && it.send.at_us <= read.entry.at_us);
            let (kind, why) = match sent.map(|write| self.facts.txn_of(write)) {
                None => (Kind::Phantom, "it was refused or not sent"),
                Some(Some(txn)) if read.is_committed && !txn.may_be_committed(read.entry.at_us) => {
                    (Kind::AbortedRead, "its transaction was not committed")
                }
                Some(_) => continue,
            };
            if reported.insert(value) {
                let story = write.map(|write| self.facts.story(write)).unwrap_or_default();
                let sentence = format!("`{value}` was read at {offset}, but {why}");
                self.report(kind, sentence, story.into_iter().chain([read.entry]));
            }
        }
    }

    fn check_what_was_passed_over(&mut self, read: &Read<'a>, reported: &mut BTreeSet<&'a str>) {
        let got: BTreeSet<i64> = read.records.iter().map(|(offset, _)| *offset).collect();
        let covered = self.records.range(read.from..read.next.max(read.from));
        let missing: Vec<_> =
            covered.filter(|(at, _)| !got.contains(at)).map(|(at, it)| (*at, *it)).collect();
        for (offset, write) in missing {
            let at_us = read.entry.at_us;
            // The cleaner removes aborted records.
            let is_hidden = !self.facts.is_committed(write) && (read.is_committed || write.key.is_some());
            let may_replace = |it: &Write| {
                it.send.at_us <= at_us && self.facts.txn_of(it).is_none_or(|txn| txn.may_be_committed(at_us))
            };
            let is_excused = is_hidden
                || self.may_be_removed(write, Some(offset), at_us)
                || self.successors(write, Some(offset)).any(may_replace);
            if !is_excused && reported.insert(write.value) {
                let sentence = format!("{} was not given `{}` at {offset}", read.entry.client, write.value);
                let evidence =
                    self.facts.story(write).into_iter().chain([write.offsets[&offset], read.entry]);
                self.report(Kind::Skipped, sentence, evidence);
            }
        }
    }

    /// Whether an operator can have deleted or aborted the record. An unknown offset may be any.
    fn may_be_removed(&self, write: &Write, offset: Option<i64>, at_us: u64) -> bool {
        let Partition { deletions, forced_aborts, .. } = self.partition;
        let init = self.facts.txn_of(write).and_then(|txn| txn.init);
        let id = init.map(|at| self.facts.inits[at].transactional_id);
        deletions.iter().any(|(asked_us, before)| *asked_us <= at_us && offset < Some(*before))
            || forced_aborts.iter().any(|(it, from)| Some(*it) == id && offset.is_none_or(|at| at >= *from))
    }

    /// The later records with the same key, for which the cleaner removes this one.
    fn successors(&self, write: &Write<'a>, offset: Option<i64>) -> impl Iterator<Item = &'a Write<'a>> {
        let (key, first) = (write.key, offset.map_or(i64::MIN, |at| at.saturating_add(1)));
        let later = self.records.range(first..).map(|(_, it)| *it);
        later.take_while(move |_| key.is_some()).filter(move |it| it.key == key)
    }

    fn report(&mut self, kind: Kind, sentence: String, evidence: impl IntoIterator<Item = &'a Entry>) {
        self.found.push(Anomaly::new(kind, format!("in {}, {sentence}", self.name), evidence));
    }
}
