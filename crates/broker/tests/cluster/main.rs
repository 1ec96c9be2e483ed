//! Brokers in a cluster, on the kit's deterministic network.

mod failover;
mod leader;
mod lifecycle;
