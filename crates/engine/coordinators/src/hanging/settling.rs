//! Ends a producer's open records before a batch or a marker of its later transaction, which would give them its own outcome.
//! A later transaction has a later epoch or, below version 2, follows a review that has found theirs to have ended. The rule is
//! [`proven_outcome`].
//!
//! ```text
//! settle ─► find the id ─► search its log ─► conclude ─┬─► proven: write the lost marker ─┬─► the request goes on
//!    └───────────────── PROOF_WAIT_MS ──────────▲      └─► unproven: doubts.rs ───────────┘
//! ```

use std::collections::BTreeMap;
use std::sync::{Arc, Weak};

use fencepost_config::keys::HangingMode;
use fencepost_lock::Lock;
use fencepost_runtime::{Cx, Lane, OpenTxn, Replica, ReplicaState, Task, Tenure};
use fencepost_transaction::{
    Finding, HangingReason, History, HistorySearch, Remedy, TransactionalId, proven_outcome,
};
use fencepost_types::{ErrorCode, Nanos, Offset, ProducerEpoch, ProducerId, TransactionResult};

use super::look_back::look_back;
use super::{Detector, HangingTransaction};
use crate::transactions::witness::{Evidence, Suspect, ThenResult};

/// How long a producer waits for a proof. It is a third of a client's default request timeout.
const PROOF_WAIT_MS: i64 = 10_000;
/// The wait is repeated while long logs are being read, up to half of a client's default delivery timeout.
const PROOF_WAITS_MAX: u32 = 6;
/// The most requests that wait for one proof. Further ones are told to retry.
const WAITERS_MAX: usize = 64;

/// At most one entry for each open transaction. Its lock comes before a replica's.
#[derive(Default)]
pub(super) struct Settlements(Lock<BTreeMap<Suspect, (Subject, Stage)>>);

enum Stage {
    /// The requests that wait for the proof.
    Proving(Vec<Task>),
    Proven(TransactionResult),
    /// The search has failed. A request after this time gets another.
    Unproven {
        until: Nanos,
    },
    /// A request has gone on without a proof, which is reported.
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
pub struct NextTxn {
    pub producer_id: ProducerId,
    pub producer_epoch: ProducerEpoch,
    pub transactional_id: Option<TransactionalId>,
    /// Whether a coordinator has vouched for the epoch. Otherwise the client may have invented it.
    pub is_verified: bool,
}

/// Whether the producer has open records in `replica` that are older than its transaction of `epoch`.
pub fn has_earlier_txn(replica: &Replica, producer_id: ProducerId, epoch: ProducerEpoch) -> bool {
    replica.with(|state| is_earlier(state, producer_id, epoch)) == Ok(true)
}

fn is_earlier(state: &ReplicaState, producer_id: ProducerId, epoch: ProducerEpoch) -> bool {
    state.open_txn(producer_id).is_some_and(|open| {
        open.producer_epoch < epoch
            || (open.producer_epoch == epoch && state.orphaned_to(producer_id).is_some())
    })
}

impl Detector {
    /// Calls `then` once `next` may write to `replica`. Errors: those of `Self::try_settle`.
    pub fn settle(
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
        match settlements
            .get_mut(&subject.suspect())
            .filter(|entry| subject.is_covered_by(cx.now.mono, entry))
        {
            Some((_, Stage::InDoubt)) => Ok(()),
            Some((known, stage @ Stage::Unproven { .. })) => {
                *stage = Stage::InDoubt;
                let is_same_epoch = next.producer_epoch == known.open.producer_epoch;
                let remedy = if is_same_epoch { Remedy::MayBeCommitted } else { Remedy::MixedEpochs };
                self.report_doubt(cx, replica, &known.report(remedy, next.producer_epoch), known.open);
                _ = replica.with(|state| state.adopt_open_txn(next.producer_id));
                Ok(())
            }
            Some((known, Stage::Proven(result))) => {
                let known = known.clone();
                let result = *result;
                drop(settlements);
                self.write_lost_marker(cx, known, result, next)
            }
            Some((_, Stage::Proving(_))) => Err(ErrorCode::ConcurrentTransactions),
            None => {
                drop(settlements);
                self.prove(cx, subject, next);
                // librdkafka sends a request for each partition, and their waits must not add up.
                let others = if next.is_verified { self.replicas.all() } else { Vec::new() };
                for other in others.iter().filter_map(|other| Subject::before(other, next)) {
                    self.prove(cx, other, next);
                }
                Err(ErrorCode::ConcurrentTransactions)
            }
        }
    }

