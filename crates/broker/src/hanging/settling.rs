//! Ends a producer's open records before a batch or a marker of its later transaction, which would give them its own outcome.
//! The rule is [`proven_outcome`].
//!
//! ```text
//! settle ─► find the id ─► search its log ─► conclude ─┬─► proven: write the lost marker ─┬─► the request goes on
//!    └───────────────── PROOF_WAIT_MS ──────────▲      └─► unproven: doubts.rs ───────────┘
//! ```

use std::collections::BTreeMap;
use std::sync::{Arc, Weak};

use fencepost_config::keys::HangingMode;
use fencepost_engine::{Cx, Lane, Lock, OpenTxn, Replica, Task, Tenure};
use fencepost_transaction::{
    Finding, HangingReason, History, HistorySearch, Remedy, TransactionalId, proven_outcome,
};
use fencepost_types::{ErrorCode, ProducerEpoch, ProducerId, TransactionResult};

use super::look_back::look_back;
use super::{Detector, HangingTransaction};
use crate::transactions::witness::{Evidence, Suspect, ThenResult};

/// The longest that a producer waits for a proof. It is a third of a client's default request timeout.
const PROOF_WAIT_MS: i64 = 10_000;
/// The pause after an attempt that has failed, or that has read a log which is behind.
const RETRY_MS: i64 = 100;
/// The most requests that wait for one proof. Further ones are told to retry.
const WAITERS_MAX: usize = 64;

/// At most one entry for each open transaction. Its lock comes before a replica's.
#[derive(Default)]
pub(super) struct Settlements(Lock<BTreeMap<Suspect, (Subject, Stage)>>);

enum Stage {
    /// The requests that wait for the proof.
    Proving(Vec<Task>),
    Proven(TransactionResult),
    InDoubt,
}

/// Open records as one leader has them.
#[derive(Clone)]
pub(super) struct Subject {
    pub(super) replica: Arc<Replica>,
    pub(super) tenure: Tenure,
    pub(super) open: OpenTxn,
    pub(super) transactional_id: Option<TransactionalId>,
}

/// The transaction that a batch or a marker belongs to.
#[derive(Clone)]
pub(crate) struct NextTxn {
    pub(crate) producer_id: ProducerId,
    pub(crate) producer_epoch: ProducerEpoch,
    pub(crate) transactional_id: Option<TransactionalId>,
    /// Whether a coordinator has vouched for the epoch. Otherwise the client may have invented it.
    pub(crate) is_verified: bool,
}

/// Whether the producer has open records of an earlier epoch in `replica`.
pub(crate) fn has_earlier_txn(replica: &Replica, producer_id: ProducerId, epoch: ProducerEpoch) -> bool {
    replica.with(|state| state.open_txn(producer_id).is_some_and(|open| open.producer_epoch < epoch))
        == Ok(true)
}

impl Detector {
    /// Calls `then` once `next` may write to `replica`. Errors: those of [`Self::try_settle`].
    pub(crate) fn settle(
        self: &Arc<Self>,
        cx: &mut Cx,
        replica: &Arc<Replica>,
        next: NextTxn,
        then: ThenResult<()>,
    ) {
        let settled = self.try_settle(cx, replica, &next);
        if settled == Err(ErrorCode::ConcurrentTransactions)
            && let Some((_, Stage::Proving(waiters))) =
                self.settlements.0.lock().get_mut(&(replica.name.clone(), next.producer_id))
            && waiters.len() < WAITERS_MAX
        {
            let detector = Arc::clone(self);
            let replica = Arc::clone(replica);
            return waiters.push(Box::new(move |cx| detector.settle(cx, &replica, next, then)));
        }
        cx.push(move |cx| then(cx, settled));
    }

