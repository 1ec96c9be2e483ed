//! The `txn` commands, and the views of `fencepost-inspect` behind them.

mod commands;
mod stage;
mod verdicts;
mod views;
