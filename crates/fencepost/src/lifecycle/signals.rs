//! The signals that a broker handles.

use tokio::signal::unix::{Signal, SignalKind, signal};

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
        })
    }

    /// Waits for a signal.
    pub async fn next(&mut self) -> SignalAction {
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
