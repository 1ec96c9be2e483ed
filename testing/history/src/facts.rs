//! A history sorted by record, transaction and group, with what follows from it about each transaction.

use std::collections::{BTreeMap, BTreeSet};

use crate::{Anomaly, Delivery, Entry, Event, Isolation, Kind, Outcome, Remedies, Source};

#[derive(Default)]
pub(crate) struct Facts<'a> {
    /// All entries, oldest first.
    pub(crate) entries: Vec<&'a Entry>,
    pub(crate) partitions: BTreeMap<&'a str, Partition<'a>>,
    pub(crate) txns: BTreeMap<&'a str, Txn<'a>>,
    /// By group and partition.
    pub(crate) groups: BTreeMap<(&'a str, &'a str), Group<'a>>,
    pub(crate) remedies: Remedies,
    pub(crate) inits: Vec<Init<'a>>,
    /// The entry, and the deadline that it sets.
    pub(crate) peace: Option<(&'a Entry, u64)>,
}

#[derive(Default)]
pub(crate) struct Partition<'a> {
    /// In the order of their sends.
    pub(crate) writes: Vec<Write<'a>>,
    by_value: BTreeMap<&'a str, usize>,
    pub(crate) reads: Vec<Read<'a>>,
    /// When the high watermark was last asked for, and the answer.
    pub(crate) end: Option<(u64, i64)>,
    /// When each deletion was asked for, and below which offset.
    pub(crate) deletions: Vec<(u64, i64)>,
    /// A transactional id, and the offset from which its records may have been aborted by force.
    pub(crate) forced_aborts: Vec<(&'a str, i64)>,
}

pub(crate) struct Write<'a> {
    pub(crate) send: &'a Entry,
    pub(crate) sent: Option<&'a Entry>,
    pub(crate) value: &'a str,
    pub(crate) txn: Option<&'a str>,
    pub(crate) key: Option<&'a str>,
    pub(crate) delivery: Delivery,
    pub(crate) source: Option<&'a Source>,
    pub(crate) outcome: Outcome,
    /// The offset in the response, if the producer may rely on it.
    pub(crate) promised_offset: Option<i64>,
    /// Each offset at which it is known to be, with the first entry that says so.
    pub(crate) offsets: BTreeMap<i64, &'a Entry>,
    /// The last read_committed read that returned it.
    pub(crate) last_seen: Option<&'a Entry>,
}

pub(crate) struct Read<'a> {
    pub(crate) entry: &'a Entry,
    pub(crate) is_committed: bool,
    pub(crate) asked_us: u64,
    pub(crate) from: i64,
    pub(crate) next: i64,
    pub(crate) records: &'a [(i64, String)],
}

pub(crate) struct Txn<'a> {
    pub(crate) begin: &'a Entry,
    pub(crate) commit: Option<&'a Entry>,
    pub(crate) end: Option<&'a Entry>,
    pub(crate) outcome: Outcome,
    /// The position of its producer's latest initialization in [`Facts::inits`].
    pub(crate) init: Option<usize>,
    /// The first entry that shows it committed: its confirmation, or a sight of one of its records or offsets.
    pub(crate) proof: Option<&'a Entry>,
}

#[derive(Default)]
pub(crate) struct Group<'a> {
    /// Each offset that was sent, with its transaction.
    pub(crate) commits: Vec<(&'a Entry, &'a str, i64)>,
    /// Each offset that was fetched, with the time of the request.
    pub(crate) positions: Vec<(&'a Entry, u64, Option<i64>)>,
    /// The offsets of the partition's known records and of its end, if the group's offset may pass markers.
    records: Option<BTreeSet<i64>>,
}

pub(crate) struct Init<'a> {
    pub(crate) asked: &'a Entry,
    pub(crate) done: Option<&'a Entry>,
    pub(crate) transactional_id: &'a str,
    pub(crate) timeout_us: u64,
}

impl<'a> Facts<'a> {
    /// Adds to `found` where the history is malformed.
    pub(crate) fn of(history: &'a [Entry], remedies: &Remedies, found: &mut Vec<Anomaly>) -> Self {
        let mut entries: Vec<&Entry> = history.iter().collect();
        entries.sort_by_key(|entry| entry.at_us);
        let mut facts = Self { remedies: remedies.clone(), ..Self::default() };
        for entry in &entries {
            if let Err(why) = facts.add(entry) {
                found.push(Anomaly::new(Kind::Malformed, why.to_owned(), [*entry]));
            }
        }
        if facts.peace.is_none() {
            found.push(Anomaly::new(Kind::Malformed, "it has no peace".to_owned(), []));
        }
        facts.entries = entries;
        facts.add_sights_of_records();
        facts.add_sights_of_offsets();
        facts
    }

