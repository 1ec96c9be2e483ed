//! The image's `sh` and `bash`, which are links to this executable. Testcontainers makes them the entry point, and runs them to
//! see whether a port is open.

use std::ffi::OsString;
use std::net::{Ipv4Addr, SocketAddr, TcpStream};
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::{Command, ExitCode};
use std::time::Duration;
use std::{env, fs, io, thread};

const NAMES: [&str; 2] = ["sh", "bash"];
const CONNECT_MAX: Duration = Duration::from_secs(1);
const RETRY_PAUSE: Duration = Duration::from_millis(100);
/// How the check of Testcontainers for Java begins, which repeats until it succeeds.
const LOOP: &str = "while true; do";
/// Bash's way to connect. Every port check tries it, after others that give the same answer.
const CONNECT: &str = "</dev/tcp/localhost/";

/// Creates the links in `directory`. The image is built from scratch, so it has no `ln`.
pub(super) fn link(directory: &Path) -> io::Result<()> {
    fs::create_dir_all(directory)?;
    let executable = env::current_exe()?;
    NAMES.iter().try_for_each(|name| std::os::unix::fs::symlink(&executable, directory.join(name)))
}

/// Does the shell's job if the process was started through one of the links.
pub fn run_as_shell() -> Option<ExitCode> {
    let mut arguments = env::args_os();
    arguments.next().filter(|own| is_shell(Path::new(own)))?;
    let arguments: Vec<OsString> = arguments.collect();
    if let [_, script] = &arguments[..]
        && let Some(are_open) = script.to_str().and_then(check_ports)
    {
        return Some(ExitCode::from(u8::from(!are_open)));
    }
    // A copy that has a shell's name would start itself forever.
    let executable =
        env::current_exe().ok().filter(|path| !is_shell(path)).unwrap_or_else(|| "fencepost".into());
    let error = Command::new(executable).args(["entrypoint", "--", "sh"]).args(arguments).exec();
    eprintln!("sh: cannot run fencepost: {error}");
    Some(ExitCode::FAILURE)
}

pub(super) fn is_shell(program: &Path) -> bool {
    NAMES.iter().any(|name| program.ends_with(name))
}

/// Whether all ports of a port check are open; `None` for another script.
fn check_ports(script: &str) -> Option<bool> {
    let ports = checked_ports(script)?;
    let is_open = |port: &u16| {
        TcpStream::connect_timeout(&SocketAddr::from((Ipv4Addr::LOCALHOST, *port)), CONNECT_MAX).is_ok()
    };
    while !ports.iter().all(is_open) {
        if !script.starts_with(LOOP) {
            return Some(false);
        }
        thread::sleep(RETRY_PAUSE);
    }
    Some(true)
}

fn checked_ports(script: &str) -> Option<Vec<u16>> {
    if let Some(port) = script.strip_prefix(CONNECT) {
        return Some(vec![port.parse().ok()?]);
    }
    let is_enclosed = |first, last| script.starts_with(first) && script.trim_end().ends_with(last);
    if !script.contains(CONNECT) || !(is_enclosed("true", ")") || is_enclosed(LOOP, "done")) {
        return None;
    }
    script.split(CONNECT).skip(1).map(|rest| rest.split('\'').next()?.parse().ok()).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A script that goes on after its check must not pass for done.
    #[test]
    fn only_a_whole_port_check_is_recognized() {
        let [one, two] = [1, 2].map(|port| format!("(nc -z localhost {port} || bash -c '{CONNECT}{port}')"));
        assert_eq!(checked_ports("</dev/tcp/localhost/9093"), Some(vec![9093]));
        assert_eq!(checked_ports(&format!("true && {one}\n")), Some(vec![1]));
        let repeated = format!("while true; do ( true && {one} && {two} ) && exit 0 || sleep 0.1; done");
        assert_eq!(checked_ports(&repeated), Some(vec![1, 2]));
        for other in [&format!("{repeated}; run"), "</dev/tcp/localhost/1; run", "true && (run)"] {
            assert_eq!(checked_ports(other), None, "{other}");
        }
    }
}
