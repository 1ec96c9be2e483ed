//! Linters for the Python, Go, Java and JavaScript code in `testing`. Their settings are in `testing/lint` and `testing/ruff.toml`.

use anyhow::{Result, ensure};

use crate::tools::{command, installed, npm, run};
use crate::{interop, python, workspace};

const CHECKSTYLE: &str = "10.26.1";
const OXLINT: &str = "1.99.0";

/// Runs ruff on all Python, and mypy on the files that `testing/mypy.ini` lists.
pub fn python() -> Result<()> {
    // mypy needs the packages that the typed code imports.
    let python = python::environment(&["testing/lint/requirements.txt", interop::CLIENT_REQUIREMENTS])?;
    run(command(&python).args(["-m", "ruff", "check", "--no-cache", "--output-format=concise", "testing"]))?;
    let mut mypy = command(&python);
    mypy.args(["-m", "mypy", "--config-file", "testing/mypy.ini", "--cache-dir"]);
    run(mypy.arg(workspace::target_dir().join("xtask/mypy"))).map(drop)
}

/// Runs gofmt and go vet, which come with Go.
pub fn go() -> Result<()> {
    let unformatted = run(command("gofmt").arg("-l").args(sources(".go")?))?;
    ensure!(unformatted.is_empty(), "run `gofmt -w` on:\n{unformatted}");
    run(command("go").args(["-C", "testing/interop/matrix/go", "vet", "-mod=readonly", "./..."])).map(drop)
}

/// Runs Checkstyle. It needs no class path, so it also covers the programs that only the nightly run compiles.
pub fn java() -> Result<()> {
    let jars = installed("checkstyle", CHECKSTYLE, |directory| {
        let _downloading = workspace::lock("maven")?;
        let mut maven = command("mvn");
        maven.args(["-q", "-B", "-f", "testing/lint/pom.xml", "dependency:copy-dependencies"]);
        maven.arg(format!("-Dcheckstyle.version={CHECKSTYLE}"));
        run(maven.arg(format!("-DoutputDirectory={}", directory.display()))).map(drop)
    })?;
    let mut java = command("java");
    java.args(["-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC", "-cp"]).arg(jars.join("*"));
    java.arg(format!("-Dcache={}", jars.join("cache").display()));
    java.args(["com.puppycrawl.tools.checkstyle.Main", "-c", "testing/lint/checkstyle.xml"]);
    run(java.args(sources(".java")?)).map(drop)
}

/// Runs oxlint.
pub fn javascript() -> Result<()> {
    let mut oxlint = command(npm("oxlint", OXLINT)?.join(".bin/oxlint"));
    run(oxlint.args(["--deny-warnings", "--config", "testing/lint/oxlint.json"]).args(sources(".js")?))
        .map(drop)
}

fn sources(extension: &str) -> Result<Vec<String>> {
    Ok(workspace::files()?
        .into_iter()
        .map(|file| file.path)
        .filter(|path| path.ends_with(extension))
        .collect())
}
