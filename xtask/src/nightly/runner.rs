//! Runs parts of the table, each as a child process with a time limit and a log. A result is stored as soon as its part ends, so an
//! interrupted run loses only the parts that were running.

use std::collections::VecDeque;
use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::thread;
use std::time::Instant;

use anyhow::{Context, Result};

use super::page;
use super::parts::Job;
use super::results::{Outcome, Record, Results};
use crate::sources::Sources;
use crate::{dist, process, seed, sim, summary, tools, workspace};

/// What all parts of a run have in common.
pub struct Runner<'a> {
    /// The xtask that runs each part.
    pub xtask: &'a Path,
    /// The tree that it was built from.
    pub tree: &'a Path,
    /// What that tree held when the run began.
    pub sources: &'a Sources,
    /// The broker for all parts that start one. Without it, each builds what it needs.
    pub executable: Option<PathBuf>,
    /// Where the results go.
    pub results: &'a Results,
    /// The seed of all random choices. Without it, a part gets the seed of its open failure, or else a new one.
    pub seed: Option<u32>,
    /// How many parts that mostly wait run at once.
    pub lanes: usize,
    /// No part starts after this.
    pub deadline: Option<Instant>,
    /// Whether parts still start after one has failed.
    pub keeps_going: bool,
    /// Called after each part.
    pub report: &'a (dyn Fn() -> Result<()> + Sync),
}

impl Runner<'_> {
    /// Runs the jobs in their order. Returns the name of each that has ended, and whether it passed.
    ///
    /// A part that only computes runs beside the others at a low priority. None runs beside one that needs the machine to itself.
    pub fn run(&self, jobs: &[Job]) -> Vec<(&'static str, bool)> {
        let (ended, is_stopped) = (Mutex::new(Vec::new()), AtomicBool::new(false));
        let work = |queue: &Mutex<VecDeque<&Job>>| {
            let may_start =
                || !is_stopped.load(Relaxed) && self.deadline.is_none_or(|at| Instant::now() < at);
            let next = || queue.lock().expect("no part panics").pop_front().filter(|_| may_start());
            while let Some(job) = next() {
                let outcome = self.part(job).inspect_err(|error| println!("{}: {error:#}", job.part.name));
                let has_passed = outcome.is_ok_and(|outcome| outcome == Outcome::Passed);
                is_stopped.fetch_or(!has_passed && !self.keeps_going, Relaxed);
                ended.lock().expect("no part panics").push((job.part.name, has_passed));
            }
        };
        for batch in jobs.chunk_by(|a, b| !a.part.alone && !b.part.alone) {
            let (computing, waiting) = batch.iter().partition(|job| job.part.computes);
            let [computing, waiting] = [computing, waiting].map(Mutex::new);
            thread::scope(|scope| {
                for _ in 0..self.lanes {
                    scope.spawn(|| work(&waiting));
                }
                work(&computing);
            });
        }
        ended.into_inner().expect("no part panics")
    }

    fn part(&self, job: &Job) -> Result<Outcome> {
        let name = job.part.name;
        let mut open = self.results.open_failures();
        open.retain(|failure| failure.part == name && self.seed.is_none_or(|seed| seed == failure.seed));
        let seed = self.seed.or(open.last().map(|failure| failure.seed)).unwrap_or_else(seed::draw);
        open.retain(|failure| failure.seed == seed);
        let job = open.iter().fold(*job, |job, failure| failure.enlarge(&job));
        let mut arguments = [job.arguments(), job.seed_arguments(seed)].concat();
        arguments.extend(open.into_iter().flat_map(|failure| failure.replays));
        let log = self.results.log(name);
        let executable = self.executable.as_deref().filter(|_| job.part.starts_broker());
        let mut record = Record {
            command: arguments.join(" "),
            size: job.size(),
            effort: job.effort,
            options: job.options.into(),
            began: now()?,
            seed,
            sources: self.sources.clone(),
            executable: executable.map(sha256).transpose()?,
            ..Record::new(name, Outcome::Failed)
        };
        println!("{name}: started `cargo xtask {}`, log in {}", record.command, log.display());
        let mut command = tools::command("nice");
        command.args(["-n", if job.part.computes { "19" } else { "0" }]).arg(self.xtask).args(arguments);
        // This would let a part pass on another executable.
        command.env_remove(dist::GIVEN);
        command.current_dir(self.tree).envs(executable.map(|path| (dist::GIVEN, path)));
        if self.tree != workspace::root() {
            command.env_remove("CARGO_TARGET_DIR");
        }
        command.envs(job.variables(seed));
        let file = File::create(&log)?;
        command.env("PYTHONUNBUFFERED", "1").stdout(file.try_clone()?).stderr(file);
        let counts = log.with_extension("counts");
        fs::write(&counts, "")?;
        command.env(summary::COUNTS_FILE, &counts);
        let began = Instant::now();
        let status = process::run_in_group(&mut command, job.limit())?;
        record.seconds = began.elapsed().as_secs();
        record.counts = serde_json::from_slice(&fs::read(counts)?).ok();
        // pytest succeeds even if it skips every test, as it may on a machine without root.
        let is_skipped =
            record.command.starts_with("interop") && record.counts.is_none_or(|counts| counts.passed == 0);
        let outcome = match status {
            Some(status) if status.success() && !is_skipped => Outcome::Passed,
            Some(_) => Outcome::Failed,
            None => Outcome::TimedOut,
        };
        record.outcome = outcome;
        println!("{name}: {} after {} s. {}", page::word(outcome), record.seconds, page::tests(&record));
        if outcome != Outcome::Passed {
            let text = keep(&log, &record.began)?;
            if record.command.starts_with("sim ") {
                record.replays = sim::replays(text.lines().map(String::from));
            }
        }
        self.results.put(record)?;
        (self.report)().map(|()| outcome)
    }
}

