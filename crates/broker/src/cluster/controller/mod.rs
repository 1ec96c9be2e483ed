//! The controller.

pub(crate) mod host;
