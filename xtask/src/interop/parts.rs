//! The interop parts: the rows of `testing/interop/parts.txt`, and the test modules beside it that no row mentions.

use std::fs;
use std::path::Path;
use std::sync::LazyLock;

use super::folder;

const TABLE: &str = include_str!("../../../testing/interop/parts.txt");

/// Every part, in the order of `--list`.
pub static PARTS: LazyLock<Vec<Part>> = LazyLock::new(|| read(TABLE, &folder()));

/// One named group of checks.
pub struct Part {
    /// The name on the command line.
    pub name: String,
    /// Whether `cargo xtask ci` runs it. `cargo xtask nightly` runs the others.
    pub is_quick: bool,
    /// The arguments of pytest that select its tests.
    pub arguments: Vec<String>,
    /// What it tests, in one line.
    pub about: String,
}

/// The part with this name.
pub fn find(name: &str) -> Option<&'static Part> {
    PARTS.iter().find(|part| part.name == name)
}

fn read(table: &str, folder: &Path) -> Vec<Part> {
    let mut parts: Vec<Part> = table.lines().filter(|line| !line.starts_with('#')).map(row).collect();
    let entries = fs::read_dir(folder).into_iter().flatten().flatten();
    let mut files: Vec<String> = entries.filter_map(|entry| entry.file_name().into_string().ok()).collect();
    files.retain(|file| parts.iter().all(|part| !part.arguments.contains(file)));
    files.sort();
    parts.extend(files.iter().filter_map(|file| module(folder, file)));
    parts
}

fn row(line: &str) -> Part {
    let cells: Vec<&str> = line.split('|').map(str::trim).collect();
    let [name, tier @ ("ci" | "nightly"), arguments, about] = cells[..] else {
        panic!("not a row of parts.txt: {line}");
    };
    Part {
        name: name.into(),
        is_quick: tier == "ci",
        arguments: arguments.split_whitespace().map(String::from).collect(),
        about: about.into(),
    }
}

fn module(folder: &Path, file: &str) -> Option<Part> {
    let name = file.strip_prefix("test_")?.strip_suffix(".py")?.replace('_', "-");
    let text = fs::read_to_string(folder.join(file)).unwrap_or_default();
    let about = text.lines().next().unwrap_or_default().trim_matches('"').trim_end_matches('.');
    Some(Part { name, is_quick: false, arguments: vec![file.into()], about: about.into() })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::workspace;

    #[test]
    fn a_new_file_is_a_nightly_part() {
        let folder = workspace::scratch("test-interop-parts").unwrap();
        for file in ["test_old.py", "test_new_one.py", "helper.py"] {
            fs::write(folder.join(file), "\"\"\"Something new.\"\"\"\nimport pytest\n").unwrap();
        }
        let parts = read("# A comment\nlisted | ci | test_old.py -x | Something old\n", &folder);
        let found: Vec<_> = parts.iter().map(|part| (&*part.name, part.is_quick, &*part.about)).collect();
        assert_eq!(found, [("listed", true, "Something old"), ("new-one", false, "Something new")]);
        assert_eq!(parts[1].arguments, ["test_new_one.py"]);
    }

    // A test in a folder that no row mentions would never run.
    #[test]
    fn every_test_module_is_in_a_part() {
        for file in workspace::files().unwrap() {
            let Some(path) = file.path.strip_prefix("testing/interop/").map(Path::new) else { continue };
            let name = path.file_name().unwrap().to_string_lossy();
            if name.starts_with("test_") && name.ends_with(".py") {
                let mut arguments = PARTS.iter().flat_map(|part| &part.arguments);
                assert!(arguments.any(|argument| path.starts_with(argument)), "{}", file.path);
            }
        }
        for part in PARTS.iter() {
            assert!(folder().join(&part.arguments[0]).exists(), "{}", part.name);
        }
    }
}
