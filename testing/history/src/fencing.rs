//! Who must be fenced, and who must not get a fatal error.

use crate::facts::{Facts, Init, Txn};
use crate::{Anomaly, Entry, Event, Kind, Outcome};

/// The errors with which a broker says that another instance or a timeout has taken the epoch away. Below transaction
/// version 2, the last is the answer when that has also rotated the producer id.
const FENCING_CODES: [&str; 3] = ["PRODUCER_FENCED", "INVALID_PRODUCER_EPOCH", "INVALID_PRODUCER_ID_MAPPING"];

pub(crate) fn check(facts: &Facts, found: &mut Vec<Anomaly>) {
    for (name, txn) in &facts.txns {
        if let Some(evidence) = zombie_commit(facts, txn) {
            found.push(Anomaly::new(
                Kind::ZombieCommit,
                format!("{name} was committed after the fence"),
                evidence,
            ));
        }
    }
    for entry in &facts.entries {
        let Event::Fatal { request, code } = &entry.event else { continue };
        let inits = facts.inits.iter().enumerate();
        let mut own = inits.filter(|(_, it)| it.asked.client == entry.client);
        // One client's entries of the same moment are in the order of the history.
        let place = |it: &Entry| (it.at_us, std::ptr::from_ref(it));
        let own = own.rfind(|(_, it)| it.done.is_some_and(|done| place(done) < place(entry)));
        let has_cause = |(at, init): (usize, &Init)| {
            let is_late = || {
                may_have_timed_out(facts, at, entry)
                    || facts.remedies.was_gone(&entry.client, init.asked.at_us..entry.at_us)
            };
            has_rival(facts, init, entry)
                || (!facts.remedies.never_expires(init.transactional_id) && is_late())
        };
        let is_fenced = FENCING_CODES.contains(&code.as_str()) && own.is_some_and(has_cause);
        // The retry of a batch that an operator has aborted must not be confirmed.
        let is_refused_retry = (request.as_str(), code.as_str()) == ("Produce", "UNKNOWN_PRODUCER_ID")
            && own.is_some_and(|(_, init)| was_aborted_by_force(facts, init, entry));
        if !(is_fenced || is_refused_retry) {
            let sentence = format!("{} did nothing to deserve {code} for {request}", entry.client);
            found.push(Anomaly::new(
                Kind::FatalError,
                sentence,
                own.map(|it| it.1.asked).into_iter().chain([*entry]),
            ));
        }
    }
}

/// The evidence, if another instance initialized between the transaction's own initialization and its commit.
fn zombie_commit<'a>(facts: &Facts<'a>, txn: &Txn<'a>) -> Option<[&'a Entry; 4]> {
    let (own, commit, proof) = (&facts.inits[txn.init?], txn.commit?, txn.proof?);
    let own_done = own.done?;
    let mut successors = rivals(facts, own).filter(|it| it.asked.at_us > own_done.at_us);
    let fence = successors.find_map(|it| it.done.filter(|done| done.at_us < commit.at_us))?;
    Some([own_done, fence, commit, proof])
}

/// Whether another instance can have initialized between `own` and the error.
fn has_rival(facts: &Facts, own: &Init, error: &Entry) -> bool {
    rivals(facts, own)
        .any(|it| it.asked.at_us <= error.at_us && it.done.is_none_or(|done| done.at_us >= own.asked.at_us))
}

/// Whether an operator has aborted records of this id between `own` and the error.
fn was_aborted_by_force(facts: &Facts, own: &Init, error: &Entry) -> bool {
    let mut between = facts.entries.iter().filter(|it| (own.asked.at_us..=error.at_us).contains(&it.at_us));
    between.any(|it| {
        matches!(&it.event, Event::ForceAbort { transactional_id, .. } if transactional_id == own.transactional_id)
    })
}

/// Whether a transaction since that initialization can have been open for as long as its timeout.
fn may_have_timed_out(facts: &Facts, init: usize, error: &Entry) -> bool {
    let timeout_us = facts.inits[init].timeout_us;
    let is_long = |txn: &Txn| {
        let end = txn.end.filter(|_| txn.outcome != Outcome::Unknown);
        let end_us = end.map_or(error.at_us, |end| end.at_us.min(error.at_us));
        end_us.checked_sub(txn.begin.at_us).is_some_and(|open_us| open_us >= timeout_us)
    };
    timeout_us == 0 || facts.txns.values().filter(|txn| txn.init == Some(init)).any(is_long)
}

fn rivals<'a, 'b>(facts: &'b Facts<'a>, own: &'b Init) -> impl Iterator<Item = &'b Init<'a>> {
    let same_id = facts.inits.iter().filter(|it| it.transactional_id == own.transactional_id);
    same_id.filter(|it| it.asked.client != own.asked.client)
}
