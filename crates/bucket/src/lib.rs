//! Objects in a directory or below a prefix in S3, through `object_store`. The backup and tiered storage both keep theirs this way.
//! This crate serves only those two.
#![doc(hidden)]
#![cfg_attr(not(test), warn(clippy::wildcard_enum_match_arm))]

mod http;
mod objects;

pub use objects::{Error, Objects, Pending, create_private};
