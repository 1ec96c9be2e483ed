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
use crate::{check, dist, process, tools};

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
    /// The seed of all random choices.
    pub seed: u32,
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
        let (name, seed) = (job.part.name, self.seed);
        let (arguments, log) =
            ([job.arguments(), job.seed_arguments(seed)].concat(), self.results.log(name)?);
        let executable = self.executable.as_deref().filter(|_| job.part.starts_broker());
        let mut record = Record {
            command: arguments.join(" "),
            size: job.size(),
            began: now()?,
            seed,
            sources: self.sources.clone(),
            executable: executable.map(sha256).transpose()?,
            ..Record::default()
        };
        println!("{name}: started `cargo xtask {}`, log in {}", record.command, log.display());
        let mut command = tools::command("nice");
        command.args(["-n", if job.part.computes { "19" } else { "0" }]).arg(self.xtask).args(arguments);
        // These would let a part pass on another executable, or on a part of its subject.
        command.env_remove(dist::GIVEN).env_remove(check::API_CRATES);
        command.current_dir(self.tree).envs(executable.map(|path| (dist::GIVEN, path)));
        if self.tree != crate::workspace::root() {
            command.env_remove("CARGO_TARGET_DIR");
        }
        command.envs(job.variables(seed));
        let file = File::create(&log)?;
        command.env("PYTHONUNBUFFERED", "1").stdout(file.try_clone()?).stderr(file);
        let began = Instant::now();
        record.outcome = match process::run_in_group(&mut command, job.limit())? {
            Some(status) if status.success() => Outcome::Passed,
            Some(_) => Outcome::Failed,
            None => Outcome::TimedOut,
        };
        record.seconds = began.elapsed().as_secs();
        record.figures = page::figures(&String::from_utf8_lossy(&fs::read(log)?));
        println!("{name}: {} after {} s. {}", page::word(record.outcome), record.seconds, record.figures);
        let outcome = record.outcome;
        self.results.put(name, record)?;
        (self.report)().map(|()| outcome)
    }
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
    use crate::workspace;

    /// Runs the named parts with an xtask whose `crash` fails. Returns what has ended, and the results.
    fn run(test: &str, names: &[&str], keeps_going: bool) -> (Vec<(&'static str, bool)>, Results) {
        let (tree, results) = (workspace::scratch(test).unwrap(), Results::empty(&format!("{test}/results")));
        let xtask = tree.join("xtask");
        fs::write(&xtask, "#!/bin/sh\necho \"$* on ${FENCEPOST_DIST##*/}\"\n[ \"$2\" != crash ]\n").unwrap();
        fs::set_permissions(&xtask, fs::Permissions::from_mode(0o755)).unwrap();
        let runner = Runner {
            xtask: &xtask,
            tree: &tree,
            sources: &Sources::default(),
            executable: Some(xtask.clone()),
            results: &results,
            seed: 7,
            lanes: 1,
            deadline: None,
            keeps_going,
            report: &|| Ok(()),
        };
        let jobs: Vec<_> =
            names.iter().map(|name| Job { part: parts::find(name).unwrap(), effort: 0.5 }).collect();
        (runner.run(&jobs), results)
    }

    #[test]
    fn a_part_gets_its_size_the_seed_and_the_executable() {
        let (ended, results) = run("test-runner-part", &["power"], false);
        let record = results.get("power").unwrap();
        assert_eq!(
            (ended, &*record.figures),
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
}
