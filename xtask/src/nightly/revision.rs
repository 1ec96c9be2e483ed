//! What a run tests, as a short text. A resumed run believes a result only if this is the same.

use std::fs;
use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};
use std::path::Path;

use anyhow::Result;

use crate::{tools, workspace};

/// Documents, and the results that parts record.
const IGNORED: [&str; 3] = [":!*.md", ":!docs/performance.svg", ":!testing/interop/matrix/results"];

/// The commit, with a checksum of whatever differs from it, and one of the `executable` if that is not built from the tree.
pub fn describe(executable: Option<&Path>) -> Result<String> {
    let git = |arguments: &[&str]| tools::run(tools::command("git").args(arguments));
    let mut revision = git(&["rev-parse", "--short", "HEAD"])?;
    let changed = git(&[&["diff", "--binary", "HEAD", "--"], &IGNORED[..]].concat())?;
    let added = git(&[&["ls-files", "-z", "--others", "--exclude-standard", "--"], &IGNORED[..]].concat())?;
    if !changed.is_empty() || !added.is_empty() {
        let contents: Vec<_> =
            added.split_terminator('\0').map(|path| fs::read(workspace::root().join(path)).ok()).collect();
        revision += &format!(", modified {:08x}", checksum((changed, added, contents)));
    }
    if let Some(path) = executable {
        revision += &format!(", executable {:08x}", checksum(fs::read(workspace::root().join(path))?));
    }
    Ok(revision)
}

fn checksum(content: impl std::hash::Hash) -> u32 {
    BuildHasherDefault::<DefaultHasher>::default().hash_one(content) as u32
}
