//! The seed of a run that makes random choices.

use std::hash::{BuildHasher, RandomState};

use clap::builder::RangedI64ValueParser;

/// Small enough for an `int` in any of the tests' languages. 0 is left out, because it tells libFuzzer to draw its own.
const SEED_MAX: u32 = 1_000_000_000;

/// A new seed.
pub fn draw() -> u32 {
    (RandomState::new().hash_one(()) % u64::from(SEED_MAX)) as u32 + 1
}

/// Reads the option `--seed`.
pub fn parser() -> RangedI64ValueParser<u32> {
    clap::value_parser!(u32).range(1..=i64::from(SEED_MAX))
}
