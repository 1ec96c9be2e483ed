//! `cargo xtask package`: builds the packages from `deploy`, and runs each outside the checkout.

use std::fs;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use clap::Args;

use crate::summary::Summary;
use crate::{conformance, dist, prerequisites, process, python, tools, workspace};

const NAMES: [&str; 5] = ["executable", "image", "deb", "wheel", "install"];
const CARGO_DEB: &str = "3.8.0";
/// Time limit for the checks of one package.
const CHECKS_MAX: Duration = Duration::from_mins(20);

/// What to package.
#[derive(Args)]
pub struct Package {
    /// The packages; all by default. `install` compiles the last commit again with `cargo install --git`.
    #[arg(value_parser = NAMES, default_values = NAMES)]
    names: Vec<String>,
    /// Package this static executable instead of building one.
    #[arg(long)]
    executable: Option<PathBuf>,
}

/// Leaves the image, the Debian package and the wheel in `dist` below the build directory.
pub fn run(options: &Package) -> Result<Summary> {
    // Before the long build, and outside the checks' namespace, which has no network.
    for name in &options.names {
        if name == "image" && rustix::process::geteuid().is_root() {
            tools::run(tools::command(interpreter()?).args(["-B", "testing/package/podman.py"]))?;
        }
        if !rustix::process::geteuid().is_root() {
            prerequisites::install_program("buildah", &["buildah"])?;
        }
        if name == "executable" {
            prerequisites::install_program("strace", &["strace"])?;
        }
        if name == "executable" || name == "deb" {
            prerequisites::install_program("systemd-analyze", &["systemd"])?;
        }
    }
    let (scratch, output) = (workspace::scratch("package")?, workspace::target_dir().join("dist"));
    let executable = match &options.executable {
        Some(path) => workspace::root().join(path),
        None => dist::shipped()?,
    };
    dist::check_portable(&executable)?;
    // cargo-deb expects this layout. The directory is also the context of the image.
    let staged = scratch.join("release");
    [&staged, &output].into_iter().try_for_each(fs::create_dir_all)?;
    fs::copy(executable, staged.join("fencepost"))?;
    let mut failed = 0;
    for name in &options.names {
        let done = match name.as_str() {
            "image" => image(&scratch, &staged, &output),
            "deb" => deb(&scratch, &output),
            "wheel" => wheel(&scratch, &staged.join("fencepost"), &output),
            "executable" => check("executable", &[&scratch, &staged.join("fencepost")]),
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

fn image(scratch: &Path, context: &Path, output: &Path) -> Result<()> {
    ensure!(rustix::process::geteuid().is_root(), "the tests of the image run Podman, and need root");
    dist::write_image_base(context)?;
    check("image", &[scratch, context, &output.join("fencepost-image.tar")])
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

/// See `deploy/python/link.sh` for how the executable gets in.
fn wheel(scratch: &Path, executable: &Path, output: &Path) -> Result<()> {
    let (project, empty) = (scratch.join("deploy/python"), scratch.join("crates/fencepost"));
    fs::create_dir_all(&project)?;
    fs::create_dir_all(empty.join("src"))?;
    tools::run(tools::command("cp").args(["-R", "deploy/python/.", "LICENSE"]).arg(&project))?;
    let version = env!("CARGO_PKG_VERSION");
    let manifest =
        format!("[package]\nname = 'fencepost'\nversion = '{version}'\nedition = '2024'\n[workspace]\n");
    fs::write(empty.join("Cargo.toml"), manifest)?;
    fs::write(empty.join("src/main.rs"), "fn main() {}\n")?;
    let mut maturin = tools::command(interpreter()?.with_file_name("maturin"));
    maturin.current_dir(&project).env("CARGO_TARGET_DIR", "target").env("FENCEPOST_DIST", executable);
    maturin.env("CARGO_ENCODED_RUSTFLAGS", format!("-Clinker={}", project.join("link.sh").display()));
    tools::run(maturin.args(["build", "--out", "out", "--compatibility", "manylinux2014"]))?;
    let built = fs::read_dir(project.join("out"))?.next().context("maturin wrote no wheel")??;
    // A static executable runs on Alpine too, but maturin goes by the target's name.
    let mut retag = tools::command(interpreter()?);
    retag.args(["-m", "wheel", "tags", &format!("--platform-tag=+musllinux_1_2_{}", std::env::consts::ARCH)]);
    let name = tools::run(retag.arg(built.path()))?;
    // Pip refuses `fencepost-*.whl` if that names two versions.
    for earlier in fs::read_dir(output)? {
        let earlier = earlier?.path();
        if earlier.extension().is_some_and(|it| it == "whl") {
            fs::remove_file(earlier)?;
        }
    }
    let wheel = output.join(&name);
    fs::copy(built.path().with_file_name(name), &wheel)?;
    let mut pip = tools::command(interpreter()?);
    pip.args(["-m", "pip", "download", "pytest", "-r", "examples/python/requirements.txt", "--dest"]);
    tools::run(pip.arg(scratch.join("wheels")))?;
    check("wheel", &[scratch, &wheel])
}

fn interpreter() -> Result<PathBuf> {
    python::environment(&[conformance::REQUIREMENTS, "testing/package/requirements.txt"])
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
    let python = interpreter()?;
    let mut command = tools::command("unshare");
    if !rustix::process::geteuid().is_root() {
        command = tools::command("buildah");
        command.args(["unshare", "--", "unshare"]);
    }
    // The containers of the image's checks must end with them.
    command.args(["--pid", "--fork", "--mount-proc", "--kill-child"].iter().filter(|_| name == "image"));
    command.args(["--mount", "--net"]).arg(python).args(["-B", "testing/package/check.py", name]).args(paths);
    let status = process::run_in_group(&mut command, CHECKS_MAX)?.context("the checks did not end")?;
    ensure!(status.success(), "see above");
    Ok(())
}
