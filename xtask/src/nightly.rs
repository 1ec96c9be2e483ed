//! `cargo xtask nightly`: the long runs that `ci` leaves out. Each part is another xtask command. `cargo xtask release` selects from
//! the same table, and uses the same runner.

pub mod page;
pub mod parts;
pub mod results;
pub mod runner;

use std::env;
use std::num::NonZeroUsize;
use std::path::PathBuf;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use clap::Args;

use crate::sources::Sources;
use crate::summary::Summary;
use crate::{dist, reports, seed, workspace};
use parts::{Job, PARTS};
use results::Results;
use runner::Runner;

/// The name of its results and of its report.
const NAME: &str = "nightly";

/// What to run.
#[derive(Args, Debug)]
pub struct Nightly {
    /// The parts to run, in this order (see --list). By default all that no other part includes, the oldest result first.
    names: Vec<String>,
    /// Print one line per part and run nothing.
    #[arg(long)]
    list: bool,
    /// Multiplies property test cases, crash points, rounds, samples of tests, and the time for seeds and fuzzing. May be below 1.
    #[arg(long, default_value_t = 1.0)]
    effort: f64,
    /// Seed of all random choices; by default that of a part's open failure, or else a new one.
    #[arg(long, value_parser = seed::parser())]
    seed: Option<u32>,
    /// Leave out the parts that have passed on these sources, with at least this effort.
    #[arg(long)]
    resume: bool,
    /// How many parts that mostly wait run at once. Parts that measure time always run alone.
    #[arg(long, default_value = "1")]
    jobs: NonZeroUsize,
    /// Start no further part after this many minutes.
    #[arg(long)]
    minutes: Option<u64>,
    /// Give this broker to the parts instead of building the shipped one. The results then get a report of their own.
    #[arg(long)]
    executable: Option<PathBuf>,
}

/// Runs the selected parts. A failure does not stop the others.
pub fn run(options: &Nightly) -> Result<Summary> {
    ensure!(options.effort > 0.0 && options.effort <= 1000.0, "the effort must be above 0 and at most 1000");
    let deadline = options.minutes.map(|minutes| Instant::now() + Duration::from_mins(minutes));
    let given = options.executable.as_ref().map(|path| workspace::root().join(path));
    let name = if given.is_some() { "nightly-executable" } else { NAME };
    let results = Results::named(name)?;
    let mut jobs = select(options, &results)?;
    if options.list {
        return Ok(list(NAME, &jobs));
    }
    let sources = match &given {
        Some(path) => Sources::current()?.with_executable(path)?,
        None => Sources::current()?,
    };
    let selected = jobs.len();
    if options.resume {
        jobs.retain(|job| !results.has_passed(job, &sources));
    }
    let earlier = selected - jobs.len();
    println!("nightly: {} parts to run, {earlier} passed earlier", jobs.len());
    // Built first, so that the build does not count as the duration of a part.
    let shipped = || jobs.iter().any(|job| job.part.starts_broker()).then(dist::shipped).transpose();
    let runner = Runner {
        xtask: &env::current_exe()?,
        tree: workspace::root(),
        sources: &sources,
        executable: if given.is_some() { given.clone() } else { shipped()? },
        results: &results,
        seed: options.seed,
        lanes: options.jobs.get(),
        deadline,
        keeps_going: true,
        report: &|| reports::write(name, &page::nightly(&results)).map(drop),
    };
    let ended = runner.run(&jobs);
    println!("nightly: the report is {}", reports::path(name).display());

    let failed: Vec<&str> = ended.iter().filter(|(_, passed)| !passed).map(|(name, _)| *name).collect();
    let passed = earlier + ended.len() - failed.len();
    let left = jobs.len() - ended.len();
    let line =
        format!("nightly: {passed} passed, {left} not started, {} failed {}", failed.len(), failed.join(" "));
    Ok(Summary { line, passed, failed: failed.len() })
}

fn select(options: &Nightly, results: &Results) -> Result<Vec<Job>> {
    let mut parts: Vec<_> = options.names.iter().map(|name| parts::find(name)).collect::<Result<_>>()?;
    if parts.is_empty() {
        parts.extend(PARTS.iter().filter(|part| options.list || part.is_nightly()));
        // So that runs with `--minutes` reach every part in turn.
        parts.sort_by_cached_key(|part| results.get(part.name).map(|record| record.began));
    }
    Ok(parts.into_iter().map(|part| Job::new(part, options.effort)).collect())
}

/// Prints one line for each job.
pub fn list(task: &str, jobs: &[Job]) -> Summary {
    for job in jobs {
        let within = job.part.within.map(|other| format!(" (included in {other})")).unwrap_or_default();
        println!("{:22} {:40} {}{within}", job.part.name, job.arguments().join(" "), job.part.about());
    }
    Summary { line: format!("{task}: {} parts", jobs.len()), passed: 0, failed: 0 }
}

#[cfg(test)]
mod tests {
    use clap::Parser;

    use super::results::Record;
    use super::*;

    #[test]
    fn the_oldest_result_comes_first() {
        let results = Results::empty("test-nightly-order");
        for (name, began) in [("advisories", "2026-02"), ("crash", "2026-01")] {
            results.put(Record { part: name.into(), began: began.into(), ..Record::default() }).unwrap();
        }
        let crate::Task::Nightly(options) = crate::Task::parse_from(["xtask", "nightly"]) else { panic!() };
        let names: Vec<_> = select(&options, &results).unwrap().iter().map(|job| job.part.name).collect();
        assert!(names.ends_with(&["crash", "advisories"]) && !names.contains(&"ci"), "{names:?}");
    }
}
