//! The steps `clippy` and `consumer` as `cargo xtask ci` runs them: on the build of the tests, without compiling the tree again.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::Result;
use serde_json::Value;

use super::none;
use crate::{tools, workspace};

/// `xtask/rustc-for-ci.sh` has run clippy on every target, and cargo repeats what it said.
pub fn clippy() -> Result<()> {
    none(&warnings(&messages()?))
}

/// Compiles the public names of every release. The tests of the command line compile and run the user's program.
pub fn consumer() -> Result<()> {
    let libraries = workspace::target_dir().join("debug/deps");
    let mut rustc = tools::command("rustc");
    rustc.args(["--edition=2024", "--crate-type=lib", "--emit=metadata", "testing/consumer/src/lib.rs"]);
    rustc.arg("--out-dir").arg(workspace::scratch("consumer")?).arg("-L").arg(libraries);
    for (name, file) in our_libraries(&messages()?) {
        rustc.args(["--extern", &format!("{name}={file}")]);
    }
    tools::run(&mut rustc).map(drop)
}

fn messages() -> Result<Vec<Value>> {
    let mut cargo = workspace::cargo();
    let printed =
        tools::run(cargo.args(["test", "--quiet", "--locked", "--no-run", "--message-format=json"]))?;
    printed.lines().map(|line| Ok(serde_json::from_str(line)?)).collect()
}

/// A library and its unit tests give the same warning twice.
fn warnings(messages: &[Value]) -> Vec<String> {
    let warnings = messages.iter().map(|it| &it["message"]).filter(|it| it["level"] == "warning");
    let texts: BTreeSet<&str> = warnings.filter_map(|it| it["rendered"].as_str()).collect();
    texts.into_iter().map(String::from).collect()
}

/// One file for each name. A library that a build script uses is built a second time, perhaps with fewer features.
fn our_libraries(messages: &[Value]) -> BTreeMap<&str, &str> {
    let mut artifacts: Vec<&Value> = messages.iter().collect();
    artifacts.sort_by_key(|it| it["features"].as_array().map(Vec::len));
    let files = artifacts
        .into_iter()
        .filter_map(|it| Some((it["target"]["name"].as_str()?, it["filenames"][0].as_str()?)));
    let mut libraries = BTreeMap::new();
    libraries.extend(files.filter(|(name, file)| name.starts_with("fencepost_") && file.ends_with(".rlib")));
    libraries
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn each_warning_is_reported_once() {
        let warning = json!({"message": {"level": "warning", "rendered": "a needless clone"}});
        let messages = [warning.clone(), json!({"reason": "build-finished", "success": true}), warning];
        assert_eq!(warnings(&messages), ["a needless clone"]);
    }

    #[test]
    fn the_library_with_the_most_features_is_taken() {
        let artifact = |name, file, features: &[&str]| json!({"target": {"name": name}, "filenames": [file], "features": features});
        let messages = [
            artifact("fencepost_layout", "whole.rlib", &["decode"]),
            artifact("fencepost_layout", "parser.rlib", &[]),
            artifact("fencepost_layout", "tests", &["decode"]),
            artifact("bytes", "bytes.rlib", &[]),
        ];
        assert_eq!(our_libraries(&messages), [("fencepost_layout", "whole.rlib")].into());
    }
}
