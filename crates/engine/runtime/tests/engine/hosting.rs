//! Shards through elections and resignations, shown with the smallest possible coordinator: a counter.

use std::sync::Arc;

use bytes::Bytes;
use fencepost_events::Asker;
use fencepost_partition::PartitionState;
use fencepost_runtime::{
    Ask, HighWatermarkRule, Lane, Replica, ShardCell, ShardHost, ShardLog, Shards, Submission, asks,
};
use fencepost_shard::ordering::Purpose;
use fencepost_shard::{Decision, LogPosition, Record, Refusal, Shard, Token};
use fencepost_storage::LogConfig;
use fencepost_types::ErrorCode::{self, CoordinatorLoadInProgress, NotCoordinator};
use fencepost_types::wire::DecodeError;
use fencepost_types::{Deadline, LeaderEpoch, Now, PartitionIndex, Sequence};

use crate::{Engine, Seen, later};

/// Counts its records, up to 3. Its deadline is one second for each and one more, and its tick never settles it.
struct Counter(u32);
struct Incremented;
struct Full;

enum Request {
    Increment,
    Read,
    /// Gets no reply.
    Park,
    /// Replies to the first request, if that is parked.
    Tick,
}

impl Shard for Counter {
    type Request = Request;
    type Record = Incremented;
    type Soft = !;
    type Reply = Option<u32>;
    type Refusal = Full;

    fn decide(
        &self,
        _: Now,
        token: Token,
        request: &Request,
    ) -> Result<Decision<Incremented, !, Option<u32>>, Full> {
        match request {
            Request::Increment if self.0 == 3 => Err(Full),
            Request::Increment => Ok(Decision::write(vec![Incremented], token, Some(self.0 + 1))),
            Request::Read => Ok(Decision::answer(token, Some(self.0))),
            Request::Tick => {
                Ok(Decision { replies: vec![(Token(1), Some(self.0)), (token, None)], ..Decision::nothing() })
            }
            Request::Park => Ok(Decision::nothing()),
        }
    }

    fn replay(&mut self, _: LogPosition, _: &Incremented) {
        self.0 += 1;
    }

    fn absorb(&mut self, _: Now, _: !) {}

    fn next_deadline(&self) -> Option<Deadline> {
        Some(Deadline::Mono(later(1_000 * (1 + i64::from(self.0))).mono))
    }

    fn tick() -> Request {
        Request::Tick
    }

    fn check(&self) {
        assert!(self.0 <= 3);
    }
}

impl Record for Incremented {
    fn encode(&self) -> (Option<Bytes>, Option<Bytes>) {
        (None, Some(Bytes::new()))
    }

    fn decode(_: Option<&Bytes>, _: Option<&Bytes>) -> Result<Option<Self>, DecodeError> {
        Ok(Some(Self))
    }
}

impl Refusal for Full {
    fn code(&self) -> ErrorCode {
        ErrorCode::PolicyViolation
    }
}

#[derive(Default)]
struct CounterHost {
    replies_early: bool,
}

impl ShardLog for CounterHost {
    type Shard = Counter;

    const BASE_SEQUENCE: Sequence = Sequence::NONE;

    fn append_error(_: ErrorCode) -> ErrorCode {
        NotCoordinator
    }
}

/// Every hook is optional. These two claim that a journal orders the logs.
impl ShardHost for CounterHost {
    fn replies_early(cell: &ShardCell<Self>, _: &Request, _: Option<&Asker>) -> bool {
        cell.host.replies_early
    }

    fn precedes_appends(_: &ShardCell<Self>, _: &Request) -> bool {
        true
    }
}

asks! {
    CounterHost, Request => Option<u32>;

    Request => u32 { |ask| ask, Some(count) => count }
}

struct Hosted {
    engine: Engine,
    replica: Arc<Replica>,
    shards: Arc<Shards<CounterHost>>,
    replies: Seen<Result<u32, ErrorCode>>,
}

impl Hosted {
    fn new() -> Self {
        Self::with(CounterHost::default(), LogConfig::default())
    }

    fn with(host: CounterHost, log_config: LogConfig) -> Self {
        let (engine, shards) = (Engine::new(), Shards::new("counters", host));
        let replica = engine.open_with("counters", HighWatermarkRule::OwnDisk, log_config);
        shards.set_partition_count(1);
        let hosted = Self { engine, replica, shards, replies: Seen::new() };
        hosted.elect(0);
        hosted.engine.enter(|cx| hosted.shards.activate(cx));
        hosted
    }

    fn elect(&self, epoch: i32) {
        self.engine.enter(|cx| {
            self.replica.lead(cx, &PartitionState::alone(LeaderEpoch(epoch)));
            self.shards.elect(cx, &self.replica, Counter(0));
        });
    }

    fn call(&self, ask: impl Ask<CounterHost, Reply = u32>) {
        let record = self.replies.recorder();
        self.engine.enter(|cx| {
            self.shards.call(cx, "key", ask, move |_, reply| record(reply.map_err(|error| error.code())))
        });
    }
}

