//! Every citation resolves inside the repository. `docs/spec/README.md` describes the syntax.

mod links;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::LazyLock;

use regex::Regex;

use crate::spec::{self, Document};
use crate::workspace::SourceFile;

/// Recorded responses, and the bad citations planted by this module's tests.
const SKIPPED: [&str; 2] = ["testing/conformance/golden/", "xtask/src/check/citations/tests.rs"];

static COMMENT_START: LazyLock<Regex> = LazyLock::new(|| pattern(r"\n[ \t]*(//[/!]?|#|\*)"));
static NUMBER: LazyLock<Regex> = LazyLock::new(|| pattern(r"[0-9]+(\.[0-9]+)*"));
/// A section, a trap or a list of traps, without the document's name.
static PART: LazyLock<Regex> = LazyLock::new(|| {
    pattern(r"§ ?[0-9]+(\.[0-9]+)*|(?-u:\b)[Tt]rap(\s+[0-9]+|s\s+[0-9]+((,|,?\s+(and|or|to))\s+[0-9]+)*)")
});
static DECISION: LazyLock<Regex> =
    LazyLock::new(|| pattern(r"[Dd]ecision(\s+[0-9]+|s/[0-9]+|s\s+[0-9]+((,|,?\s+and)\s+[0-9]+)+)"));
static DOCUMENT_FILE: LazyLock<Regex> =
    LazyLock::new(|| pattern(r"[A-Za-z0-9_./:-]*[A-Za-z0-9]\.md(?-u:\b)"));
static ISSUE: LazyLock<Regex> = LazyLock::new(|| pattern(r"(?-u:\b)[Ii]ssues?\s+[0-9]+"));

fn pattern(text: &str) -> Regex {
    Regex::new(text).expect("a valid pattern")
}

/// A byte position in a text, and what is wrong there.
type Fault = (usize, String);

/// One message for each citation or link that does not resolve.
pub fn violations(files: &[SourceFile]) -> Vec<String> {
    let documents = spec::documents(files);
    let decisions: BTreeSet<u32> = files
        .iter()
        .filter_map(|file| file.path.strip_prefix("docs/decisions/")?.split('-').next()?.parse().ok())
        .collect();
    let mut found = links::violations(files);
    for file in files.iter().filter(|file| !SKIPPED.iter().any(|prefix| file.path.starts_with(prefix))) {
        let Some(text) = &file.text else { continue };
        // A citation may continue on the next line of a comment.
        let text = COMMENT_START.replace_all(text, "\n");
        let mut faults = unresolved_parts(&text, spec::name_of(&file.path), &documents);
        faults.extend(unresolved_decisions(&text, &decisions));
        for hit in ISSUE.find_iter(&text) {
            faults.push((hit.start(), "an issue number cannot be looked up here: state the rule".into()));
        }
        // The tests of xtask make up file names.
        if !file.path.starts_with("xtask/") {
            faults.extend(unresolved_files(&text, files));
        }
        for (position, message) in faults {
            found.push(format!("{}:{}: {message}", file.path, text[..position].matches('\n').count() + 1));
        }
    }
    found
}

/// Checks sections and traps. Inside the document named `own`, a part without a name refers to that document.
fn unresolved_parts(text: &str, own: Option<&str>, documents: &BTreeMap<&str, Document>) -> Vec<Fault> {
    let (mut faults, mut name, mut previous_end) = (Vec::new(), None, 0);
    for part in PART.find_iter(text) {
        let before = &text[previous_end..part.start()];
        previous_end = part.end();
        let joint = before.trim_matches([' ', '\n', '`', ',', ';']);
        if !matches!(joint, "" | "and" | "or" | "to") {
            let mut words = before.trim_end().rsplit(|c: char| !c.is_alphanumeric() && c != '-');
            let word = words.next().unwrap_or_default().to_lowercase();
            if words.find(|word| !word.is_empty()) == Some("RFC") {
                name = None;
                continue;
            }
            name = documents.keys().copied().find(|name| *name == word).or(own);
        }
        let Some(name) = name else {
            faults.push((part.start(), format!("{:?} names no document of docs/spec", part.as_str())));
            continue;
        };
        let document = &documents[name];
        for number in NUMBER.find_iter(part.as_str()).map(|number| number.as_str()) {
            let (kind, exists) = match part.as_str().starts_with('§') {
                true => ("section", document.sections.contains(number)),
                false => ("trap", document.traps.iter().any(|(trap, _)| *trap == number)),
            };
            if !exists {
                faults.push((part.start(), format!("{name} has no {kind} {number}")));
            }
        }
    }
    faults
}

fn unresolved_decisions(text: &str, decisions: &BTreeSet<u32>) -> Vec<Fault> {
    let mut faults = Vec::new();
    for hit in DECISION.find_iter(text) {
        for number in NUMBER.find_iter(hit.as_str()).map(|number| number.as_str()) {
            if !number.parse().is_ok_and(|number| decisions.contains(&number)) {
                faults.push((hit.start(), format!("there is no decision {number}")));
            }
        }
    }
    faults
}

/// The name of a Markdown file must be the end of a path in the repository, unless it is part of a URL.
fn unresolved_files(text: &str, files: &[SourceFile]) -> Vec<Fault> {
    let mut faults = Vec::new();
    for hit in DOCUMENT_FILE.find_iter(text).filter(|hit| !hit.as_str().contains("://")) {
        let name = hit.as_str().trim_start_matches(['.', '/']);
        let mut directories = files.iter().filter_map(|file| file.path.strip_suffix(name));
        if !directories.any(|directory| directory.is_empty() || directory.ends_with('/')) {
            faults.push((hit.start(), format!("{name} is not in the repository")));
        }
    }
    faults
}
