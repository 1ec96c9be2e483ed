//! `cargo xtask ci`: everything a change must pass. The last line gives the totals.
//!
//! Conformance, interop and the tests of the edge watch the clock and spend much of their time waiting. The work that only needs the
//! processor runs beside them at a low priority. The tests of the edge run last, beside nothing but that work.

mod progress;

use std::sync::OnceLock;
use std::thread;
use std::time::{Duration, Instant};

use anyhow::Result;

use crate::broker::Program;
use crate::conformance::Conformance;
use crate::sources::Sources;
use crate::summary::Summary;
use crate::test::{self, Suite};
use crate::{bench, check, conformance, dist, interop, python, release, sim, workspace};

const PROGRESS_INTERVAL: Duration = Duration::from_secs(30);
const LOW_PRIORITY: i32 = 10;
const LOWEST_PRIORITY: i32 = 19;
/// The simulator always gets the seeds below this, and the saved ones. The nightly run tries thousands of new ones.
const FIXED_SEEDS: u64 = 40;

/// Runs every part, even after a failure. Conformance failures that are listed as known do not count.
pub fn run() -> Summary {
    let began = Instant::now();
    workspace::build_quickly();
    let _reporting = progress::report_every(PROGRESS_INTERVAL);
    let (suite, sources) = (OnceLock::new(), Sources::current());
    let summaries = thread::scope(|scope| {
        let checks = scope.spawn(|| {
            progress::during("downloading clients and tools", download);
            set_priority(LOWEST_PRIORITY);
            // Cargo runs one build at a time, and the tests have more work waiting behind them.
            part("check", || Ok(check::run_after(|| _ = suite.wait())))
        });
        // Built here, at full priority. Each part that needs it reports a failure.
        let _ = progress::during("compiling the broker and the simulator", dist::build);
        let computing = scope.spawn(|| {
            set_priority(LOW_PRIORITY);
            let suite = suite.get_or_init(|| progress::during("compiling the tests", Suite::build));
            let core = part("test-core", || suite.run_core());
            set_priority(LOWEST_PRIORITY);
            [core, part("sim", || sim::run(&sim::Sim::first(FIXED_SEEDS)))]
        });
        let clients = scope.spawn(|| part("interop", || interop::run(&interop::Interop::default())));
        let mut summaries = vec![
            part("conformance", || conformance::run(&Conformance::default())),
            part("conformance-secure", || conformance::run(&Conformance::secure())),
            part("counts", || bench::counts::run(None, false, false)),
            clients.join().expect("a part does not panic"),
            part("test-edge", || suite.wait().run_edge()),
            part("test-docs", test::run_documented),
        ];
        summaries.extend(computing.join().expect("a part does not panic"));
        summaries.push(checks.join().expect("a part does not panic"));
        summaries
    });

    println!("\nci took {} s; the times below overlap", began.elapsed().as_secs());
    let (mut passed, mut failed) = (0, 0);
    for summary in summaries {
        println!("{}", summary.line);
        passed += summary.passed;
        failed += summary.failed;
    }
    let line = format!("{passed} passed, {failed} failed");
    if failed == 0 {
        // Without this note, as outside a git clone, the release check merely runs `ci` again.
        let _ = sources.and_then(|sources| release::note_ci(sources, passed, began.elapsed()));
    }
    Summary { line, passed, failed }
}

/// Fetches packages while the broker compiles. At a low priority, this would keep its locks from the other parts for minutes.
/// The part that needs a package tries again, and reports a failure.
fn download() {
    let _ = python::environment(&[
        conformance::REQUIREMENTS,
        conformance::PYTEST_REQUIREMENTS,
        interop::CLIENT_REQUIREMENTS,
        interop::MATRIX_REQUIREMENTS,
        check::linters::REQUIREMENTS,
    ]);
    let _ = Program::Kafka.prepare();
    let _ = check::linters::checkstyle();
}

/// On Linux this affects only the calling thread and the processes that it starts.
fn set_priority(niceness: i32) {
    if let Err(error) = rustix::process::setpriority_process(None, niceness) {
        println!("ci: could not lower the priority of the builds: {error}");
    }
}

fn part(name: &'static str, run: impl FnOnce() -> Result<Summary>) -> Summary {
    let began = Instant::now();
    let summary = progress::during(name, run).unwrap_or_else(|error| Summary {
        line: format!("{name}: {error:#}"),
        passed: 0,
        failed: 1,
    });
    println!("{}", summary.line);
    Summary { line: format!("{} ({} s)", summary.line, began.elapsed().as_secs()), ..summary }
}
