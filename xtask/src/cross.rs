//! `cargo xtask cross`: builds for other platforms, on Linux on x86-64.

use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::{env, fs};

use anyhow::{Context, Result, ensure};
use clap::Subcommand;

use crate::summary::Summary;
use crate::{dist, prerequisites, tools, workspace};

const ARM64: &str = "aarch64-unknown-linux-gnu";
const ARM64_GCC: &str = "aarch64-linux-gnu-gcc";
const MACOS: &str = "aarch64-apple-darwin";

/// The platform.
#[derive(Subcommand)]
pub enum Cross {
    /// Builds the static executable for Linux on arm64, and runs the conversations under qemu-user.
    Arm64 {
        /// Scenario names, as for `conformance`; by default both of its suites.
        names: Vec<String>,
        /// Build without optimization, and leave target/dist alone.
        #[arg(long)]
        debug: bool,
    },
    /// Runs `cargo check` for macOS. Nothing is linked or run.
    Macos,
}

/// Installs what the platform needs, and checks it.
pub fn run(platform: &Cross) -> Result<Summary> {
    let line = match platform {
        Cross::Arm64 { names, debug } => {
            prerequisites::install_program("qemu-aarch64", &["qemu-user"])?;
            let executable = build_for_arm64(*debug)?;
            converse(&executable, names)?;
            format!("cross: {} passes the conversations under qemu-user", executable.display())
        }
        Cross::Macos => {
            check_for_macos()?;
            format!("cross: the code passes `cargo check` for {MACOS}")
        }
    };
    Ok(Summary { line, passed: 1, failed: 0 })
}

fn build_for_arm64(is_debug: bool) -> Result<PathBuf> {
    prerequisites::install_program(ARM64_GCC, &["gcc-aarch64-linux-gnu", "libc6-dev-arm64-cross"])?;
    let mut command = cargo("build", ARM64)?;
    command.args(["--profile", if is_debug { "dev" } else { "dist" }]);
    command.env("CARGO_TARGET_AARCH64_UNKNOWN_LINUX_GNU_LINKER", ARM64_GCC);
    command.env("CARGO_ENCODED_RUSTFLAGS", dist::STATIC_FLAGS.join("\x1f"));
    ensure!(command.status()?.success(), "the build for {ARM64} failed");
    let built = target_dir().join(ARM64).join(if is_debug { "debug" } else { "dist" }).join("fencepost");
    dist::check_portable(&built)?;
    if is_debug { Ok(built) } else { dist::strip("aarch64-linux-gnu-objcopy", &built, "dist/arm64") }
}

fn converse(executable: &Path, names: &[String]) -> Result<()> {
    let emulated = workspace::scratch("arm64")?.join("fencepost");
    std::os::unix::fs::symlink(executable, emulated.with_extension("arm64"))?;
    fs::write(&emulated, "#!/bin/sh\nexec qemu-aarch64 -cpu neoverse-n1 \"$0.arm64\" \"$@\"\n")?;
    fs::set_permissions(&emulated, fs::Permissions::from_mode(0o755))?;
    let secure = ["--secure".to_owned()];
    for selection in [names].into_iter().chain(names.is_empty().then_some(&secure[..])) {
        let mut command = tools::command(env::current_exe()?);
        command.args(["conformance", "--executable"]).arg(&emulated).args(selection);
        ensure!(command.status()?.success(), "conversations failed on arm64");
    }
    Ok(())
}

fn check_for_macos() -> Result<()> {
    let mut command = cargo("check", MACOS)?;
    // The C code of ring and zstd would need Apple's SDK, and a check does not use it.
    command.envs([("CC_aarch64_apple_darwin", "true"), ("AR_aarch64_apple_darwin", "true")]);
    ensure!(command.env("CRATE_CC_NO_DEFAULTS", "1").status()?.success(), "the check for {MACOS} failed");
    Ok(())
}

fn cargo(verb: &str, target: &str) -> Result<Command> {
    tools::run(tools::command("rustup").args(["target", "add", target]))
        .with_context(|| format!("installing the standard library for {target} with rustup"))?;
    let mut command = workspace::cargo();
    command.args([verb, "--quiet", "--locked", "--package", "fencepost", "--target", target]);
    command.env("CARGO_TARGET_DIR", target_dir());
    command.env("CARGO_PROFILE_DEV_DEBUG", "false").env("CARGO_INCREMENTAL", "0");
    Ok(command)
}

fn target_dir() -> PathBuf {
    workspace::target_dir().join("cross")
}
