//! `cargo xtask dist`: builds the release binary, a single static file that needs only Linux.

mod pgo;

use std::io::{BufRead, BufReader};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::sync::OnceLock;
use std::{env, fs};

use anyhow::{Context, Result, bail, ensure};
use clap::Args;
use object::elf::{FileHeader64, PT_DYNAMIC, PT_INTERP};
use object::read::elf::{Dyn as _, ElfFile64, FileHeader as _, ProgramHeader as _};
use object::{Endianness, Object as _, elf};

use crate::process::Guarded;
use crate::summary::Summary;
use crate::{tools, workspace};

/// Links the C library statically. This cannot go in `.cargo/config.toml`: without `--target`, which moves
/// the build directory, it would also apply to procedural macros, which must be shared objects.
pub const STATIC_FLAGS: [&str; 1] = ["-Ctarget-feature=+crt-static"];
/// Names an executable that all tasks take for the shipped one.
pub const GIVEN: &str = "FENCEPOST_DIST";
/// The Linux target that Rust links with lld.
const LINKED_BY_LLD: &str = "x86_64-unknown-linux-gnu";
/// A script for lld that makes the compressed packages smaller.
const TEXT_ORDER: &str = "xtask/text-order.ld";

/// How to build.
#[derive(Args)]
pub struct Dist {
    /// Renew the compiler's profile first. That takes a second build, and Java.
    #[arg(long)]
    pgo: bool,
    /// Fail if that profile does not fit the build.
    #[arg(long, alias = "check-layout")]
    check_profile: bool,
}

/// Builds the binary, checks that it is static, and starts it once.
pub fn run(options: &Dist) -> Result<Summary> {
    if options.pgo {
        let _building = workspace::lock("dist")?;
        pgo::renew()?;
    }
    let binary = shipped()?;
    check_portable(&binary)?;
    start_once(&binary)?;
    let content = fs::read(&binary)?;
    let file = ElfFile64::<Endianness>::parse(&*content)?;
    ensure!(file.section_by_name(".eh_frame").is_some(), "a panic could not print a backtrace");
    ensure!(!options.check_profile || pgo::is_applied(&file), pgo::STALE);
    if let Err(error) = write_image_base(&workspace::target_dir().join("dist")) {
        println!("dist: the image cannot be built yet: {error:#}");
    }
    let megabytes = content.len() as f64 / 1e6;
    let line =
        format!("dist: {} is statically linked: {megabytes:.1} MB; it starts and answers", binary.display());
    Ok(Summary { line, passed: 1, failed: 0 })
}

/// Puts what the image has besides the executable into `context`.
pub fn write_image_base(context: &Path) -> Result<()> {
    fs::create_dir_all(context)?;
    let written = tools::run(tools::command(workspace::root().join("deploy/image-base.sh")).arg(context));
    written
        .map(drop)
        .context("deploy/image-base.sh needs Debian's or Ubuntu's package lists; see docs/install.md")
}

fn start_once(binary: &Path) -> Result<()> {
    let mut serve = Command::new(binary);
    serve.args(["serve", "--listen", "127.0.0.1:0", "--data"]).arg(workspace::scratch("dist")?);
    let mut broker = Guarded(serve.env("FENCEPOST_LOG", "warn").stdout(Stdio::piped()).spawn()?);
    let mut line = String::new();
    BufReader::new(broker.0.stdout.take().expect("it is piped")).read_line(&mut line)?;
    let address = line.trim().strip_prefix("fencepost ready ").context("the broker did not start")?;
    tools::run(Command::new(binary).args(["topic", "list", "--brokers", address])).map(drop)
}

/// Builds the broker as it is shipped, which the packages and the benchmarks use, and returns its path.
pub fn shipped() -> Result<PathBuf> {
    if let Some(given) = env::var_os(GIVEN) {
        return fs::canonicalize(given).context(GIVEN);
    }
    if !cfg!(target_os = "linux") {
        return optimized("dist", "fencepost");
    }
    let _building = workspace::lock("dist")?;
    let text_order = format!("-Clink-arg=-T{}", workspace::root().join(TEXT_ORDER).display());
    let binary = strip("objcopy", &compile(&pgo::flags()?, &[&text_order])?, "dist")?;
    if !pgo::is_applied(&ElfFile64::parse(&*fs::read(&binary)?)?) {
        println!("dist: {}", pgo::STALE);
    }
    Ok(binary)
}

