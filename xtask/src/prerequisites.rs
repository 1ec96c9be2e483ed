//! `cargo xtask setup`: the programs that the checks and the outside tests need besides Rust.
//!
//! What is missing comes from conda-forge into the build directory, if micromamba is there. Otherwise root gets it from Debian.

use std::env;
use std::ffi::{OsStr, OsString};
use std::os::unix::process::CommandExt;
use std::path::PathBuf;
use std::process::Command;

use anyhow::{Context, Result, ensure};
use regex::Regex;

use crate::summary::Summary;
use crate::tools;

/// Stands where a tool's directory has its version.
const FROM_CONDA: &str = "conda-forge";

struct Need {
    /// The name of its directory.
    name: &'static str,
    /// What to tell a person who has to install it.
    about: &'static str,
    /// A shell command that succeeds if it is there, and prints its version first.
    probe: &'static str,
    version_min: [u32; 2],
    conda: &'static [&'static str],
    debian: &'static [&'static str],
}

const NEEDS: &[Need] = &[
    Need {
        name: "python",
        about: "Python 3.15 or later, with venv",
        probe: "python3 -c 'import ensurepip, sys; print(sys.version)'",
        version_min: [3, 15],
        conda: &["python=3.15"],
        debian: &["python3-venv"],
    },
    Need {
        name: "jdk",
        about: "a JDK, 25 or later",
        probe: "javac -version",
        version_min: [25, 0],
        conda: &["openjdk=25"],
        debian: &["openjdk-25-jdk-headless"],
    },
    Need {
        name: "maven",
        about: "Maven 3.10 or later",
        probe: "mvn --version --batch-mode --quiet",
        version_min: [3, 10],
        conda: &["maven>=3.10", "openjdk=25"],
        debian: &["maven"],
    },
    Need {
        name: "go",
        about: "Go 1.27 or later",
        // Inside a module, an older Go fetches the release that the module asks for.
        probe: "go -C testing/interop/matrix/go version && command -v gofmt",
        version_min: [1, 27],
        conda: &["go-nocgo"],
        debian: &["golang-go"],
    },
    Need {
        name: "node",
        about: "Node.js 26 or later, with npm",
        probe: "node --version && command -v npm",
        version_min: [26, 0],
        conda: &["nodejs>=26"],
        debian: &["nodejs", "npm"],
    },
    Need {
        name: "openssl",
        about: "OpenSSL 3",
        probe: "openssl version",
        version_min: [3, 0],
        conda: &["openssl>=3"],
        debian: &["openssl"],
    },
    Need { name: "git", about: "git", probe: "git --version", conda: &["git"], debian: &["git"], ..BY_HAND },
    Need { name: "curl", about: "curl", probe: "curl -V", conda: &["curl"], debian: &["curl"], ..BY_HAND },
    Need {
        name: "valgrind",
        about: "Valgrind",
        probe: "valgrind --version",
        conda: &["valgrind"],
        debian: &["valgrind"],
        ..BY_HAND
    },
    Need {
        name: "shellcheck",
        about: "ShellCheck",
        probe: "shellcheck --version",
        version_min: [0, 9],
        conda: &["shellcheck"],
        debian: &["shellcheck"],
    },
    // The interop part unpacks Debian's package where it can.
    Need {
        about: "prometheus and promtool",
        probe: "command -v apt-get || { command -v prometheus && command -v promtool; }",
        ..BY_HAND
    },
    Need { about: "rustfmt (rustup component add rustfmt)", probe: "cargo fmt --version", ..BY_HAND },
    Need { about: "Clippy (rustup component add clippy)", probe: "cargo clippy --version", ..BY_HAND },
];

const BY_HAND: Need = Need { name: "", about: "", probe: "", version_min: [0, 0], conda: &[], debian: &[] };

/// Installs what is missing. The error names everything that could not be installed.
pub fn install() -> Result<Summary> {
    provide(NEEDS)?;
    Ok(Summary { line: "setup: everything that the tests need is there".into(), passed: 1, failed: 0 })
}

/// Installs a program that only one task needs, from these packages of Debian.
pub fn install_program(program: &str, packages: &[&str]) -> Result<()> {
    let is_there = || tools::command(program).arg("--version").output().is_ok();
    if !is_there() {
        apt_install(packages);
    }
    ensure!(is_there(), "{program} is missing (Debian: {})", packages.join(" "));
    Ok(())
}

