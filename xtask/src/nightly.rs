//! `cargo xtask nightly`: the long runs that `ci` leaves out.
//!
//! Each part is another xtask command, run as a child process with a time limit and a log. Its row of the report is written
//! as soon as it ends, so an interrupted run keeps its results, and `--resume` continues it.

mod page;
mod parts;
mod revision;

use std::fs::{self, File};
use std::num::NonZeroUsize;
use std::path::PathBuf;
use std::sync::Mutex;
use std::time::{Duration, Instant};
use std::{env, thread};

use anyhow::{Context, Result, ensure};
use clap::Args;

use crate::summary::Summary;
use crate::{dist, process, reports, seed, tools, workspace};
use page::Row;
use parts::{PARTS, Part};

/// What to run.
#[derive(Args, Debug)]
pub struct Nightly {
    /// The parts to run, in this order (see --list). By default all that no other part includes.
    names: Vec<String>,
    /// Print one line per part and run nothing.
    #[arg(long)]
    list: bool,
    /// Multiplies property test cases, crash points, seeds, rounds and fuzzing time. May be below 1.
    #[arg(long, default_value_t = 1.0)]
    effort: f64,
    /// Seed of all random choices; a new one by default.
    #[arg(long, value_parser = seed::parser())]
    seed: Option<u32>,
    /// Leave out the parts that have passed at this commit, with at least this effort.
    #[arg(long)]
    resume: bool,
    /// How many parts run at once. Parts that measure time always run alone.
    #[arg(long, default_value = "1")]
    jobs: NonZeroUsize,
    /// Start no further part after this many minutes.
    #[arg(long)]
    minutes: Option<u64>,
    /// Give this broker to the interop parts instead of building one. The results then get a report of their own.
    #[arg(long)]
    executable: Option<PathBuf>,
}

/// Runs the selected parts. A failure does not stop the others.
pub fn run(options: &Nightly) -> Result<Summary> {
    ensure!(options.effort > 0.0 && options.effort <= 1000.0, "the effort must be above 0 and at most 1000");
    let find =
        |name| PARTS.iter().find(|part| part.name == name).with_context(|| format!("no part named {name}"));
    let mut parts: Vec<&Part> = match options.names.is_empty() {
        true => PARTS.iter().filter(|part| options.list || part.within.is_none()).collect(),
        false => options.names.iter().map(String::as_str).map(find).collect::<Result<_>>()?,
    };
    if options.list {
        for part in &parts {
            let within = part.within.map(|other| format!(" (included in {other})")).unwrap_or_default();
            println!(
                "{:18} {:34} {}{within}",
                part.name,
                part.arguments(options.effort).join(" "),
                part.about()
            );
        }
        return Ok(Summary { line: format!("nightly: {} parts", parts.len()), passed: 0, failed: 0 });
    }
    let logs = workspace::target_dir().join("xtask/nightly");
    fs::create_dir_all(&logs)?;
    let run = Run {
        options,
        seed: options.seed.unwrap_or_else(seed::draw),
        xtask: env::current_exe()?,
        logs,
        began: Instant::now(),
        results: Mutex::default(),
    };
    let selected = parts.len();
    if options.resume {
        let page = fs::read_to_string(reports::path(run.report())).unwrap_or_default();
        let commit = revision::describe(options.executable.as_deref())?;
        parts.retain(|part| !page::has_passed(&page, part, &commit, options.effort));
    }
    let earlier = selected - parts.len();
    println!("nightly: --seed {}, {} parts to run, {earlier} passed earlier", run.seed, parts.len());
    if options.executable.is_none() && parts.iter().any(|part| part.is_interop()) {
        // Built first, so that the build does not count as the duration of a part.
        dist::build()?;
    }
    parts.chunk_by(|a, b| !a.alone && !b.alone).for_each(|batch| run.batch(batch));

    let results = run.results.into_inner().expect("no part panics");
    let failed: Vec<&str> = results.iter().filter(|(_, passed)| !passed).map(|(name, _)| *name).collect();
    let passed = earlier + results.len() - failed.len();
    let left = parts.len() - results.len();
    let line =
        format!("nightly: {passed} passed, {left} not started, {} failed {}", failed.len(), failed.join(" "));
    Ok(Summary { line, passed, failed: failed.len() })
}

struct Run<'a> {
    options: &'a Nightly,
    seed: u32,
    xtask: PathBuf,
    logs: PathBuf,
    began: Instant,
    /// The name of each finished part, and whether it passed.
    results: Mutex<Vec<(&'static str, bool)>>,
}

impl Run<'_> {
    fn report(&self) -> &'static str {
        if self.options.executable.is_some() { "nightly-executable" } else { "nightly" }
    }

    /// Runs parts that may overlap, `--jobs` at a time.
    fn batch(&self, parts: &[&Part]) {
        let queue = Mutex::new(parts.iter());
        let has_time =
            || self.options.minutes.is_none_or(|max| self.began.elapsed() < Duration::from_mins(max));
        let next = || queue.lock().expect("no part panics").next().filter(|_| has_time());
        let work = || {
            while let Some(part) = next() {
                let passed = self.part(part).inspect_err(|error| println!("{}: {error:#}", part.name));
                self.results.lock().expect("no part panics").push((part.name, passed.unwrap_or(false)));
            }
        };
        thread::scope(|scope| {
            for _ in 0..self.options.jobs.get() {
                scope.spawn(work);
            }
        });
    }

    /// Runs one part, records its row, and returns whether it passed.
    fn part(&self, part: &Part) -> Result<bool> {
        let effort = self.options.effort;
        let log = self.logs.join(format!("{}.log", part.name));
        let arguments = [part.arguments(effort), part.seed_arguments(self.seed)].concat();
        println!("{}: started `cargo xtask {}`, log in {}", part.name, arguments.join(" "), log.display());
        let file = File::create(&log)?;
        let mut command = tools::command(&self.xtask);
        command.args(arguments).env("FENCEPOST_EFFORT", (effort * parts::CI_TO_NIGHTLY).to_string());
        command.envs(parts::SEED_VARIABLES.map(|name| (name, self.seed.to_string())));
        command.env("PYTHONUNBUFFERED", "1").stdout(file.try_clone()?).stderr(file);
        if let Some(executable) = self.options.executable.as_ref().filter(|_| part.is_interop()) {
            command.arg("--executable").arg(executable);
        }
        let date = tools::run(tools::command("date").args(["-u", "+%F"]))?;
        let commit =
            revision::describe(self.options.executable.as_deref()).unwrap_or_else(|_| "unknown".into());
        let began = Instant::now();
        let passed = process::run_in_group(&mut command, part.limit(effort))?.map(|status| status.success());
        let figures = page::figures(&String::from_utf8_lossy(&fs::read(log)?));
        let row =
            Row { part, passed, figures, effort, duration: began.elapsed(), date, commit, seed: self.seed };
        println!("{row}");

        let name = self.report();
        let _writing = workspace::lock("nightly-page")?;
        let before = fs::read_to_string(reports::path(name)).unwrap_or_default();
        println!("the results so far: {}", reports::write(name, &page::updated(&before, &row))?.display());
        Ok(passed == Some(true))
    }
}
