//! Brokers in a cluster, on the kit's deterministic network.

mod coordinators;
mod discovery;
mod failover;
mod fetchers;
mod following;
mod forwarding;
mod leader;
mod lifecycle;
mod transactions;
mod observer;