/// E2: replies wait for the sync, also one that only reads what others wrote. A refusal does not.
#[test]
fn replies_wait_for_the_high_watermark() {
    let hosted = Hosted::new();
    (0..4).for_each(|_| hosted.call(Request::Increment));
    hosted.call(Request::Read);
    assert_eq!(hosted.replies.take(), [Err(ErrorCode::PolicyViolation)]);
    hosted.engine.sync();
    assert_eq!(hosted.replies.take(), [1, 2, 3, 3].map(Ok));
}

/// C4: a reply runs ahead of the sync if its purpose or the host's hook says that an append follows. That never holds for a
/// replicated log, even if the host does not say that it may fail over.
#[test]
fn only_a_local_log_replies_early() {
    let cases =
        [(Purpose::Respond, false, false), (Purpose::Append, false, true), (Purpose::Respond, true, true)];
    for (purpose, replies_early, appends) in cases {
        for is_replicated in [false, true] {
            let hosted = Hosted::with(
                CounterHost { replies_early },
                LogConfig { is_replicated, ..LogConfig::default() },
            );
            let (cell, record) = (hosted.shards.cell_for("key").unwrap(), hosted.replies.recorder());
            let submission = Submission::new::<CounterHost, _>(Request::Increment, move |_, reply| {
                record(reply.map_err(|error| error.code()))
            });
            hosted.engine.enter(|cx| cell.submit_for(cx, purpose, submission));
            let early = hosted.replies.take();
            assert_eq!(!early.is_empty(), appends && !is_replicated, "{purpose:?}, {replies_early}");
            hosted.engine.sync();
            assert_eq!([early, hosted.replies.take()].concat(), [Ok(1)]);
        }
    }
}

/// A resignation fails waiting, parked and later requests, and cancels the timer. The next shard has what the log has.
#[test]
fn a_shard_resigns_and_is_loaded_again() {
    let hosted = Hosted::new();
    hosted.call(Request::Increment);
    hosted.call(Request::Park);
    hosted.engine.enter(|cx| {
        hosted.replica.follow(cx, LeaderEpoch(1));
        hosted.shards.resign(cx, PartitionIndex(0));
    });
    hosted.call(Request::Read);
    assert_eq!(hosted.replies.take(), [Err(NotCoordinator); 3]);
    assert_eq!(hosted.engine.kernel.deadline_count(Lane::Prompt), 0);

    hosted.elect(2);
    hosted.call(Request::Read);
    hosted.engine.enter(|cx| hosted.shards.activate(cx));
    hosted.call(Request::Increment);
    hosted.engine.sync();
    assert_eq!(hosted.replies.take(), [Err(CoordinatorLoadInProgress), Ok(2)]);
}

/// E3: a shard that has missed the end of its tenure neither writes nor replies in the next one.
#[test]
fn a_stale_shard_cannot_append() {
    let hosted = Hosted::new();
    hosted.engine.enter(|cx| {
        hosted.replica.follow(cx, LeaderEpoch(1));
        hosted.replica.lead(cx, &PartitionState::alone(LeaderEpoch(2)));
    });
    hosted.call(Request::Increment);
    hosted.call(Request::Read);
    assert_eq!((hosted.replies.take(), hosted.replica.log_end_offset().0), (vec![Err(NotCoordinator); 2], 0));
}

/// A new epoch within a tenure keeps the shard with its parked requests, and raises its coordinator epoch.
#[test]
fn a_reelection_keeps_the_shard() {
    let hosted = Hosted::new();
    hosted.call(Request::Park);
    hosted.elect(1);
    let cell = hosted.shards.cell_for("key").unwrap();
    assert_eq!((cell.parked_count(), cell.coordinator_epoch().unwrap().0), (1, 1));
}

/// E4: ticks that change nothing back off instead of spinning.
#[test]
fn idle_ticks_back_off() {
    let kernel = Hosted::new().engine.kernel;
    for at_ms in [1_000, 1_001, 1_003, 1_007, 1_015] {
        assert_eq!(kernel.next_deadline(Lane::Prompt), Some(later(at_ms).mono));
        kernel.tick(Lane::Prompt, later(at_ms));
    }
}

/// A shard that is full of parked requests rejects new ones, but still ticks: only a tick can release them.
#[test]
fn a_full_shard_still_ticks() {
    let hosted = Hosted::new();
    (0..=100_000).for_each(|_| hosted.call(Request::Park));
    assert_eq!(hosted.replies.take(), [Err(CoordinatorLoadInProgress)]);
    hosted.engine.kernel.tick(Lane::Prompt, later(1_000));
    assert_eq!(hosted.replies.take(), [Ok(0)]);
}

/// A request may move the deadline after its timer has been woken. The shard still has exactly one timer.
#[test]
fn a_shard_has_one_timer() {
    let Hosted { engine, shards, .. } = Hosted::new();
    engine
        .kernel
        .at(Lane::Prompt, later(999).mono, move |cx| shards.call(cx, "key", Request::Increment, |_, _| ()));
    engine.kernel.tick(Lane::Prompt, later(1_000));
    assert_eq!(engine.kernel.deadline_count(Lane::Prompt), 1);
}
