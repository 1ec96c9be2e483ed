//! Writes a release that has passed into `testing/releases`.

use std::fs;
use std::path::Path;

use anyhow::{Context, Result};

use crate::nightly::results::VERSION;
use crate::sources::{self, Sources};
use crate::{reports, tools, workspace};

/// The script writes this file last, so a recording that was interrupted lacks it. Only the newest release keeps it.
const OFFER: &str = "offer.txt";

/// What the version offers and writes is recorded once, because users may have it by the next run. Its commit is replaced.
///
/// The table of `checks` goes into the message of the commit, so that the tree keeps no past run.
pub(super) fn write(executable: &Path, sources: &Sources, checks: &str) -> Result<()> {
    let name = format!("testing/releases/{VERSION}");
    let folder = workspace::root().join(&name);
    if sources.is_modified {
        println!(
            "release: it is not recorded, because the tree has uncommitted changes. Commit them, and run this again"
        );
        return Ok(());
    }
    let message = reports::write("release-commit", &format!("Record release {VERSION}\n\n{checks}"))?;
    if is_recorded(&folder, sources) {
        println!("release: {name} has the record of these sources. Its message is {}", message.display());
        return Ok(());
    }
    let commit = || fs::write(folder.join("commit"), format!("{}\n", sources.commit));
    if !folder.join(OFFER).exists() {
        let mut python = tools::command("python3");
        python.env_remove("CARGO_TARGET_DIR");
        python.args(["-B", "testing/releases/releases.py", "record", VERSION]).arg(executable);
        fs::create_dir_all(&folder)?;
        commit()?;
        if let Err(error) = tools::run(&mut python) {
            fs::remove_dir_all(&folder)?;
            return Err(error);
        }
    }
    commit()?;
    println!("release: the executable is {}", executable.display());
    println!(
        "release: recorded in {name}. Run `git add --all && git commit --file {} && git tag v{VERSION} {:.8}`",
        message.display(),
        sources.commit
    );
    Ok(())
}

/// Whether `folder` is whole, and names a commit that a clone would have and that differs from these sources only in what the checks write.
fn is_recorded(folder: &Path, sources: &Sources) -> bool {
    let commit = fs::read_to_string(folder.join("commit")).unwrap_or_default();
    folder.join(OFFER).exists()
        && sources::git(&["merge-base", "--is-ancestor", commit.trim(), &sources.commit]).is_ok()
        && sources::changed_between(commit.trim(), &sources.commit).is_ok_and(|paths| paths.is_empty())
}

/// The commit of the last release.
pub fn last_release() -> Result<String> {
    let mut folders =
        fs::read_dir(workspace::root().join("testing/releases"))?.flatten().map(|entry| entry.path());
    let file =
        folders.find(|folder| folder.join(OFFER).exists()).context("no release is recorded")?.join("commit");
    Ok(fs::read_to_string(&file).with_context(|| file.display().to_string())?.trim().to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_record_is_recognized_by_its_commit() {
        // The tests also run in a tree without git.
        let Ok(sources) = Sources::current() else { return };
        let folder = workspace::scratch("test-record").unwrap();
        let is_recorded_as = |commit: &str| {
            fs::write(folder.join("commit"), format!("{commit}\n")).unwrap();
            is_recorded(&folder, &sources)
        };
        assert!(!is_recorded_as(&sources.commit));
        fs::write(folder.join(OFFER), "").unwrap();
        let older = include_str!("../../../testing/releases/0.9.1/commit").trim();
        assert_eq!([&sources.commit, older, ""].map(is_recorded_as), [true, false, false]);
    }
}
