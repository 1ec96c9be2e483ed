//! A blocked or broken log output does not affect the broker.

use std::fs::{File, OpenOptions};
use std::io::Write;
use std::net::TcpStream;
use std::process::Stdio;
use std::time::{Duration, Instant};

use crate::process::{Serve, create_topic};

/// Enough log lines to overflow a pipe buffer.
const FLOOD_LINES: usize = 1_500;
/// A backlog large enough for connections that arrive faster than they are accepted.
const BACKLOG: [&str; 2] = ["-X", "socket.listen.backlog.size=4096"];
/// Generous: a request takes milliseconds, and a broker blocked on its log never responds.
const PATIENCE: Duration = Duration::from_secs(5);

/// Generates many log lines by sending requests with an unknown API key, each on a new connection.
fn flood(address: std::net::SocketAddr) {
    for _ in 0..FLOOD_LINES {
        let mut stream = TcpStream::connect(address).unwrap();
        // The broker may be quicker to close than we are to write.
        let _ = stream.write_all(&[0, 0, 0, 8, 0x7f, 0x7f, 0, 0, 0, 0, 0, 1]);
    }
}

/// Requests and a clean shutdown complete when stderr is an unread pipe, a closed pipe or a full device.
#[test]
fn stderr_may_be_anything() {
    let unread = || {
        let (reader, writer) = std::io::pipe().unwrap();
        (Stdio::from(writer), Some(reader))
    };
    let closed = || {
        let (reader, writer) = std::io::pipe().unwrap();
        drop(reader);
        (Stdio::from(writer), None)
    };
    let full = || (Stdio::from(OpenOptions::new().write(true).open("/dev/full").unwrap()), None);
    for (what, (stderr, reader)) in [("unread", unread()), ("closed", closed()), ("full", full())] {
        let process =
            Serve::ephemeral().with(&BACKLOG).variable("FENCEPOST_LOG", "debug").with_stderr(stderr).start();
        flood(process.address);
        let begun = Instant::now();
        create_topic(&mut process.connect(), "t");
        assert!(begun.elapsed() < PATIENCE, "{what}: {:?}", begun.elapsed());
        let ended = process.signal("TERM");
        assert_eq!(ended.status.code(), Some(0), "{what}: {ended:?}");
        drop(reader);
    }
}

/// The broker serves even if stdout is not writable.
#[test]
fn stdout_may_be_closed() {
    let full = File::options().write(true).open("/dev/full").unwrap();
    let free = std::net::TcpListener::bind("127.0.0.1:0").unwrap().local_addr().unwrap();
    let address = free.to_string();
    let mut child = Serve::ephemeral().with_listen(&address).spawn_with_stdout(full.into());
    let begun = Instant::now();
    while TcpStream::connect(free).is_err() {
        assert!(
            begun.elapsed() < PATIENCE && child.try_wait().unwrap().is_none(),
            "the broker is not listening"
        );
        std::thread::sleep(Duration::from_millis(5));
    }
    std::thread::sleep(Duration::from_millis(50));
    assert!(child.try_wait().unwrap().is_none(), "the broker exited");
    child.kill().unwrap();
    child.wait().unwrap();
}

/// Log lines about bad requests are rate-limited.
#[test]
fn an_untrusted_client_cannot_flood_the_log() {
    let process = Serve::ephemeral().with(&BACKLOG).start();
    let begun = Instant::now();
    flood(process.address);
    // The limit is ten lines per ten-second window, and the windows may start at any time.
    let lines_max = 10 * (begun.elapsed().as_secs() as usize / 10 + 2);
    let ended = process.signal("TERM");
    let lines = ended.stderr.lines().filter(|line| line.contains("closing a connection")).count();
    assert!((1..=lines_max).contains(&lines), "{lines} lines");
}

/// A startup failure prints the OS error only once.
#[test]
fn no_reason_is_repeated() {
    let taken = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let stderr = Serve::ephemeral().with_listen(&taken.local_addr().unwrap().to_string()).refused();
    assert_eq!(stderr.matches("in use").count(), 1, "{stderr}");
}
