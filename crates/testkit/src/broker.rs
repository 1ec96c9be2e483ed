//! The handle that owns a test broker.

use std::net::SocketAddr;
use std::ops::Deref;
use std::sync::mpsc;
use std::thread::JoinHandle;

use fencepost_server::{ServerError, Storage};
use tokio::sync::watch;

use crate::control::Control;
use crate::error::Error;
use crate::log::Log;
use crate::supervisor::{Addresses, Command, Order, Plan, Supervisor};

/// How many lines of its log a broker prints when its test fails.
const PRINTED_LINES_MAX: usize = 50;

/// A broker in this process. It has all methods of [`Control`].
///
/// Dropping it stops it. If the test is panicking, the end of the broker's log is printed.
pub struct TestBroker {
    control: Control,
    addresses: Addresses,
    is_in_memory: bool,
    commands: mpsc::Sender<Command>,
    failure: watch::Receiver<Option<String>>,
    supervisor: Option<JoinHandle<()>>,
}

impl TestBroker {
    pub(crate) fn launch(plan: Plan, log: Log) -> Result<Self, Error> {
        let (control, is_in_memory) =
            (Control::new(&plan.settings, log)?, plan.settings.storage == Storage::Ephemeral);
        let ((commands, queue), (failed, failure)) = (mpsc::channel(), watch::channel(None));
        let supervisor = Supervisor::new(plan, control.clone(), commands.clone(), failed)?;
        let (report, started) = mpsc::channel();
        let thread = std::thread::Builder::new().name("testkit".to_owned());
        let thread = thread.spawn(move || supervisor.run(&report, &queue)).map_err(ServerError::from)?;
        match started.recv().unwrap_or(Err(Error::NotRunning)) {
            Ok(addresses) => {
                Ok(Self { control, addresses, is_in_memory, commands, failure, supervisor: Some(thread) })
            }
            Err(error) => {
                drop(thread.join());
                Err(error)
            }
        }
    }

    /// Where the first listener for clients is bound.
    pub fn address(&self) -> SocketAddr {
        self.addresses.first
    }

    /// [`Self::address`] as the value of `bootstrap.servers`.
    pub fn bootstrap(&self) -> String {
        self.address().to_string()
    }

    /// Where the listener called `name`, in capitals, is bound.
    pub fn address_of(&self, name: &str) -> Option<SocketAddr> {
        self.addresses.by_name.get(name).copied()
    }

    /// Where `fencepost.admin.listener` is bound, if it is set.
    pub fn admin_address(&self) -> Option<SocketAddr> {
        self.address_of("fencepost.admin.listener")
    }

    /// Where `fencepost.metrics.listener` is bound, if it is set.
    pub fn metrics_address(&self) -> Option<SocketAddr> {
        self.address_of("fencepost.metrics.listener")
    }

    /// A handle for another thread.
    pub fn control(&self) -> Control {
        self.control.clone()
    }

    /// Ends the broker as if its process were killed: requests get no response, and the next startup runs recovery.
    pub fn crash(&self) -> Result<(), Error> {
        self.order(Order::Crash)
    }

    /// Clears the faults and shuts down cleanly, as on SIGTERM. That takes half a second if a client keeps its connection open.
    pub fn stop(&self) -> Result<(), Error> {
        self.order(Order::Stop)
    }

    /// [`Self::stop`] if the broker is running, then starts it on the same data and ports.
    pub fn restart(&self) -> Result<(), Error> {
        self.order(Order::Restart)
    }

    /// Resolves when the broker has stopped after a fatal error, such as a failed disk.
    pub async fn failure(&self) -> Error {
        let message =
            self.failure.clone().wait_for(Option::is_some).await.ok().and_then(|message| message.clone());
        message.map_or(Error::NotRunning, |message| ServerError::Failed(message).into())
    }

    fn order(&self, order: Order) -> Result<(), Error> {
        let (report, done) = mpsc::channel();
        self.commands.send(Command::Order(order, report)).map_err(|_| Error::NotRunning)?;
        done.recv().unwrap_or(Err(Error::NotRunning))
    }
}

impl Deref for TestBroker {
    type Target = Control;

    fn deref(&self) -> &Control {
        &self.control
    }
}

impl Drop for TestBroker {
    fn drop(&mut self) {
        if std::thread::panicking() {
            let log = self.log();
            let last = &log[log.len().saturating_sub(PRINTED_LINES_MAX)..];
            last.iter().for_each(|line| eprintln!("broker {}: {line}", self.address()));
        }
        if !self.is_in_memory {
            // If this fails, the next startup runs recovery.
            drop(self.stop());
        }
        drop(self.commands.send(Command::Exit));
        drop(self.supervisor.take().map(JoinHandle::join));
    }
}
