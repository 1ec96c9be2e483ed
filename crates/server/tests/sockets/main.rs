//! Tests the server over loopback sockets: concurrency, hostile clients, disconnects and shutdown.

mod concurrent;
mod heavy;
mod hostile;
mod key_effects;
mod metrics;
mod quotas;
mod serving;
mod stopping;
mod support;
