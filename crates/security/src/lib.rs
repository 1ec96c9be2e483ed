//! Who a client is and what it may do. Bytes, randomness and the time come in as arguments; bytes and decisions go out.

#![no_std]
#![cfg_attr(not(test), warn(clippy::wildcard_enum_match_arm))]

extern crate alloc;
#[cfg(test)]
extern crate std;

pub mod acl;
pub mod certificate;
mod principal;
pub mod quota;
pub mod sasl;

pub use principal::Principal;