    /// Begins the search for a proof, unless there is one or its result.
    fn prove(self: &Arc<Self>, cx: &mut Cx, subject: Subject, next: &NextTxn) {
        let mut settlements = self.settlements.0.lock();
        let is_covered = settlements
            .get(&subject.suspect())
            .is_some_and(|entry| subject.is_covered_by(cx.now.mono, entry));
        if is_covered || !subject.is_current() {
            return;
        }
        if let Some((_, outdated)) =
            settlements.insert(subject.suspect(), (subject.clone(), Stage::Proving(Vec::new())))
        {
            outdated.wake(cx);
        }
        let may_wait = next.is_verified && subject.orphaned_to().is_none();
        let proof =
            Proof { detector: Arc::downgrade(self), had_ended: subject.has_ended(), subject, may_wait };
        proof.clone().limit(cx, self.witness.pieces_searched(), PROOF_WAITS_MAX);
        cx.push(move |cx| proof.find_id(cx));
    }

    /// Keeps what a review has proven, because compaction can remove the proof before the producer returns.
    pub(super) fn keep_proof(&self, cx: &mut Cx, subject: Subject, history: History, had_ended: bool) {
        let Some(result) = self.outcome(&subject, history, had_ended) else { return };
        let mut settlements = self.settlements.0.lock();
        if subject.is_current()
            && let Some((_, before)) = settlements.insert(subject.suspect(), (subject, Stage::Proven(result)))
        {
            before.wake(cx);
        }
    }

    fn outcome(&self, subject: &Subject, history: History, had_ended: bool) -> Option<TransactionResult> {
        proven_outcome(&self.open_records(&subject.replica, subject.open, Some(history)), had_ended)
    }

