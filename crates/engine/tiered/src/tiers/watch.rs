//! Looks at the store as a whole: whether it responds, whose claim it has, and what is damaged or belongs to nobody. While all is well,
//! that takes two requests in ten task intervals.

use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::SeqCst;

use fencepost_runtime::{Cx, Lane};
use fencepost_types::BrokerId;

use super::inventory::Inventory;
use super::{Tiers, check};
use crate::claim::Status;
use crate::host::Concern;
use crate::store::Fault;

/// Begins the question with which a broker asks another to vouch for it.
pub(super) const VOUCH: &str = "?vouch ";
/// The task intervals between two looks while all is well.
const CALM_INTERVALS: usize = 10;
/// The task intervals after which a running node has disputed the claim of its snapshot.
const DISPUTE_INTERVALS: i64 = CALM_INTERVALS as i64 + 2;
/// The task intervals within which a new broker has found a voucher.
const VOUCHER_INTERVALS: usize = 4;
const INVENTORY_INTERVALS: usize = 12 * CALM_INTERVALS;

#[derive(Default)]
pub(super) struct Watch {
    intervals: usize,
    /// For how many intervals the claim has been outdated.
    outdated_intervals: usize,
    /// Whether this process has renewed the claim.
    has_renewed: bool,
    /// Whether a broker that holds its own claim has this one in its cluster.
    is_vouched: Arc<AtomicBool>,
    inventory: Inventory,
    /// The interval from which on the next inventory measures all folders.
    measure_from: usize,
}

impl Watch {
    pub(super) fn start(self, cx: &Cx, tiers: &Arc<Tiers>) {
        self.step_after(cx, Arc::clone(tiers), 0);
    }

    fn step_after(mut self, cx: &Cx, tiers: Arc<Tiers>, pause_ms: i64) {
        cx.after(Lane::Chores, pause_ms, move |cx| {
            self.ask_for_voucher(cx, &tiers);
            let ending = Arc::clone(&tiers);
            let step = move |cx: &mut Cx| {
                let was_held = tiers.claim.is_held(cx.now.mono);
                self.step(cx, &tiers);
                self.note_standing(&tiers);
                if !was_held && tiers.claim.is_held(cx.now.mono) && !tiers.files.orders().is_empty() {
                    tiers.look_soon(cx);
                }
                self
            };
            Arc::clone(&ending.store).call(cx, step, move |cx, watch| {
                let interval_ms = ending.host.settings().task_interval_ms;
                watch.step_after(cx, ending, interval_ms);
            });
        });
    }

    fn step(&mut self, cx: &Cx, tiers: &Tiers) {
        let is_due = self.intervals.is_multiple_of(CALM_INTERVALS);
        self.intervals += 1;
        let status = tiers.claim.status();
        let is_unsettled = match status {
            Status::Unknown => true,
            Status::Held(_) => !self.has_renewed,
            Status::Outdated(_, token) => self.may_take_over(tiers, token),
        };
        if !is_due && !is_unsettled && !tiers.notes.has_trouble() {
            return;
        }
        let examined = tiers.store.confirm().and_then(|()| {
            let dispute_ms = tiers.host.settings().task_interval_ms.saturating_mul(DISPUTE_INTERVALS);
            tiers.claim.examine(cx, &tiers.store, dispute_ms)
        });
        // A store can serve its small objects and refuse the records, as when their key is disabled.
        let unreadable = tiers.notes.take_unreadable().filter(|_| examined.is_ok());
        let is_unreadable = unreadable.is_some_and(|(place, offset)| {
            matches!(check::read(cx, tiers, &place, offset, 1, &mut 0), Err(Fault::Outage(_)))
        });
        if !is_unreadable {
            tiers.notes.note_store(cx, examined.clone());
        }
        if examined.is_err() {
            return;
        }
        // A full store takes no new claim, but can be read and swept.
        if let Err(fault) = self.settle_claim(cx, tiers) {
            tracing::debug!(%fault, "the claim on the remote store is not renewed");
        }
        let damaged = tiers.notes.damaged();
        if let Some(damaged) = damaged.get(self.intervals % damaged.len().max(1)) {
            let _reported = check::read(cx, tiers, &damaged.place, damaged.offset, 1, &mut 0);
        }
        if is_due && matches!(tiers.claim.status(), Status::Held(_)) {
            let _tried_again = self.look_for_strays(cx, tiers);
        }
    }

