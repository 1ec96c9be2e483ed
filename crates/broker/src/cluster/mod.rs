//! The cluster metadata: where it comes from, and how this broker follows it.
//!
//! ```text
//! ControllerClient ─► controller ─► metadata log ─► image ─► Publisher ─► ClusterView, then the appliers in order
//! ```

pub(crate) mod appliers;
pub(crate) mod controller;
pub(crate) mod listeners;
pub(crate) mod logins;
pub(crate) mod membership;
pub(crate) mod metadata_log;
pub(crate) mod placement;
pub(crate) mod replicas;
mod session;
pub(crate) mod source;
pub(crate) mod view;