fn provide(needs: &[Need]) -> Result<()> {
    let mut missing = missing_of(needs.iter().collect(), &path()?);
    for source in [from_conda, from_debian] {
        if missing.is_empty() {
            break;
        }
        source(&missing);
        missing = missing_of(missing, &path()?);
    }
    ensure!(missing.is_empty(), complaint(&missing));
    Ok(())
}

/// Starts this program anew with the installed programs on its `PATH`, unless they are there already.
pub fn activate() -> Result<()> {
    let path = path()?;
    if path == env::var_os("PATH").unwrap_or_default() {
        return Ok(());
    }
    let mut command = Command::new(env::current_exe()?);
    if tools::is_installed("jdk", FROM_CONDA) {
        // Maven prefers it to the PATH.
        command.env_remove("JAVA_HOME");
    }
    Err(command.args(env::args_os().skip(1)).env("PATH", path).exec()).context("starting xtask again")
}

/// The `PATH` of this process, led by the installed programs that it lacks.
fn path() -> Result<OsString> {
    let own: Vec<PathBuf> = env::split_paths(&env::var_os("PATH").unwrap_or_default()).collect();
    let installed = NEEDS.iter().filter(|need| tools::is_installed(need.name, FROM_CONDA));
    let directories = installed.map(|need| tools::directory(need.name, FROM_CONDA).join("bin"));
    let added = directories.filter(|directory| !own.contains(directory));
    Ok(env::join_paths(added.chain(own.iter().cloned()))?)
}

fn missing_of<'a>(mut needs: Vec<&'a Need>, path: &OsStr) -> Vec<&'a Need> {
    needs.retain(|need| {
        let printed = tools::run(tools::command("sh").args(["-c", need.probe]).env("PATH", path));
        !printed.is_ok_and(|printed| version_in(&printed) >= need.version_min)
    });
    needs
}

/// The first two parts of the first number.
fn version_in(text: &str) -> [u32; 2] {
    let hit = Regex::new(r"([0-9]+)\.?([0-9]*)").expect("a pattern of ours").captures(text);
    hit.map_or([0, 0], |hit| hit.extract().1.map(|part| part.parse().unwrap_or(0)))
}

fn from_conda(missing: &[&Need]) {
    if tools::run(tools::command("micromamba").arg("--version")).is_err() {
        return;
    }
    for need in missing.iter().filter(|need| !need.conda.is_empty()) {
        let install = |directory: &_| tools::conda(directory, need.conda);
        if let Err(error) = tools::installed(need.name, FROM_CONDA, install) {
            println!("setup: {error:#}");
        }
    }
}

fn from_debian(missing: &[&Need]) {
    let packages: Vec<&str> = missing.iter().flat_map(|need| need.debian).copied().collect();
    apt_install(&packages);
}

fn apt_install(packages: &[&str]) {
    let apt = |arguments: &[&str]| {
        let mut command = tools::command("apt-get");
        tools::run(
            command.args(["--quiet", "--yes"]).args(arguments).env("DEBIAN_FRONTEND", "noninteractive"),
        )
    };
    if packages.is_empty() || !rustix::process::geteuid().is_root() || apt(&["--version"]).is_err() {
        return;
    }
    println!("installing {} with apt-get", packages.join(" "));
    let install = [&["install", "--no-install-recommends"], packages].concat();
    if let Err(error) = apt(&["update"]).and_then(|_| apt(&install)) {
        println!("setup: apt-get: {error:#}");
    }
}

fn complaint(missing: &[&Need]) -> String {
    let mut text = String::from("the tests need these programs, which are missing or too old:\n");
    for need in missing {
        text += &match need.debian {
            [] => format!("  {}\n", need.about),
            packages => format!("  {} (Debian: {})\n", need.about, packages.join(" ")),
        };
    }
    if missing.iter().any(|need| !need.conda.is_empty()) {
        text += "With micromamba on the PATH, this command installs those of conda-forge below the build directory.\n";
    }
    text + "`cargo test` needs none of them."
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_message_names_all_that_is_missing_or_too_old() {
        let needs = [
            Need { about: "new", probe: "echo go1.100.2", version_min: [1, 26], ..BY_HAND },
            Need { about: "exact", probe: "echo javac 17", version_min: [17, 0], ..BY_HAND },
            Need { about: "old", probe: "echo v20.9.30", version_min: [20, 19], ..BY_HAND },
            Need { about: "absent", probe: "no-such-program", debian: &["a", "b"], ..BY_HAND },
        ];
        let message = complaint(&missing_of(needs.iter().collect(), &env::var_os("PATH").unwrap()));
        assert!(message.contains(":\n  old\n  absent (Debian: a b)\n`cargo test`"), "{message}");
    }
}
