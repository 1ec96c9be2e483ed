//! Brokers in a cluster, on the kit's deterministic network.

mod advice;
mod availability;
mod coordinators;
mod directories;
mod discovery;
mod failover;
mod fetchers;
mod following;
mod forwarding;
mod full_disk;
mod hanging;
mod healing;
mod hung_disk;
mod lag;
mod leader;
mod lifecycle;
mod observer;
mod outages;
mod remedies;
mod restarts;
mod scrubbing;
mod strays;
mod streams_groups;
mod succession;
mod transactions;
mod visibility;
