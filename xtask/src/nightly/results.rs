//! The results of runs, in two files with a line of JSON for each entry. The last pass of each part and its failed attempts stay below
//! the build directory, and the reports are made from them. The open failures go into the tree, so that every clone knows them.

use std::collections::BTreeSet;
use std::fs;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use std::sync::{Mutex, MutexGuard};

use anyhow::{Context, Result};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use super::inputs;
use super::parts::{Job, Part};
use crate::sources::{self, Sources};
use crate::summary::Counts;
use crate::workspace;

/// The version that is being tested.
pub const VERSION: &str = env!("CARGO_PKG_VERSION");

const RECORDS: &str = "results.jsonl";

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
    /// The effort of its job.
    #[serde(default)]
    pub effort: f64,
    /// The options that shortened its job.
    #[serde(default)]
    pub options: String,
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
    /// For a failure of the simulator, the options that replay the runs that failed.
    #[serde(default)]
    pub replays: BTreeSet<String>,
}

impl Record {
    /// A run of `part` on this version.
    pub fn new(part: &str, outcome: Outcome) -> Self {
        Self { part: part.into(), version: VERSION.into(), outcome, ..Self::default() }
    }

    /// Whether it has tested the code of `sources`, and each of their documents that `part` reads.
    pub fn is_current(&self, part: &Part, sources: &Sources) -> bool {
        self.sources.code == sources.code
            && !self.sources.changed_pages(sources).any(|page| inputs::reads(part.name, page))
    }
}

/// A failure that no pass has repeated yet. It has what a repetition needs, and no log.
#[derive(Clone, Debug, Default, Deserialize, PartialEq, Serialize)]
pub struct OpenFailure {
    /// The name of the part.
    pub part: String,
    /// The seed of the run.
    pub seed: u32,
    /// The commit on which it failed last.
    pub commit: String,
    /// The least effort that reaches it again.
    pub effort: f64,
    /// The options that shortened its job.
    pub options: String,
    /// See [`Record::replays`].
    pub replays: BTreeSet<String>,
}

impl OpenFailure {
    /// `job`, made large enough to reach the failure. Otherwise two rounds could pass for a failure in the twentieth.
    pub fn enlarge(&self, job: &Job) -> Job {
        let options = if job.options == self.options { job.options } else { "" };
        Job { part: job.part, effort: job.effort.max(self.effort), options }
    }

    fn is_repeated_by(&self, record: &Record) -> bool {
        (&self.part, self.seed) == (&record.part, record.seed)
            && record.effort >= self.effort
            && (record.options.is_empty() || record.options == self.options)
    }
}

/// The records of one kind of run.
pub struct Results {
    /// It has the records and the logs.
    folder: PathBuf,
    failures_file: PathBuf,
    /// The oldest comes first, here and in `open`.
    records: Mutex<Vec<Record>>,
    open: Mutex<Vec<OpenFailure>>,
}

impl Results {
    /// The results with this name. Their failures block a release, and their passes close the failures of any other such run.
    pub fn shared(name: &str) -> Result<Self> {
        Self::open(folder(name), workspace::root().join(sources::OPEN_FAILURES))
    }

    /// Results that neither open nor close a failure in the tree, such as those of an executable from elsewhere.
    pub fn private(name: &str) -> Result<Self> {
        Self::open(folder(name), folder(name).join("open-failures.jsonl"))
    }

    fn open(folder: PathBuf, failures_file: PathBuf) -> Result<Self> {
        fs::create_dir_all(&folder)?;
        let (records, open) = (read(&folder.join(RECORDS))?, read(&failures_file)?);
        Ok(Self { folder, failures_file, records: Mutex::new(records), open: Mutex::new(open) })
    }

