//! One run of the application, with a broker of its own.

pub(crate) mod keeper;
mod proxy;
pub(crate) mod script;
mod stage;
mod supervisor;
mod topics;
mod traffic;
