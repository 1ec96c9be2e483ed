//! Profile-guided optimization. The profile is kept in the repository, so that a user's build takes one pass and no Java.

use std::fs;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use object::read::elf::ElfFile64;
use object::{Endianness, Object as _, ObjectSection as _, ObjectSymbol as _};

use super::{about_rustc, compile, derive, host};
use crate::{interop, prerequisites, process, tools, workspace};

const PROFILE: &str = "xtask/fencepost.profdata.gz";
pub(super) const STALE: &str =
    "the profile does not fit this build, which makes it slower; `cargo xtask dist --pgo` renews it";
/// The counters are placed before LTO, so the instrumented build does without that longest step. The linker only generates the code.
/// A Cargo profile without LTO would change the symbols.
const WITHOUT_LTO: [&str; 3] = ["-Clto=off", "-Clinker-plugin-lto", "-Clink-arg=-Wl,--lto-O0"];
const TRAINING_MAX: Duration = Duration::from_mins(20);

/// The compiler's flags that apply the profile.
pub(super) fn flags() -> Result<Vec<String>> {
    let (packed, directory) = (workspace::root().join(PROFILE), workspace::target_dir().join("xtask"));
    let profile = directory.join("fencepost.profdata");
    fs::create_dir_all(directory)?;
    derive(&packed, &profile, || gzip("-dc", &packed, &profile))?;
    Ok(vec![
        format!("-Cprofile-use={}", profile.display()),
        // Keeps the hot functions together.
        "-Clink-arg=-Wl,-z,keep-text-section-prefix".to_owned(),
        // A function that has changed since is compiled without its counts.
        "-Cllvm-args=-no-pgo-warn-mismatch".to_owned(),
    ])
}

/// Runs an instrumented build under `testing/bench/fencepost_bench/training.py`, and replaces the profile.
pub(super) fn renew() -> Result<()> {
    let profdata = profdata()?;
    let raw = train(&compile(&["-Cprofile-generate", "-Cdebuginfo=0"].map(String::from), &WITHOUT_LTO)?)?;
    let merged = raw.with_extension("profdata");
    // A sparse profile leaves out the functions that did not run. They would otherwise be optimized for size.
    tools::run(tools::command(profdata).args(["merge", "--sparse", "-o"]).arg(&merged).arg(raw))?;
    gzip("-9nc", &merged, &workspace::root().join(PROFILE))
}

/// Whether the compiler has found the broker in the profile. Its symbols change with each version of Rust or of a crate.
pub(super) fn is_applied(file: &ElfFile64<Endianness>) -> bool {
    let Some(hot) = file.section_by_name(".text.hot") else { return false };
    file.symbols().any(|symbol| {
        symbol.section_index() == Some(hot.index())
            && symbol.name().is_ok_and(|name| name.contains("fencepost_broker3api"))
    })
}

fn gzip(options: &str, from: &Path, to: &Path) -> Result<()> {
    let output = tools::command("gzip").arg(options).arg(from).output().context("gzip")?;
    ensure!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    Ok(fs::write(to, output.stdout)?)
}

/// Returns the directory with the raw counts.
fn train(instrumented: &Path) -> Result<PathBuf> {
    let scratch = workspace::scratch("training")?;
    let raw = scratch.join("raw");
    let mut command = tools::command(interop::interpreter()?);
    command.args(["-B", "-m", "fencepost_bench.training", "--executable"]).arg(instrumented);
    command.arg("--scratch").arg(&scratch).env("PYTHONPATH", workspace::root().join("testing/bench"));
    // With `%m`, all processes add to one file.
    command.env("LLVM_PROFILE_FILE", raw.join("%m.profraw"));
    let status = process::run_in_group(&mut command, TRAINING_MAX)?;
    ensure!(status.is_some_and(|status| status.success()), "the training failed");
    Ok(raw)
}

/// An `llvm-profdata` of the compiler's LLVM, since the raw format changes between versions: rustup's, or else Debian's.
fn profdata() -> Result<PathBuf> {
    let sysroot = tools::run(tools::command("rustc").args(["--print", "sysroot"]))?;
    let of_rustup = PathBuf::from(format!("{sysroot}/lib/rustlib/{}/bin/llvm-profdata", host()?));
    if of_rustup.exists() {
        return Ok(of_rustup);
    }
    let version = about_rustc("LLVM version")?;
    let major = version.split('.').next().unwrap_or_default();
    let program = format!("llvm-profdata-{major}");
    prerequisites::install_program(&program, &[&format!("llvm-{major}")])
        .context("run `rustup component add llvm-tools`")?;
    Ok(program.into())
}
