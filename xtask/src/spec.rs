//! The numbered sections and traps of the documents in `docs/spec`.

use std::collections::{BTreeMap, BTreeSet};

use regex::Regex;

use crate::workspace::SourceFile;

/// The parts of one document that can be cited.
pub struct Document<'a> {
    /// Numbers of headings (`## 9. Title`, `### 9.2 Title`) and of numbered points (`- **17.4** Text`).
    pub sections: BTreeSet<&'a str>,
    /// Number and title of each item (`35. **Title.** Text`) below the heading "Traps", in order.
    pub traps: Vec<(&'a str, &'a str)>,
}

/// The name by which the file at `path` is cited, if it is part of the specification.
pub fn name_of(path: &str) -> Option<&str> {
    path.strip_prefix("docs/spec/")?.strip_suffix(".md")
}

/// Every document of the specification, by name.
pub fn documents(files: &[SourceFile]) -> BTreeMap<&str, Document<'_>> {
    let section = Regex::new(r"(?m)^(?:#{2,3} |- \*\*)(\d+(?:\.\d+)?)").expect("a valid pattern");
    let trap = Regex::new(r"(?m)^(\d+)\. \*\*(.+?)\.?\*\*").expect("a valid pattern");
    let mut documents = BTreeMap::new();
    for file in files {
        let (Some(name), Some(text)) = (name_of(&file.path), &file.text) else { continue };
        let sections = section.captures_iter(text).map(|hit| hit.extract::<1>().1[0]).collect();
        let list = text.split_once(". Traps\n").map_or("", |(_, list)| list);
        let traps = trap.captures_iter(list).map(|hit| hit.extract::<2>().1.into()).collect();
        documents.insert(name, Document { sections, traps });
    }
    documents
}
