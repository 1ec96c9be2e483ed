//! The signals that a broker handles.

use std::time::Duration;

use tokio::signal::unix::{Signal, SignalKind, signal};
use tokio::time::Instant;

/// The same signal within this time is the same request. `timeout` signals its child and then the whole process group,
/// and wrappers such as `sudo` pass on a Ctrl-C that the terminal has sent already.
const ECHO_MAX: Duration = Duration::from_secs(1);

/// What a signal asks for.
pub enum SignalAction {
    /// SIGTERM, SIGINT: a clean shutdown.
    End(&'static str),
    /// SIGHUP: the settings are read again.
    Reload,
    /// SIGQUIT, SIGUSR1: the state is logged.
    Report(&'static str),
    /// SIGUSR2.
    Nothing(&'static str),
}

/// The handled signals. By default each of them would terminate the process silently.
pub struct Signals {
    terminate: Signal,
    interrupt: Signal,
    hangup: Signal,
    quit: Signal,
    user1: Signal,
    user2: Signal,
    /// The first signal that asked for the end, and when it came.
    first_end: Option<(&'static str, Instant)>,
}

impl Signals {
    /// Installs the handlers.
    pub fn listen() -> std::io::Result<Self> {
        Ok(Self {
            terminate: signal(SignalKind::terminate())?,
            interrupt: signal(SignalKind::interrupt())?,
            hangup: signal(SignalKind::hangup())?,
            quit: signal(SignalKind::quit())?,
            user1: signal(SignalKind::user_defined1())?,
            user2: signal(SignalKind::user_defined2())?,
            first_end: None,
        })
    }

    /// Waits for a signal that is not an echo of the one that asked for the end.
    pub async fn next(&mut self) -> SignalAction {
        loop {
            let action = self.receive().await;
            let SignalAction::End(name) = action else { return action };
            match self.first_end {
                Some((first, at)) if first == name && at.elapsed() < ECHO_MAX => continue,
                Some(_) => {}
                None => self.first_end = Some((name, Instant::now())),
            }
            return action;
        }
    }

    async fn receive(&mut self) -> SignalAction {
        tokio::select! {
            _ = self.terminate.recv() => SignalAction::End("SIGTERM"),
            _ = self.interrupt.recv() => SignalAction::End("SIGINT"),
            _ = self.hangup.recv() => SignalAction::Reload,
            _ = self.quit.recv() => SignalAction::Report("SIGQUIT"),
            _ = self.user1.recv() => SignalAction::Report("SIGUSR1"),
            _ = self.user2.recv() => SignalAction::Nothing("SIGUSR2"),
        }
    }
}
