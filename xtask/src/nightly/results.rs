//! The latest result of each part, as one JSON file. The pages are made from these.

use std::fs;
use std::path::PathBuf;

use anyhow::Result;
use serde::{Deserialize, Serialize};

use super::parts::Job;
use crate::sources::Sources;
use crate::workspace;

/// How a part ended.
#[derive(Clone, Copy, Debug, Default, Deserialize, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Outcome {
    /// It exited with 0.
    Passed,
    /// It exited with another code, or did not start.
    #[default]
    Failed,
    /// It was killed at its time limit.
    TimedOut,
}

/// One run of one part.
#[derive(Clone, Debug, Default, Deserialize, Serialize)]
pub struct Record {
    /// How it ended.
    pub outcome: Outcome,
    /// The arguments of xtask, with the seed.
    pub command: String,
    /// The value of its scaled option.
    pub size: Option<u32>,
    /// The closing lines of its log.
    pub figures: String,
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
    /// The sources on which this part has last passed, in this run or an earlier one.
    pub last_passed: Option<Sources>,
}

impl Record {
    /// Whether it shows all that `job` would show on `sources`.
    pub fn covers(&self, job: &Job, sources: &Sources) -> bool {
        self.outcome == Outcome::Passed
            && self.size >= job.size()
            && self.sources.code == sources.code
            && (self.sources.documents == sources.documents || !job.part.reads_documents)
    }
}

/// The records of one kind of run.
pub struct Results(PathBuf);

impl Results {
    /// Those with this name, below the build directory.
    pub fn named(name: &str) -> Self {
        Self(workspace::target_dir().join("xtask/results").join(name))
    }

    /// The latest record of `part`. One that cannot be read counts as none.
    pub fn get(&self, part: &str) -> Option<Record> {
        serde_json::from_slice(&fs::read(self.path(part)).ok()?).ok()
    }

    /// Replaces the record of `part`.
    pub fn put(&self, part: &str, mut record: Record) -> Result<()> {
        record.last_passed = match record.outcome {
            Outcome::Passed => Some(record.sources.clone()),
            Outcome::Failed | Outcome::TimedOut => self.get(part).and_then(|earlier| earlier.last_passed),
        };
        fs::create_dir_all(&self.0)?;
        Ok(fs::write(self.path(part), serde_json::to_vec_pretty(&record)?)?)
    }

    /// Whether the latest record [covers](Record::covers) `job`.
    pub fn has_passed(&self, job: &Job, sources: &Sources) -> bool {
        self.get(job.part.name).is_some_and(|record| record.covers(job, sources))
    }

    /// Where the output of `part` goes.
    pub fn log(&self, part: &str) -> Result<PathBuf> {
        fs::create_dir_all(&self.0)?;
        Ok(self.path(part).with_extension("log"))
    }

    fn path(&self, part: &str) -> PathBuf {
        self.0.join(format!("{part}.json"))
    }
}

#[cfg(test)]
impl Results {
    pub fn empty(test: &str) -> Self {
        Self(workspace::scratch(test).unwrap())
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
        let job = |name, effort| Job { part: parts::find(name).unwrap(), effort };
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
    fn a_failure_keeps_the_last_pass() {
        let results = Results::empty("test-results");
        for (outcome, code) in [(Outcome::Passed, "a"), (Outcome::Failed, "b"), (Outcome::TimedOut, "c")] {
            results.put("sim", Record { outcome, sources: sources(code, ""), ..Record::default() }).unwrap();
        }
        let record = results.get("sim").unwrap();
        assert_eq!((record.outcome, record.last_passed.unwrap().code), (Outcome::TimedOut, "a".into()));
    }
}
