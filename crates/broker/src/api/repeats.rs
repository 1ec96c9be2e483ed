//! Limits duplicate names in a request. Each gets its own row in the response, so a small request could produce
//! gigabytes.
//!
//! Differs from Kafka, which returns a row for every duplicate. Here the first [`REPEATS_MAX`] duplicates get one and
//! the rest are omitted, as Kafka does in Metadata. Real clients send no duplicates.

use std::collections::BTreeSet;

/// The most duplicates in one request that get a row in the response.
pub(crate) const REPEATS_MAX: usize = 2;

/// The names seen so far in one request.
pub(crate) struct Repeats<K> {
    seen: BTreeSet<K>,
    repeats: usize,
}

/// Removes the duplicates over the limit from `names`.
pub(crate) fn without_repeats(names: &mut Vec<String>) {
    let mut repeats = Repeats::new();
    names.retain(|name| repeats.allow(name.clone()));
}

impl<K: Ord> Repeats<K> {
    pub(crate) fn new() -> Self {
        Self { seen: BTreeSet::new(), repeats: 0 }
    }

    /// Whether `name`, the next one in the request, gets a row in the response.
    pub(crate) fn allow(&mut self, name: K) -> bool {
        if self.seen.insert(name) {
            return true;
        }
        self.repeats += 1;
        self.repeats <= REPEATS_MAX
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A new name is always allowed. All duplicates share one limit.
    #[test]
    fn repeats_are_counted_together() {
        let mut repeats = Repeats::new();
        assert!((0..1_000).all(|name| repeats.allow(name)));
        assert!((0..REPEATS_MAX).all(|name| repeats.allow(name)));
        assert!(!repeats.allow(0) && !repeats.allow(999));
        assert!(repeats.allow(1_000));
    }
}
