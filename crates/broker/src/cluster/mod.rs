//! The cluster metadata.

pub(crate) mod appliers;
pub(crate) mod controller;
pub(crate) mod metadata_log;
