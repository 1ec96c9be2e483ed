//! One file per family of APIs: wire messages to the core's requests, and back. Rules live in the core crates; what
//! depends on the version of an API lives here.

pub(crate) mod cluster;
pub(crate) mod dispatch;
pub(crate) mod exchange;
mod fault;
pub(crate) mod fetch;
pub(crate) mod frame;
pub(crate) mod groups;
pub(crate) mod produce;
mod repeats;
mod rights;
pub(crate) mod security;
pub(crate) mod topics;
pub(crate) mod transactions;
pub(crate) mod versions;
pub(crate) mod weight;
