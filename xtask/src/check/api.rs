//! Compares the public interface of each crate with that of the last release.
//!
//! Left to itself, cargo-semver-checks would build each crate apart, and skip those that are not published. So it is given
//! rustdoc's JSON from one build of each tree.

mod extended;
mod signatures;

use std::path::{Path, PathBuf};
use std::{env, fs};

use anyhow::{Context, Result, ensure};
use serde_json::Value;

use super::none;
use crate::{tools, workspace};

const CARGO_SEMVER_CHECKS: &str = "0.51.0";
/// Names the folders of `crates` to check, separated by commas, instead of all.
pub const ONLY: &str = "FENCEPOST_API_CRATES";
const RUSTDOC_FLAGS: &str = "-Zunstable-options --output-format=json --document-private-items --document-hidden-items --cap-lints=allow";

/// Fails on whatever would break a program that was written for the last release.
pub fn against_last_release() -> Result<()> {
    let released = released_tree()?;
    let crates = match env::var(ONLY) {
        Ok(names) => names.split(',').map(String::from).collect(),
        Err(_) => libraries(&released)?,
    };
    ensure!(!crates.is_empty(), "the last release has no library");
    let before = document(&released, &crates, &released.join("target"))?;
    let today = document(workspace::root(), &crates, &workspace::target_dir().join("xtask/api"))?;
    let list = last_release_folder()?.join("extended.txt");
    let extensions = if list.exists() { fs::read_to_string(list)? } else { String::new() };
    let mut breaks = Vec::new();
    for name in &crates {
        let [before, today] =
            [&before, &today].map(|folder| folder.join(format!("fencepost_{}.json", name.replace('-', "_"))));
        let mut rustdoc = read(&today)?;
        extended::leave_out(&extensions, name, &mut rustdoc)?;
        let today = today.with_extension("compared.json");
        fs::write(&today, serde_json::to_vec(&rustdoc)?)?;
        let mut check = tools::rust("cargo-semver-checks", CARGO_SEMVER_CHECKS)?;
        // Going by the version numbers, it would allow any break between 0.6 and 0.7.
        check.args(["semver-checks", "--release-type=minor", "--color=never"]);
        check.arg("--baseline-rustdoc").arg(&before).arg("--current-rustdoc").arg(&today);
        breaks.extend(tools::run(&mut check).err().map(|error| format!("{name}: {error:#}")));
        breaks.extend(signatures::changed(&read(&before)?, &rustdoc)?);
    }
    none(&breaks)
}

/// The sources of the newest release in `testing/releases`.
fn released_tree() -> Result<PathBuf> {
    let commit = last_release()?;
    tools::installed("release", &commit, |tree| {
        fs::create_dir_all(tree)?;
        let archive = tree.join("sources.tar");
        tools::run(tools::command("git").args(["archive", &commit, "--output"]).arg(&archive))
            .context("the clone must have the commit of the last release")?;
        tools::run(tools::command("tar").current_dir(tree).arg("-xf").arg(&archive))?;
        Ok(fs::remove_file(archive)?)
    })
}

/// The commit of the newest release in `testing/releases`.
pub fn last_release() -> Result<String> {
    let file = last_release_folder()?.join("commit");
    Ok(fs::read_to_string(&file).with_context(|| file.display().to_string())?.trim().to_owned())
}

fn last_release_folder() -> Result<PathBuf> {
    let releases = workspace::root().join("testing/releases");
    let version = |name: &String| name.split('.').map(|part| part.parse().ok()).collect::<Option<Vec<u32>>>();
    // The recording of a release may have been interrupted.
    let is_whole = |name: &String| releases.join(name).join("names.rs").exists();
    let newest = names_in(&releases)?
        .into_iter()
        .filter(is_whole)
        .max_by_key(version)
        .context("no release is recorded")?;
    Ok(releases.join(newest))
}

fn libraries(tree: &Path) -> Result<Vec<String>> {
    let crates = tree.join("crates");
    let mut names = names_in(&crates)?;
    // Only the build scripts of this workspace call the generator.
    names.retain(|name| name != "codegen" && crates.join(name).join("src/lib.rs").exists());
    names.sort();
    Ok(names)
}

fn names_in(folder: &Path) -> Result<Vec<String>> {
    fs::read_dir(folder)?.map(|entry| Ok(entry?.file_name().to_string_lossy().into_owned())).collect()
}

/// Returns the folder of the JSON files.
fn document(tree: &Path, crates: &[String], target: &Path) -> Result<PathBuf> {
    let mut cargo = workspace::cargo();
    cargo
        .args(["doc", "--quiet", "--locked", "--lib", "--no-deps", "--all-features", "--target-dir"])
        .arg(target);
    cargo.args(crates.iter().map(|name| format!("--package=fencepost-{name}")));
    // The JSON format is unstable. cargo-semver-checks asks a stable compiler for it in the same way.
    tools::run(cargo.current_dir(tree).env("RUSTC_BOOTSTRAP", "1").env("RUSTDOCFLAGS", RUSTDOC_FLAGS))?;
    Ok(target.join("doc"))
}

fn read(path: &Path) -> Result<Value> {
    Ok(serde_json::from_slice(&fs::read(path).with_context(|| path.display().to_string())?)?)
}

#[cfg(test)]
mod tests {
    // A release that is recorded without its commit is noticed now, not at night.
    #[test]
    fn the_last_release_names_its_commit() {
        assert_eq!(super::last_release().unwrap().len(), 40);
    }
}
