//! Tells systemd what the broker does. Without `NOTIFY_SOCKET` nothing is sent, and no timer runs.
//!
//! Source: sd_notify(3).

use std::fmt::Write as _;
use std::io;
use std::os::unix::net::{SocketAddr, UnixDatagram};
use std::time::Duration;

use fencepost_server::Health;
use sd_notify::NotifyState;

/// Pings within one watchdog interval, so that a late one does no harm.
const PINGS_PER_INTERVAL: u32 = 4;

/// The service manager, if there is one.
pub struct Systemd(Option<(UnixDatagram, SocketAddr)>);

impl Systemd {
    /// `sd_notify::notify` is not used, because it blocks while the socket is full and cannot reach an abstract one.
    pub fn from_environment() -> Self {
        let open = |name: String| -> io::Result<_> {
            let socket = UnixDatagram::unbound()?;
            socket.set_nonblocking(true)?;
            Ok((socket, address_of(&name)?))
        };
        let opened = std::env::var("NOTIFY_SOCKET").ok().map(open);
        Self(opened.and_then(|opened| {
            opened.inspect_err(|error| tracing::warn!(%error, "NOTIFY_SOCKET is unusable")).ok()
        }))
    }

    /// Sends `states` and the line for `systemctl status`.
    pub fn notify(&self, states: &[NotifyState<'_>], status: &str) {
        self.send(&[states, &[NotifyState::Status(status)]].concat());
    }

    /// Pings the watchdog, but only while the broker is alive. systemd restarts it when the pings stop.
    pub async fn feed_watchdog(&self, health: &Health) -> ! {
        let (Some(_), Some(interval)) = (&self.0, watchdog_interval()) else {
            std::future::pending::<!>().await
        };
        loop {
            let checkup = health.check();
            if checkup.is_live() {
                self.send(&[NotifyState::Watchdog]);
            } else {
                tracing::error!(stalled = ?checkup.stalled, "not pinging the watchdog: the broker makes no progress");
            }
            tokio::time::sleep(interval / PINGS_PER_INTERVAL).await;
        }
    }

    fn send(&self, states: &[NotifyState<'_>]) {
        let Some((socket, address)) = &self.0 else { return };
        let mut message = String::new();
        for state in states {
            // Writing to a string cannot fail.
            let _ = writeln!(message, "{state}");
        }
        if let Err(error) = socket.send_to_addr(message.as_bytes(), address) {
            tracing::warn!(%error, "systemd could not be notified");
        }
    }
}

/// A signal has no response, so the unit's `ExecReload=` waits for the outcome in the file that this variable names.
pub fn answer_reload(has_succeeded: bool) {
    let Some(file) = std::env::var_os("FENCEPOST_RELOAD_RESULT") else { return };
    if let Err(error) = std::fs::write(file, if has_succeeded { "ok\n" } else { "refused\n" }) {
        tracing::warn!(%error, "the file of FENCEPOST_RELOAD_RESULT could not be written");
    }
}

fn address_of(name: &str) -> io::Result<SocketAddr> {
    #[cfg(target_os = "linux")]
    if let Some(name) = name.strip_prefix('@') {
        return <SocketAddr as std::os::linux::net::SocketAddrExt>::from_abstract_name(name);
    }
    SocketAddr::from_pathname(name)
}

/// Source: sd_watchdog_enabled(3), where `WATCHDOG_PID` is optional.
fn watchdog_interval() -> Option<Duration> {
    let number = |name| std::env::var(name).ok()?.parse::<u64>().ok();
    let is_ours = number("WATCHDOG_PID").is_none_or(|id| id == u64::from(std::process::id()));
    number("WATCHDOG_USEC").filter(|interval_us| is_ours && *interval_us > 0).map(Duration::from_micros)
}