    fn write_lost_marker(
        self: &Arc<Self>,
        cx: &mut Cx,
        subject: Subject,
        result: TransactionResult,
        next: &NextTxn,
    ) -> Result<(), ErrorCode> {
        let remedy = if result.is_commit() { Remedy::Commit } else { Remedy::Abort };
        let report = subject.report(remedy, next.producer_epoch);
        // A producer that goes on in the same epoch must not be fenced.
        let epoch =
            subject.open.producer_epoch.next().map_or(next.producer_epoch, |it| it.min(next.producer_epoch));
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
            is_earlier(state, next.producer_id, next.producer_epoch).then_some(())?;
            let open = state.read_open_txn(next.producer_id)?;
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

    fn is_covered_by(&self, now: Nanos, (known, stage): &(Self, Stage)) -> bool {
        known.is(self) && !matches!(stage, Stage::Unproven { until } if *until < now)
    }

    fn is_current(&self) -> bool {
        let now = self.replica.with(|state| (state.tenure(), state.open_txn(self.open.producer_id)));
        now == Ok((Ok(self.tenure), Some(self.open)))
    }

    fn orphaned_to(&self) -> Option<Offset> {
        self.replica.with(|state| state.orphaned_to(self.open.producer_id)).ok()?
    }

    /// Whether the transaction of every one of these records is known to have ended.
    pub(super) fn has_ended(&self) -> bool {
        self.orphaned_to() == Some(self.open.last_offset)
    }

    pub(super) fn evidence(&self) -> Evidence {
        Evidence {
            suspect: self.suspect(),
            likely_id: self.transactional_id.clone(),
            open_epoch: Some(self.open.producer_epoch),
            stored_epochs: None,
        }
    }

    /// The finding, once a transaction of `next_epoch` has arrived.
    pub(super) fn report(&self, remedy: Remedy, next_epoch: ProducerEpoch) -> HangingTransaction {
        let is_stale = self.open.producer_epoch < next_epoch;
        let reason = if is_stale { HangingReason::StaleEpoch } else { HangingReason::Ended };
        let finding = Finding { reason, remedy };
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
    /// [`Subject::has_ended`], before the search.
    had_ended: bool,
    /// Whether the coordinator's log is sure to show a later epoch soon.
    may_wait: bool,
}

impl Proof {
    /// Step 1: finds the transactional id, which a marker does not name.
    fn find_id(mut self, cx: &mut Cx) {
        let Some(detector) = self.detector.upgrade() else { return };
        if !self.is_awaited(&detector.settlements.0.lock()) {
            return;
        }
        let evidence = self.subject.evidence();
        detector.witness.view(
            cx,
            evidence,
            Box::new(move |cx, testimony| match testimony {
                Ok(Some(view)) => {
                    self.subject.transactional_id = Some(view.transactional_id);
                    self.search(cx);
                }
                Ok(None) => self.conclude(cx, None),
                Err(code) => self.retry(cx, code),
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
        let log_reader = detector.log_reader.clone();
        let then = move |cx: &mut Cx, history: Result<History, ErrorCode>| match history {
            Ok(history) if self.is_proven_by(history) => self.conclude(cx, Some(history)),
            // Only the partition's own log shows which markers it has got.
            Ok(history) if history.is_final() || self.had_ended => {
                look_back(
                    cx,
                    (replica, log_reader),
                    open,
                    history,
                    Box::new(|cx, history| self.conclude(cx, Some(history))),
                );
            }
            Ok(_) if !self.may_wait => self.conclude(cx, None),
            Ok(_) => self.retry(cx, ErrorCode::OffsetNotAvailable),
            Err(code) => self.retry(cx, code),
        };
        detector.witness.search(cx, transactional_id.as_deref(), search, Box::new(then));
    }

    /// Whether the coordinator's log alone proves the outcome. It never does for unverified records, which
    /// may be a late write that belongs to no transaction.
    fn is_proven_by(&self, history: History) -> bool {
        self.detector.upgrade().is_some_and(|detector| {
            let records = detector.open_records(&self.subject.replica, self.subject.open, Some(history));
            records.are_verified && proven_outcome(&records, self.had_ended).is_some()
        })
    }

    /// Searches again after a pause. After an authorization error we back off for longer than the producer
    /// waits, so we give up at once.
    fn retry(self, cx: &mut Cx, code: ErrorCode) {
        match self.detector.upgrade().map(|detector| detector.schedule.pause_ms(cx, code)) {
            Some(pause_ms @ ..PROOF_WAIT_MS) => {
                _ = cx.after(Lane::Prompt, pause_ms, move |cx| self.find_id(cx))
            }
            Some(_) | None => self.conclude(cx, None),
        }
    }

    /// Ends the search after a wait in which nothing was read beyond `pieces`, or after the last of `waits`.
    fn limit(self, cx: &Cx, pieces: u64, waits: u32) {
        cx.after(Lane::Prompt, PROOF_WAIT_MS, move |cx| {
            let detector = self.detector.upgrade().filter(|it| self.is_awaited(&it.settlements.0.lock()));
            match detector.map(|it| it.witness.pieces_searched()) {
                Some(read) if read > pieces && waits > 1 => self.limit(cx, read, waits - 1),
                Some(_) => self.conclude(cx, None),
                None => {}
            }
        });
    }

    /// Step 3: notes the result, and lets the waiting requests act on it.
    fn conclude(self, cx: &mut Cx, history: Option<History>) {
        let Some(detector) = self.detector.upgrade() else { return };
        let mut settlements = detector.settlements.0.lock();
        if !self.is_awaited(&settlements) {
            return;
        }
        let subject = self.subject;
        let outcome = history.and_then(|history| detector.outcome(&subject, history, self.had_ended));
        let stage =
            outcome.map_or(Stage::Unproven { until: cx.now.mono.plus_ms(PROOF_WAIT_MS) }, Stage::Proven);
        if let Some((_, proving)) = settlements.insert(subject.suspect(), (subject, stage)) {
            proving.wake(cx);
        }
    }

    fn is_awaited(&self, settlements: &BTreeMap<Suspect, (Subject, Stage)>) -> bool {
        matches!(settlements.get(&self.subject.suspect()), Some((known, Stage::Proving(_))) if known.is(&self.subject))
    }
}
