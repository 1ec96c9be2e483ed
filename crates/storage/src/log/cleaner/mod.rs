//! Log compaction: retains the newest record of each key, and the transaction markers that readers still need.
//!
//! ```text
//!  Log ─► cleanable() ─► start_cleaning()            under the partition's lock, almost no I/O
//!                             │
//!                             ▼
//!        Cleaning  step() … step() ── WantsLog ──► with_log()   under the lock again: renames only
//!          │ 1 map      key ─► newest offset, over the dirty part       key_offsets.rs
//!          │ 2 rewrite  groups of segments into `.cleaned` files        keep.rs  transactions.rs  output.rs
//!          │ 3 replace  `.cleaned` ─► `.swap` ─► old ones `.deleted` ─► plain, a sync between any two
//!          └ 4 the checkpoint advances once all renames are durable
//! ```
//!
//! The cleaner stays below the last stable offset, so every transaction it sees is decided. Retained batches keep their
//! offsets, offset ranges, epochs and sequences.
//!
//! Invariants cited by tests
//! - C1: the newest record of a key is never removed unless it is a tombstone, and neither is anything that a later
//!   pass needs.
//! - C2: aborted data is removed immediately. Its marker is removed only after a pass has found no data of the
//!   transaction and the delete horizon has passed (storage-formats traps 8 and 9). The new transaction index equals
//!   what a rebuild would produce. A retained snapshot below the marker that has the transaction open counts as data.
//! - C3: the batch that a live producer's state depends on is retained. A data batch may be emptied, but a marker stays
//!   whole, because a rebuild ignores an emptied marker (producer-state traps 35 and 36). Differs from Kafka, which
//!   empties the marker too.
//! - C4: the last batch of every replacement is retained, at least as an empty placeholder. A segment thus extends to the next one,
//!   and the offsets of an interrupted replacement show which segments it replaces. Differs from Kafka, which retains
//!   only the last batch of a pass and may leave a segment empty (storage-formats §6, trap 7).
//! - C5: a crash at any point leaves the log as it was before a replacement or as it is after it.
//! - C6: a replicated log also retains the first batch of each leader epoch, at least as a placeholder, and each producer's
//!   last batch in the cleaned range. A copy of it then has the same epochs, and after a truncation the same sequences.
//!
//! Source: Kafka Cleaner, CleanedTransactionMetadata, LogCleanerManager; KIP-58, KIP-98, KIP-354, KIP-534.

mod cleaning;
mod keep;
mod key_offsets;
mod output;
mod plan;
mod reader;
mod transactions;

pub use cleaning::{Cleaning, CleaningReport, CleaningStep, CleaningTurn};
pub use plan::{Cleanable, CleanerConfig};

pub(crate) use output::SWAP;
pub(crate) use plan::{GroupLimits, Plan, Source};
