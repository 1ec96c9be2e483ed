//! Unsynced changes, and which of them a crash keeps.

use crate::rng::Rng;
use Kept::{All, Any, Nothing, Prefix};

/// How a crash treats unsynced changes. It draws an outcome for each file and each directory independently.
#[derive(Clone, Copy, Debug)]
pub struct CrashModel {
    pub(super) names: &'static [Kept],
    pub(super) writes: &'static [Kept],
    /// One file in this many instead gets its length and each sector from a different moment since its last sync, which
    /// can leave a tail of zeros. 0 means never.
    pub(super) mixed_sectors_one_in: u64,
}

impl CrashModel {
    /// A journaling file system: the changes to one directory reach the disk in order.
    pub const ORDERED_NAMES: Self = Self { names: &[Prefix], writes: &[Prefix], mixed_sectors_one_in: 4 };
    /// The same, but any subset of the changes to a directory may survive.
    pub const UNORDERED_NAMES: Self = Self { names: &[Any], ..Self::ORDERED_NAMES };
    /// Nothing, everything, a prefix or any subset, equally likely. The simulator's saved seeds depend on these draws.
    pub const UNIFORM: Self = Self {
        names: &[Nothing, All, Prefix, Any],
        writes: &[Nothing, All, Prefix, Any],
        mixed_sectors_one_in: 0,
    };
}

/// Which unsynced changes of one file or directory survive.
#[derive(Clone, Copy, Debug)]
pub(super) enum Kept {
    Nothing,
    All,
    /// The oldest ones. The write after them is torn.
    Prefix,
    /// Any subset. Any write may be torn.
    Any,
}

/// A change to a file or a directory.
pub(super) trait Change: Sized {
    type State: Clone + Default + PartialEq;

    fn apply(&self, state: &mut Self::State);

    /// Applies a random part of `pending`.
    fn apply_some(pending: &[Self], state: &mut Self::State, model: CrashModel, rng: &mut Rng);
}

/// A file's bytes or a directory's names, behind a write-back cache.
#[derive(Clone)]
pub(super) struct Cached<C: Change> {
    /// What reads return.
    pub(super) current: C::State,
    /// What survives every crash.
    pub(super) durable: C::State,
    pending: Vec<C>,
}

impl<C: Change> Cached<C> {
    pub(super) fn new() -> Self {
        Self { current: C::State::default(), durable: C::State::default(), pending: Vec::new() }
    }

    pub(super) fn change(&mut self, change: C) {
        change.apply(&mut self.current);
        self.pending.push(change);
    }

    pub(super) fn sync(&mut self) {
        self.pending.drain(..).for_each(|change| change.apply(&mut self.durable));
    }

    /// Persists a part of the pending changes and forgets the rest, as Linux does when `fsync` fails.
    pub(super) fn fail_sync(&mut self, model: CrashModel, rng: &mut Rng) {
        C::apply_some(&self.pending, &mut self.durable, model, rng);
        self.pending.clear();
    }

    pub(super) fn crash(&mut self, model: CrashModel, rng: &mut Rng) {
        self.fail_sync(model, rng);
        self.current.clone_from(&self.durable);
    }

    pub(super) fn is_synced(&self) -> bool {
        self.pending.is_empty()
    }

    /// Can be false after a failed sync, although nothing is pending.
    pub(super) fn is_durable(&self) -> bool {
        self.is_synced() && self.current == self.durable
    }
}
