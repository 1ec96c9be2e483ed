//! Says what `ci` is doing. Its builds and its Rust tests print nothing while all is well, which would look like a hang.

use std::sync::mpsc::{self, RecvTimeoutError, Sender};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::thread;
use std::time::{Duration, Instant};

type Steps = Vec<(&'static str, Instant)>;

static RUNNING: Mutex<Steps> = Mutex::new(Vec::new());

/// Announces a step, and has the reports name it while `work` runs.
pub fn during<T>(name: &'static str, work: impl FnOnce() -> T) -> T {
    println!("ci: {name}");
    running().push((name, Instant::now()));
    let result = work();
    running().retain(|(other, _)| *other != name);
    result
}

/// Prints the running steps at this interval, until the result is dropped.
pub fn report_every(interval: Duration) -> Sender<()> {
    let (sender, receiver) = mpsc::channel();
    let began = Instant::now();
    thread::spawn(move || {
        while receiver.recv_timeout(interval) == Err(RecvTimeoutError::Timeout) {
            if let Some(line) = report(began, Instant::now(), &running()) {
                println!("{line}");
            }
        }
    });
    sender
}

/// `None` once the last step has ended, so that no report can follow the line with the totals.
fn report(began: Instant, now: Instant, steps: &Steps) -> Option<String> {
    let step = |(name, since): &(&str, Instant)| format!("{name} ({} s)", (now - *since).as_secs());
    let (seconds, steps) = ((now - began).as_secs(), Vec::from_iter(steps.iter().map(step)));
    (!steps.is_empty())
        .then(|| format!("ci: {}:{:02}, busy with {}", seconds / 60, seconds % 60, steps.join(", ")))
}

fn running() -> MutexGuard<'static, Steps> {
    RUNNING.lock().unwrap_or_else(PoisonError::into_inner)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_report_names_the_steps_that_have_not_ended() {
        let began = Instant::now();
        let now = || report(began, began + Duration::from_millis(65_500), &running());
        let line = during("interop", || {
            during("counts", || ());
            now()
        });
        assert!(
            line.is_some_and(|it| it.starts_with("ci: 1:05, busy with interop (6") && !it.contains("counts"))
        );
        assert_eq!(now(), None);
    }
}
