//! A secured broker as a process: its warnings at startup, file modes, and strangers that take all file handles.

use std::fs;
use std::net::TcpStream;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;

use fencepost_kit::certificates::Identity;

use crate::process::{Serve, create_topic};

/// A broker with a second listener for TLS, whose certificate lasts `days`. Its key and properties files have `mode`.
fn secured(directory: &Path, days: i32, mode: u32) -> Serve {
    let store = Identity::new("x").self_signed(days).concat();
    let properties =
        format!("ssl.keystore.location={}/store\nssl.key.password=unused\n", directory.display());
    for (name, text) in [("store", store), ("properties", properties)] {
        fs::write(directory.join(name), text).unwrap();
        fs::set_permissions(directory.join(name), fs::Permissions::from_mode(mode)).unwrap();
    }
    Serve::on(&directory.join("new/data"))
        .with(&["--config", directory.join("properties").to_str().unwrap()])
        .with(&["-X", "listeners=PLAINTEXT://127.0.0.1:0,SSL://127.0.0.1:0"])
}

/// Each risk gets a warning, and a careful setup gets none. A new data directory is private.
#[test]
fn risks_are_logged_at_startup() {
    for (days, mode, host, is_risky) in [(5, 0o640, "0.0.0.0", true), (50, 0o600, "127.0.0.1", false)] {
        let directory = tempfile::tempdir().unwrap();
        let metrics = format!("fencepost.metrics.listener={host}:0");
        let log = secured(directory.path(), days, mode).with(&["-X", &metrics]).start().signal("TERM").stderr;
        for warning in [
            "store holds a private key",
            "properties holds passwords",
            "expires soon",
            "without authentication",
        ] {
            assert_eq!(log.contains(warning), is_risky, "{warning}: {log}");
        }
        assert_eq!(directory.path().join("new/data").metadata().unwrap().permissions().mode() & 0o777, 0o700);
    }
}

/// The log names each listener's port. Unfinished logins give way when no file handle is left for a new client.
#[test]
fn unfinished_logins_give_up_their_handles() {
    let directory = tempfile::tempdir().unwrap();
    let settings = ["-X", "fencepost.login.timeout.ms=600000", "-X", "socket.listen.backlog.size=4096"];
    let mut process = secured(directory.path(), 50, 0o600).with(&settings).with_handles("256").start();
    let log = process.read_log_until("listening listener=SSL protocol=SSL");
    let (_, address) = log.trim().rsplit_once("address=").unwrap();
    let _strangers: Vec<_> = (0..300).map(|_| TcpStream::connect(address).unwrap()).collect();
    process.read_log_until("unfinished logins are too many");
    create_topic(&mut process.connect(), "t");
}
