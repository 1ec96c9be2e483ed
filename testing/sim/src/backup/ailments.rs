//! What a store says wrongly or refuses for a while, although it has lost nothing.

use std::collections::BTreeSet;

use fencepost_kit::Rng;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Ailment {
    /// One listing in so many has no names.
    EmptyListings(u64),
    /// One listing in so many lacks its end, or some names anywhere.
    ShortListings(u64),
    /// One read in so many finds no object, but each name only once.
    FalseAbsence(u64),
    /// Whatever exists cannot be read, as without the right to decrypt. Any other name is still absent.
    RefusedReads,
    /// A name that does not exist is refused, as without the right to list.
    HiddenNames,
    /// The store takes only so many bytes more than it had.
    Full(u64),
}

#[derive(Default)]
pub(super) struct Ailments {
    active: Vec<Ailment>,
    /// The size of the store when they began.
    began_bytes: u64,
    denied: BTreeSet<String>,
}

impl Ailment {
    pub(crate) fn any(rng: &mut Rng) -> Self {
        let (one_in, room_bytes) = (rng.pick(&[1, 2, 6]), rng.pick(&[0, 2_000, 8_000]));
        rng.pick(&[
            Self::EmptyListings(one_in),
            Self::ShortListings(one_in),
            Self::FalseAbsence(one_in),
            Self::RefusedReads,
            Self::HiddenNames,
            Self::Full(room_bytes),
        ])
    }
}

impl Ailments {
    pub(super) fn new(active: &[Ailment], began_bytes: u64) -> Self {
        Self { active: active.to_vec(), began_bytes, denied: BTreeSet::new() }
    }

    pub(super) fn are_active(&self) -> bool {
        !self.active.is_empty()
    }

    /// `names` are in order.
    pub(super) fn garble<T>(&self, names: &mut Vec<T>, rng: &mut Rng) {
        for ailment in &self.active {
            match *ailment {
                Ailment::EmptyListings(rate) if rng.one_in(rate) => names.clear(),
                Ailment::ShortListings(rate) if rng.one_in(rate) && !names.is_empty() => {
                    match rng.one_in(2) {
                        true => names.truncate(rng.up_to(names.len() - 1)),
                        false => names.retain(|_| rng.one_in(2)),
                    }
                }
                _ => {}
            }
        }
    }

    pub(super) fn refuses_read(&self, exists: bool) -> bool {
        self.active.contains(&if exists { Ailment::RefusedReads } else { Ailment::HiddenNames })
    }

    pub(super) fn denies(&mut self, name: &str, rng: &mut Rng) -> bool {
        let strikes = |ailment: &Ailment| matches!(*ailment, Ailment::FalseAbsence(rate) if rng.one_in(rate));
        self.active.iter().any(strikes) && self.denied.insert(name.to_owned())
    }

    /// The most bytes that the store takes in all.
    pub(super) fn capacity(&self) -> Option<u64> {
        self.active.iter().find_map(|ailment| match ailment {
            Ailment::Full(room_bytes) => Some(self.began_bytes + room_bytes),
            _ => None,
        })
    }
}