    /// Succeeds if `next` may write to `replica` now. The log keeps the lost marker ahead of whatever it writes.
    ///
    /// Errors: `CONCURRENT_TRANSACTIONS` until the search for a proof has ended; the code with which the lost marker has failed.
    pub(super) fn try_settle(
        self: &Arc<Self>,
        cx: &mut Cx,
        replica: &Arc<Replica>,
        next: &NextTxn,
    ) -> Result<(), ErrorCode> {
        let mut settlements = self.settlements.0.lock();
        let Some(subject) = Subject::before(replica, next).filter(|_| self.mode() != HangingMode::Off) else {
            return Ok(());
        };
        match settlements.get(&subject.suspect()).filter(|(known, _)| known.is(&subject)) {
            Some((_, Stage::InDoubt)) => return Ok(()),
            Some((known, Stage::Proven(result))) => {
                let known = known.clone();
                let result = *result;
                drop(settlements);
                return self.write_lost_marker(cx, known, result);
            }
            Some((_, Stage::Proving(_))) => {}
            None => {
                let proving = (subject.clone(), Stage::Proving(Vec::new()));
                if let Some((_, outdated)) = settlements.insert(subject.suspect(), proving) {
                    outdated.wake(cx);
                }
                let proof =
                    Proof { detector: Arc::downgrade(self), subject, is_next_verified: next.is_verified };
                let overdue = proof.clone();
                cx.after(Lane::Prompt, PROOF_WAIT_MS, move |cx| overdue.conclude(cx, None));
                cx.push(move |cx| proof.find_id(cx));
            }
        }
        Err(ErrorCode::ConcurrentTransactions)
    }

    /// Keeps what a review has proven, because compaction can remove the proof before the producer returns.
    pub(super) fn keep_proof(&self, cx: &mut Cx, subject: Subject, history: History) {
        let Some(result) = self.outcome(&subject, history) else { return };
        let mut settlements = self.settlements.0.lock();
        if subject.is_current()
            && let Some((_, before)) = settlements.insert(subject.suspect(), (subject, Stage::Proven(result)))
        {
            before.wake(cx);
        }
    }

    fn outcome(&self, subject: &Subject, history: History) -> Option<TransactionResult> {
        proven_outcome(&self.open_records(subject.open, Some(history)), subject.is_verified())
    }

    fn write_lost_marker(
        self: &Arc<Self>,
        cx: &mut Cx,
        subject: Subject,
        result: TransactionResult,
    ) -> Result<(), ErrorCode> {
        let report = subject.report(if result.is_commit() { Remedy::Commit } else { Remedy::Abort });
        let epoch = subject.open.producer_epoch.next().expect("the next transaction has a later epoch");
        match self.heal(cx, &subject.replica, subject.open, (result, epoch), report, |_, _| {}) {
            // Another request has just written the marker.
            Err(ErrorCode::InvalidTxnState) => Err(ErrorCode::ConcurrentTransactions),
            // A case that is not announced yet would otherwise be announced after its end.
            appended => appended.map(|()| drop(self.cases.lock().remove(&subject.suspect()))),
        }
    }
}

impl Settlements {
    /// Drops the entries among `suspects` whose records have ended, or have another leader.
    pub(super) fn prune(&self, cx: &mut Cx, suspects: impl std::ops::RangeBounds<Suspect>) {
        for (_, (_, stage)) in self.0.lock().extract_if(suspects, |_, (subject, _)| !subject.is_current()) {
            stage.wake(cx);
        }
    }

    pub(super) fn clear(&self) {
        let settlements = std::mem::take(&mut *self.0.lock());
        drop(settlements);
    }
}

impl Stage {
    fn wake(self, cx: &mut Cx) {
        if let Self::Proving(waiters) = self {
            waiters.into_iter().for_each(|waiter| cx.push_boxed(waiter));
        }
    }
}

impl Subject {
    /// The open records that are older than `next`. They are flagged, so that their end prunes their entry.
    fn before(replica: &Arc<Replica>, next: &NextTxn) -> Option<Self> {
        let found = replica.with(|state| {
            let open =
                state.read_open_txn(next.producer_id).filter(|it| it.producer_epoch < next.producer_epoch)?;
            state.flag_open_txn(next.producer_id);
            let claimed_id = || state.last_write(next.producer_id)?.transactional_id.clone();
            let transactional_id = next.transactional_id.clone().or_else(claimed_id);
            Some(Self { replica: Arc::clone(replica), tenure: state.tenure().ok()?, open, transactional_id })
        });
        found.ok()?
    }

    fn suspect(&self) -> Suspect {
        (self.replica.name.clone(), self.open.producer_id)
    }

