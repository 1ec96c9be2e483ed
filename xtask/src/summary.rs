//! The summary that a task prints when it ends.

use std::process::ExitCode;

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
    pub fn finish(self) -> ExitCode {
        println!("{}", self.line);
        if self.failed == 0 { ExitCode::SUCCESS } else { ExitCode::FAILURE }
    }
}
