//! `fencepost backup`: the commands of `fencepost_backup`.

mod memory;
mod metrics;
mod operator;
pub mod read;
pub mod restore;
mod store;
pub mod write;
