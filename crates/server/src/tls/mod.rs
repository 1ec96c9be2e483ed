//! TLS for listeners (decision 46).
//!
//! ```text
//! settings.rs ─► reload.rs: the files ─► stores.rs: key and certificates ─► context.rs (with verify.rs) ─► handshake.rs
//! ```

mod context;
mod handshake;
mod reload;
mod settings;
mod stores;
mod verify;

pub(crate) use handshake::{HandshakeError, handshake};
pub(crate) use reload::TlsListener;
pub(crate) use settings::TlsSettings;
pub use stores::{read_keystore, read_truststore};
