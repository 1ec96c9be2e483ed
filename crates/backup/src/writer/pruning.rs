//! Deletes old points and what only they need. An entry takes them off the list first, so a kill can come at any step (BK5).

use std::collections::BTreeSet;
use std::ops::RangeInclusive;

use futures_util::StreamExt;

use crate::error::{Error, Result};
use crate::format::entry::Head;
use crate::format::{OBJECTS, POINTS, name_in, number_of};
use crate::store::{Entry, Store};

/// So many heads are read even after the deadline.
const HEADS_MIN: usize = 128;

/// Where the list of points would begin, among the entries that are on it.
#[derive(Default)]
pub(super) struct Expiry {
    /// It stays, because it has the state at the beginning of `--keep`.
    pub(super) last_expired: Option<Head>,
    pub(super) first_kept: Option<Head>,
    /// Whether an entry before `first_kept` cannot be read. It may be only archived, so it stays until a later one expires.
    has_unread: bool,
    /// Whether later entries may have expired too.
    pub(super) is_partial: bool,
}

impl Expiry {
    /// It stops at `deadline_ms` if it has found something to delete by then.
    pub(super) async fn find(
        store: &Store,
        listed: RangeInclusive<u64>,
        keep_ms: i64,
        deadline_ms: i64,
    ) -> Result<Self> {
        let (now_ms, mut expiry, mut count) = (store.host.wall().0, Self::default(), 0);
        let mut after = name_in(POINTS, listed.start().saturating_sub(1));
        loop {
            let (page, has_more) = store.bucket.list_page(POINTS, &after).await?;
            let mut numbers = Vec::from_iter(page.iter().filter_map(|(name, _)| number_of(name)));
            numbers.retain(|number| listed.contains(number));
            numbers.sort_unstable();
            let mut heads = store.heads(numbers.into_iter());
            while let Some(head) = heads.next().await {
                count += 1;
                match head {
                    Ok(head) if head.is_point => {
                        if expiry.take(head, now_ms, keep_ms) {
                            return Ok(expiry);
                        }
                    }
                    Ok(_) => {}
                    Err(Error::Damage(text)) => {
                        expiry.has_unread = true;
                        store.host.warn(&text);
                    }
                    Err(error) => return Err(error),
                }
                let is_late = count >= HEADS_MIN && store.host.elapsed_ms() >= deadline_ms;
                if is_late && expiry.oldest().is_some_and(|it| it.number > *listed.start()) {
                    return Ok(Self { is_partial: true, ..expiry });
                }
            }
            if !has_more {
                return Ok(expiry);
            }
            after = page.into_iter().map(|(name, _)| name).fold(after, Ord::max);
        }
    }

    /// Takes the next point. Returns whether no later one matters.
    fn take(&mut self, head: Head, now_ms: i64, keep_ms: i64) -> bool {
        let age_ms = now_ms.saturating_sub(head.time_ms);
        if age_ms > keep_ms {
            *self = Self { last_expired: Some(head), ..Self::default() };
            return false;
        }
        self.first_kept.get_or_insert(head);
        // A point from a clock that was ahead must not keep all later ones for good.
        age_ms >= 0
    }

    /// The first point that stays.
    pub(super) fn oldest(&self) -> Option<&Head> {
        self.last_expired.as_ref().or(self.first_kept.as_ref().filter(|_| !self.has_unread))
    }

    /// Whether the list must begin where it does.
    pub(super) fn is_blocked(&self) -> bool {
        self.has_unread && self.last_expired.is_none()
    }
}

/// `oldest` is the first point on a published list. Returns how many listings it has needed.
pub(super) async fn prune(store: &Store, oldest: &Head) -> Result<usize> {
    let mut base = Entry::default();
    let kept = store.entry(oldest.number, &mut base).await?;
    // Another writer may have pruned it, and a third that was far behind may have used its number again.
    if kept.head != *oldest {
        return Err(Error::Overtaken);
    }
    let (mut entries, _) = store.names_up_to(POINTS, oldest.number - 1).await?;
    entries.retain(|name| number_of(name) != Some(base.head.number));
    store.delete(entries).await?;

    // No later entry needs an older object that this one does not (BK4).
    let needed = BTreeSet::from_iter(kept.contents.objects().map(|object| object.name()));
    let (mut objects, listings) = store.names_up_to(OBJECTS, oldest.number).await?;
    objects.retain(|name| !needed.contains(name));
    store.delete(objects).await?;
    for folder in [POINTS, OBJECTS] {
        store.bucket.sweep(folder, &name_in(folder, oldest.number + 1)).await?;
    }
    Ok(listings)
}
