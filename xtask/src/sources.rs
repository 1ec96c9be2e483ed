//! Identifies the sources that a run tests, and copies them. Each document counts apart, so that a change to one spares most results.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher, Hash};
use std::io::ErrorKind;
use std::path::Path;

use anyhow::{Context, Result};
use serde::{Deserialize, Serialize};

use crate::{tools, workspace};

/// The failures that block a release. They are committed, because the build directory does not last.
pub const OPEN_FAILURES: &str = "testing/releases/open-failures.jsonl";
/// What the checks write, the record of this release included.
const OUTPUTS: [&str; 3] = [
    OPEN_FAILURES,
    concat!("testing/releases/", env!("CARGO_PKG_VERSION"), "/"),
    "testing/interop/matrix/results",
];
/// In a copy, the list of the files that were copied.
const COPIED: &str = "target/copied.txt";

/// One state of the working tree.
#[derive(Clone, Debug, Default, Deserialize, PartialEq, Eq, Serialize)]
pub struct Sources {
    /// The commit on which it is based.
    pub commit: String,
    /// Whether it differs from that commit.
    pub is_modified: bool,
    /// A hash of the compiler's version, and of all files but the documents.
    pub code: String,
    /// A hash of each document, by its path.
    #[serde(default)]
    pub pages: BTreeMap<String, String>,
}

impl Sources {
    /// The working tree as it is now.
    pub fn current() -> Result<Self> {
        Self::of(&read()?)
    }

    /// Makes `tree` a copy of the working tree. Unchanged files keep their modification time, so they are not rebuilt.
    pub fn copy_to(tree: &Path) -> Result<Self> {
        let files = read()?;
        mirror(&files, workspace::root(), tree)?;
        // Some checks read the history.
        fs::write(tree.join(".git"), format!("gitdir: {}\n", git(&["rev-parse", "--absolute-git-dir"])?))?;
        Self::of(&files)
    }

    /// The same sources, tested with an executable that was not built from them.
    pub fn with_executable(self, path: &Path) -> Result<Self> {
        let content = fs::read(path).with_context(|| path.display().to_string())?;
        Ok(Self { code: hash((self.code, content)), ..self })
    }

    /// The commit, for a table.
    pub fn name(&self) -> String {
        format!("{:.8}{}", self.commit, if self.is_modified { ", modified" } else { "" })
    }

    /// The documents that `other` lacks, adds, or has with another content.
    pub fn changed_pages<'a>(&'a self, other: &'a Self) -> impl Iterator<Item = &'a str> {
        let paths = self.pages.keys().chain(other.pages.keys());
        paths.filter(|path| self.pages.get(*path) != other.pages.get(*path)).map(String::as_str)
    }

    fn of(files: &Files) -> Result<Self> {
        let changes = git(&["status", "--porcelain", "--no-renames", "--untracked-files=all", "-z"])?;
        let is_modified = changes.split_terminator('\0').any(|entry| !is_output(&entry[3..]));
        let (code, pages) = hashes(files);
        let compiler = tools::run(tools::command("rustc").arg("--version"))?;
        Ok(Self { commit: git(&["rev-parse", "HEAD"])?, is_modified, code: hash((code, compiler)), pages })
    }
}

/// The files of the working tree that differ from `commit`, new ones included. What the checks write is left out.
pub fn changed_since(commit: &str) -> Result<Vec<String>> {
    let changed = git(&["diff", "--name-only", "--no-renames", "-z", commit, "--"])?
        + &git(&["ls-files", "-z", "--others", "--exclude-standard"])?;
    Ok(without_outputs(&changed))
}

/// The files that differ between two commits. What the checks write is left out.
pub fn changed_between(old: &str, new: &str) -> Result<Vec<String>> {
    Ok(without_outputs(&git(&["diff", "--name-only", "--no-renames", "-z", old, new, "--"])?))
}

fn without_outputs(paths: &str) -> Vec<String> {
    paths.split_terminator('\0').filter(|path| !is_output(path)).map(String::from).collect()
}

/// The content of each file, by its path below the root.
type Files = BTreeMap<String, Vec<u8>>;

