//! `cargo xtask check`: the static checks of code, dependencies and documents. [`STEPS`] lists them.

mod arrows;
mod ban;
mod built;
mod circles;
pub mod dependencies;
mod key_tests;
pub mod linters;
pub mod rings;
mod rust_text;

use std::fs;
use std::path::Path;

use anyhow::{Context, Result, ensure};

use crate::summary::Summary;
use crate::{codegen, register, tools, workspace};

type Step = (&'static str, fn() -> Result<()>);

/// The quick ones first.
const STEPS: &[Step] = &[
    ("arrows", arrows),
    ("circles", circles),
    ("ban", ban_list),
    ("keys", keys),
    ("covers", covers),
    ("links", linters::markdown),
    ("deny", dependencies::deny),
    ("advisories", dependencies::advisories),
    ("unused", dependencies::unused),
    ("python", linters::python),
    ("javascript", linters::javascript),
    ("java", linters::java),
    ("go", linters::go),
    ("shell", linters::shell),
    ("workflows", linters::workflows),
    ("format", format),
    ("generated", generated_code),
    ("clippy", clippy),
    ("fuzz", fuzz_targets),
    ("docs", documentation),
    ("pages", reference_pages),
];

/// The Rust files that `cargo fmt --all` does not see.
const OUTSIDE_THE_WORKSPACE: [&str; 4] =
    ["testing/bench/", "testing/fuzz/", "testing/harness/", "testing/lint/"];
/// It is older than the check of those files.
const UNFORMATTED: &str = "testing/fuzz/fuzz_targets/tls_store.rs";

/// The steps that `ci` runs when the tests are built. It leaves `docs` to the nightly run, because rustdoc checks the whole tree again.
const AFTER_THE_BUILD: &[Step] =
    &[("clippy", built::clippy), ("fuzz", built::fuzz_targets), ("pages", reference_pages)];

/// This step and those after it hold cargo's lock on the build directory.
const FIRST_THAT_COMPILES: &str = "clippy";

/// Runs the named steps, or all of them.
pub fn run(names: &[String]) -> Result<Summary> {
    let known: Vec<&str> = STEPS.iter().map(|(name, _)| *name).collect();
    for name in names {
        ensure!(known.contains(&name.as_str()), "no step named {name}; there are {}", known.join(", "));
    }
    let chosen = STEPS.iter().filter(|(name, _)| names.is_empty() || names.iter().any(|n| n == name));
    Ok(run_steps(chosen, !names.is_empty()))
}

/// Runs the steps of `ci`. Those that need the build of the tests start when `wait` has returned.
pub fn run_after(wait: impl Fn()) -> Summary {
    let before = STEPS.iter().take_while(|(name, _)| *name != FIRST_THAT_COMPILES);
    run_steps(before.chain(AFTER_THE_BUILD.iter().inspect(|_| wait())), false)
}

/// A failure does not stop the other steps.
fn run_steps<'a>(steps: impl Iterator<Item = &'a Step>, are_named: bool) -> Summary {
    let (mut passed, mut failed, mut unchecked) = (0, 0, String::new());
    let mut failures = String::new();
    for (name, step) in steps {
        let Err(error) = step() else {
            passed += 1;
            continue;
        };
        println!("check {name}:\n{error:#}\n");
        let is_unchecked = error.is::<dependencies::NotChecked>();
        if is_unchecked {
            unchecked += &format!("; {name} NOT CHECKED");
        }
        if !is_unchecked || are_named {
            failed += 1;
            failures += &format!("{} {name}", if failed == 1 { ":" } else { "," });
        }
    }
    Summary {
        line: format!("check: {passed} steps passed, {failed} failed{failures}{unchecked}"),
        passed,
        failed,
    }
}

fn none(violations: &[String]) -> Result<()> {
    ensure!(violations.is_empty(), "{}", violations.join("\n"));
    Ok(())
}

fn circles() -> Result<()> {
    none(&circles::violations(&workspace::files()?)?)
}

fn arrows() -> Result<()> {
    none(&arrows::violations(&rings::members()?))
}

fn ban_list() -> Result<()> {
    none(&ban::violations(&rings::members()?, &workspace::files()?))
}

fn covers() -> Result<()> {
    none(&register::violations(&workspace::files()?)?)
}

