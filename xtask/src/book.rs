//! `cargo xtask book`: the README and `docs` as a static site with search and a single-page version.
//!
//! The site keeps the repository's layout, so links between pages need no change. `docs/SUMMARY.md` gives the order.
//! The test reports follow at the end.

use std::collections::BTreeMap;
use std::fs;

use anyhow::Result;
use regex::{Captures, Regex};

use crate::check::linters;
use crate::summary::Summary;
use crate::workspace::{self, SourceFile, join};
use crate::{register, reports, tools};

const MDBOOK_VERSION: &str = "0.5.2";
const SUMMARY: &str = "docs/SUMMARY.md";
/// Each `## NAME` section of these becomes a page.
const SPLIT: [&str; 2] = ["docs/errors.md", "docs/events.md"];

/// Markdown by path.
type Pages = BTreeMap<String, String>;

/// Builds the site, and checks the links in its HTML.
pub fn run() -> Result<Summary> {
    let files = workspace::files()?;
    let (mut summary, mut pages) = assemble(&files);
    summary += "\n# Test reports\n\n";
    for (name, text) in test_reports(&files) {
        let path = format!("docs/reports-{name}.md");
        summary += &format!("- [{}]({path})\n", title(&text).unwrap_or(name));
        pages.insert(path, text);
    }
    let (root, site) = (workspace::scratch("book")?, workspace::target_dir().join("book"));
    let write = |path: &str, bytes: &[u8]| {
        let path = root.join("src").join(path);
        fs::create_dir_all(path.parent().unwrap_or(&root)).and_then(|()| fs::write(&path, bytes))
    };
    for file in files.iter().filter(|file| file.path.starts_with("docs/") && !file.path.ends_with(".md")) {
        write(&file.path, &fs::read(workspace::root().join(&file.path))?)?;
    }
    for (path, text) in &pages {
        write(path, relink(path, text, &pages).as_bytes())?;
    }
    write("SUMMARY.md", summary.as_bytes())?;
    fs::rename(root.join("src/docs/book.toml"), root.join("book.toml"))?;
    tools::run(tools::rust("mdbook", MDBOOK_VERSION)?.arg("build").arg(&root).arg("--dest-dir").arg(&site))?;
    let mut problems = violations(&files);
    // mdBook names anchors by rules of its own, so links that work in the repository are checked again.
    let html: Vec<String> =
        pages.keys().map(|path| format!("{}.html", path.trim_end_matches(".md"))).collect();
    problems.extend(linters::links(&site, &html).err().map(|error| format!("{error:#}")));
    problems.iter().for_each(|problem| println!("{problem}"));
    let (passed, failed) = (pages.len(), problems.len());
    let line = format!(
        "book: {passed} pages, {failed} problems; open {}/index.html, or print.html for one page",
        site.display()
    );
    Ok(Summary { line, passed, failed })
}

/// One message for each page that the site would lack.
fn violations(files: &[SourceFile]) -> Vec<String> {
    let (_, pages) = assemble(files);
    let all =
        files.iter().map(|file| &file.path).filter(|path| path.starts_with("docs/") && path.ends_with(".md"));
    all.filter(|path| *path != SUMMARY && !pages.contains_key(*path))
        .map(|path| format!("{path} is not in {SUMMARY}"))
        .collect()
}

/// The register of tests, and the reports of the runs that this build directory has seen.
fn test_reports(files: &[SourceFile]) -> Vec<(&'static str, String)> {
    let read = |name| Some((name, fs::read_to_string(reports::path(name)).ok()?));
    let mut found = vec![("tests", register::page(files))];
    found.extend(reports::OF_RUNS.into_iter().filter_map(read));
    found
}

fn title(page: &str) -> Option<&str> {
    page.lines().find_map(|line| line.strip_prefix("# "))
}

