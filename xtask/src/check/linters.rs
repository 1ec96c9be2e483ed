//! Linters for the documents, the workflows, and the Python, Go, Java, JavaScript and shell code.
//! Their settings are in `testing/lint` and `testing/ruff.toml`.

use std::path::{Path, PathBuf};

use anyhow::{Result, ensure};
use regex::Regex;

use crate::tools::{command, conda, installed, npm, run, rust};
use crate::{interop, python, workspace};

pub const REQUIREMENTS: &str = "testing/lint/requirements.txt";
const GO_MODULES: [&str; 3] =
    ["testing/interop/matrix/go", "testing/interop/testcontainers/go", "examples/go"];
const ACTIONLINT: &str = "1.7.12";
const CHECKSTYLE: &str = "14.6.0";
const LYCHEE: &str = "0.23.0";
const OXLINT: &str = "1.101.0";

/// Runs ruff on all Python, and mypy on all that `testing/mypy.ini` does not exclude.
pub fn python() -> Result<()> {
    // mypy needs the packages that the typed code imports.
    let python = python::environment(&[REQUIREMENTS, interop::CLIENT_REQUIREMENTS])?;
    let ruff = ["-m", "ruff", "check", "--no-cache", "--output-format=concise"];
    run(command(&python).args(ruff).arg("testing"))?;
    let others = sources(".py")?.into_iter().filter(|path| !path.starts_with("testing/"));
    run(command(&python).args(ruff).args(["--config", "testing/ruff.toml"]).args(others))?;
    let mut mypy = command(&python);
    mypy.args(["-m", "mypy", "--config-file", "testing/mypy.ini", "--cache-dir"]);
    run(mypy.arg(workspace::target_dir().join("xtask/mypy"))).map(drop)
}

/// Runs ShellCheck on every file that has the name or the first line of a shell script.
pub fn shell() -> Result<()> {
    crate::prerequisites::install_program("shellcheck", &["shellcheck"])?;
    let interpreter = Regex::new(r"^#!.*\b(ba|da)?sh\b")?;
    let mut files = workspace::files()?;
    files.retain(|file| {
        file.path.ends_with(".sh") || file.text.as_ref().is_some_and(|text| interpreter.is_match(text))
    });
    run(command("shellcheck").arg("--format=gcc").args(files.iter().map(|file| &file.path))).map(drop)
}

/// Runs actionlint on the hosted workflows. It comes from conda-forge, or else from its Go module.
pub fn workflows() -> Result<()> {
    let directory = installed("actionlint", ACTIONLINT, |directory| {
        conda(directory, &[&format!("actionlint=={ACTIONLINT}")]).or_else(|_| {
            let module = format!("github.com/rhysd/actionlint/cmd/actionlint@v{ACTIONLINT}");
            run(command("go").args(["install", &module]).env("GOBIN", directory.join("bin"))).map(drop)
        })
    })?;
    let files = sources(".yml")?.into_iter().filter(|path| path.starts_with(".github/workflows/"));
    run(command(directory.join("bin/actionlint")).args(files)).map(drop)
}

/// Runs gofmt and go vet, which come with Go.
pub fn go() -> Result<()> {
    let unformatted = run(command("gofmt").arg("-l").args(sources(".go")?))?;
    ensure!(unformatted.is_empty(), "run `gofmt -w` on:\n{unformatted}");
    for module in GO_MODULES {
        run(command("go").args(["-C", module, "vet", "-mod=readonly", "./..."]))?;
    }
    Ok(())
}

/// Runs Checkstyle. It needs no class path, so it also covers the programs that only the nightly run compiles.
pub fn java() -> Result<()> {
    let jars = checkstyle()?;
    let mut java = command("java");
    java.args(["-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC", "-cp"]).arg(jars.join("*"));
    java.arg(format!("-Dcache={}", jars.join("cache").display()));
    java.args(["com.puppycrawl.tools.checkstyle.Main", "-c", "testing/lint/checkstyle.xml"]);
    run(java.args(sources(".java")?)).map(drop)
}

/// The directory with Checkstyle's jars.
pub fn checkstyle() -> Result<PathBuf> {
    installed("checkstyle", CHECKSTYLE, |directory| {
        let _downloading = workspace::lock("maven")?;
        let mut maven = command("mvn");
        maven.args(["-q", "-B", "-f", "testing/lint/pom.xml", "dependency:copy-dependencies"]);
        maven.arg(format!("-Dcheckstyle.version={CHECKSTYLE}"));
        run(maven.arg(format!("-DoutputDirectory={}", directory.display()))).map(drop)
    })
}

/// Runs oxlint.
pub fn javascript() -> Result<()> {
    let mut oxlint = command(npm("oxlint", OXLINT)?.join(".bin/oxlint"));
    run(oxlint.args(["--deny-warnings", "--config", "testing/lint/oxlint.json"]).args(sources(".js")?))
        .map(drop)
}

/// Follows the links of all Markdown files.
pub fn markdown() -> Result<()> {
    links(workspace::root(), &sources(".md")?)
}

/// Runs lychee on pages below `root`: each link to a file must find that file and its anchor. Links to other hosts are not followed.
pub fn links(root: &Path, pages: &[String]) -> Result<()> {
    let mut lychee = rust("lychee", LYCHEE)?;
    lychee.args(["--offline", "--include-fragments", "--no-progress", "--root-dir"]).arg(root);
    // It would take the placeholder in `https://HOST:PORT` for a file.
    lychee.args(["--exclude", "(?i)/host:port$"]);
    run(lychee.current_dir(root).args(pages)).map(drop)
}

/// The paths of all our files with this extension.
pub fn sources(extension: &str) -> Result<Vec<String>> {
    Ok(workspace::files()?
        .into_iter()
        .map(|file| file.path)
        .filter(|path| path.ends_with(extension))
        .collect())
}
