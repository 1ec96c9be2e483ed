//! A cell: one shard over one replica, for one tenure.
//!
//! ```text
//! call ─► decide ─► append (one batch) ─► replay ─► absorb ─► wait for the high watermark ─► reply
//! ```
//!
//! The shard's lock is held from `decide` until the wait is registered, and the replica's lock inside it for the append.

use std::collections::BTreeMap;
use std::sync::Arc;

use fencepost_coordinator::{Decision, LogPosition, Shard, Token};
use fencepost_events::{Asker, Event};
use fencepost_records::Batch;
use fencepost_storage::MarkerAppend;
use fencepost_types::{CoordinatorEpoch, ErrorCode, Offset};

use super::arming::Alarm;
use super::ask::{Ask, AskError, AskResult, OnReply, Submission};
use super::load::{ShardLog, encode_batch, position};
use crate::kernel::lock::Lock;
use crate::kernel::{Cx, Task};
use crate::replica::open_txns::OpenTxn;
use crate::replica::role::Tenure;
use crate::replica::{CoordinatorAppend, Replica};

/// The most requests parked in one shard. The next one gets `COORDINATOR_LOAD_IN_PROGRESS`.
const PARKED_MAX: usize = 100_000;
/// The default of [`ShardHost::commit_timeout_ms`].
const COMMIT_TIMEOUT_MS: i64 = 5_000;

/// What a coordinator does around its shards: everything that a pure state machine cannot do itself.
pub trait ShardHost: ShardLog + Send + Sync + Sized + 'static {
    /// Whether the partitions that this broker leads get a shard. This must not change while the process runs.
    fn is_enabled(&self) -> bool {
        true
    }

    /// Whether other brokers take turns at leading the logs. A successor may lack what is not acknowledged, so a refusal then
    /// waits for the high watermark too.
    fn may_fail_over(&self) -> bool {
        false
    }

    /// Called under the shard's lock. How long the replies of a decision wait for the log's followers, if it has any.
    fn commit_timeout_ms(&self, _shard: &Self::Shard, _request: &<Self::Shard as Shard>::Request) -> i64 {
        COMMIT_TIMEOUT_MS
    }

    /// Adds what a load has found to its `coordinator.loaded`.
    fn describe_load(_shard: &Self::Shard, event: Event) -> Event {
        event
    }

    /// Called without a lock when a loaded shard begins to serve. Resumes the work that its state owes.
    fn activated(_cell: &Arc<ShardCell<Self>>, _cx: &mut Cx) {}

    /// Called without a lock when a shard has stopped serving. Releases what the host has parked for it, by pushing tasks.
    fn resigned(_cell: &Arc<ShardCell<Self>>, _cx: &mut Cx) {}

    /// Called under the shard's lock before `decide`. Updates the outside facts that the request carries.
    fn refresh(&self, _request: &mut <Self::Shard as Shard>::Request) {}

    /// Called under the shard's lock once a decision stands: its records, if any, are appended and not yet replayed.
    fn decided(
        _cell: &ShardCell<Self>,
        _cx: &Cx,
        _shard: &Self::Shard,
        _request: &<Self::Shard as Shard>::Request,
        _asker: Option<&Asker>,
        _records: &[<Self::Shard as Shard>::Record],
    ) {
    }

    /// Called under the shard's lock after new records have been replayed. The returned task runs once they are acknowledged,
    /// before the replies unless these have timed out.
    fn replayed(
        _cell: &Arc<ShardCell<Self>>,
        _cx: &mut Cx,
        _shard: &Self::Shard,
        _records: &[<Self::Shard as Shard>::Record],
    ) -> Option<Task> {
        None
    }

    /// Called without a lock when the shard has refused. The host may remove the cause and submit again.
    fn refused(
        _cell: &Arc<ShardCell<Self>>,
        cx: &mut Cx,
        submission: Submission<Self::Shard>,
        refusal: <Self::Shard as Shard>::Refusal,
    ) {
        submission.refuse(cx, refusal);
    }
}