    /// Adds a record. A pass replaces the part's last pass, and closes the failures that it has repeated.
    pub fn put(&self, record: Record) -> Result<()> {
        let _writing = workspace::lock("results")?;
        // Another process may have changed the files.
        let before: Vec<OpenFailure> = read(&self.failures_file)?;
        let open = open_after(before.clone(), &record);
        if open != before {
            write(&self.failures_file, &open)?;
        }
        *lock(&self.open) = open;

        let mut records: Vec<Record> = read(&self.folder.join(RECORDS))?;
        records.retain(|old| match old.outcome {
            Outcome::Passed => old.part != record.part || record.outcome != Outcome::Passed,
            Outcome::Failed | Outcome::TimedOut => old.version == VERSION,
        });
        records.push(record);
        write(&self.folder.join(RECORDS), &records)?;
        *lock(&self.records) = records;
        Ok(())
    }

    /// The latest record of `part`.
    pub fn get(&self, part: &str) -> Option<Record> {
        self.latest(part, |_| true)
    }

    /// The open failures of all parts.
    pub fn open_failures(&self) -> Vec<OpenFailure> {
        lock(&self.open).clone()
    }

    /// Whether `part` has an open failure.
    pub fn is_failing(&self, part: &str) -> bool {
        lock(&self.open).iter().any(|failure| failure.part == part)
    }

    /// The last pass of `part`, unless a failure is open.
    pub fn valid_pass(&self, part: &str) -> Option<Record> {
        self.latest(part, |record| record.outcome == Outcome::Passed).filter(|_| !self.is_failing(part))
    }

    /// A valid pass that shows all that `job` would show on `sources`. For the tests of pages, it may be one of the whole part.
    pub fn pass_for(&self, job: &Job, sources: &Sources) -> Option<Record> {
        let own = self.valid_pass(job.part.name).filter(|pass| pass.size >= job.size());
        let whole = job.part.within.filter(|_| job.part.repeats_pages && !self.is_failing(job.part.name));
        let mut passes = own.into_iter().chain(whole.and_then(|whole| self.valid_pass(whole)));
        passes.find(|pass| pass.is_current(job.part, sources))
    }

    /// Whether there is a [pass for](Self::pass_for) `job`.
    pub fn has_passed(&self, job: &Job, sources: &Sources) -> bool {
        self.pass_for(job, sources).is_some()
    }

    /// Every failed attempt of this version.
    pub fn failures(&self) -> Vec<Record> {
        let is_listed = |record: &&Record| record.outcome != Outcome::Passed && record.version == VERSION;
        lock(&self.records).iter().filter(is_listed).cloned().collect()
    }

    /// Where the output of `part` goes.
    pub fn log(&self, part: &str) -> PathBuf {
        self.folder.join(format!("{part}.log"))
    }

    fn latest(&self, part: &str, is_wanted: impl Fn(&Record) -> bool) -> Option<Record> {
        lock(&self.records).iter().rfind(|record| record.part == part && is_wanted(record)).cloned()
    }
}

/// The failures that are open after `record`. A repetition that fails takes the place of the failure that it repeated.
fn open_after(mut open: Vec<OpenFailure>, record: &Record) -> Vec<OpenFailure> {
    let repeated: Vec<_> = open.extract_if(.., |failure| failure.is_repeated_by(record)).collect();
    if record.outcome != Outcome::Passed {
        // A replay reaches the failure at any effort, and so spares hours of seeds.
        let effort = if record.replays.is_empty() { record.effort } else { 0.0 };
        open.push(OpenFailure {
            part: record.part.clone(),
            seed: record.seed,
            commit: record.sources.name(),
            effort: repeated.iter().map(|failure| failure.effort).fold(effort, f64::max),
            options: record.options.clone(),
            replays: repeated
                .into_iter()
                .flat_map(|failure| failure.replays)
                .chain(record.replays.clone())
                .collect(),
        });
    }
    open
}

fn lock<T>(shared: &Mutex<T>) -> MutexGuard<'_, T> {
    shared.lock().expect("no part panics")
}

fn folder(name: &str) -> PathBuf {
    workspace::target_dir().join("xtask/results").join(name)
}

/// A damaged file is an error, because to start afresh would forget its failures.
fn read<T: DeserializeOwned>(file: &Path) -> Result<Vec<T>> {
    let name = || file.display().to_string();
    let text = match fs::read_to_string(file) {
        Err(error) if error.kind() == ErrorKind::NotFound => String::new(),
        text => text.with_context(name)?,
    };
    serde_json::Deserializer::from_str(&text).into_iter().map(|record| record.with_context(name)).collect()
}

