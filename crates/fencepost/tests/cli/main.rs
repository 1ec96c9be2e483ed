//! Runs the commands as processes, against brokers inside the test process.

mod admin;
mod checks;
mod console;
mod contexts;
mod conventions;
mod dev;
mod dump_log;
mod explain;
mod migration;
mod releases;
mod repair;
mod saved;
mod support;
mod time_search;
mod traffic;
mod txn;
