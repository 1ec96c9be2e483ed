//! `cargo xtask dist`: builds the release binary, a single static file that needs only Linux.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::OnceLock;

use anyhow::{Context, Result, bail, ensure};
use object::elf::{FileHeader64, PT_DYNAMIC, PT_INTERP};
use object::read::elf::{Dyn as _, ElfFile64, FileHeader as _, ProgramHeader as _};
use object::{Endianness, Object as _, elf};

use crate::broker::{Broker, End, Setup};
use crate::summary::Summary;
use crate::{tools, workspace};

/// Links the C library statically. This cannot go in `.cargo/config.toml`: without `--target`, which moves
/// the build directory, it would also apply to procedural macros, which must be shared objects.
const STATIC: &str = "-Ctarget-feature=+crt-static";

/// Builds the binary, checks that it is static, and starts it once.
pub fn run() -> Result<Summary> {
    let binary = shipped()?;
    let scratch = workspace::scratch("dist")?;
    let setup = Setup {
        executable: binary.clone(),
        data: scratch.join("data"),
        config: None,
        settings: Vec::new(),
        log: scratch.join("broker.log"),
    };
    let mut broker = Broker::start(setup)?;
    ensure!(broker.answers(), "{} does not answer", binary.display());
    broker.end(End::Stop)?;
    let content = fs::read(&binary)?;
    let file = ElfFile64::<Endianness>::parse(&*content)?;
    let has_section = |name| file.section_by_name(name).is_some();
    ensure!(has_section(".eh_frame") && has_section(".symtab"), "a panic could not print a backtrace");
    let line = format!(
        "dist: {} is statically linked: {:.1} MB; it starts and accepts connections",
        binary.display(),
        content.len() as f64 / 1e6
    );
    Ok(Summary { line, passed: 1, failed: 0 })
}

/// Writes `dist/fencepost` below the build directory, unless it is current. `fencepost.debug` beside it is the same
/// executable with its line tables (docs/design/engine.md).
fn strip(built: &Path) -> Result<PathBuf> {
    let _stripping = workspace::lock("strip")?;
    let directory = workspace::target_dir().join("dist");
    let stripped = directory.join("fencepost");
    let modified = |path: &Path| fs::metadata(path).and_then(|file| file.modified()).ok();
    if modified(&stripped) > modified(built) {
        return Ok(stripped);
    }
    fs::create_dir_all(&directory)?;
    let objcopy = |flags: &[&str], output: &str| {
        tools::run(Command::new("objcopy").current_dir(&directory).args(flags).arg(built).arg(output))
    };
    objcopy(&["--compress-debug-sections=zlib"], "fencepost.debug")?;
    objcopy(&["--strip-debug", "--add-gnu-debuglink=fencepost.debug"], "fencepost")?;
    Ok(stripped)
}

/// Builds the binaries as the tests do, once, and returns the path of one of them.
pub fn as_for_tests(binary: &str) -> Result<PathBuf> {
    static IS_BUILT: OnceLock<bool> = OnceLock::new();
    let is_built = IS_BUILT.get_or_init(|| {
        let mut command = workspace::cargo();
        // Selecting a test makes cargo resolve features as `cargo test` does, so the two share one build.
        command.args(["build", "--quiet", "--locked", "--test", "cli"]);
        command.args(["--bin", "fencepost", "--bin", "fencepost-sim", "--bin", "fencepost-history"]);
        command.status().is_ok_and(|status| status.success())
    });
    ensure!(is_built, "building {binary} failed");
    Ok(workspace::target_dir().join("debug").join(binary))
}

/// Builds the broker for tests and benchmarks and returns its path, see [`release`].
pub fn build() -> Result<PathBuf> {
    release("fencepost")
}

/// Builds the broker as it is shipped, which takes much longer, and returns its path.
pub fn shipped() -> Result<PathBuf> {
    let built = optimized("dist", "fencepost")?;
    if cfg!(target_os = "linux") { strip(&built) } else { Ok(built) }
}

