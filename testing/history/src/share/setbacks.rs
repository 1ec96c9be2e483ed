//! What resets of a group and losses of its log allow, and what they demand.

use super::loans::Loan;

/// Those of one share partition, oldest first.
#[derive(Default)]
pub(super) struct Setbacks {
    resets: Vec<Reset>,
    /// The time and the new end of the log.
    truncations: Vec<(u64, i64)>,
}

struct Reset {
    since_us: u64,
    until_us: u64,
    /// A leader may lend from the old state until its next write, so only an accept that it confirms shows that it knows.
    noticed_us: u64,
    start_offset: i64,
}

impl Setbacks {
    pub(super) fn add_reset(&mut self, since_us: u64, until_us: u64, start_offset: i64) {
        self.resets.push(Reset { since_us, until_us, noticed_us: u64::MAX, start_offset });
    }

    pub(super) fn add_truncation(&mut self, at_us: u64, end_offset: i64) {
        self.truncations.push((at_us, end_offset));
    }

    /// Must see each loan before any question is asked.
    pub(super) fn add_loan(&mut self, loan: &Loan) {
        let Some(finished_us) = loan.finished_us() else { return };
        for reset in self.resets.iter_mut().filter(|reset| reset.until_us < loan.asked_us) {
            reset.noticed_us = reset.noticed_us.min(finished_us);
        }
    }

    /// Whether the answer to `first` may have been forgotten before `second`.
    pub(super) fn may_undo(&self, offset: i64, first: &Loan, second: &Loan) -> bool {
        let is_between =
            |reset: &Reset| first.asked_us <= reset.until_us && reset.since_us <= second.acquired.at_us;
        self.resets.iter().any(is_between) || self.replaces(offset, first, second)
    }

    /// Whether the lock of `first` may have been forgotten before `second`.
    pub(super) fn may_unlock(&self, offset: i64, first: &Loan, second: &Loan) -> bool {
        let is_between =
            |reset: &Reset| first.asked_us <= reset.noticed_us && reset.since_us <= second.acquired.at_us;
        self.resets.iter().any(is_between) || self.replaces(offset, first, second)
    }

    /// Whether the leader knew that the group starts behind the offset.
    pub(super) fn forbids(&self, offset: i64, loan: &Loan) -> bool {
        let latest = self.resets.iter().rfind(|reset| reset.since_us <= loan.acquired.at_us);
        latest.is_some_and(|reset| reset.noticed_us < loan.asked_us && offset < reset.start_offset)
    }

    /// The offset from which all records must be finished, and the time before which an answer does not count.
    pub(super) fn owed_from(&self) -> (i64, u64) {
        self.resets.last().map_or((0, 0), |reset| (reset.start_offset, reset.since_us))
    }

    /// When the log lost what it had at the offset at `at_us`.
    pub(super) fn lost_us(&self, offset: i64, at_us: u64) -> Option<u64> {
        let loss = self.truncations.iter().find(|(lost_us, end)| at_us < *lost_us && offset >= *end);
        loss.map(|(lost_us, _)| *lost_us)
    }

    fn replaces(&self, offset: i64, first: &Loan, second: &Loan) -> bool {
        self.lost_us(offset, first.acquired.at_us).is_some_and(|lost_us| lost_us <= second.acquired.at_us)
    }
}
