//! Deletes old points and what only they need. An entry takes them off the list first, so a kill can come at any step (BK5).

use std::collections::{BTreeMap, BTreeSet};

use futures_util::StreamExt;

use crate::error::{Error, Result};
use crate::format::entry::Head;
use crate::format::{OBJECTS, POINTS, name_in, number_of};
use crate::store::{Entry, Store};

/// Where the list of points would begin, among the entries up to `last`.
#[derive(Default)]
pub(super) struct Expiry {
    pub(super) last_expired: Option<Head>,
    pub(super) first_kept: Option<Head>,
}

impl Expiry {
    pub(super) async fn find(store: &Store, last: &Head, keep_ms: i64) -> Result<Self> {
        let (now_ms, mut expiry) = (store.host.wall().0, Self::default());
        let mut numbers = store.numbers_after(last.oldest.saturating_sub(1)).await?;
        numbers.retain(|number| *number <= last.number);
        let mut heads = store.heads(numbers.into_iter());
        while let Some(head) = heads.next().await {
            let head = match head {
                Ok(head) if head.is_point => head,
                Ok(_) => continue,
                Err(Error::Damage(text)) => {
                    store.host.warn(&text);
                    continue;
                }
                Err(error) => return Err(error),
            };
            let age_ms = now_ms.saturating_sub(head.time_ms);
            if age_ms > keep_ms {
                expiry = Self { last_expired: Some(head), first_kept: None };
                continue;
            }
            expiry.first_kept.get_or_insert(head);
            // A point from a clock that was ahead must not keep all later ones for good.
            if age_ms >= 0 {
                break;
            }
        }
        Ok(expiry)
    }
}

/// `oldest` is the first point on a published list, and `objects` are all that the store has.
pub(super) async fn prune(store: &Store, oldest: &Head, objects: BTreeMap<String, u64>) -> Result<()> {
    let mut base = Entry::default();
    let kept = store.entry(oldest.number, &mut base).await?;
    // Another writer may have pruned it, and a third that was far behind may have used its number again.
    if kept.head != *oldest {
        return Err(Error::Overtaken);
    }
    let mut numbers = store.numbers_after(0).await?;
    numbers.retain(|number| *number < oldest.number && *number != base.head.number);
    store.delete(numbers.into_iter().map(|number| name_in(POINTS, number)).collect()).await?;

    // No later entry needs an older object that this one does not (BK4).
    let needed = BTreeSet::from_iter(kept.contents.objects().map(|object| object.name()));
    let is_older = |name: &String| number_of(name).is_some_and(|number| number <= oldest.number);
    store
        .delete(objects.into_keys().filter(|name| is_older(name) && !needed.contains(name)).collect())
        .await?;
    for folder in [POINTS, OBJECTS] {
        store.bucket.sweep(folder, &name_in(folder, oldest.number + 1)).await?;
    }
    Ok(())
}
