//! Moves the virtual clock from deadline to deadline, so that things happen in the order in which real time would bring them.

use std::time::Duration;

use fencepost_broker::Broker;
use fencepost_server::HeldClock;

/// The number of deadlines that are visited one by one. Chores recur every few seconds, so a week has too many.
const EXACT_STEPS_MAX: u32 = 500;
/// The most steps in which the rest of the span is crossed.
const COARSE_STEPS_MAX: u32 = 100;

/// Lets `span` pass, and does on this thread everything that becomes due.
pub(crate) fn advance(broker: &Broker, clock: &HeldClock<'_>, span: Duration) {
    settle(broker, clock);
    let (mut left, mut steps) = (span, 0);
    while !left.is_zero() {
        let until_next = broker.next_deadline().map_or(left, |at| clock.until(at));
        let step_min = if steps < EXACT_STEPS_MAX { Duration::ZERO } else { span / COARSE_STEPS_MAX };
        let step = until_next.max(step_min).min(left);
        clock.jump(step);
        settle(broker, clock);
        (left, steps) = (left - step, steps + 1);
    }
    broker.clock_jumped();
}

/// Runs deadlines and syncs until none is due. That ends, because the time is fixed and no request comes in.
pub(crate) fn settle(broker: &Broker, clock: &HeldClock<'_>) {
    let now = clock.now();
    while broker.can_begin_sync() || broker.next_deadline().is_some_and(|at| at <= now.mono) {
        broker.tick(now);
        broker.sync_next(|| now);
    }
}
