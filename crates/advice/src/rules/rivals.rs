//! The `shared-id` that looks like too short a timeout.
//!
//! A fenced instance exits without leaving its group, so the rebalance waits for its session to end. franz-go cannot commit
//! meanwhile, and its timeout is the shorter one. So the other instance times out and exits too, and the first takes the id
//! back. This repeats for ever, and no takeover fences anyone.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec::Vec;

use super::{Case, grouped};
use crate::facts::Takeover;

/// The takeovers from live instances, for each id that seems to be shared in this way.
pub(super) fn behind_timeouts<'a>(case: &Case<'a>) -> BTreeMap<&'a str, Vec<&'a Takeover>> {
    let facts = case.facts;
    let was_alive = |it: &&'a Takeover| {
        case.refused.contains_key(&(it.id.as_str(), it.epoch - i64::from(it.follows_timeout)))
    };
    let senders =
        grouped(facts.committers.iter().filter(|it| it.members > 1 && !it.id.is_empty()), |it| &it.group);
    let for_whole_groups: BTreeSet<&str> = senders
        .values()
        .filter(|all| all.iter().all(|it| it.id == all[0].id))
        .map(|all| all[0].id.as_str())
        .collect();
    let mut turns = grouped(facts.takeovers.iter().filter(was_alive), |it| it.id.as_str());
    turns.retain(|id, turns| {
        let late = turns.iter().filter(|it| it.follows_timeout).count();
        // A single slow instance that starts again after each timeout shows neither sign.
        let has_rival = late < turns.len() || for_whole_groups.contains(id);
        late > 0 && turns.len() > 1 && has_rival
    });
    turns
}
