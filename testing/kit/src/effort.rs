//! The effort factor, with which `cargo xtask nightly` makes the crash tests try more cases.

/// Multiplies a count by the environment variable `FENCEPOST_EFFORT`, if set.
///
/// The result is never below `count`, because tests rely on their usual seeds to reach every branch.
pub fn scaled(count: u64) -> u64 {
    let Ok(effort) = std::env::var("FENCEPOST_EFFORT") else { return count };
    let effort: f64 = effort.parse().expect("FENCEPOST_EFFORT is a number");
    count.max((count as f64 * effort).round() as u64)
}
