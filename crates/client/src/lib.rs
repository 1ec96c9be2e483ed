//! A small protocol client for the command line and the tests: blocking, one connection, one request at a
//! time. Unlike the usual client libraries, it lets the caller choose the transaction version.
//!
//! ```text
//! TransactionalProducer   read_committed
//!          │                    │
//!          ▼                    ▼
//!      requests.rs (messages as values; no I/O)
//!          │
//!          ▼
//!     Connection ── frame ──► broker
//! ```
//!
//! Invariants
//! - K1: a response with the wrong correlation id is an error and is never matched to another request.
//! - K2: memory grows with the bytes received, not with the length that the peer announces.
//! - K3: the caller must not reuse a connection after an I/O error: the request may have been executed.
//! - K4: a version is used only if both sides know it.
//!
//! [`requests`] and [`committed`] do no I/O and read no clock; the simulator builds its requests with them.
#![cfg_attr(not(test), warn(clippy::wildcard_enum_match_arm))]

mod apis;
pub mod committed;
mod connection;
mod error;
mod producer;
pub mod requests;

pub use apis::Apis;
pub use committed::{CommittedRecord, read_committed};
pub use connection::{Connection, FRAME_BYTES_MAX, Options};
pub use error::ClientError;
pub use fencepost_protocol as protocol;
pub use fencepost_types as types;
pub use producer::TransactionalProducer;
