//! Reads all that the points of a store need.

use std::collections::BTreeMap;

use futures_util::{StreamExt, TryStreamExt, stream};

use crate::error::{Error, Result};
use crate::format::Object;
use crate::format::contents::Contents;
use crate::format::entry::Head;
use crate::rules::coverage::Coverage;
use crate::store::{Entry, LARGE_CALLS_MAX, SMALL_CALLS_MAX, Store};

#[non_exhaustive]
pub struct Verified {
    pub points: Vec<Head>,
    pub objects: u64,
    pub bytes: u64,
    /// A sentence for each damaged or missing entry or object.
    pub damage: Vec<String>,
}

/// The first and the last point that need something. All between need it too (BK4).
type Span = (u64, u64);

/// Errors: the store cannot be read. Damage is no error.
pub async fn verify(store: &Store) -> Result<Verified> {
    let (points, mut damage) = store.list().await?;
    let (mut needed, mut found) = (BTreeMap::<Object, Span>::new(), BTreeMap::<String, Span>::new());
    let mut note = |result: Result<()>, (first, last): Span| {
        let Err(Error::Damage(text)) = result else { return result };
        found.entry(text).or_insert((first, last)).1 = last;
        Ok(())
    };
    let (mut base, mut newest) = (Entry::default(), Entry::default());
    for (at, &Head { number, .. }) in (0..).zip(&points) {
        store.host.progress("reading points", at, points.len() as u64);
        let read = store.entry(number, &mut base).await.map(|entry| {
            entry
                .contents
                .objects()
                .for_each(|object| needed.entry(object).or_insert((number, number)).1 = number);
            newest = entry;
        });
        note(read, (number, number))?;
    }
    let (bytes, mut done) = (needed.keys().fold(0, |sum, object| object.bytes.saturating_add(sum)), 0u64);
    let mut reads = stream::iter(needed.keys()).map(|object| store.read(*object)).buffered(LARGE_CALLS_MAX);
    let mut is_intact = true;
    for (object, span) in &needed {
        store.host.progress("reading objects", done, bytes);
        let read = reads.try_next().await.map(drop);
        (is_intact, done) = (is_intact && read.is_ok(), done.saturating_add(object.bytes));
        note(read, *span)?;
    }
    if is_intact {
        note(check_coverage(store, &newest.contents).await, (newest.head.number, newest.head.number))?;
    }
    // A writer may have pruned meanwhile.
    let oldest = store.oldest().await?;
    damage.extend(found.into_iter().filter(|(_, span)| span.1 >= oldest).map(|(text, (first, last))| {
        let lost = if first == last { format!("point {last}") } else { format!("points {first} to {last}") };
        format!("{text}; {lost} cannot be restored")
    }));
    Ok(Verified { points, objects: needed.len() as u64, bytes, damage })
}

async fn check_coverage(store: &Store, contents: &Contents) -> Result<()> {
    let mut coverage = Coverage::of(contents);
    let mut indexes =
        stream::iter(contents.packs.values()).map(|pack| store.read_index(pack)).buffered(SMALL_CALLS_MAX);
    while let Some(index) = indexes.try_next().await? {
        index.iter().try_for_each(|piece| coverage.take(piece).map(drop))?;
    }
    coverage.finish()
}
