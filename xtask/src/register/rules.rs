//! The rules that must have a test: every trap of the design pages, and every table row with a rule id.

use regex::Regex;

use crate::workspace::SourceFile;

/// The heading of the last column in a table of rules. A cell may list several ids.
const ID_COLUMN: &str = "Rule id";

/// Something that a test can cover.
pub struct Rule<'a> {
    /// For example `coordinator trap 35` or `damage/swap-file`.
    pub id: String,
    /// The document that defines the rule.
    pub path: &'a str,
    /// The title of a trap. A table row has none.
    pub title: Option<&'a str>,
}

impl Rule<'_> {
    /// The first part of the id: `coordinator` or `damage`.
    pub fn family(&self) -> &str {
        self.id.split_once([' ', '/']).map_or(&self.id, |(family, _)| family)
    }
}

/// All traps, then all table rows, each in the order of their documents.
pub fn all(files: &[SourceFile]) -> Vec<Rule<'_>> {
    let trap = Regex::new(r"(?m)^(\d+)\. \*\*(.+?)\.?\*\*").expect("a valid pattern");
    let (mut traps, mut rows) = (Vec::new(), Vec::new());
    for SourceFile { path, text, .. } in files.iter().filter(|file| file.path.starts_with("docs/")) {
        let Some(text) = text else { continue };
        if let Some(name) = path.strip_prefix("docs/design/").and_then(|name| name.strip_suffix(".md")) {
            // Each item (`35. **Title.** Text`) below the heading "Traps".
            let list = text.split_once(". Traps\n").map_or("", |(_, list)| list);
            for (_, [number, title]) in trap.captures_iter(list).map(|hit| hit.extract()) {
                traps.push(Rule { id: format!("{name} trap {number}"), path, title: Some(title) });
            }
        }
        rows.extend(row_ids(text).into_iter().map(|id| Rule { id: id.to_owned(), path, title: None }));
    }
    traps.extend(rows);
    traps
}

fn row_ids(text: &str) -> Vec<&str> {
    let mut ids = Vec::new();
    let mut cells = text.lines().map(last_cell);
    while cells.any(|cell| cell == Some(ID_COLUMN)) {
        ids.extend(cells.by_ref().skip(1).map_while(|cell| cell).flat_map(|cell| cell.split("`, `")));
    }
    ids
}

fn last_cell(line: &str) -> Option<&str> {
    let row = line.strip_prefix('|')?.trim_end();
    Some(row.strip_suffix('|').unwrap_or(row).rsplit('|').next()?.trim_matches([' ', '`']))
}