/// Builds the broker, the simulator, the history checker or `examples/NAME` of the testkit with optimization and returns its path. On Linux it is statically linked.
/// `cargo xtask ci` has no time for this, and gets the build of the tests.
pub fn release(binary: &str) -> Result<PathBuf> {
    if workspace::is_quick() { as_for_tests(binary) } else { optimized("release", binary) }
}

/// All three packages are always selected, so that cargo resolves the same features for each and compiles the engine once.
fn optimized(profile: &str, binary: &str) -> Result<PathBuf> {
    let host = host()?;
    let mut command = workspace::cargo();
    command.args(["build", "--quiet", "--profile", profile, "--locked", "--target", &host]);
    match binary.strip_prefix("examples/") {
        Some(example) => command.args(["--example", example, "--package", "fencepost-testkit"]),
        None => command.args(["--bin", binary]),
    };
    command.args(["--package", "fencepost", "--package", "fencepost-sim", "--package", "fencepost-history"]);
    let linux = host.contains("-linux-");
    if linux {
        command.env("CARGO_ENCODED_RUSTFLAGS", linux_flags(&host).join("\x1f"));
    }
    ensure!(
        command.status()?.success(),
        "building {binary} failed; its linker needs the static C library (libc.a)"
    );
    let built = workspace::target_dir().join(&host).join(profile).join(binary);
    if linux {
        let content = fs::read(&built).with_context(|| built.display().to_string())?;
        is_whole(&content).with_context(|| built.display().to_string())?;
    }
    Ok(built)
}

/// The flags that make the binary static and small.
fn linux_flags(host: &str) -> Vec<&'static str> {
    // These replace the flags of `.cargo/config.toml`.
    let mut flags = vec![STATIC, "-Csymbol-mangling-version=v0"];
    // Rust links with lld for this target, which can merge identical functions.
    if host == "x86_64-unknown-linux-gnu" {
        flags.push("-Clink-arg=-Wl,--icf=all");
    }
    let libc = tools::run(Command::new("getconf").arg("GNU_LIBC_VERSION")).unwrap_or_default();
    let minor = libc.strip_prefix("glibc 2.").and_then(|minor| minor.parse::<u32>().ok());
    // Older versions cannot apply packed relocations.
    if minor >= Some(36) {
        flags.push("-Clink-arg=-Wl,-z,pack-relative-relocs");
    }
    flags
}

/// The triple that this machine's compiler builds for.
fn host() -> Result<String> {
    let out =
        Command::new("rustc").arg("-vV").current_dir(workspace::root()).output().context("rustc -vV")?;
    let text = String::from_utf8(out.stdout)?;
    let host = text.lines().find_map(|line| line.strip_prefix("host: "));
    Ok(host.context("rustc does not say its host")?.to_owned())
}

/// Fails if the executable needs a dynamic loader or a shared object.
fn is_whole(content: &[u8]) -> Result<()> {
    let header = FileHeader64::<Endianness>::parse(content)?;
    let endian = header.endian()?;
    for part in header.program_headers(endian, content)? {
        if part.p_type(endian) == PT_INTERP {
            bail!("it needs a dynamic loader");
        }
        let entries = match part.p_type(endian) == PT_DYNAMIC {
            true => part.dynamic(endian, content)?.unwrap_or_default(),
            false => &[],
        };
        ensure!(
            entries.iter().all(|entry| entry.tag32(endian) != Some(elf::DT_NEEDED)),
            "it needs shared objects"
        );
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    // This test's own executable is dynamically linked.
    #[test]
    #[cfg(target_os = "linux")]
    fn an_ordinary_executable_is_not_whole() {
        let own =
            fs::read(std::env::current_exe().expect("a running test has a file")).expect("it can be read");
        assert!(is_whole(&own).is_err());
        assert!(is_whole(b"no executable at all").is_err());
    }
}
