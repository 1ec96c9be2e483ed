//! Runs the commands as processes, against brokers inside the test process.

mod admin;
mod checks;
mod console;
mod consume;
mod contexts;
mod conventions;
mod copy;
mod dev;
mod dump_log;
mod explain;
mod migration;
mod quotas;
mod records;
mod releases;
mod repair;
mod replicas;
mod saved;
mod support;
mod terminal;
mod time_search;
mod traffic;
mod trim;
mod txn;
mod verify;
