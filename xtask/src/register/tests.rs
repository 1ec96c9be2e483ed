//! Each test plants one fault in a small, consistent repository.

use super::lists::{CRASH_CASES, DECISION_ROWS, DELEGATED_ROWS};
use super::*;

const SPEC: &str = "docs/design/coordinator.md";
const TABLE: &str = "docs/storage.md";
const RUST: &str = "crates/a/src/lib.rs";
const SCRIPT: &str = "crates/a/testdata/a.script";
const MUTATIONS: &str = "testing/mutations/a.txt";

fn repository() -> Vec<SourceFile> {
    let file = |path: &str, text: &str| SourceFile { path: path.into(), text: Some(text.into()) };
    vec![
        file(SPEC, "## 1. Steps\n7. **Not a trap.**\n## 2. Traps\n1. **Hash.** Text.\n"),
        file(TABLE, "| What | Rule id |\n|---|---|\n| x | `unclean/torn` |\n| y | `a/all` |\n\n| Other |\n"),
        file(
            RUST,
            "abs\n/// Covers: coordinator trap 1, a/all\n#[test]\nfn hash() {}\n#[test]\nfn plain() {}\n",
        ),
        file(SCRIPT, "# Covers: a/all\n== first\n# Covers: unclean/torn\n== second\n"),
        file("testing/a.py", "# Covers: unclean/torn\n@case\ndef torn():\n"),
        file(
            MUTATIONS,
            &format!("== coordinator trap 1: mask\nin {RUST}\n-abs\n+mask\nfails {RUST}: hash\n"),
        ),
        file(DECISION_ROWS, &format!("6 | row | text | {RUST}: plain\n").repeat(DELEGATED_ROWS)),
        file(CRASH_CASES, r#"{"faults": {"torn": {}, "what_was_done": {}, "note": 1}}"#),
    ]
}

#[track_caller]
fn assert_found(path: &str, from: &str, to: &str, message: &str) {
    let mut files = repository();
    let text = files.iter_mut().find(|file| file.path == path).unwrap().text.as_mut().unwrap();
    *text = text.replacen(from, to, 1);
    let found = violations(&files).unwrap();
    assert!(found.iter().any(|line| line.contains(message)), "{found:#?}");
}

#[test]
fn a_consistent_repository_passes() {
    assert_eq!(violations(&repository()).unwrap(), [""; 0]);
}

#[test]
fn the_page_lists_the_tests_of_each_rule() {
    let page = page(&repository());
    let items = page.lines().filter_map(|line| line.strip_prefix("- ").or(line.strip_prefix("    - ")));
    assert_eq!(
        items.collect::<Vec<_>>().join(" "),
        "**coordinator trap 1**: Hash `hash` **unclean/torn** `first` `torn` **a/all** `hash` `first` `second`"
    );
}

#[test]
fn rules_and_tests_must_match() {
    assert_found(SPEC, "Text.", "\n2. **New.**", "no test covers `coordinator trap 2`");
    assert_found(TABLE, "| y |", "| z | `a/new` |\n| y |", "no test covers `a/new`");
    assert_found(TABLE, "`a/all`", "`a/all`, `a/second`", "no test covers `a/second`");
    assert_found(TABLE, "| y |", "| z | `a/all` |\n| y |", "defined twice");
    assert_found(RUST, "a/all", "a/typo", "`a/typo`, which is not a rule");
    assert_found(SCRIPT, "# Covers: a/all", "", "`second` covers no rule");
}

#[test]
fn a_misplaced_comment_is_found() {
    assert_found(RUST, "#[test]\n", "", "not followed by a test");
    assert_found(RUST, "plain() {}", "plain() {}\n// Covers: a/all", "not followed by a test");
    assert_found(RUST, "/// ", "/// Text. ", "must start its line");
}

#[test]
fn mutations_must_match_code_and_tests() {
    assert_found(RUST, "abs\n", "", "occur 0 times");
    assert_found(RUST, "abs\n", "abs\nabs\n", "occur 2 times");
    assert_found(MUTATIONS, ": hash", ": gone", "there is no test gone");
    assert_found(MUTATIONS, ": hash", ": plain", "hash (coordinator trap 1) has no mutation");
    assert_found(MUTATIONS, ": hash", ": plain", "plain (coordinator trap 1) has a mutation but");
}

#[test]
fn delegated_rows_must_name_tests() {
    assert_found(DECISION_ROWS, "plain", "gone", "there is no test");
    assert_found(DECISION_ROWS, "6", "#", "rows name a test, expected");
}

#[test]
fn crash_cases_must_match_their_rules() {
    assert_found(CRASH_CASES, "torn", "cut", "`unclean/cut` must be both");
    assert_found(CRASH_CASES, "torn", "cut", "`unclean/torn` must be both");
}