/// Selects only the broker's package, so that no feature for tests is shipped. `lld_flags` apply to the binary alone, and only
/// where lld links it.
fn compile(more_flags: &[String], lld_flags: &[&str]) -> Result<PathBuf> {
    let host = host()?;
    let mut flags: Vec<&str> = linux_flags(&host);
    flags.extend(more_flags.iter().map(String::as_str));
    let mut command = workspace::cargo();
    command.args(["rustc", "--locked", "--profile", "dist", "--target", &host]);
    command.args(["--package", "fencepost", "--bin", "fencepost"]);
    if host == LINKED_BY_LLD {
        command.arg("--").args(lld_flags);
    }
    command.env("CARGO_ENCODED_RUSTFLAGS", flags.join("\x1f"));
    ensure!(command.status()?.success(), "the build failed; its linker needs the static C library (libc.a)");
    Ok(workspace::target_dir().join(host).join("dist/fencepost"))
}

/// Writes `fencepost` into this directory below the build directory. `fencepost.debug` beside it is the same
/// executable with its line tables (docs/design/engine.md).
pub fn strip(objcopy: &str, built: &Path, directory: &str) -> Result<PathBuf> {
    let directory = workspace::target_dir().join(directory);
    let stripped = directory.join("fencepost");
    fs::create_dir_all(&directory)?;
    let objcopy = |flags: &[&str], output: &str| {
        tools::run(Command::new(objcopy).current_dir(&directory).args(flags).arg(built).arg(output))
    };
    derive(built, &stripped, || {
        objcopy(&["--compress-debug-sections=zlib"], "fencepost.debug")?;
        objcopy(&["--strip-debug", "--add-gnu-debuglink=fencepost.debug"], "fencepost.new")?;
        // An interruption must not leave a part of the file, which would pass for current.
        Ok(fs::rename(directory.join("fencepost.new"), &stripped)?)
    })?;
    Ok(stripped)
}

/// Calls `write` unless `result` is newer than `source`.
fn derive(source: &Path, result: &Path, write: impl FnOnce() -> Result<()>) -> Result<()> {
    let modified = |path: &Path| fs::metadata(path).and_then(|file| file.modified()).ok();
    if modified(result) > modified(source) { Ok(()) } else { write() }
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

/// Builds the broker for tests and returns its path, see [`release`]. The nightly run and the release check give the shipped one.
pub fn build() -> Result<PathBuf> {
    if env::var_os(GIVEN).is_some() && !workspace::is_quick() { shipped() } else { release("fencepost") }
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
    let mut flags = STATIC_FLAGS.to_vec();
    // Unlike GNU ld, lld can merge identical functions.
    if host == LINKED_BY_LLD {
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
    about_rustc("host")
}

fn about_rustc(field: &str) -> Result<String> {
    let text = tools::run(tools::command("rustc").arg("-vV"))?;
    let value = text.lines().find_map(|line| line.strip_prefix(field)?.strip_prefix(": "));
    Ok(value.with_context(|| format!("rustc does not say its {field}"))?.to_owned())
}

/// Fails if the executable would load a library of the machine, at its start or later (crates/fencepost/src/name_service.rs).
pub fn check_portable(executable: &Path) -> Result<()> {
    let name = executable.display();
    let content = fs::read(executable).with_context(|| name.to_string())?;
    is_whole(&content).with_context(|| name.to_string())?;
    let file = ElfFile64::<Endianness>::parse(&*content)?;
    let has = |symbol| file.symbol_by_name(symbol).is_some();
    ensure!(has("main"), "{name} has no symbols, which a backtrace needs");
    ensure!(
        has("_nss_dns_gethostbyname4_r"),
        "{name} has no resolver of its own; build it with glibc 2.34 or later"
    );
    ensure!(!has("iconv_open"), "{name} calls iconv, which loads modules of the machine");
    Ok(())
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
        ensure!(entries.iter().all(|entry| entry.d_tag(endian) != elf::DT_NEEDED), "it needs shared objects");
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::check::rings::{self, Ring};

    // A crate that the list lacks would still work in a release build, but several times slower.
    #[test]
    fn a_release_build_optimizes_the_core_and_the_engine() {
        let manifest = fs::read_to_string(workspace::root().join("Cargo.toml")).unwrap();
        let table = manifest.split("\n[").find(|it| it.starts_with("profile.release.package]")).unwrap();
        let optimized = table.lines().filter(|line| line.contains("opt-level = 2"));
        let optimized: Vec<&str> = optimized.filter_map(|line| line.split(['.', ' ']).next()).collect();
        for member in rings::members().unwrap().iter().filter(|member| member.ring <= Ring::Testing) {
            assert!(optimized.contains(&member.name.as_str()), "add {} to Cargo.toml's list", member.name);
        }
    }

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
