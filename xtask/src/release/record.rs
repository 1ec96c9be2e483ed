//! Writes a release that has passed into `testing/releases`.

use std::fs;
use std::path::Path;

use anyhow::Result;

use crate::nightly::results::VERSION;
use crate::sources::{self, Sources};
use crate::{codegen, reports, tools, workspace};

const CONSUMER: &str = "testing/consumer/src/lib.rs";

/// What the version offers and writes is recorded once, because users may have it by the next run. Its commit is replaced.
///
/// The table of `checks` goes into the message of the commit, so that the tree keeps no past run.
pub(super) fn write(tree: &Path, executable: &Path, sources: &Sources, checks: &str) -> Result<()> {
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
    // The script writes this file last.
    if !folder.join("names.rs").exists() {
        // The public names include generated ones.
        codegen::write_copy(tree, &tree.join("target"))?;
        let mut python = tools::command("python3");
        python.env_remove("CARGO_TARGET_DIR");
        python.args(["-B", "testing/releases/releases.py", "record", VERSION]).arg(executable);
        fs::create_dir_all(&folder)?;
        commit()?;
        if let Err(error) = tools::run(python.arg("--source").arg(tree)) {
            fs::remove_dir_all(&folder)?;
            return Err(error);
        }
    }
    let consumer = workspace::root().join(CONSUMER);
    fs::write(&consumer, with_import(&fs::read_to_string(&consumer)?, VERSION))?;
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
    folder.join("names.rs").exists()
        && sources::git(&["merge-base", "--is-ancestor", commit.trim(), &sources.commit]).is_ok()
        && sources::changed_between(commit.trim(), &sources.commit).is_ok_and(|paths| paths.is_empty())
}

/// The program that imports the public names of every release, with those of `version`.
fn with_import(program: &str, version: &str) -> String {
    let module = version.replace(['.', '-'], "_");
    let import = format!("#[path = \"../../releases/{version}/names.rs\"]\nmod release_{module};\n");
    // Without the empty line, rustfmt would want 0.10.0 before 0.9.1.
    if program.contains(&import) { program.into() } else { format!("{program}\n{import}") }
}

#[cfg(test)]
mod tests {
    use super::*;

    // `ci` compiles the program without its manifest.
    #[test]
    fn the_program_depends_on_every_library_that_a_release_records() {
        let manifest = fs::read_to_string(workspace::root().join("testing/consumer/Cargo.toml")).unwrap();
        for folder in fs::read_dir(workspace::root().join("crates")).unwrap().map(|entry| entry.unwrap()) {
            let name = folder.file_name().into_string().unwrap();
            let is_recorded = folder.path().join("src/lib.rs").exists() && name != "codegen";
            assert!(!is_recorded || manifest.contains(&format!("\nfencepost-{name} = ")), "{name}");
        }
    }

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
        fs::write(folder.join("names.rs"), "").unwrap();
        let older = include_str!("../../../testing/releases/0.9.1/commit").trim();
        assert_eq!([&sources.commit, older, ""].map(is_recorded_as), [true, false, false]);
    }

    #[test]
    fn a_release_is_imported_once() {
        let program = fs::read_to_string(workspace::root().join(CONSUMER)).unwrap();
        assert_eq!(with_import(&program, "0.1.0-preview"), program);
        assert!(
            with_import(&program, "9.0.0")
                .ends_with(";\n\n#[path = \"../../releases/9.0.0/names.rs\"]\nmod release_9_0_0;\n")
        );
    }
}
