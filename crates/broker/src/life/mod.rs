//! The life of a broker: startup, chores, reloading settings, shutdown.

mod chores;
mod controller_only;
mod join;
pub(crate) mod reload;
pub(crate) mod repair;
mod standalone;
mod start;
mod stop;
mod unmet;
mod wiring;
