//! Process 1 of a container. The kernel drops every signal for which that process has no handler, and a shell passes none on. So
//! this process stays number 1, and the command runs as its child. It also reaps the orphans of health checks.

use std::io;
use std::process::Command;

use rustix::io::Errno;
use rustix::process::{Pid, Signal, WaitOptions, getpid, kill_process, kill_process_group, wait};
use tokio::signal::unix::{SignalKind, signal};
use tokio::sync::mpsc;

const FORWARDED: [Signal; 6] =
    [Signal::TERM, Signal::INT, Signal::HUP, Signal::QUIT, Signal::USR1, Signal::USR2];
/// A shell reports a death by a signal as this plus its number.
const SIGNALED: i32 = 128;

/// Whether this is process 1.
pub(super) fn is_needed() -> bool {
    getpid() == Pid::INIT
}

/// Runs `command` to its end, and exits with its code. Returns only if it cannot be started.
pub(super) fn supervise(command: &mut Command) -> io::Error {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    match runtime.and_then(|runtime| runtime.block_on(run(command))) {
        Ok(code) => std::process::exit(code),
        Err(error) => error,
    }
}

/// If a signal kills the child, that may have been a shell with a broker below it. The processes that are left then get the signal,
/// and the last of them gives the exit code.
async fn run(command: &mut Command) -> io::Result<i32> {
    let mut signals = listen()?;
    let mut child = Some(Pid::from_child(&command.spawn()?));
    let (mut forwarded, mut code) = (None, 0);
    while let Some(signal) = signals.recv().await {
        if signal != Signal::CHILD {
            forwarded = Some(signal);
            // A shell waits for its child before it dies of SIGINT, so that goes to all, as from a terminal.
            forward(signal, child.filter(|_| signal != Signal::INT));
        }
        loop {
            let (pid, status) = match wait(WaitOptions::NOHANG) {
                Ok(Some(ended)) => ended,
                Ok(None) | Err(Errno::INTR) => break,
                Err(_) => return Ok(code),
            };
            let killer = status.terminating_signal();
            code = status.exit_status().unwrap_or(SIGNALED + killer.unwrap_or_default());
            if child.take_if(|child| *child == pid).is_some() {
                let Some(signal) = forwarded.filter(|signal| killer == Some(signal.as_raw())) else {
                    return Ok(code);
                };
                forward(signal, None);
            }
        }
    }
    Ok(code)
}

/// Group 1 means all other processes of the container.
fn forward(signal: Signal, child: Option<Pid>) {
    // They may just have ended.
    let _ = child.map_or_else(|| kill_process_group(Pid::INIT, signal), |child| kill_process(child, signal));
}

fn listen() -> io::Result<mpsc::Receiver<Signal>> {
    let (sender, receiver) = mpsc::channel(1);
    for kind in FORWARDED.into_iter().chain([Signal::CHILD]) {
        let (mut stream, sender) = (signal(SignalKind::from_raw(kind.as_raw()))?, sender.clone());
        tokio::spawn(
            async move { while stream.recv().await.is_some() && sender.send(kind).await.is_ok() {} },
        );
    }
    Ok(receiver)
}
