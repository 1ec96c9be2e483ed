//! Relative links in Markdown files lead to an existing file and heading.

use std::collections::BTreeSet;

use super::pattern;
use crate::workspace::{SourceFile, join};

/// One message for each broken link.
pub fn violations(files: &[SourceFile]) -> Vec<String> {
    let link = pattern(r"(?:\]\(|^\[[^\]]+\]: +)([^)\s]+)");
    let mut found = Vec::new();
    for file in files.iter().filter(|file| file.path.ends_with(".md")) {
        for (number, line) in prose_lines(file) {
            let outside_code: String = line.split('`').step_by(2).collect();
            for (_, [target]) in link.captures_iter(&outside_code).map(|hit| hit.extract()) {
                if !target.contains(':') && !resolves(file, target, files) {
                    found.push(format!("{}:{number}: the link to {target} is broken", file.path));
                }
            }
        }
    }
    found
}

fn resolves(from: &SourceFile, target: &str, files: &[SourceFile]) -> bool {
    let (relative, anchor) = target.split_once('#').unwrap_or((target, ""));
    let Some(path) = join(&from.path, relative) else { return false };
    files.iter().any(|file| match file.path.strip_prefix(&path) {
        Some("") => anchor.is_empty() || anchors(file).contains(anchor),
        Some(rest) => anchor.is_empty() && rest.starts_with('/'),
        None => false,
    })
}

/// The anchors that GitHub gives to the headings of a file. A repeated heading gets a numeric suffix.
fn anchors(file: &SourceFile) -> BTreeSet<String> {
    let mut anchors = BTreeSet::new();
    for (_, line) in prose_lines(file).filter(|(_, line)| line.starts_with('#')) {
        let mut slug = line.trim_start_matches('#').trim().to_lowercase().replace(' ', "-");
        slug.retain(|c| c.is_alphanumeric() || matches!(c, '-' | '_'));
        let (mut anchor, mut repeats) = (slug.clone(), 0);
        while !anchors.insert(anchor) {
            repeats += 1;
            anchor = format!("{slug}-{repeats}");
        }
    }
    anchors
}

/// The lines outside code blocks, numbered from 1.
fn prose_lines(file: &SourceFile) -> impl Iterator<Item = (usize, &str)> {
    let mut in_code = false;
    (1..).zip(file.text.as_deref().unwrap_or_default().lines()).filter(move |(_, line)| {
        in_code ^= line.trim_start().starts_with("```");
        !in_code
    })
}
