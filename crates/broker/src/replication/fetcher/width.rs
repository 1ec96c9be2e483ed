//! How many bytes a Fetch asks for.
//!
//! A partition gets one response in each round trip, so a distant follower needs large ones. But each response is in memory as a
//! whole, so only the fetcher of a stripe that needs it most asks for as much as Kafka's one fetcher.

use fencepost_types::Nanos;

use super::class::Class;

/// An operator who sets any of these has chosen the sizes, and no response is made narrower.
pub(super) const SIZE_KEYS: [&str; 3] =
    ["replica.fetch.response.max.bytes", "replica.fetch.max.bytes", "replica.fetch.min.bytes"];
/// What a fetcher that delays no light partition asks of each partition.
const WIDE_PARTITION_BYTES: i32 = 4 << 20;
/// It does so only after a large response that came within this time. On a slow link, a wider one could outlast the timeout.
const BRISK_RESPONSE_MS: i64 = 1_000;
/// What a Fetch asks for in all, if its busy partitions are about to move to another connection.
pub(super) const NARROW_RESPONSE_BYTES: i32 = 2 << 20;
/// If the light fetcher's responses have been large for this long, their partitions are not about to move.
const LASTING_MS: i64 = 1_000;

/// What the latest responses on a fetcher's main line were like.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Width {
    sent_at: Nanos,
    was_brisk: bool,
    /// When the present run of large responses began.
    large_since: Option<Nanos>,
}

impl Width {
    pub(super) fn note_request(&mut self, now: Nanos) {
        self.sent_at = now;
    }

    pub(super) fn note_response(&mut self, now: Nanos, was_large: bool) {
        self.was_brisk = now < self.sent_at.plus_ms(BRISK_RESPONSE_MS);
        self.large_since = was_large.then(|| self.large_since.unwrap_or(now));
    }

    /// What replaces the default of `replica.fetch.max.bytes`, if anything does.
    pub(super) fn wide_partition_bytes(self, class: Class) -> Option<i32> {
        let is_wide = class != Class::Light && self.large_since.is_some() && self.was_brisk;
        is_wide.then_some(WIDE_PARTITION_BYTES)
    }

    /// What replaces the default of `replica.fetch.response.max.bytes` on the main line. Producers wait for the heavy fetcher,
    /// so it is the behind one that yields while both have partitions.
    pub(super) fn response_bytes(
        self,
        now: Nanos,
        class: Class,
        default: i32,
        is_heavy_used: impl FnOnce() -> bool,
    ) -> i32 {
        let is_lasting = self.large_since.is_some_and(|since| now >= since.plus_ms(LASTING_MS));
        match class {
            Class::Light if !is_lasting => NARROW_RESPONSE_BYTES,
            Class::Behind if is_heavy_used() => default / 2,
            Class::Light | Class::Heavy | Class::Behind => default,
        }
    }
}