/// A shard with its log.
pub struct ShardCell<H: ShardHost> {
    /// The coordinator that the shard belongs to.
    pub host: Arc<H>,
    /// The replica that holds the shard's log.
    pub replica: Arc<Replica>,
    /// The tenure in which the shard was loaded. Its state may be stale in any other.
    pub tenure: Tenure,
    state: Lock<CellState<H::Shard>>,
}

struct CellState<S: Shard> {
    shard: S,
    has_resigned: bool,
    tokens_issued: u64,
    /// Requests that the shard has accepted and not yet replied to, such as a JoinGroup during a rebalance.
    parked: BTreeMap<Token, OnReply<S>>,
    alarm: Alarm,
}

impl<S, H> ShardCell<H>
where
    H: ShardHost<Shard = S>,
    S: Shard<Request: Send, Reply: Send, Refusal: Send> + Send + 'static,
{
    /// A cell for `shard`, which has replayed the whole log of `replica` in `tenure`.
    pub fn new(host: Arc<H>, replica: Arc<Replica>, tenure: Tenure, shard: S) -> Arc<Self> {
        check_in_debug(&shard);
        let state = CellState {
            shard,
            has_resigned: false,
            tokens_issued: 0,
            parked: BTreeMap::new(),
            alarm: Alarm::default(),
        };
        Arc::new(Self { host, replica, tenure, state: Lock::new(state) })
    }

    /// Asks the shard. `then` gets the reply once everything that it depends on is acknowledged, or an error.
    pub fn call<A: Ask<H>>(
        self: &Arc<Self>,
        cx: &mut Cx,
        ask: A,
        then: impl FnOnce(&mut Cx, AskResult<H, A>) + Send + 'static,
    ) {
        self.call_with(cx, CoordinatorAppend::default(), ask, then);
    }

    /// [`Self::call`] with options for the append.
    pub fn call_with<A: Ask<H>>(
        self: &Arc<Self>,
        cx: &mut Cx,
        append: CoordinatorAppend,
        ask: A,
        then: impl FnOnce(&mut Cx, AskResult<H, A>) + Send + 'static,
    ) {
        self.submit(cx, Submission { append, ..Submission::new::<H, A>(ask, then) });
    }

    /// Has the shard decide a request, and carries out the decision.
    pub fn submit(self: &Arc<Self>, cx: &mut Cx, submission: Submission<S>) {
        self.decide(cx, submission, PARKED_MAX);
    }

    fn decide(self: &Arc<Self>, cx: &mut Cx, mut submission: Submission<S>, parked_max: usize) {
        let mut state = self.state.lock();
        if state.has_resigned || state.parked.len() >= parked_max {
            let code = if state.has_resigned { Self::moved() } else { ErrorCode::CoordinatorLoadInProgress };
            drop(state);
            return submission.fail(cx, code);
        }
        state.tokens_issued += 1;
        let token = Token(state.tokens_issued);
        self.host.refresh(&mut submission.request);
        let decision = match state.shard.decide(cx.now, token, &submission.request) {
            Ok(decision) => decision,
            Err(refusal) if self.host.may_fail_over() => {
                return self.refuse_when_acknowledged(cx, &state.shard, submission, refusal);
            }
            Err(refusal) => {
                drop(state);
                return H::refused(self, cx, submission, refusal);
            }
        };
        state.parked.insert(token, submission.on_reply);
        let code = match self.carry_out(cx, &mut state, &submission.request, decision, &submission.append) {
            Err(code) => H::append_error(code),
            // During shutdown, the request that would release this one may never come.
            Ok(()) if cx.kernel.health.is_stopping() => Self::moved(),
            Ok(()) => return,
        };
        let unanswered = state.parked.remove(&token);
        drop(state);
        if let Some(on_reply) = unanswered {
            on_reply(cx, Err(AskError::Failed(code)));
        }
    }

    fn refuse_when_acknowledged(
        self: &Arc<Self>,
        cx: &mut Cx,
        shard: &S,
        submission: Submission<S>,
        refusal: S::Refusal,
    ) {
        let (cell, timeout_ms) = (Arc::clone(self), self.host.commit_timeout_ms(shard, &submission.request));
        self.replica.queue_owed_sync(cx);
        let end = self.replica.log_end_offset();
        self.replica.wait_within(
            cx,
            end,
            self.tenure,
            timeout_ms,
            move |cx, acknowledged| match acknowledged {
                Ok(()) => H::refused(&cell, cx, submission, refusal),
                Err(code) => submission.fail(cx, H::append_error(code)),
            },
        );
    }

    /// Append, replay, absorb, wait. An error means that the append failed and nothing has changed.
    fn carry_out(
        self: &Arc<Self>,
        cx: &mut Cx,
        state: &mut CellState<S>,
        request: &S::Request,
        decision: Decision<S::Record, S::Soft, S::Reply>,
        append: &CoordinatorAppend,
    ) -> Result<(), ErrorCode> {
        let Decision { records, transactional, soft, replies } = decision;
        let (end, on_acknowledged) = if records.is_empty() {
            H::decided(self, cx, &state.shard, request, append.asker.as_ref(), &records);
            // The reply may depend on earlier records, so it waits for the whole log.
            if !append.is_unhurried {
                self.replica.queue_owed_sync(cx);
            }
            (self.replica.log_end_offset(), None)
        } else {
            let batch = encode_batch::<H>(cx.now.wall, transactional, &records)?;
            let base = self.replica.append_as_coordinator(cx, self.tenure, &batch, append);
            self.replica.traffic.count_produce(batch.bytes().len(), base.err());
            let base = base?;
            H::decided(self, cx, &state.shard, request, append.asker.as_ref(), &records);
            for (delta, record) in (0..).zip(&records) {
                state.shard.replay(position(base.plus(delta), &batch), record);
            }
            (base.plus(records.len() as i64), H::replayed(self, cx, &state.shard, &records))
        };
        if !records.is_empty() || !soft.is_empty() {
            state.alarm.end_backoff();
        }
        soft.into_iter().for_each(|change| state.shard.absorb(cx.now, change));
        check_in_debug(&state.shard);
        let unpark = |(token, reply)| Some((state.parked.remove(&token)?, reply));
        let replies: Vec<_> = replies.into_iter().filter_map(unpark).collect();
        if on_acknowledged.is_some() || !replies.is_empty() {
            let owed = on_acknowledged.map(|task| (task, Arc::clone(&self.replica)));
            let (tenure, timeout_ms) = (self.tenure, self.host.commit_timeout_ms(&state.shard, request));
            self.replica.wait_within(cx, end, tenure, timeout_ms, move |cx, acknowledged| {
                match (acknowledged, owed) {
                    (Ok(()), Some((task, _))) => task(cx),
                    // The records stay in the log, and take effect if the followers return.
                    (Err(ErrorCode::RequestTimedOut), Some((task, replica))) => {
                        replica.wait(cx, end, tenure, move |cx, late| {
                            if late.is_ok() {
                                task(cx);
                            }
                        });
                    }
                    _ => {}
                }
                for (on_reply, reply) in replies {
                    let result = acknowledged.map(|()| reply);
                    on_reply(cx, result.map_err(|code| AskError::Failed(H::append_error(code))));
                }
            });
        }
        self.arm(cx, state);
        Ok(())
    }

    /// Appends a transaction marker to the shard's log and replays it, in one step. Returns its offset.
    ///
    /// Errors: as for [`Replica::append_marker`].
    pub fn append_marker(
        self: &Arc<Self>,
        cx: &mut Cx,
        marker: MarkerAppend,
        heals: Option<OpenTxn>,
    ) -> Result<Offset, ErrorCode> {
        let mut state = self.state.lock();
        let offset = self.replica.append_marker(cx, self.tenure, marker, heals)?;
        let MarkerAppend { producer_id, producer_epoch, result, .. } = marker;
        state.shard.replay_marker(
            LogPosition { offset, producer_id, producer_epoch, is_transactional: true },
            result,
        );
        check_in_debug(&state.shard);
        self.arm(cx, &mut state);
        Ok(offset)
    }

    /// Appends the control batch that `build` makes for a base offset and replays it, in one step.
    ///
    /// Errors: the append fails, or the shard rejects the batch.
    pub fn append_control(&self, cx: &mut Cx, build: impl FnOnce(Offset) -> Batch) -> Result<(), ErrorCode> {
        let mut state = self.state.lock();
        let batch = build(self.replica.log_end_offset());
        self.replica.append_as_coordinator(cx, self.tenure, &batch, &CoordinatorAppend::default())?;
        H::replay_control(&mut state.shard, &batch)
    }

    /// Reads the state, which may be ahead of the high watermark. Responses to clients go through [`Self::call`].
    pub fn read<T>(&self, read: impl FnOnce(&S) -> T) -> T {
        read(&self.state.lock().shard)
    }

    /// Changes the shard's settings, which are not part of its state.
    pub fn configure(&self, change: impl FnOnce(&mut S)) {
        change(&mut self.state.lock().shard);
    }

    /// The epoch in which this shard's decisions are sent to others. Errors: its tenure is over.
    pub fn coordinator_epoch(&self) -> Result<CoordinatorEpoch, ErrorCode> {
        self.replica.leader_epoch_in(self.tenure).map(|epoch| CoordinatorEpoch(epoch.0))
    }

    /// The number of requests that wait for other requests.
    pub fn parked_count(&self) -> usize {
        self.state.lock().parked.len()
    }

    /// Fails the requests that wait for other requests, with the code for a coordinator that has moved. Those that wait
    /// for the high watermark are not affected.
    ///
    /// Source: Kafka GroupMetadataManager.onUnloaded.
    pub fn release_parked(&self, cx: &mut Cx) {
        for on_reply in std::mem::take(&mut self.state.lock().parked).into_values() {
            cx.push(move |cx| on_reply(cx, Err(AskError::Failed(Self::moved()))));
        }
    }

    /// Starts the shard's timers after its load.
    pub(super) fn activate(self: &Arc<Self>, cx: &mut Cx) {
        let mut state = self.state.lock();
        state.shard.loaded(cx.now);
        self.arm(cx, &mut state);
        drop(state);
        H::activated(self, cx);
    }

    /// Stops the shard permanently: it decides nothing more, and its timers and parked requests are released.
    pub(super) fn resign(self: &Arc<Self>, cx: &mut Cx) {
        let mut state = self.state.lock();
        state.has_resigned = true;
        self.arm(cx, &mut state);
        drop(state);
        self.release_parked(cx);
        H::resigned(self, cx);
    }

    fn arm(self: &Arc<Self>, cx: &Cx, state: &mut CellState<S>) {
        let deadline = state.shard.next_deadline().filter(|_| !state.has_resigned);
        let cell = Arc::clone(self);
        state.alarm.arm(cx, deadline, move |cx| cell.tick(cx));
    }

    fn tick(self: &Arc<Self>, cx: &mut Cx) {
        let mut state = self.state.lock();
        let deadline = state.shard.next_deadline();
        if state.alarm.fire(cx, deadline) {
            drop(state);
            // No limit: a tick is what releases the requests of a full shard.
            self.decide(cx, Submission::untyped(S::tick(), Box::new(|_, _| ())), usize::MAX);
            state = self.state.lock();
        }
        self.arm(cx, &mut state);
    }

    /// This coordinator's code for "look for the coordinator again".
    fn moved() -> ErrorCode {
        H::append_error(ErrorCode::NotLeaderOrFollower)
    }
}

/// A check takes time that grows with the state, so release builds run it only when a test or the simulator asks.
fn check_in_debug(shard: &impl Shard) {
    if cfg!(debug_assertions) {
        shard.check();
    }
}