/// mdBook's summary and the pages in it. The `README.md` of a directory brings the directory's other pages.
fn assemble(files: &[SourceFile]) -> (String, Pages) {
    let markdown = files.iter().filter(|file| file.path.ends_with(".md"));
    let sources: BTreeMap<&str, &str> =
        markdown.filter_map(|file| Some((file.path.as_str(), file.text.as_deref()?))).collect();
    let (mut summary, mut pages) = (String::new(), Pages::new());
    for line in sources.get(SUMMARY).copied().unwrap_or_default().lines() {
        let link = line.strip_suffix(')').and_then(|line| line.split_once("]("));
        let Some((label, path)) = link.and_then(|(label, target)| Some((label, join(SUMMARY, target)?)))
        else {
            summary += &format!("{line}\n");
            continue;
        };
        summary += &format!("{label}]({path})\n");
        // The check of links reports a page that does not exist.
        let Some(text) = sources.get(path.as_str()) else { continue };
        let (text, children) = match path.strip_suffix("README.md").filter(|directory| !directory.is_empty())
        {
            Some(directory) => {
                let others =
                    sources.iter().filter(|(other, _)| other.starts_with(directory) && **other != path);
                (text.to_string(), others.map(|(path, text)| (path.to_string(), text.to_string())).collect())
            }
            None if SPLIT.contains(&path.as_str()) => split(&path, text),
            None => (text.to_string(), Vec::new()),
        };
        for (path, text) in &children {
            let title = title(text).unwrap_or(path);
            summary += &format!("  - [{title}]({path})\n");
        }
        pages.extend(children.into_iter().chain([(path, text)]));
    }
    (summary, pages)
}

/// The introduction with a list of the sections, which keeps their anchors, and a page for each section.
fn split(path: &str, text: &str) -> (String, Vec<(String, String)>) {
    let directory = path.trim_start_matches("docs/").trim_end_matches(".md");
    let mut sections = text.split("\n## ");
    let mut index = format!("{}\n", sections.next().unwrap_or_default());
    let mut pages = Vec::new();
    for (name, body) in sections.filter_map(|section| section.split_once('\n')) {
        let (anchor, meaning) =
            (name.to_lowercase().replace('.', ""), body.trim().lines().next().unwrap_or_default());
        index += &format!("- <a id=\"{anchor}\"></a>[{name}]({directory}/{name}.md): {meaning}\n");
        pages.push((format!("docs/{directory}/{name}.md"), format!("# {name}\n{}", one_level_down(body))));
    }
    (index, pages)
}

/// Mends the relative links of a text that moves into a subdirectory.
fn one_level_down(text: &str) -> String {
    let relative = Regex::new(r"\]\(([^):#]+[)#])").expect("a valid pattern");
    relative.replace_all(text, "](../$1").into_owned()
}

/// Points links to directories at their `README.md`, and links to code at the repository.
fn relink(path: &str, text: &str, pages: &Pages) -> String {
    let link = Regex::new(r"(?m)(\]\(|^\[[^\]]+\]: +)([^)\s#]+)").expect("a valid pattern");
    let replace = |hit: &Captures| {
        let (whole, [before, target]) = hit.extract();
        match join(path, target).filter(|to| workspace::root().join(to).exists()) {
            Some(to) if pages.contains_key(&format!("{to}/README.md")) => {
                format!("{}/README.md", whole.trim_end_matches('/'))
            }
            Some(to) if to == SUMMARY || !(to.starts_with("docs/") || pages.contains_key(&to)) => {
                format!("{before}{}/blob/main/{to}", env!("CARGO_PKG_REPOSITORY"))
            }
            _ => whole.to_owned(),
        }
    };
    link.replace_all(text, replace).into_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    // A page is on the site if the summary names it or its directory's README, and each error code gets its own.
    #[test]
    fn a_page_outside_the_summary_is_found() {
        let files = [
            (SUMMARY, "- [Errors](errors.md)\n- [Spec](spec/README.md)"),
            ("docs/errors.md", "# Errors\n\n## NONE\n\nFine.\n"),
            ("docs/spec/README.md", ""),
            ("docs/spec/wire.md", "# Wire"),
            ("docs/lost.md", ""),
        ];
        let files = files.map(|(path, text)| SourceFile { path: path.into(), text: Some(text.into()) });
        assert_eq!(violations(&files), ["docs/lost.md is not in docs/SUMMARY.md"]);
        assert_eq!(assemble(&files).1["docs/errors/NONE.md"], "# NONE\n\nFine.\n");
    }

    #[test]
    fn a_section_on_its_own_page_keeps_its_links() {
        let (_, pages) = split("docs/events.md", "# Events\n## a\n[b](b.md#c), [d](https://d.example/)");
        assert_eq!(pages[0].1, "# a\n[b](../b.md#c), [d](https://d.example/)");
    }
}
