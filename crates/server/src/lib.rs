//! The edge: listeners, the real disk and clock, the threads around the engine, shutdown. It moves bytes and decides
//! nothing.
//!
//! ```text
//! socket ─► listeners/: limits, TLS handshake, login
//!           connection.rs: incoming.rs ─► Broker::handle ─► outbox.rs ─► answers.rs ─► socket (in request order)
//!           edge.rs: timer ─► Broker::tick      syncers ─► Broker::sync_next
//!           meters/: requests, markers and events as they happen ─► metrics/, traces/
//!           health/, metrics/: what the broker shows of itself ─► admin_http/
//! ```
//!
//! Invariants
//! - E1: memory for a frame grows with the bytes that arrive, never with the size that is announced.
//! - E2: the ready line is printed when, and only when, the first request of every kind would succeed.
//! - E3: a connection's responses are sent in request order.
//! - E4: the memory held for one client is bounded, however much it requests and however slowly it reads.
//! - E5: clients that have not logged in are bounded in number, memory, threads and time, apart from those that have.
//! - E6: a Fetch reads on a network thread only what is in the page cache.
#![cfg_attr(not(test), warn(clippy::wildcard_enum_match_arm))]

mod admin_http;
mod answers;
mod clock;
mod configuration;
mod connection;
mod directories;
mod disk;
mod disk_threads;
pub mod dump;
mod edge;
mod error;
mod farewell;
mod file_modes;
mod format;
mod frame_buffers;
mod handles;
mod harness;
mod health;
mod http_client;
mod incoming;
mod joining;
mod jwks;
mod listeners;
mod load;
mod logging;
mod meters;
mod metrics;
mod network;
mod outbox;
mod outgoing;
mod page_cache;
mod pending_logins;
mod repair;
mod rest;
mod server;
mod syncers;
mod timer;
mod tls;
mod traces;
mod transport;
mod workers;

pub use admin_http::{UnsentBodies, serve_http};
pub use clock::{Clock, HeldClock};
pub use configuration::{ServerSettings, Storage, settings_from};
pub use directories::open_disk;
pub use disk::RealDisk;
pub use error::ServerError;
pub use fencepost_broker::{DamagedLog, Format, Reloaded, Repair};
pub use fencepost_config::ConfigError;
pub use fencepost_config::keys::ConsoleAccess;
pub use fencepost_config::render_configuration_page as configuration_page;
pub use fencepost_types::Secret;
pub use file_modes::check_mode_of_properties;
pub use format::{format_directories, format_disk};
pub use harness::{Harness, Hooks};
pub use health::{Checkup, Health, Missing, Phase, Step};
pub use listeners::{Admission, InProcess, NotAdmitted};
pub use logging::{LogFormat, Logging, start_logging};
pub use metrics::metrics_page;
pub use network::PeerNetwork;
pub use repair::{plan_repair, run_repair};
pub use server::{Server, StartOptions};
pub use tls::{read_keystore, read_truststore};
pub use traces::{Tracer, Traces};
pub use transport::HttpPeer;
