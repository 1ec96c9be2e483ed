//! The fetchers of one leader and stripe, one for each [`Class`], and how partitions move between them.
//!
//! ```text
//! a response on the main line ─► sort: pause the misplaced partitions ─► transfer: one roster loses them, the other gains them
//! ```
//!
//! A partition is in exactly one roster, and moves only while no request has it. So the leader gets its positions in order.

use std::sync::{Arc, Weak};

use fencepost_engine::{Cx, Lock};
use fencepost_peers::{Answer, PeerError};
use fencepost_types::Nanos;

use super::class::Class;
use super::roster::{Key, Line, Pause, Phase};
use super::round::{Fetcher, Proof, State, Stripe};
use super::{Assignment, Shared};
use crate::cluster::probes::{PROBE_BACKOFF_MS, PROVEN_FOR_MS, probe};

/// Sorting visits every partition of a fetcher, so it happens at most this often.
const SORT_INTERVAL_MS: i64 = 50;

impl Stripe {
    pub(super) fn new(shared: &Arc<Shared>, first: &Assignment) -> Arc<Self> {
        Arc::new_cyclic(|this| Self {
            number: first.stripe,
            fetchers: Class::ALL
                .map(|class| Fetcher::new(Arc::clone(shared), first, Weak::clone(this), class)),
            turn: Lock::default(),
        })
    }

    pub(super) fn serves(&self, assignment: &Assignment) -> bool {
        self.number == assignment.stripe && self.fetchers[0].leader == assignment.leader
    }

    /// Takes the partitions that it serves, and drops the others. If none is left, it disconnects and returns false.
    pub(super) fn assign(&self, cx: &mut Cx, assignments: &[(Key, Option<Assignment>)]) -> bool {
        let _turn = self.turn.lock();
        let mut changes: Vec<_> =
            assignments.iter().map(|(key, it)| (*key, it.as_ref().filter(|it| self.serves(it)))).collect();
        let [light, others @ ..] = &self.fetchers;
        let mut has_partitions = false;
        for fetcher in others {
            has_partitions |= fetcher.keep_unchanged(cx, &mut changes);
        }
        has_partitions |= light.assign(cx, &changes);
        if !has_partitions {
            self.fetchers.iter().for_each(|fetcher| fetcher.disconnect());
        }
        has_partitions
    }

    fn transfer(&self, cx: &mut Cx, from: Class, to: Class, pauses: &[Pause]) {
        let _turn = self.turn.lock();
        let mut entries = Vec::new();
        let give_up =
            self.fetchers[from as usize].then(|_, _, state, ()| entries = state.roster.take_paused(pauses));
        give_up(cx, ());
        let adopt = self.fetchers[to as usize].then(|_, _, state, entries| state.roster.adopt(entries));
        adopt(cx, entries);
    }
}

impl Fetcher {
    /// Passes on the partitions that belong to another class. The main line must have no request.
    pub(super) fn sort(&self, cx: &mut Cx, state: &mut State, was_large: bool) {
        let now = cx.now.mono;
        // The leader may only have dropped a session. After a second failure, these connections may be what does not work.
        let has_failed = state.failures > 1;
        if (self.class == Class::Light && !was_large) || (now < state.next_sort_at && !has_failed) {
            return;
        }
        let Some(stripe) = self.stripe.upgrade() else { return };
        state.next_sort_at = now.plus_ms(SORT_INTERVAL_MS);
        let from = self.class;
        let all_go_back =
            has_failed || !self.shared.cluster.is_enabled_in_cluster("fencepost.cluster.split.fetchers");
        for to in Class::ALL.into_iter().filter(|to| *to != from) {
            let leaving = state.roster.keys_where(|entry| {
                let next = if all_go_back {
                    Class::Light
                } else {
                    from.next(now, entry.lag.unwrap_or(0), entry.volume)
                };
                next == to && matches!(entry.phase(), Phase::Waiting | Phase::Sent(Line::Main, _))
            });
            if !leaving.is_empty() && (all_go_back || stripe.fetchers[to as usize].is_proven(cx)) {
                let pauses: Vec<_> = leaving.into_iter().map(|key| state.roster.pause(key)).collect();
                let stripe = Arc::clone(&stripe);
                cx.push(move |cx| stripe.transfer(cx, from, to, &pauses));
            }
        }
    }

    /// Notes how a request on `line` has ended.
    pub(super) fn note_ending(&self, now: Nanos, line: Line, has_succeeded: bool) {
        self.proofs.lock()[line as usize] = if has_succeeded {
            Proof { valid_until: now.plus_ms(PROVEN_FOR_MS), next_probe_at: now }
        } else {
            Proof { valid_until: now, next_probe_at: now.plus_ms(PROBE_BACKOFF_MS) }
        };
    }

    /// Whether both of its connections are known to work. If not, it finds that out for a later call.
    fn is_proven(self: &Arc<Self>, cx: &mut Cx) -> bool {
        let now = cx.now.mono;
        let mut is_proven = true;
        for line in [Line::Main, Line::Side] {
            let mut proofs = self.proofs.lock();
            let proof = &mut proofs[line as usize];
            is_proven &= now < proof.valid_until;
            if now < proof.valid_until.max(proof.next_probe_at) {
                continue;
            }
            let timeout_ms = self.timeout_ms(0);
            proof.next_probe_at = now.plus_ms(timeout_ms);
            drop(proofs);
            let this = Arc::downgrade(self);
            let then = move |cx: &mut Cx, response: Result<Answer, PeerError>| {
                if let Some(fetcher) = this.upgrade() {
                    fetcher.note_ending(cx.now.mono, line, response.is_ok());
                }
            };
            self.shared.network.exchange(cx, &self.route(line), probe(), timeout_ms, Box::new(then));
        }
        is_proven
    }
}