    fn note_standing(&mut self, tiers: &Tiers) {
        let is_outdated = matches!(tiers.claim.status(), Status::Outdated(..));
        self.outdated_intervals = if is_outdated { self.outdated_intervals + 1 } else { 0 };
        let patience = tiers.host.id_in_cluster().map_or(0, |_| VOUCHER_INTERVALS);
        let was_unvouched = tiers.is_unvouched.swap(self.outdated_intervals > patience, SeqCst);
        if let Some(sentence) = tiers.copy_sentence().filter(|_| !was_unvouched) {
            tracing::warn!("{sentence}");
        }
    }

    fn settle_claim(&mut self, cx: &Cx, tiers: &Tiers) -> Result<(), Fault> {
        match tiers.claim.status() {
            Status::Outdated(newest, token) if self.may_take_over(tiers, token) => {
                tiers.claim.take_over(cx, &tiers.store, newest)?;
                self.is_vouched.store(false, SeqCst);
                self.has_renewed = true;
                tracing::info!("this log directory may now delete from the remote store");
            }
            // The first claim of a process stays until a rival has had the time to dispute it.
            Status::Held(_)
                if !self.has_renewed
                    || (tiers.claim.is_held(cx.now.mono)
                        && (tiers.has_uploaded.swap(false, SeqCst) || tiers.claim.is_tentative())) =>
            {
                self.has_renewed |= tiers.claim.renew(cx, &tiers.store)?;
            }
            Status::Unknown | Status::Held(_) | Status::Outdated(..) => {}
        }
        Ok(())
    }

    fn may_take_over(&self, tiers: &Tiers, token: u64) -> bool {
        self.is_vouched.load(SeqCst)
            || tiers.host.settings().take_over.as_deref() == Some(&format!("{token:016x}"))
    }

    /// A broker that is new, or whose disk was replaced or restored, is no copy if the rest of its cluster is none.
    fn ask_for_voucher(&self, cx: &mut Cx, tiers: &Tiers) {
        let host = &tiers.host;
        let Some(own) = host.id_in_cluster().filter(|_| self.outdated_intervals > 0) else { return };
        let Some(incarnation) = host.incarnation(cx.now.mono, own) else { return };
        for asked in host.live_brokers_with_store().iter().filter(|id| **id != own) {
            let is_vouched = Arc::clone(&self.is_vouched);
            let hear = move |_: &mut Cx, rows: Result<Vec<String>, _>| {
                is_vouched.fetch_or(rows.is_ok_and(|rows| !rows.is_empty()), SeqCst);
            };
            host.ask(cx, *asked, Concern::Others, format!("{VOUCH}{own} {incarnation}"), Box::new(hear));
        }
    }

    fn look_for_strays(&mut self, cx: &Cx, tiers: &Tiers) -> Result<(), Fault> {
        for (folder, stem) in tiers.strays.firsts() {
            if tiers.store.objects.read(&stem.description(folder), 0..1)?.is_none() {
                tiers.strays.outdate(folder);
            }
        }
        let measures_all = self.intervals >= self.measure_from;
        if measures_all || self.inventory.has_suspects() {
            self.inventory.take(cx, tiers, measures_all)?;
        }
        // A broker that has just started may not lead yet, so its first inventories follow each other sooner.
        if measures_all {
            self.measure_from = self.intervals + self.intervals.min(INVENTORY_INTERVALS);
        }
        Ok(())
    }
}

impl Tiers {
    /// A row if this broker holds its claim, and `asker` names a process of its own cluster.
    pub(super) fn vouch(&self, cx: &Cx, asker: &str) -> Vec<String> {
        let is_known = |(id, incarnation): (&str, &str)| {
            let known = id.parse().ok().and_then(|id| self.host.incarnation(cx.now.mono, BrokerId(id)));
            known.is_some_and(|known| known.to_string() == incarnation)
        };
        let vouches = self.claim.is_held(cx.now.mono) && asker.split_once(' ').is_some_and(is_known);
        Vec::from_iter(vouches.then(|| "held".to_owned()))
    }

    /// What an operator is told if this log directory is a copy.
    pub(super) fn copy_sentence(&self) -> Option<String> {
        let Status::Outdated(_, token) = self.claim.status() else { return None };
        self.is_unvouched.load(SeqCst).then(|| format!(
            "nothing is deleted from the remote store, because this log directory is a copy, or a copy of it has used the store; if \
             the other directory will never run again, run `fencepost config set --cluster fencepost.remote.log.take.over={token:016x}`"
        ))
    }
}
