//! Runs the commands as processes, against brokers inside the test process.

mod admin;
mod checks;
mod contexts;
mod conventions;
mod dump_log;
mod support;
mod traffic;