    fn is(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.replica, &other.replica) && self.tenure == other.tenure && self.open == other.open
    }

    fn is_current(&self) -> bool {
        let now = self.replica.with(|state| (state.tenure(), state.open_txn(self.open.producer_id)));
        now == Ok((Ok(self.tenure), Some(self.open)))
    }

    fn is_verified(&self) -> bool {
        !self.open.is_unverified && self.replica.with(|state| state.config.verifies_transactions) == Ok(true)
    }

    fn report(&self, remedy: Remedy) -> HangingTransaction {
        let finding = Finding { reason: HangingReason::StaleEpoch, remedy };
        let report =
            HangingTransaction::new(&self.suspect(), Some(self.open), None, self.open.since, finding);
        HangingTransaction { transactional_id: self.transactional_id.clone(), ..report }
    }
}

/// The search for the outcome of a [`Subject`]. It reads only committed records, so even a deposed coordinator cannot mislead it.
#[derive(Clone)]
struct Proof {
    detector: Weak<Detector>,
    subject: Subject,
    is_next_verified: bool,
}

impl Proof {
    /// Step 1: finds the transactional id, which a marker does not name.
    fn find_id(mut self, cx: &mut Cx) {
        let Some(detector) = self.detector.upgrade() else { return };
        if !self.is_awaited(&detector.settlements.0.lock()) {
            return;
        }
        let evidence = Evidence {
            suspect: self.subject.suspect(),
            likely_id: self.subject.transactional_id.clone(),
            open_epoch: Some(self.subject.open.producer_epoch),
            stored_epochs: None,
        };
        detector.witness.view(
            cx,
            evidence,
            Box::new(move |cx, testimony| match testimony {
                Ok(Some(view)) => {
                    self.subject.transactional_id = Some(view.transactional_id);
                    self.search(cx);
                }
                Ok(None) => self.conclude(cx, None),
                Err(_) => self.retry(cx),
            }),
        );
    }

    /// Step 2: reads the coordinator's log.
    fn search(self, cx: &mut Cx) {
        let Some(detector) = self.detector.upgrade() else { return };
        let Subject { replica, open, transactional_id, .. } = self.subject.clone();
        let search = HistorySearch::new(
            open.producer_id,
            replica.name.clone(),
            open.first_epoch..=open.producer_epoch,
        );
        let then = move |cx: &mut Cx, history: Result<History, ErrorCode>| match history {
            Ok(history) if history.is_final() && self.subject.is_verified() => {
                self.conclude(cx, Some(history))
            }
            // Unverified records may be a late write, which only the partition's own log shows.
            Ok(history) if history.is_final() => {
                look_back(
                    cx,
                    replica,
                    open,
                    history,
                    Box::new(|cx, history| self.conclude(cx, Some(history))),
                );
            }
            Ok(_) if !self.is_next_verified => self.conclude(cx, None),
            Ok(_) | Err(_) => self.retry(cx),
        };
        detector.witness.search(cx, transactional_id.as_deref(), search, Box::new(then));
    }

    fn retry(self, cx: &Cx) {
        cx.after(Lane::Prompt, RETRY_MS, move |cx| self.find_id(cx));
    }

    /// Step 3: notes the result, and lets the waiting requests act on it.
    fn conclude(self, cx: &mut Cx, history: Option<History>) {
        let Some(detector) = self.detector.upgrade() else { return };
        let mut settlements = detector.settlements.0.lock();
        if !self.is_awaited(&settlements) {
            return;
        }
        let subject = self.subject;
        let outcome = history.and_then(|history| detector.outcome(&subject, history));
        if outcome.is_none() && subject.is_current() {
            detector.report_doubt(cx, &subject.replica, &subject.report(Remedy::MixedEpochs), subject.open);
        }
        let stage = outcome.map_or(Stage::InDoubt, Stage::Proven);
        if let Some((_, proving)) = settlements.insert(subject.suspect(), (subject, stage)) {
            proving.wake(cx);
        }
    }

    fn is_awaited(&self, settlements: &BTreeMap<Suspect, (Subject, Stage)>) -> bool {
        matches!(settlements.get(&self.subject.suspect()), Some((known, Stage::Proving(_))) if known.is(&self.subject))
    }
}
