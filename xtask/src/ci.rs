//! `cargo xtask ci`: everything a change must pass. The last line gives the totals.
//!
//! Conformance and interop spend most of their time waiting, so the work that only needs the processor runs beside them at the
//! lowest priority. The tests run last, beside nothing but that work, because some of them measure time.

use std::thread;
use std::time::Instant;

use anyhow::Result;

use crate::summary::Summary;
use crate::{bench, check, conformance, interop, sim, test, workspace};

const LOWEST_PRIORITY: i32 = 19;

/// Runs every part, even after a failure. Conformance failures that are listed as known do not count.
pub fn run() -> Summary {
    let began = Instant::now();
    workspace::build_quickly();
    let background = thread::spawn(|| {
        // On Linux this affects only the calling thread and the processes that it starts.
        if let Err(error) = rustix::process::nice(LOWEST_PRIORITY) {
            println!("ci: could not lower the priority of the builds: {error}");
        }
        let check = part("check", || check::run(&[]));
        test::build();
        [check, part("sim", || sim::run(&sim::Sim::default()))]
    });
    let clients = thread::spawn(|| {
        let secure = part("conformance-secure", || conformance::run(&conformance::Conformance::secure()));
        [secure, part("interop", || interop::run(&interop::Interop::default()))]
    });
    let conformance = part("conformance", || conformance::run(&conformance::Conformance::default()));
    let counts = part("counts", || bench::counts::run(None, false));
    let [secure, interop] = clients.join().expect("a part does not panic");
    let test = part("test", || test::run(None, None));
    let [check, sim] = background.join().expect("a part does not panic");

    println!("\nci took {} s; the times below overlap", began.elapsed().as_secs());
    let (mut passed, mut failed) = (0, 0);
    for summary in [check, test, sim, conformance, secure, interop, counts] {
        println!("{}", summary.line);
        passed += summary.passed;
        failed += summary.failed;
    }
    Summary { line: format!("{passed} passed, {failed} failed"), passed, failed }
}

fn part(name: &str, run: fn() -> Result<Summary>) -> Summary {
    println!("ci: {name}");
    let began = Instant::now();
    let summary =
        run().unwrap_or_else(|error| Summary { line: format!("{name}: {error:#}"), passed: 0, failed: 1 });
    println!("{}", summary.line);
    Summary { line: format!("{} ({} s)", summary.line, began.elapsed().as_secs()), ..summary }
}
