//! Has the linker put the functions of the request path side by side (docs/design/engine.md).
//!
//! A small transaction runs about a thousand functions once each. Scattered over the executable, they spend much of their time in
//! misses of the instruction TLB. If the list is stale or the linker cannot use it, the broker is only slower.

use std::io::{self, Write};
use std::path::Path;
use std::process::{Command, Stdio};
use std::{env, fs};

const LIST: &str = "hot-functions.txt";

fn main() -> io::Result<()> {
    println!("cargo::rerun-if-changed={LIST}");
    // With a profile, the compiler knows the hot functions itself.
    let is_guided = variable("CARGO_ENCODED_RUSTFLAGS").contains("-Cprofile-");
    if is_guided || variable("PROFILE") != "release" || variable("CARGO_CFG_TARGET_OS") != "linux" {
        return Ok(());
    }
    let list = fs::read_to_string(LIST)?;
    let patterns = list.lines().filter(|line| line.starts_with("_R"));
    let sections: String = patterns.map(|pattern| format!(".text.{pattern}\n")).collect();
    let script = Path::new(&variable("OUT_DIR")).join("hot.ld");
    fs::write(&script, format!("SECTIONS {{ .text.hot : {{ *(\n{sections}) }} }} INSERT BEFORE .text;\n"))?;
    if is_accepted(&script)? {
        println!("cargo::rustc-link-arg-bins=-T{}", script.display());
    }
    Ok(())
}

/// Links an empty program with `script`, and with an option that only lld has. Mold and gold cannot extend their default script, and
/// GNU ld takes minutes to match the patterns.
fn is_accepted(script: &Path) -> io::Result<bool> {
    let mut rustc = Command::new(variable("RUSTC"));
    rustc.args(["-", "--target", &variable("TARGET"), "-o"]).arg(script.with_file_name("probe"));
    rustc.args(variable("CARGO_ENCODED_RUSTFLAGS").split('\x1f').filter(|flag| !flag.is_empty()));
    rustc.args(env::var("RUSTC_LINKER").map(|linker| format!("-Clinker={linker}")));
    rustc.arg("-Clink-arg=-Wl,--no-warn-symbol-ordering");
    rustc.arg(format!("-Clink-arg=-T{}", script.display()));
    let mut child = rustc.stdin(Stdio::piped()).spawn()?;
    child.stdin.take().expect("it is piped").write_all(b"fn main() {}")?;
    Ok(child.wait()?.success())
}

fn variable(name: &str) -> String {
    env::var(name).unwrap_or_default()
}
