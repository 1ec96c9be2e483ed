//! The life of a broker: startup, chores, reloading settings, shutdown.

pub(crate) mod chores;
pub(crate) mod reload;
pub(crate) mod start;