/// Every file that git has, or would add.
fn read() -> Result<Files> {
    let mut files = Files::new();
    for path in git(&["ls-files", "-z", "--cached", "--others", "--exclude-standard"])?.split_terminator('\0')
    {
        match fs::read(workspace::root().join(path)) {
            Err(error) if error.kind() == ErrorKind::NotFound => {}
            content => drop(files.insert(path.into(), content.context(path.to_owned())?)),
        }
    }
    Ok(files)
}

fn mirror(files: &Files, from: &Path, to: &Path) -> Result<()> {
    let list = to.join(COPIED);
    let before = fs::read_to_string(&list).unwrap_or_default();
    let mut present: BTreeSet<&str> = before.lines().collect();
    for gone in present.extract_if(.., |path| !files.contains_key(*path)) {
        // An interrupted run may have removed it.
        let _ = fs::remove_file(to.join(gone));
    }
    fs::create_dir_all(to.join("target"))?;
    fs::write(list, files.keys().map(|path| format!("{path}\n")).collect::<String>())?;
    for (path, content) in files {
        let copy = to.join(path);
        if !fs::read(&copy).is_ok_and(|old| old == *content) {
            fs::create_dir_all(copy.parent().context("a file lies in a directory")?)?;
            fs::write(&copy, content)?;
        }
        fs::set_permissions(&copy, fs::metadata(from.join(path))?.permissions())?;
    }
    Ok(())
}

/// Those of the code and of each document.
fn hashes(files: &Files) -> (String, BTreeMap<String, String>) {
    let inputs = files.iter().filter(|(path, _)| !is_output(path));
    let (documents, code): (Vec<_>, Vec<_>) = inputs.partition(|(path, _)| is_document(path));
    (hash(code), documents.into_iter().map(|(path, content)| (path.clone(), hash(content))).collect())
}

fn is_document(path: &str) -> bool {
    path.starts_with("docs/") || path.ends_with(".md")
}

fn is_output(path: &str) -> bool {
    OUTPUTS.iter().any(|prefix| path.starts_with(prefix))
}

/// Another compiler may hash differently, and its results do not count anyway.
fn hash(content: impl Hash) -> String {
    format!("{:016x}", BuildHasherDefault::<DefaultHasher>::default().hash_one(content))
}

/// Runs git in the repository, and returns its output.
pub fn git(arguments: &[&str]) -> Result<String> {
    tools::run(tools::command("git").arg("--no-optional-locks").args(arguments))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn files(paths: &[&str], content: &str) -> Files {
        paths.iter().map(|path| ((*path).into(), content.into())).collect()
    }

    #[test]
    fn a_file_changes_only_the_hash_of_its_kind() {
        let changes = |path| {
            let (before, after) = (hashes(&files(&[path], "a")), hashes(&files(&[path], "b")));
            (before.0 != after.0, before.1 != after.1)
        };
        assert_eq!(
            ["crates/a.rs", "Cargo.lock", "testing/releases/0.7.0/clean.json"].map(changes),
            [(true, false); 3]
        );
        assert_eq!(changes(OPEN_FAILURES), (false, false));
        assert_eq!(["README.md", "crates/README.md", "docs/images/a.png"].map(changes), [(false, true); 3]);
        assert_eq!(
            changes(concat!("testing/releases/", env!("CARGO_PKG_VERSION"), "/commit")),
            (false, false)
        );
    }

    #[test]
    fn a_copy_loses_deleted_files_and_keeps_what_was_built() {
        let copy = workspace::scratch("test-sources").unwrap();
        mirror(&files(&["LICENSE", ".ci/run"], "a"), workspace::root(), &copy).unwrap();
        fs::write(copy.join("target/built"), "").unwrap();
        let state =
            || fs::metadata(copy.join(".ci/run")).map(|file| (file.modified().unwrap(), file.permissions()));
        let before = state().unwrap();
        mirror(&files(&[".ci/run"], "a"), workspace::root(), &copy).unwrap();
        assert_eq!(state().unwrap(), before);
        assert_eq!(before.1, fs::metadata(workspace::root().join(".ci/run")).unwrap().permissions());
        assert_eq!(["LICENSE", "target/built"].map(|path| copy.join(path).exists()), [false, true]);
    }
}
