//! A part of a state that its successors share until they change it.

use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher, Hash, Hasher};
use std::ops::Deref;
use std::sync::{Arc, OnceLock};

/// Most steps change one node, so copying and hashing the others would take most of a search's time.
#[derive(Clone)]
pub(crate) struct Shared<T>(Arc<Hashed<T>>);

#[derive(Clone)]
struct Hashed<T> {
    value: T,
    hash: OnceLock<u64>,
}

impl<T: Clone> Shared<T> {
    pub(crate) fn new(value: T) -> Self {
        Self(Arc::new(Hashed { value, hash: OnceLock::new() }))
    }

    pub(crate) fn edit(&mut self) -> &mut T {
        let own = Arc::make_mut(&mut self.0);
        own.hash.take();
        &mut own.value
    }
}

impl<T> Deref for Shared<T> {
    type Target = T;

    fn deref(&self) -> &T {
        &self.0.value
    }
}

impl<T: PartialEq> PartialEq for Shared<T> {
    fn eq(&self, other: &Self) -> bool {
        self.0.value == other.0.value
    }
}

impl<T: Hash> Hash for Shared<T> {
    fn hash<H: Hasher>(&self, hasher: &mut H) {
        let compute = || BuildHasherDefault::<DefaultHasher>::new().hash_one(&self.0.value);
        hasher.write_u64(*self.0.hash.get_or_init(compute));
    }
}
