//! The log directories in the metadata: what it says about each replica's files, and what the controller must be told.
//!
//! Source: KIP-858, KIP-1066, cluster §14.

pub(crate) mod startup;
