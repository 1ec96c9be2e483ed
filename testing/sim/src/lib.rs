//! The simulator: the unmodified core and engine on a simulated disk, network and clock. It is
//! single-threaded, and one seed determines the whole run.
//!
//! ```text
//!  scenario: actors (async, one at a time) and checkers
//!     │ frames            ▲ answers            seed ──► rng ──► everything
//!     ▼                   │
//!  network: latency, loss, repetition         world: events in order of time
//!     │                   ▲                    │ tick, sync, accident, restart
//!     ▼                   │                    ▼
//!  Broker (production code) ◄─── Edge ─── clock, deadlines, the thread that syncs
//!     │
//!     ▼
//!  disk: loses what was not synced
//! ```
//!
//! Invariants
//! - S1: the same seed gives the same trace, including the bytes of every response and of the final disk.
//! - S2: nothing above disk, clock and transport is mocked.
//! - S3: a sync or a timer update happens only if the engine requests it from its edge.
//! - S4: the simulator injects only faults that the guarantees cover: see [`network`] for late requests, and
//!   [`faults::Accident::covered_by`] for crashes.

pub mod actors;
pub mod client;
pub mod faults;
pub mod network;
mod power;
pub mod runner;
pub mod scenarios;
pub mod trace;
pub mod world;