    fn add(&mut self, entry: &'a Entry) -> Result<(), &'static str> {
        match &entry.event {
            Event::Init { transactional_id, timeout_ms } => {
                let timeout_us = timeout_ms.saturating_mul(1_000);
                self.inits.push(Init { asked: entry, done: None, transactional_id, timeout_us });
            }
            Event::Initialized => {
                let at = self.latest_init(entry).ok_or("the client has not asked for an epoch")?;
                self.inits[at].done = Some(entry);
            }
            Event::Begin { txn } => {
                let (init, outcome) = (self.latest_init(entry), Outcome::Unknown);
                let new = Txn { begin: entry, commit: None, end: None, outcome, init, proof: None };
                if self.txns.insert(txn, new).is_some() {
                    return Err("two transactions have one name");
                }
            }
            Event::Send { partition, value, txn, key, delivery, source } => {
                txn.iter().try_for_each(|txn| self.begun(txn).map(drop))?;
                let partition = self.partitions.entry(partition).or_default();
                if partition.by_value.insert(value, partition.writes.len()).is_some() {
                    return Err("two records of a partition have one value");
                }
                partition.writes.push(Write {
                    send: entry,
                    sent: None,
                    value,
                    txn: txn.as_deref(),
                    key: key.as_deref(),
                    delivery: *delivery,
                    source: source.as_ref(),
                    outcome: Outcome::Unknown,
                    promised_offset: None,
                    offsets: BTreeMap::new(),
                    last_seen: None,
                });
            }
            Event::Sent { partition, value, outcome, offset } => {
                let partition = self.partitions.entry(partition).or_default();
                let write =
                    &mut partition.writes[*partition.by_value.get(&**value).ok_or("it was not sent")?];
                if write.outcome != Outcome::Unknown {
                    return Err("the send has an outcome already");
                }
                (write.sent, write.outcome) = (Some(entry), *outcome);
                write.promised_offset = offset.filter(|_| write.is_promised());
                write.offsets.extend(write.promised_offset.map(|offset| (offset, entry)));
            }
            Event::Offsets { txn, group, partition, offset } => {
                self.begun(txn)?;
                self.groups.entry((group, partition)).or_default().commits.push((entry, txn, *offset));
            }
            Event::Commit { txn } => _ = self.begun(txn)?.commit.get_or_insert(entry),
            Event::End { txn, outcome } => {
                let txn = self.begun(txn)?;
                if txn.outcome != Outcome::Unknown {
                    return Err("the transaction has an outcome already");
                }
                (txn.end, txn.outcome) = (Some(entry), *outcome);
                if *outcome == Outcome::Confirmed {
                    txn.commit.ok_or("no commit was asked for")?;
                    txn.proof = Some(entry);
                }
            }
            Event::Read { partition, isolation, asked_us, from, next, records } => {
                let is_committed = *isolation == Isolation::ReadCommitted;
                let read =
                    Read { entry, is_committed, asked_us: *asked_us, from: *from, next: *next, records };
                self.partitions.entry(partition).or_default().reads.push(read);
            }
            Event::Position { group, partition, asked_us, offset } => {
                self.groups
                    .entry((group, partition))
                    .or_default()
                    .positions
                    .push((entry, *asked_us, *offset));
            }
            Event::DeleteRecords { partition, before } => {
                self.partitions.entry(partition).or_default().deletions.push((entry.at_us, *before));
            }
            Event::ForceAbort { partition, transactional_id, from } => {
                self.partitions.entry(partition).or_default().forced_aborts.push((transactional_id, *from));
            }
            Event::Peace { within_ms } => {
                let deadline_us = entry.at_us.saturating_add(within_ms.saturating_mul(1_000));
                if self.peace.replace((entry, deadline_us)).is_some() {
                    return Err("the faults end twice");
                }
            }
            Event::Follow { partition } => _ = self.partitions.entry(partition).or_default(),
            Event::Ends { partition, asked_us, high_watermark, .. } => {
                self.partitions.entry(partition).or_default().end = Some((*asked_us, *high_watermark));
            }
            Event::Fatal { .. } | Event::Undecided { .. } => {}
        }
        Ok(())
    }

    fn begun(&mut self, txn: &str) -> Result<&mut Txn<'a>, &'static str> {
        self.txns.get_mut(txn).ok_or("the transaction has not begun")
    }

    fn latest_init(&self, entry: &Entry) -> Option<usize> {
        self.inits.iter().rposition(|init| init.asked.client == entry.client)
    }

    fn add_sights_of_records(&mut self) {
        for Partition { writes, by_value, reads, .. } in self.partitions.values_mut() {
            for (read, (offset, value)) in reads.iter().flat_map(|it| it.records.iter().map(move |r| (it, r)))
            {
                let Some(write) = by_value.get(&**value).map(|at| &mut writes[*at]) else { continue };
                write.offsets.entry(*offset).or_insert(read.entry);
                if read.is_committed {
                    write.last_seen = Some(read.entry);
                    if let Some(txn) = write.txn.and_then(|txn| self.txns.get_mut(txn)) {
                        txn.prove(read.entry);
                    }
                }
            }
        }
    }

    /// An offset proves a commit if only one transaction can have committed it.
    fn add_sights_of_offsets(&mut self) {
        for ((name, partition), group) in &mut self.groups {
            let writes = self.partitions.get(partition).into_iter().flat_map(|it| &it.writes);
            let end = self.partitions.get(partition).and_then(|it| it.end).map(|(_, end)| end);
            let records = || writes.flat_map(|write| write.offsets.keys().copied()).chain(end).collect();
            group.records = self.remedies.skips_markers(name).then(records);
            for (entry, _, offset) in &group.positions {
                if let [(_, txn)] = group.explanations(&self.txns, entry, *offset)[..] {
                    self.txns.get_mut(txn).expect("it has begun").prove(entry);
                }
            }
        }
    }

    pub(crate) fn txn_of(&self, write: &Write) -> Option<&Txn<'a>> {
        self.txns.get(write.txn?)
    }

