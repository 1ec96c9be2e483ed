//! Changes to the source files of a copy of the tree.

use std::collections::BTreeMap;
use std::fs;
use std::ops::Range;
use std::path::Path;

use anyhow::{Context, Result};

/// Replaces some bytes of a file.
#[derive(Debug)]
pub struct Edit {
    /// Relative to the root of the tree.
    pub path: String,
    /// The bytes, in the unchanged file.
    pub range: Range<usize>,
    /// What takes their place.
    pub to: String,
}

/// The text of a file of the tree.
pub fn read(tree: &Path, path: &str) -> Result<String> {
    fs::read_to_string(tree.join(path)).with_context(|| path.to_owned())
}

/// The part `within` of a file after edits that lie in it and do not overlap.
pub fn apply(text: &str, within: Range<usize>, mut edits: Vec<&Edit>) -> String {
    edits.sort_by_key(|edit| edit.range.start);
    let (mut changed, mut next) = (String::new(), within.start);
    for edit in edits {
        changed.extend([&text[next..edit.range.start], &edit.to]);
        next = edit.range.end;
    }
    changed + &text[next..within.end]
}

/// Does `work` on the edited tree, and then restores it.
pub fn during<T>(tree: &Path, edits: &[Edit], work: impl FnOnce() -> Result<T>) -> Result<T> {
    let mut by_file: BTreeMap<&str, Vec<&Edit>> = BTreeMap::new();
    edits.iter().for_each(|edit| by_file.entry(&edit.path).or_default().push(edit));
    let mut originals = Vec::new();
    for (path, edits) in by_file {
        let text = read(tree, path)?;
        fs::write(tree.join(path), apply(&text, 0..text.len(), edits))?;
        originals.push((path, text));
    }
    let result = work();
    originals.into_iter().try_for_each(|(path, text)| fs::write(tree.join(path), text))?;
    result
}