fn keys() -> Result<()> {
    none(&key_tests::violations(&workspace::files()?))
}

fn cargo(arguments: &[&str], environment: &[(&str, &str)]) -> Result<()> {
    let status = workspace::cargo().args(arguments).envs(environment.iter().copied()).status()?;
    ensure!(status.success(), "`cargo {}` failed", arguments.join(" "));
    Ok(())
}

fn format() -> Result<()> {
    cargo(&["fmt", "--all", "--check"], &[])?;
    let mut files = linters::sources(".rs")?;
    files.retain(|path| {
        OUTSIDE_THE_WORKSPACE.iter().any(|folder| path.starts_with(folder)) && path != UNFORMATTED
    });
    tools::run(tools::command("rustfmt").args(["--edition=2024", "--check"]).args(files)).map(drop)
}

/// Compiles and lints them with their own manifest.
fn fuzz_targets() -> Result<()> {
    let target = workspace::target_dir().display().to_string();
    cargo(
        &[
            "clippy",
            "--quiet",
            "--keep-going",
            "--manifest-path",
            "testing/fuzz/Cargo.toml",
            "--",
            "-D",
            "warnings",
        ],
        &[("CARGO_TARGET_DIR", target.as_str())],
    )
}

fn clippy() -> Result<()> {
    // The workspace turns on all features of the kit. The tests of a single crate may need none.
    cargo(&["check", "--quiet", "--locked", "--package=fencepost-kit", "--no-default-features"], &[])?;
    cargo(
        &[
            "clippy",
            "--quiet",
            "--workspace",
            "--all-targets",
            "--locked",
            "--keep-going",
            "--",
            "-D",
            "warnings",
        ],
        &[],
    )
}

fn documentation() -> Result<()> {
    let mut environment = vec![("RUSTDOCFLAGS", "-D warnings")];
    // Rustdoc needs every crate checked first. With the variables that `cargo clippy` sets, the results of that step are still fresh.
    let driver = Path::new(env!("CARGO")).with_file_name("clippy-driver");
    if let Some(driver) = driver.to_str().filter(|_| driver.exists()) {
        environment.push(("RUSTC_WORKSPACE_WRAPPER", driver));
        environment.push(("CLIPPY_ARGS", "-D__CLIPPY_HACKERY__warnings__CLIPPY_HACKERY__"));
    }
    cargo(
        &[
            "doc",
            "--quiet",
            "--workspace",
            "--no-deps",
            "--locked",
            "--keep-going",
            "--document-private-items",
        ],
        &environment,
    )
}

fn generated_code() -> Result<()> {
    codegen::run(true)
}

/// The pages of `docs` that `fencepost help` makes from the code.
const REFERENCE_PAGES: [&str; 3] = ["configuration", "commands", "metrics"];

fn reference_pages() -> Result<()> {
    for (path, page) in render_reference_pages()? {
        let kept = fs::read_to_string(workspace::root().join(&path)).unwrap_or_default();
        ensure!(page == kept, "{path} is stale, run `cargo xtask codegen`");
    }
    Ok(())
}

/// Writes the pages of configuration keys, commands, metrics and rights.
pub fn write_reference_pages() -> Result<()> {
    let test =
        ["test", "--quiet", "--locked", "--package", "fencepost-broker", "--lib", "the_page_of_rights"];
    cargo(&test, &[("RECORD", "1")])?;
    let write = |(path, page): (String, String)| fs::write(workspace::root().join(&path), page).context(path);
    render_reference_pages()?.into_iter().try_for_each(write)
}

fn render_reference_pages() -> Result<Vec<(String, String)>> {
    // Selecting a test makes cargo resolve features as `cargo test` does, so the two share one build.
    cargo(&["build", "--quiet", "--locked", "--bin", "fencepost", "--test", "cli"], &[])?;
    let render = |name| {
        let mut fencepost = tools::command(workspace::target_dir().join("debug/fencepost"));
        Ok((format!("docs/{name}.md"), tools::run(fencepost.args(["help", "--markdown", name]))? + "\n"))
    };
    REFERENCE_PAGES.into_iter().map(render).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_unknown_step_is_an_error() {
        assert!(run(&["tidier".into()]).is_err());
    }
}
