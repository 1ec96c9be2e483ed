//! Two running backups, and a `take` beside one.

use std::cell::Cell;

use fencepost_backup::{Head, Options, Topics};

use super::{Case, HOUR_MS, PLAIN, both};
use crate::backup::Process;

const EVERY_MS: u64 = 200;
const IDLE_MS: i64 = 60_000;

fn running(keep_ms: Option<i64>) -> Options {
    let mut options = Options::new(keep_ms);
    options.standby_ms = 1_000;
    options
}

impl Case {
    /// As `backup run` does, while the condition holds.
    async fn keep_running(&self, process: &mut Process, goes_on: impl Fn() -> bool) {
        while goes_on() {
            _ = process.take(1_000, IDLE_MS).await;
            process.rest(EVERY_MS).await;
        }
    }

    fn run_for(&self, ms: u64, process: &mut Process, other: Option<&mut Process>) {
        let end_ms = self.stage.handle.elapsed_ms() + ms;
        let goes_on = || self.stage.handle.elapsed_ms() < end_ms;
        let second = async {
            if let Some(other) = other {
                self.keep_running(other, goes_on).await;
            }
        };
        self.run(both(self.keep_running(process, goes_on), second));
    }

    fn heads(&self) -> Vec<Head> {
        self.run(self.site.store().list()).unwrap().0
    }
}

/// The source is idle, so only the second writer's options would be news.
#[test]
fn a_second_writer_stands_by_until_the_first_is_silent() {
    let (case, mut other_options) = (Case::alone(running(None)), running(None));
    other_options.excluded = Topics::new([PLAIN]);
    let (mut first, mut second) = (case.site.launch(running(None)), case.site.launch(other_options));
    case.run_for(1_000, &mut first, None);
    assert_eq!(case.points(), [1]);
    case.run_for(5_000, &mut first, Some(&mut second));
    assert!(case.heads().iter().all(|head| head.excluded_topics == 0));
    assert!(second.writer.is_whole());
    assert!(case.stage.handle.notebook().count("backup: stands by; only this one excludes plain") > 0);

    case.run_for(2_000, &mut second, None);
    case.run_for(5_000, &mut second, Some(&mut first));
    let marks = Vec::from_iter(case.heads().iter().map(|head| head.excluded_topics));
    assert!(marks.is_sorted() && marks.ends_with(&[1, 1]), "{marks:?}");
}

#[test]
fn a_restarted_writer_goes_on_soon_although_its_predecessor_was_idle() {
    let case = Case::alone(running(None));
    case.run_for(1_000, &mut case.site.launch(running(None)), None);
    let (mut next, began_ms) = (case.site.launch(running(None)), case.stage.handle.elapsed_ms());
    case.run(next.take(0, IDLE_MS)).unwrap();
    assert!(case.stage.handle.elapsed_ms() - began_ms < 1_500);
    assert_eq!(case.points(), [1, 3]);
}

/// The table is due to be copied anew.
#[test]
fn merges_and_renewals_wait_until_a_takeover_has_held() {
    let case = Case::alone(running(Some(1_000)));
    case.write_bulk(super::TABLE, 2);
    case.take();
    case.wait(1_500);
    case.restart_with(running(Some(1_000)));
    let has_renewed = [0, 500, 500].map(|pause_ms| {
        case.wait(pause_ms);
        case.uploaded_by(|| case.take()) > super::BULK_BYTES as u64
    });
    assert_eq!(has_renewed, [false, false, true]);
}

/// The first writer has checked the store before the loss, and will not do so again for minutes.
#[test]
fn the_first_writer_mends_what_the_second_has_found() {
    let case = Case::with_secret(Options::new(None));
    let (mut first, mut second) = (case.site.launch(running(None)), case.site.launch(running(None)));
    case.run_for(1_000, &mut first, None);
    case.lose_secret();
    case.site.begin_budget();
    case.run_for(6_000, &mut first, Some(&mut second));
    assert!(first.writer.is_whole() && second.writer.is_whole());
    case.site.audit_newest();
}

#[test]
fn a_running_backup_says_that_it_waits_for_a_killed_take_and_then_goes_on() {
    let case = Case::alone(Options::new(None));
    let mut runner = case.site.launch(running(None));
    case.run_for(1_000, &mut runner, None);
    let lent = async {
        while !case.site.server.objects.borrow().contains_key("points/000000000002") {
            case.stage.handle.sleep(1).await;
        }
    };
    case.run(super::beside(std::pin::pin!(case.process.borrow_mut().take_in_peace()), lent));
    case.run_for(2_000, &mut runner, None);
    assert!(case.stage.handle.notebook().count("backup: waits for a take") > 0);
    assert_eq!(case.points(), [1]);
    case.wait(28_000);
    case.run_for(1_000, &mut runner, None);
    assert_eq!(case.points(), [1, 3]);
}

/// Each request of the `take` waits for longer than the running backup needs for a point.
#[test]
fn a_slow_take_confirms_a_keep_beside_a_running_backup() {
    let (case, mut confirming) = (Case::alone(Options::new(Some(HOUR_MS))), Options::new(Some(500)));
    case.take();
    let mut runner = case.site.launch(running(Some(500)));
    case.run_for(1_000, &mut runner, None);
    assert_eq!(runner.writer.unconfirmed_keep_ms(), Some(HOUR_MS));
    confirming.confirms_keep = true;
    case.restart_with(confirming);
    let (mut requests, is_taking) = (0, Cell::new(true));
    let mut running = std::pin::pin!(case.keep_running(&mut runner, || is_taking.get()));
    case.take_with(|_| {
        requests += 1;
        assert!(requests < 100, "it always loses");
        // The first requests check the source.
        if requests > 4 {
            case.append(PLAIN);
            case.run(super::beside(running.as_mut(), case.stage.handle.sleep(3 * EVERY_MS)));
        }
    });
    case.run(super::beside(running.as_mut(), case.stage.handle.sleep(3_000)));
    assert!(case.points()[0] > 3);
}
