//! The last pass of each part and its failed attempts, in one file with a line of JSON for each. The pages are made from these.

use std::fs;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use std::sync::{Mutex, MutexGuard};

use anyhow::{Context, Result};
use serde::{Deserialize, Serialize};

use super::parts::Job;
use crate::sources::{self, Sources};
use crate::summary::Counts;
use crate::workspace;

/// The version that is being tested.
pub const VERSION: &str = env!("CARGO_PKG_VERSION");

/// How a part ended.
#[derive(Clone, Copy, Debug, Default, Deserialize, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Outcome {
    /// It exited with 0.
    Passed,
    /// It exited with another code, did not start, or skipped all of its tests.
    #[default]
    Failed,
    /// It was killed at its time limit.
    TimedOut,
}

/// One run of one part.
#[derive(Clone, Debug, Default, Deserialize, Serialize)]
pub struct Record {
    /// The name of the part.
    pub part: String,
    /// The version of Fencepost.
    pub version: String,
    /// How it ended.
    pub outcome: Outcome,
    /// The arguments of xtask, with the seed.
    pub command: String,
    /// The value of its scaled option.
    pub size: Option<u32>,
    /// What the task counted, if it came to its summary.
    pub counts: Option<Counts>,
    /// Wall-clock time.
    pub seconds: u64,
    /// When it began, in UTC and ISO 8601.
    pub began: String,
    /// The seed of the run.
    pub seed: u32,
    /// What it tested.
    pub sources: Sources,
    /// The SHA-256 of the broker that it was given.
    pub executable: Option<String>,
    /// For a failure, whether the part has since passed with the same seed.
    pub is_settled: bool,
    /// For a failure, the last lines of the log. The whole log is lost with the build directory.
    pub log_end: Vec<String>,
}

impl Record {
    /// A run of `part` on this version.
    pub fn new(part: &str, outcome: Outcome) -> Self {
        Self { part: part.into(), version: VERSION.into(), outcome, ..Self::default() }
    }

    /// Whether it shows all that `job` would show on `sources`.
    pub fn covers(&self, job: &Job, sources: &Sources) -> bool {
        self.outcome == Outcome::Passed
            && self.size >= job.size()
            && self.sources.code == sources.code
            && (self.sources.documents == sources.documents || !job.part.reads_documents)
    }
}

/// The records of one kind of run.
pub struct Results {
    file: PathBuf,
    logs: PathBuf,
    /// The oldest comes first.
    records: Mutex<Vec<Record>>,
}

impl Results {
    /// The results with this name, below the build directory.
    pub fn named(name: &str) -> Result<Self> {
        Self::open(folder(name).join("results.jsonl"), folder(name))
    }

    /// The results that are committed. Only their logs are below the build directory.
    pub fn committed(name: &str) -> Result<Self> {
        Self::open(workspace::root().join(sources::RESULTS), folder(name))
    }

    fn open(file: PathBuf, logs: PathBuf) -> Result<Self> {
        fs::create_dir_all(&logs)?;
        Ok(Self { records: Mutex::new(read(&file)?), file, logs })
    }

    /// Adds a record. A pass replaces the part's last pass, and settles its failures with the same seed.
    pub fn put(&self, record: Record) -> Result<()> {
        let _writing = workspace::lock("results")?;
        // Another process may have added records.
        let mut records = read(&self.file)?;
        if record.outcome == Outcome::Passed {
            records.retain(|old| old.part != record.part || old.outcome != Outcome::Passed);
            for failure in records.iter_mut().filter(|old| old.part == record.part) {
                failure.is_settled |= failure.seed == record.seed;
            }
        }
        // The page of an earlier release lists its own failures.
        records.retain(|old| !old.is_settled || old.version == VERSION);
        records.push(record);
        let lines = records.iter().map(serde_json::to_string).collect::<Result<Vec<_>, _>>()?;
        let draft = self.file.with_extension("jsonl.new");
        fs::write(&draft, lines.join("\n") + "\n")?;
        fs::rename(draft, &self.file)?;
        *self.records() = records;
        Ok(())
    }

    /// The latest record of `part`.
    pub fn get(&self, part: &str) -> Option<Record> {
        self.latest(part, |_| true)
    }

    /// The last pass of `part`, on any version.
    pub fn last_pass(&self, part: &str) -> Option<Record> {
        self.latest(part, |record| record.outcome == Outcome::Passed)
    }

    /// The latest failure of `part` whose seed has not passed since.
    pub fn open_failure(&self, part: &str) -> Option<Record> {
        self.latest(part, |record| record.outcome != Outcome::Passed && !record.is_settled)
    }

