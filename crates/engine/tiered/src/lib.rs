//! Tiered storage (KIP-405): copies closed segments to a remote store, lets their local files go, and reads them from there
//! (docs/design/tiered-storage.md). This crate serves only the broker.
//!
//! ```text
//! tiers.rs    gives each partition with work a turn, in which it runs its jobs
//! tiers/tasks upload, release, sweep, survey, recall; mending the list and the epochs; a follower's copy of the list and its restart
//! tiers/watch.rs, inventory.rs, check.rs  look at the store as a whole
//! standing.rs what one replica tells another about its tiers
//! reads/      the one reader of both tiers, its cache of verified blocks, and the search by time
//! deletion.rs the one rule for what may leave the store
//! claim.rs    tells a log directory from its copies
//! store.rs    checked reads and writes of the objects, over the RemoteStore of the edge
//! format/     the names and the content of those objects
//! ```
//!
//! A call to the store blocks, so it runs only on the threads of [`RemoteStore::run`], and never under a lock.
//!
//! Invariants
//! - R1: a segment is uploaded only when every transaction in it is decided, and those decisions are durable.
//! - R2: a description lists every aborted transaction that overlaps its segment.
//! - R3: no byte of the store is served unless it has matched a checksum of its description.
//! - R4: a local segment is released only after its description and its objects were found in this cluster's store.
//! - R5: nothing that the store has or lacks moves a log start offset.
//! - R6: an object is deleted only if `deletion::verdict` says so.
//! - R7: a replica lists only uploads of its own history.
//! - R8: a sweep deletes nothing that any replica may still read.
//! - R9: only the log directory that holds its claim on the store deletes objects.
#![cfg_attr(not(test), warn(clippy::wildcard_enum_match_arm))]

mod claim;
mod deletion;
mod format;
mod host;
mod node_files;
mod pace;
mod reads;
mod report;
mod standing;
mod store;
mod tiers;

pub use format::names::is_folder_of_store;
pub use host::{Concern, Host, OnAnswer, Peers};
pub use node_files::has_tiered_topics;
pub use reads::{Demand, Found, LogReader, RemoteBatches, RemoteWait, Scope, TimeQuery, TimeSearch};
pub use report::{Counters, HeldUpload, Report, TopicReport, Trouble};
pub use store::{RemoteStore, StoreError};
pub use tiers::{Restart, Tiers};
