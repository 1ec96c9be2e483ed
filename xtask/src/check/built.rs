//! The steps `clippy` and `fuzz` as `cargo xtask ci` runs them: on the build of the tests, without compiling the tree again.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::Path;

use anyhow::Result;
use serde_json::Value;

use super::{linters, none};
use crate::{tools, workspace};

/// `xtask/rustc-for-ci.sh` has run clippy on every target, and cargo repeats what it said.
pub fn clippy() -> Result<()> {
    none(&warnings(&messages()?))
}

/// Compiles and lints each target against the libraries that its manifest names.
pub fn fuzz_targets() -> Result<()> {
    let messages = messages()?;
    let manifest = fs::read_to_string(workspace::root().join("testing/fuzz/Cargo.toml"))?.replace('-', "_");
    let dependencies = libraries(&messages, |name| manifest.contains(&format!("\n{name} = ")));
    // Each crate is built into a folder of its own, where the compiler finds the indirect dependencies.
    let files = messages.iter().filter_map(|it| it["filenames"][0].as_str());
    let folders: BTreeSet<&Path> = files.filter_map(|file| Path::new(file).parent()).collect();
    let scratch = workspace::scratch("fuzz-targets")?;
    let lint = |file: &str, arguments: &[&str]| {
        let mut clippy = tools::command("clippy-driver");
        clippy.args(["--edition=2024", "--emit=metadata", "-Dwarnings", file]).args(arguments);
        clippy.env("CLIPPY_CONF_DIR", workspace::root().join("testing/fuzz"));
        clippy.arg("--out-dir").arg(&scratch).arg("-L").arg(&scratch);
        clippy.args(folders.iter().map(|folder| format!("-Ldependency={}", folder.display())));
        tools::run(clippy.args(dependencies.iter().map(|(name, file)| format!("--extern={name}={file}"))))
    };
    lint("testing/lint/libfuzzer_sys.rs", &["--crate-type=lib"])?;
    lint("testing/fuzz/src/lib.rs", &["--crate-type=lib", "--crate-name=fencepost_fuzz"])?;
    let targets =
        linters::sources(".rs")?.into_iter().filter(|path| path.starts_with("testing/fuzz/fuzz_targets/"));
    let errors =
        targets.filter_map(|path| lint(&path, &["--extern=libfuzzer_sys", "--extern=fencepost_fuzz"]).err());
    none(&errors.map(|error| format!("{error:#}")).collect::<Vec<_>>())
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

/// One file for each name, of the newest version. A library that a build script uses is built a second time, perhaps with fewer features.
fn libraries(messages: &[Value], is_wanted: impl Fn(&str) -> bool) -> BTreeMap<&str, &str> {
    let mut artifacts: Vec<&Value> = messages.iter().collect();
    artifacts.sort_by_key(|it| (it["package_id"].as_str(), it["features"].as_array().map(Vec::len)));
    let files = artifacts
        .into_iter()
        .filter_map(|it| Some((it["target"]["name"].as_str()?, it["filenames"][0].as_str()?)));
    let mut libraries = BTreeMap::new();
    libraries.extend(files.filter(|(name, file)| is_wanted(name) && file.ends_with(".rlib")));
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
            artifact("fencepost_wire_schema", "whole.rlib", &["decode"]),
            artifact("fencepost_wire_schema", "parser.rlib", &[]),
            artifact("fencepost_wire_schema", "tests", &["decode"]),
            artifact("bytes", "bytes.rlib", &[]),
        ];
        assert_eq!(
            libraries(&messages, |name| name.starts_with("fencepost_")),
            [("fencepost_wire_schema", "whole.rlib")].into()
        );
    }
}
