//! Finds the tests in Rust files, Python files and transcripts, with the rules that each one covers.

use crate::workspace::SourceFile;

/// A Rust test, a transcript, or a Python function with a `Covers:` comment.
pub struct Test<'a> {
    /// The file, relative to the root.
    pub path: &'a str,
    /// The function's name or the transcript's title.
    pub name: &'a str,
    /// Ids of rules.
    pub covers: Vec<&'a str>,
}

/// The tests of one file. Adds a message to `misplaced` for each `Covers:` comment that belongs to no test.
pub fn tests<'a>(file: &'a SourceFile, misplaced: &mut Vec<String>) -> Vec<Test<'a>> {
    match (file.path.rsplit('.').next(), &file.text) {
        (Some("rs" | "py"), Some(text)) => functions(&file.path, text, misplaced),
        (Some("script"), Some(text)) => transcripts(&file.path, text),
        _ => Vec::new(),
    }
}

/// The ids in a `Covers:` comment; nothing for any other line.
fn ids(line: &str) -> impl Iterator<Item = &str> {
    let comment = line.strip_prefix(['/', '#']).map(|rest| rest.trim_start_matches(['/', '!', ' ']));
    let list = comment.and_then(|comment| comment.strip_prefix("Covers:"));
    list.into_iter().flat_map(|list| list.split(',')).map(str::trim)
}

/// A comment belongs to the function below it. Only comments, attributes and decorators may come between.
fn functions<'a>(path: &'a str, text: &'a str, misplaced: &mut Vec<String>) -> Vec<Test<'a>> {
    let (mut tests, mut covers, mut is_test) = (Vec::new(), Vec::new(), false);
    for (index, line) in text.lines().map(str::trim).chain([""]).enumerate() {
        if line.starts_with(['/', '#', '@']) {
            covers.extend(ids(line));
            is_test |= line == "#[test]" || line.starts_with("#[tokio::test");
            if line.contains(" Covers: ") && ids(line).next().is_none() {
                misplaced.push(format!("{path}:{}: `Covers:` must start its line", index + 1));
            }
            continue;
        }
        let line = line.trim_start_matches("async ");
        let rust = line.strip_prefix("fn ").filter(|_| is_test);
        let python = line.strip_prefix("def ").filter(|_| !covers.is_empty());
        match rust.or(python).and_then(|rest| rest.split_once('(')) {
            Some((name, _)) => tests.push(Test { path, name, covers }),
            None if covers.is_empty() => {}
            None => misplaced.push(format!("{path}:{index}: `Covers:` is not followed by a test")),
        }
        (covers, is_test) = (Vec::new(), false);
    }
    tests
}

/// A comment belongs to the title above it. Before the first title, it applies to every transcript of the file.
fn transcripts<'a>(path: &'a str, text: &'a str) -> Vec<Test<'a>> {
    let (mut tests, mut common) = (Vec::new(), Vec::new());
    for line in text.lines() {
        if let Some(name) = line.strip_prefix("== ") {
            tests.push(Test { path, name, covers: common.clone() });
        }
        tests.last_mut().map_or(&mut common, |test| &mut test.covers).extend(ids(line));
    }
    tests
}
