//! Builds the test programs of a copy of the tree, and runs them without cargo.

use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::Duration;

use anyhow::{Context, Result};
use serde_json::Value;

use crate::process::{Guarded, wait};
use crate::{tools, workspace};

/// Only a test that waits forever reaches this. One that loops is ended by its processor time, which a busy machine does not stretch.
const WAIT_MAX: Duration = Duration::from_mins(15);

/// The profile is that of a quick build, and a property test neither shrinks its case nor saves it for the next mutation.
pub const ENVIRONMENT: [(&str, &str); 6] = [
    ("CARGO_INCREMENTAL", "1"),
    ("CARGO_PROFILE_DEV_DEBUG", "false"),
    ("RUST_BACKTRACE", "0"),
    ("PROPTEST_RNG_SEED", "1"),
    ("PROPTEST_MAX_SHRINK_ITERS", "0"),
    ("PROPTEST_DISABLE_FAILURE_PERSISTENCE", "1"),
];

/// One executable of tests.
pub struct Program {
    /// The directory of its package.
    pub directory: PathBuf,
    /// The name of its target, or `None` for the unit tests of the library.
    pub target: Option<String>,
    executable: PathBuf,
}

/// Why the tree does not build.
pub struct Errors {
    /// What the compiler said.
    pub text: String,
    /// The files and byte offsets that it pointed at.
    pub places: Vec<(String, usize)>,
}

/// Builds the programs that these arguments of `cargo test` select.
pub fn build(tree: &Path, selection: &[String]) -> Result<Result<Vec<Program>, Errors>> {
    let mut cargo = workspace::cargo();
    // With the real tree's build directory, cargo could later take mutated code for current.
    cargo.current_dir(tree).env("CARGO_TARGET_DIR", tree.join("target")).envs(ENVIRONMENT);
    let out = cargo
        .args(["test", "--quiet", "--locked", "--no-run", "--message-format=json"])
        .args(selection)
        .output()?;
    let lines = String::from_utf8_lossy(&out.stdout);
    let messages = lines.lines().filter_map(|line| serde_json::from_str::<Value>(line).ok());
    if out.status.success() {
        return Ok(Ok(messages.filter_map(|message| program(&message)).collect()));
    }
    let mut errors = Errors { text: String::new(), places: Vec::new() };
    for message in messages.filter(|message| message["message"]["level"] == "error") {
        errors.text += message["message"]["rendered"].as_str().unwrap_or_default();
        for span in message["message"]["spans"].as_array().into_iter().flatten() {
            // An error inside a macro belongs to its caller.
            let callers = std::iter::successors(Some(span), |span| span["expansion"].get("span"));
            errors.places.extend(callers.filter_map(place));
        }
    }
    errors.text += &String::from_utf8_lossy(&out.stderr);
    Ok(Err(errors))
}

fn program(message: &Value) -> Option<Program> {
    let executable = message["executable"].as_str().filter(|_| message["profile"]["test"] == true)?.into();
    let directory = Path::new(message["manifest_path"].as_str()?).parent()?.to_owned();
    let target = &message["target"];
    let target = target["name"].as_str().filter(|_| target["kind"][0] == "test").map(String::from);
    Some(Program { directory, target, executable })
}

fn place(span: &Value) -> Option<(String, usize)> {
    Some((span["file_name"].as_str()?.to_owned(), usize::try_from(span["byte_start"].as_u64()?).ok()?))
}

/// A command line that runs its arguments, and ends them after this many processor seconds or 8 GB.
pub fn limited(processor_seconds: u32) -> [String; 3] {
    [
        "sh".into(),
        "-c".into(),
        format!("ulimit -t {processor_seconds}; ulimit -v 8000000; exec \"$0\" \"$@\""),
    ]
}

impl Program {
    /// The names of its tests.
    pub fn tests(&self) -> Result<Vec<String>> {
        let listed = tools::run(Command::new(&self.executable).args(["--list", "--format=terse"]))?;
        Ok(listed.lines().filter_map(|line| line.strip_suffix(": test")).map(String::from).collect())
    }

    /// Runs the tests that `arguments` select, with one more environment variable. Returns whether they pass, and what they print.
    pub fn run(
        &self,
        arguments: &[&str],
        variable: (&str, String),
        processor_seconds: u32,
    ) -> Result<(bool, String)> {
        let [shell, limits @ ..] = limited(processor_seconds);
        let mut command = Command::new(shell);
        command.args(limits).arg(&self.executable).args(arguments).current_dir(&self.directory);
        command
            .envs(ENVIRONMENT)
            .envs([variable])
            .env_remove("FENCEPOST_EFFORT")
            .env_remove("FENCEPOST_SEED");
        // Both streams go to one file, so that no pipe can fill up.
        let output = self.executable.with_extension("txt");
        let file = File::create(&output)?;
        command.stdin(Stdio::null()).stdout(file.try_clone()?).stderr(file);
        let mut child = Guarded(command.spawn().with_context(|| self.executable.display().to_string())?);
        let has_passed = wait(&mut child, WAIT_MAX).is_ok_and(|status| status.success());
        Ok((has_passed, String::from_utf8_lossy(&fs::read(output)?).into_owned()))
    }
}