fn write(file: &Path, entries: &[impl Serialize]) -> Result<()> {
    let lines = entries.iter().map(|entry| Ok(serde_json::to_string(entry)? + "\n"));
    let draft = file.with_extension("jsonl.new");
    fs::write(&draft, lines.collect::<Result<String>>()?)?;
    Ok(fs::rename(draft, file)?)
}

#[cfg(test)]
impl Results {
    pub fn empty(test: &str) -> Self {
        let folder = workspace::scratch(test).unwrap();
        Self::open(folder.clone(), folder.join("open-failures.jsonl")).unwrap()
    }
}

#[cfg(test)]
mod tests {
    use super::super::parts;
    use super::*;

    #[test]
    fn a_pass_counts_for_the_same_code_and_no_larger_size() {
        let results = Results::empty("test-results-size");
        let sources = |code: &str| Sources { code: code.into(), ..Sources::default() };
        let counts = |effort, code| {
            results.has_passed(&Job::new(parts::find("crash").unwrap(), effort), &sources(code))
        };
        results
            .put(Record { size: Some(10), sources: sources("a"), ..Record::new("crash", Outcome::Passed) })
            .unwrap();
        assert_eq!([0.1, 0.5, 1.0].map(|effort| counts(effort, "a")), [true, true, false]);
        assert!(!counts(0.5, "b"));
    }

    #[test]
    fn only_a_pass_with_its_seed_and_size_closes_a_failure() {
        let results = Results::empty("test-results-seed");
        let attempts = [
            (Outcome::Passed, 1, 1.0, ""),
            (Outcome::TimedOut, 2, 0.5, ""),
            (Outcome::Passed, 3, 0.5, ""),
            (Outcome::Passed, 2, 0.1, ""),
            (Outcome::Passed, 2, 0.5, "--percent 25"),
            (Outcome::Passed, 2, 0.5, ""),
        ];
        let valid = attempts.map(|(outcome, seed, effort, options)| {
            results
                .put(Record { seed, effort, options: options.into(), ..Record::new("crash", outcome) })
                .unwrap();
            results.valid_pass("crash").is_some()
        });
        assert_eq!(valid, [true, false, false, false, false, true]);
        assert_eq!(results.failures().len(), 1);
    }

    #[test]
    fn the_tree_carries_only_the_open_failures_to_another_machine() {
        let here = Results::empty("test-results-file");
        for (outcome, seed) in
            [(Outcome::Failed, 1), (Outcome::Passed, 1), (Outcome::Failed, 2), (Outcome::Failed, 2)]
        {
            here.put(Record { seed, version: "0.0.1".into(), ..Record::new("sim", outcome) }).unwrap();
        }
        let there = Results::open(here.folder.join("elsewhere"), here.failures_file.clone()).unwrap();
        assert_eq!(Vec::from_iter(there.open_failures().iter().map(|failure| failure.seed)), [2]);
        there.put(Record { seed: 2, ..Record::new("sim", Outcome::Passed) }).unwrap();
        assert_eq!(fs::read_to_string(here.failures_file).unwrap(), "");
    }

    // The simulator stops at the first replay that fails, so its log names only that one.
    #[test]
    fn a_failed_replay_keeps_the_others_and_needs_no_effort() {
        let failure = |replays: &[&str]| Record {
            effort: 1.0,
            replays: replays.iter().map(|&replay| replay.into()).collect(),
            ..Record::new("sim", Outcome::Failed)
        };
        let open = open_after(open_after(Vec::new(), &failure(&["a", "b"])), &failure(&["a"]));
        assert_eq!(Vec::from_iter(open.iter().map(|it| (it.replays.len(), it.effort))), [(2, 0.0)]);
    }

    #[test]
    fn a_damaged_file_is_refused() {
        let results = Results::empty("test-results-damaged");
        fs::write(&results.failures_file, "<<<<<<<").unwrap();
        assert!(results.put(Record::default()).is_err());
        read::<OpenFailure>(&workspace::root().join(sources::OPEN_FAILURES)).unwrap();
    }
}
