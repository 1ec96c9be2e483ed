//! Brokers in a cluster, on the kit's deterministic network.

mod failover;
mod fetchers;
mod following;
mod leader;
mod lifecycle;
