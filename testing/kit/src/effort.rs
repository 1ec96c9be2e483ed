//! The effort factor and the seed, with which `cargo xtask nightly` makes the tests try more cases, and new ones.

/// Multiplies a count by the environment variable `FENCEPOST_EFFORT`, if set.
///
/// The result is never below `count`, because tests rely on their usual seeds to reach every branch.
pub fn scaled(count: u64) -> u64 {
    let Ok(effort) = std::env::var("FENCEPOST_EFFORT") else { return count };
    let effort: f64 = effort.parse().expect("FENCEPOST_EFFORT is a number");
    count.max((count as f64 * effort).round() as u64)
}

/// The environment variable `FENCEPOST_SEED`, or 1. The nightly run draws a new one each time.
pub fn seed() -> u64 {
    std::env::var("FENCEPOST_SEED").map_or(1, |seed| seed.parse().expect("FENCEPOST_SEED is a number"))
}
