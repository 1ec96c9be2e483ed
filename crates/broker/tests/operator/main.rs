//! What the broker tells operators.

mod events;
