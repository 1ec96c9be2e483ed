//! `cargo xtask package`: builds the container image and the Debian package from `deploy`, and runs what they contain.

use std::fs;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Result, ensure};
use clap::Args;

use crate::summary::Summary;
use crate::{conformance, dist, prerequisites, process, python, tools, workspace};

const CARGO_DEB: &str = "3.8.0";
/// Time limit for the checks of one package.
const CHECKS_MAX: Duration = Duration::from_secs(600);

/// What to package.
#[derive(Args)]
pub struct Package {
    /// The packages; all by default. `install` compiles the last commit again with `cargo install --git`.
    #[arg(value_parser = ["image", "deb", "install"], default_values = ["image", "deb", "install"])]
    names: Vec<String>,
    /// Package this static executable instead of building one.
    #[arg(long)]
    executable: Option<PathBuf>,
}

/// Leaves the image and the Debian package in `dist` below the build directory.
pub fn run(options: &Package) -> Result<Summary> {
    if options.names.iter().any(|name| name == "image") {
        // Before the long build, and outside the checks' namespace, which has no network.
        prerequisites::install_buildah()?;
    }
    let (scratch, output) = (workspace::scratch("package")?, workspace::target_dir().join("dist"));
    let executable = match &options.executable {
        Some(path) => workspace::root().join(path),
        None => dist::shipped()?,
    };
    // cargo-deb expects this layout. The directory is also the context of the image.
    let staged = scratch.join("release");
    [&staged, &output].into_iter().try_for_each(fs::create_dir_all)?;
    fs::copy(executable, staged.join("fencepost"))?;
    let mut failed = 0;
    for name in &options.names {
        let done = match name.as_str() {
            "image" => check("image", &[&scratch, &staged, &output.join("fencepost-image.tar")]),
            "deb" => deb(&scratch, &output),
            _ => install(&scratch),
        };
        if let Err(error) = done {
            println!("FAIL {name}: {error:#}");
            failed += 1;
        }
    }
    let (names, passed) = (options.names.join(", "), options.names.len() - failed);
    let line = format!("package: {names}: {passed} passed, {failed} failed; see {}", output.display());
    Ok(Summary { line, passed, failed })
}

fn deb(scratch: &Path, output: &Path) -> Result<()> {
    let mut command = tools::rust("cargo-deb", CARGO_DEB)?;
    command.args([
        "--package",
        "fencepost",
        "--no-build",
        "--no-strip",
        "--locked",
        "--compress-system",
        "--output",
    ]);
    let built = tools::run(command.arg(output).env("CARGO_TARGET_DIR", scratch))?;
    check("deb", &[scratch, Path::new(&built)])
}

/// Installs from a clone that is gone before the check, so the executable can depend on nothing that is not committed, and on no
/// file beside it.
fn install(scratch: &Path) -> Result<()> {
    let clone = scratch.join("clone");
    tools::run(tools::command("git").args(["clone", "--quiet", "."]).arg(&clone))?;
    let mut command = workspace::cargo();
    command.args(["install", "--quiet", "--locked", "--git", &format!("file://{}", clone.display())]);
    tools::run(command.args(["fencepost", "--root"]).arg(scratch))?;
    fs::remove_dir_all(clone)?;
    check("installed", &[scratch, &scratch.join("bin/fencepost")])
}

/// The checks use the default ports and mount file systems, so they get their own namespaces.
fn check(name: &str, paths: &[&Path]) -> Result<()> {
    let python = python::environment(&[conformance::REQUIREMENTS, "testing/package/requirements.txt"])?;
    let mut command = tools::command("unshare");
    if !rustix::process::geteuid().is_root() {
        command = tools::command("buildah");
        command.args(["unshare", "--", "unshare"]);
    }
    command.args(["--mount", "--net"]).arg(python).args(["-B", "testing/package/check.py", name]).args(paths);
    ensure!(process::succeeds(&mut command, CHECKS_MAX)?, "see above");
    Ok(())
}
