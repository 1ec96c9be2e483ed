//! A map that forgets its older half when it is full.

use std::collections::BTreeMap;

/// Each table remembers at least this many of its newest entries, and at most twice as many.
pub(crate) const REMEMBERED: usize = 8_192;

pub(crate) struct Recent<K, V> {
    newer: BTreeMap<K, V>,
    older: BTreeMap<K, V>,
}

impl<K, V> Default for Recent<K, V> {
    fn default() -> Self {
        Self { newer: BTreeMap::new(), older: BTreeMap::new() }
    }
}

impl<K: Ord, V: Copy> Recent<K, V> {
    pub(crate) fn insert(&mut self, key: K, value: V) {
        if self.newer.len() >= REMEMBERED {
            self.older = std::mem::take(&mut self.newer);
        }
        self.newer.insert(key, value);
    }

    pub(crate) fn get(&self, key: &K) -> Option<V> {
        self.newer.get(key).or_else(|| self.older.get(key)).copied()
    }
}
