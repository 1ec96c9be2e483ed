//! The summary that a task prints when it ends.

use std::process::ExitCode;
use std::{env, fs};

use anyhow::{Context, Result};
use serde::{Deserialize, Serialize};

/// The variable that names a file for a task's [`Counts`], so that its caller need not read them from a log.
pub const COUNTS_FILE: &str = "FENCEPOST_COUNTS_FILE";

/// One line for people, and the counts behind it.
#[derive(Debug)]
pub struct Summary {
    /// What the task did, in one line.
    pub line: String,
    /// The number of parts that passed.
    pub passed: usize,
    /// The number of parts that failed.
    pub failed: usize,
}

impl Summary {
    /// Prints the line. The exit code is a failure if any part failed.
    pub fn finish(self) -> Result<ExitCode> {
        println!("{}", self.line);
        if let Some(path) = env::var_os(COUNTS_FILE) {
            let counts = Counts { passed: self.passed, failed: self.failed };
            fs::write(path, serde_json::to_vec(&counts)?).context(COUNTS_FILE)?;
        }
        Ok(if self.failed == 0 { ExitCode::SUCCESS } else { ExitCode::FAILURE })
    }
}

/// The tests of a task, or its seeds, mutations or steps.
#[derive(Clone, Copy, Debug, Deserialize, PartialEq, Eq, Serialize)]
pub struct Counts {
    /// How many passed.
    pub passed: usize,
    /// How many failed.
    pub failed: usize,
}