/// Copies the log of a failure to where the next attempt does not overwrite it. Returns its text.
fn keep(log: &Path, began: &str) -> Result<String> {
    let kept = log.with_extension(format!("{}.log", began.replace(':', "")));
    fs::copy(log, &kept)?;
    println!("the log stays in {}", kept.display());
    Ok(String::from_utf8_lossy(&fs::read(log)?).into_owned())
}

/// The time in UTC, in a form that sorts.
pub fn now() -> Result<String> {
    tools::run(tools::command("date").args(["-u", "+%FT%TZ"]))
}

/// The checksum by which a user can recognize an executable.
pub fn sha256(path: &Path) -> Result<String> {
    let line =
        tools::run(tools::command("sha256sum").stdin(File::open(path).context(path.display().to_string())?))?;
    Ok(line.split(' ').next().unwrap_or_default().to_owned())
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::PermissionsExt;

    use super::super::parts;
    use super::*;

    /// Stands in for xtask. Its `crash` fails with seed 7 until there is a file `fixed`, its `sim` always fails, and its
    /// `trim` skips every test.
    const XTASK: &str = r#"#!/bin/sh
echo "$* on ${FENCEPOST_DIST##*/}"
[ "$1" = sim ] && echo "cargo xtask sim --seed 5 --scenario bank --trace" && exit 1
[ "$2" = trim ] && passed=0 || passed=3
echo '{"passed":'$passed',"failed":0}' > "$FENCEPOST_COUNTS_FILE"
[ "$2 $6" != "crash 7" ] || [ -e fixed ]
"#;

    /// Returns what has ended, and the results.
    fn run(test: &str, names: &[&str], keeps_going: bool) -> (Vec<(&'static str, bool)>, Results) {
        let results = Results::empty(test);
        (run_with(&results, names, Some(7), keeps_going), results)
    }

    fn run_with(
        results: &Results,
        names: &[&str],
        seed: Option<u32>,
        keeps_going: bool,
    ) -> Vec<(&'static str, bool)> {
        let xtask = results.log("any").with_file_name("xtask");
        fs::write(&xtask, XTASK).unwrap();
        fs::set_permissions(&xtask, fs::Permissions::from_mode(0o755)).unwrap();
        let runner = Runner {
            xtask: &xtask,
            tree: xtask.parent().unwrap(),
            sources: &Sources::default(),
            executable: Some(xtask.clone()),
            results,
            seed,
            lanes: 1,
            deadline: None,
            keeps_going,
            report: &|| Ok(()),
        };
        let jobs: Vec<_> = names.iter().map(|name| Job::new(parts::find(name).unwrap(), 0.5)).collect();
        runner.run(&jobs)
    }

    #[test]
    fn a_part_gets_its_size_the_seed_and_the_executable() {
        let (ended, results) = run("test-runner-part", &["power"], false);
        let record = results.get("power").unwrap();
        assert_eq!(
            (ended, fs::read_to_string(results.log("power")).unwrap().trim()),
            (vec![("power", true)], "interop power --rounds 20 --seed 7 on xtask")
        );
        assert_eq!((record.size, record.executable.unwrap().len()), (Some(20), 64));
    }

    #[test]
    fn a_failure_stops_the_run_unless_it_keeps_going() {
        let names = ["power", "crash", "hanging"];
        let (ended, results) = run("test-runner-stop", &names, false);
        assert_eq!(ended, [("power", true), ("crash", false)]);
        assert_eq!(results.get("crash").unwrap().outcome, Outcome::Failed);
        assert_eq!(run("test-runner-go", &names, true).0.last(), Some(&("hanging", true)));
    }

    #[test]
    fn a_failed_part_runs_again_with_its_seed_and_its_log_stays() {
        let (_, results) = run("test-runner-again", &["crash"], false);
        assert_eq!(run_with(&results, &["crash"], None, false), [("crash", false)]);
        fs::write(results.log("crash").with_file_name("fixed"), "").unwrap();
        run_with(&results, &["crash"], None, false);
        assert_eq!(results.valid_pass("crash").unwrap().seed, 7);
        let failures = results.failures();
        assert_eq!(failures.len(), 2);
        assert!(results.log(&format!("crash.{}", failures[0].began.replace(':', ""))).exists());
    }

    #[test]
    fn a_failed_part_runs_again_with_its_effort() {
        let results = Results::empty("test-runner-effort");
        results.put(Record { seed: 8, effort: 1.0, ..Record::new("crash", Outcome::Failed) }).unwrap();
        run_with(&results, &["crash"], None, false);
        assert_eq!(results.valid_pass("crash").unwrap().command, "interop crash --rounds 20 --seed 8");
    }

    #[test]
    fn the_simulator_first_replays_the_run_that_failed() {
        let (_, results) = run("test-runner-replay", &["sim"], false);
        run_with(&results, &["sim"], None, false);
        assert!(results.get("sim").unwrap().command.ends_with("--base 7000000 --replay=bank:5"));
    }

    #[test]
    fn tests_are_counted_and_a_part_that_skips_all_fails() {
        let (ended, results) = run("test-runner-counts", &["power", "trim"], false);
        assert_eq!(ended, [("power", true), ("trim", false)]);
        assert_eq!(page::tests(&results.get("power").unwrap()), "3 passed, 0 failed");
    }
}
