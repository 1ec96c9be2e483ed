use super::*;

fn scan(path: &str, text: &str) -> Vec<String> {
    let files = [
        ("docs/spec/wire.md", "## 1. A\n### 1.2 B\n- **1.3** C\n9. **D**\n## 2. Traps\n1. **E**\n2. **F**\n"),
        ("docs/decisions/0014-damage.md", "# The `.log` file\n## Why\n## Why\n```\n# code\n```\n"),
        (path, text),
    ];
    violations(&files.map(|(path, text)| SourceFile { path: path.into(), bytes: 0, text: Some(text.into()) }))
}

#[test]
fn good_citations_pass() {
    for text in [
        "Wire §1.",
        "(`wire §1.2`, §1.3 and trap 2; §2)",
        "wire traps 1 and 2",
        "wire trap 1, 78 bytes",
        "/// see wire\n    /// trap\n    /// 2",
        "RFC 8878 §3.1.1",
        "bootstrap 9",
        "decision 14, docs/decisions/0014",
        "docs/spec/wire.md, wire.md, https://example.org/other.md",
    ] {
        assert_eq!(scan("a.rs", text), [""; 0], "{text}");
    }
}

#[test]
fn bad_citations_are_found() {
    for (text, message) in [
        ("\n// wire §3", "a.rs:2: wire has no section 3"),
        ("wire §1, §1.4", "no section 1.4"),
        ("wire trap 9", "no trap 9"),
        ("wire trap 12", "no trap 12"),
        ("# wire traps 1, 2\n# and 3", "no trap 3"),
        ("§1", "names no document"),
        ("see trap 1", "names no document"),
        ("the wire (§1)", "names no document"),
        ("old-wire §1", "names no document"),
        ("wire §1. Later, §2", "names no document"),
        ("Decision 15", "no decision 15"),
        ("decisions 14 and 15", "no decision 15"),
        ("docs/decisions/0015", "no decision 0015"),
        ("see design.md", "not in the repository"),
        ("see ire.md", "not in the repository"),
        ("Issue 7, B13", "issue number"),
    ] {
        let found = scan("a.rs", text);
        assert!(matches!(&found[..], [one] if one.contains(message)), "{text}: {found:?}");
    }
}

#[test]
fn a_document_cites_itself_without_its_name() {
    assert_eq!(scan("docs/spec/log.md", "## 7. A\nSee §7 and wire §1."), [""; 0]);
    assert_eq!(scan("docs/spec/log.md", "## 7. A\nSee §1."), ["docs/spec/log.md:2: log has no section 1"]);
}

#[test]
fn links_need_their_file_and_heading() {
    assert_eq!(scan("docs/a.md", "`[a-z](code)` [`x`](gone)"), ["docs/a.md:1: the link to gone is broken"]);
    for (target, is_good) in [
        ("#top", true),
        ("spec/", true),
        ("../docs/spec/wire.md#12-b", true),
        ("decisions/0014-damage.md#the-log-file", true),
        ("decisions/0014-damage.md#why-1", true),
        ("https://example.org/#x", true),
        ("#bottom", false),
        ("spe", false),
        ("wire.md", false),
        ("../../docs/a.md", false),
        ("decisions/0014-damage.md#why-2", false),
        ("decisions/0014-damage.md#code", false),
    ] {
        assert_eq!(scan("docs/a.md", &format!("# Top\n[x]({target})")).is_empty(), is_good, "{target}");
        assert_eq!(scan("docs/a.md", &format!("# Top\n[x]: {target}")).is_empty(), is_good, "{target}");
    }
}
