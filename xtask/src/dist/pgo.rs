//! Profile-guided optimization: runs an instrumented build under `testing/bench/fencepost_bench/training.py`.

use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context, Result, ensure};

use super::{about_rustc, compile, derive, host};
use crate::{interop, prerequisites, process, tools, workspace};

const TRAINING_MAX: Duration = Duration::from_mins(20);

/// The compiler's flags for the final build. The profile is renewed whenever the code has changed.
pub(super) fn flags() -> Result<Vec<String>> {
    let profdata = profdata()?;
    let instrumented = compile(&["-Cprofile-generate".to_owned()])?;
    let profile = instrumented.with_extension("profdata");
    derive(&instrumented, &profile, || {
        let raw = train(&instrumented)?;
        tools::run(tools::command(profdata).args(["merge", "-o"]).arg(&profile).arg(raw)).map(drop)
    })?;
    // The second keeps the hot functions together.
    Ok(vec![
        format!("-Cprofile-use={}", profile.display()),
        "-Clink-arg=-Wl,-z,keep-text-section-prefix".to_owned(),
    ])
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