    /// The last pass of `part`, unless a failure is open.
    pub fn valid_pass(&self, part: &str) -> Option<Record> {
        self.last_pass(part).filter(|_| self.open_failure(part).is_none())
    }

    /// Whether a valid pass [covers](Record::covers) `job`.
    pub fn has_passed(&self, job: &Job, sources: &Sources) -> bool {
        self.valid_pass(job.part.name).is_some_and(|record| record.covers(job, sources))
    }

    /// Every failed attempt of this version.
    pub fn failures(&self) -> Vec<Record> {
        let is_listed = |record: &&Record| record.outcome != Outcome::Passed && record.version == VERSION;
        self.records().iter().filter(is_listed).cloned().collect()
    }

    /// Where the output of `part` goes.
    pub fn log(&self, part: &str) -> PathBuf {
        self.logs.join(format!("{part}.log"))
    }

    fn latest(&self, part: &str, is_wanted: impl Fn(&Record) -> bool) -> Option<Record> {
        self.records().iter().rfind(|record| record.part == part && is_wanted(record)).cloned()
    }

    fn records(&self) -> MutexGuard<'_, Vec<Record>> {
        self.records.lock().expect("no part panics")
    }
}

fn folder(name: &str) -> PathBuf {
    workspace::target_dir().join("xtask/results").join(name)
}

/// A damaged file is an error, because to start afresh would forget its failures.
fn read(file: &Path) -> Result<Vec<Record>> {
    let name = || file.display().to_string();
    let text = match fs::read_to_string(file) {
        Err(error) if error.kind() == ErrorKind::NotFound => String::new(),
        text => text.with_context(name)?,
    };
    serde_json::Deserializer::from_str(&text).into_iter().map(|record| record.with_context(name)).collect()
}

#[cfg(test)]
impl Results {
    pub fn empty(test: &str) -> Self {
        let folder = workspace::scratch(test).unwrap();
        Self::open(folder.join("results.jsonl"), folder).unwrap()
    }
}

#[cfg(test)]
mod tests {
    use super::super::parts;
    use super::*;

    fn sources(code: &str, documents: &str) -> Sources {
        Sources { code: code.into(), documents: documents.into(), ..Sources::default() }
    }

    #[test]
    fn a_result_counts_for_the_same_code_and_no_larger_size() {
        let job = |name, effort| Job::new(parts::find(name).unwrap(), effort);
        let record = Record {
            outcome: Outcome::Passed,
            size: Some(10),
            sources: sources("a", "a"),
            ..Record::default()
        };
        let covers =
            |name, effort, code, documents| record.covers(&job(name, effort), &sources(code, documents));
        assert_eq!([0.1, 0.5, 1.0].map(|effort| covers("crash", effort, "a", "a")), [true, true, false]);
        assert!(!covers("crash", 0.5, "b", "a"));
        assert_eq!(["crash", "ci"].map(|name| covers(name, 0.5, "a", "b")), [true, false]);
        for outcome in [Outcome::Failed, Outcome::TimedOut] {
            assert!(!Record { outcome, ..record.clone() }.covers(&job("crash", 0.5), &record.sources));
        }
    }

    #[test]
    fn only_a_pass_with_its_seed_settles_a_failure() {
        let results = Results::empty("test-results-seed");
        let attempts =
            [(Outcome::Passed, 1), (Outcome::TimedOut, 2), (Outcome::Passed, 3), (Outcome::Passed, 2)];
        let valid = attempts.map(|(outcome, seed)| {
            results.put(Record { seed, ..Record::new("sim", outcome) }).unwrap();
            results.valid_pass("sim").is_some()
        });
        assert_eq!(valid, [true, false, false, true]);
        assert_eq!(results.failures().len(), 1);
    }

    #[test]
    fn the_file_carries_passes_and_open_failures_to_another_machine_and_version() {
        let results = Results::empty("test-results-file");
        for (outcome, seed) in [(Outcome::Failed, 1), (Outcome::Passed, 1), (Outcome::Failed, 2)] {
            results.put(Record { seed, version: "0.0.1".into(), ..Record::new("sim", outcome) }).unwrap();
        }
        let later = Results::open(results.file, results.logs.join("elsewhere")).unwrap();
        assert_eq!(later.last_pass("sim").unwrap().seed, 1);
        assert_eq!(later.open_failure("sim").unwrap().seed, 2);
        assert_eq!(later.records().len(), 2);
        assert!(later.failures().is_empty());
    }

    #[test]
    fn a_damaged_file_is_refused() {
        let results = Results::empty("test-results-damaged");
        fs::write(&results.file, "<<<<<<<").unwrap();
        assert!(results.put(Record::default()).is_err());
        read(&workspace::root().join(sources::RESULTS)).unwrap();
    }
}
