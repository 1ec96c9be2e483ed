//! The binary. It parses the command line, runs the subcommand and reports a failure in one line.
//!
//! ```text
//! serve ─► settings (file < environment < -X) ─► fencepost_server::Server ─► "fencepost ready HOST:PORT" ─► signal ─► clean stop
//! ```
//!
//! Invariants
//! - M1: stdout carries the ready line and what a command was asked to print; everything else goes to stderr.
//! - M2: SIGTERM and SIGINT cause a clean shutdown with exit code 0; a second such signal exits immediately.
//!   A failure during or after startup prints one line and exits with code 1. SIGHUP reloads the settings,
//!   SIGQUIT and SIGUSR1 log the broker's state, and SIGUSR2 is ignored.
//! - M3: a closed, full or unread stdout or stderr never ends the process or delays a client.
#![cfg_attr(not(test), warn(clippy::wildcard_enum_match_arm))]

mod dump_log;
mod format;
mod lifecycle;
mod memory;
mod serve;

use std::io::Write;

use clap::{Parser, Subcommand};

/// A Kafka-compatible broker built around exactly-once semantics.
#[derive(Parser)]
#[command(version, about)]
struct Arguments {
    #[command(subcommand)]
    command: Command,
}

#[derive(Subcommand)]
enum Command {
    /// Runs the broker.
    Serve(serve::ServeArguments),
    /// Formats a data directory, with a cluster id and the first users.
    Format(format::FormatArguments),
    /// Prints and checks the files of a log directory.
    DumpLog(dump_log::DumpLogArguments),
    /// Prints the configuration reference.
    #[command(hide = true)]
    ConfigDoc,
}

fn main() -> std::process::ExitCode {
    memory::give_large_buffers_back();
    let done = match Arguments::parse().command {
        Command::Serve(arguments) => serve::run(&arguments),
        Command::Format(arguments) => format::run(arguments),
        Command::DumpLog(arguments) => dump_log::run(&arguments),
        Command::ConfigDoc => {
            let page = fencepost_server::configuration_page();
            std::io::stdout().write_all(page.as_bytes()).map_err(Into::into)
        }
    };
    match done {
        Ok(()) => std::process::ExitCode::SUCCESS,
        Err(error) => {
            // If stderr is closed, the exit code still reports the failure.
            let _ = writeln!(std::io::stderr(), "fencepost: {error:#}");
            std::process::ExitCode::FAILURE
        }
    }
}