    /// Whether read_committed readers are known to get the record, if it is in the log.
    pub(crate) fn is_committed(&self, write: &Write) -> bool {
        self.txn_of(write).is_none_or(|txn| txn.proof.is_some())
    }

    /// The entries that tell what was done with a record.
    pub(crate) fn story(&self, write: &Write<'a>) -> Vec<&'a Entry> {
        let of_txn = self.txn_of(write).map(|txn| [txn.commit, txn.end, txn.proof]).unwrap_or_default();
        [Some(write.send), write.sent].into_iter().chain(of_txn).flatten().collect()
    }
}

impl<'a> Partition<'a> {
    pub(crate) fn write(&self, value: &str) -> Option<&Write<'a>> {
        self.by_value.get(value).map(|at| &self.writes[*at])
    }
}

impl Write<'_> {
    /// Whether the producer was told that the record is in the log for good.
    pub(crate) fn is_promised(&self) -> bool {
        self.outcome == Outcome::Confirmed && self.delivery != Delivery::BestEffort
    }

    pub(crate) fn last_offset(&self) -> Option<i64> {
        self.offsets.keys().next_back().copied()
    }
}

impl<'a> Txn<'a> {
    /// A sight that is an anomaly itself proves nothing.
    fn prove(&mut self, sight: &'a Entry) {
        if self.may_be_committed(sight.at_us) && self.proof.is_none_or(|proof| sight.at_us < proof.at_us) {
            self.proof = Some(sight);
        }
    }

    pub(crate) fn may_be_committed(&self, at_us: u64) -> bool {
        self.outcome != Outcome::Failed && self.commit.is_some_and(|commit| commit.at_us <= at_us)
    }
}

impl<'a> Group<'a> {
    /// Whether the committed offset `sent` may be reported as `shown`.
    fn may_show(&self, sent: i64, shown: i64) -> bool {
        let passes_none = |records: &BTreeSet<i64>| records.range(sent..shown).next().is_none();
        sent == shown || (sent < shown && self.records.as_ref().is_some_and(passes_none))
    }

    /// The sends and transactions that can have committed the offset that `position` has fetched.
    pub(crate) fn explanations(
        &self,
        txns: &BTreeMap<&str, Txn>,
        position: &Entry,
        offset: Option<i64>,
    ) -> Vec<(&'a Entry, &'a str)> {
        let equal =
            self.commits.iter().filter(|(_, _, sent)| offset.is_some_and(|it| self.may_show(*sent, it)));
        let possible = equal.filter(|(_, txn, _)| txns[txn].may_be_committed(position.at_us));
        possible.map(|(entry, txn, _)| (*entry, *txn)).collect()
    }
}
