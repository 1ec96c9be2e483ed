//! The next entry, and the objects on their way to the store. After an error of the store it must be abandoned.

mod rewriting;

use std::collections::{BTreeSet, VecDeque};
use std::ops::RangeInclusive;

use bytes::Bytes;
use futures_util::future::{OptionFuture, join4};

use super::options::Options;
use crate::error::{Error, Result};
use crate::format::contents::{Contents, StoredMetadata};
use crate::format::entry::Head;
use crate::format::pack::{OpenPack, Piece};
use crate::format::{NUMBER_MAX, Object, POINTS, checksum, name_in, number_of};
use crate::source::metadata::Metadata;
use crate::store::{Entry, LARGE_CALLS_MAX, SKIPPED_MAX, Store};
use crate::world::Pending;

/// At least every so many entries, one is full.
const FULL_EVERY: u64 = 64;
/// However short `--keep` is, erased records are looked for no more often.
const ERASURE_EVERY_MS_MIN: i64 = 1_000;

pub(super) struct Draft {
    store: Store,
    /// The number of the newest entry, or 0 in an empty store.
    pub(super) newest: u64,
    /// The newest entry that can be read, and its full one. Their number is 0 if there is none.
    pub(super) last: Entry,
    base: Entry,
    pub(super) contents: Contents,
    /// What the next entry says of the store and of its cut.
    pub(super) keep_ms: Option<i64>,
    pub(super) is_doubtful: bool,
    excluded_topics: u64,
    /// The objects that were found damaged since its last point.
    pub(super) damaged: BTreeSet<Object>,
    open: OpenPack,
    uploads: VecDeque<Pending<Bytes>>,
    /// The objects that no entry can name yet.
    unpublished: Vec<String>,
    /// When the first of them was written.
    unsaved_since_ms: Option<i64>,
    /// The objects that it has written since its last point, and that only saved progress names.
    saved: Vec<String>,
}

impl Draft {
    /// Continues after entry `newest`, which is 0 in an empty store.
    pub(super) async fn load(store: &Store, newest: u64) -> Result<Self> {
        let mut base = Entry::default();
        let last = match newest {
            0 => Entry::default(),
            NUMBER_MAX => {
                return Err(Error::Unusable(format!("no number follows {}", name_in(POINTS, newest))));
            }
            _ => match store.entry(newest, &mut base).await {
                Err(Error::Damage(text)) => {
                    base = Entry::default();
                    readable_before(store, newest, &text).await?
                }
                entry => entry?,
            },
        };
        Ok(Self {
            store: store.clone(),
            newest,
            contents: last.contents.clone(),
            keep_ms: last.head.keep_ms,
            is_doubtful: false,
            excluded_topics: 0,
            damaged: BTreeSet::new(),
            last,
            base,
            open: OpenPack::default(),
            uploads: VecDeque::new(),
            unpublished: Vec::new(),
            unsaved_since_ms: None,
            saved: Vec::new(),
        })
    }

    /// Fails unless the store still ends with the last entry. It also tries the oldest object that is in use, which a lifecycle
    /// rule takes first. These are reads, because a listing costs as much as an upload.
    pub(super) async fn check_entries(&mut self) -> Result<()> {
        let store = &self.store;
        let confirm = async |head: &Head| match head.number {
            0 => Ok(()),
            number if store.head(number).await? == *head => Ok(()),
            number => Err(Error::damage(&name_in(POINTS, number), "it has been replaced")),
        };
        let oldest = self.last.contents.objects().min();
        let next = store.bucket.read(&name_in(POINTS, self.number()), Some(0..1));
        let touch = OptionFuture::from(oldest.map(|object| store.touch(object)));
        let (next, last, full, touched) =
            join4(next, confirm(&self.last.head), confirm(&self.base.head), touch).await;
        if next?.is_some() {
            return Err(Error::Overtaken);
        }
        last?;
        match full {
            Err(Error::Damage(text)) => self.distrust_entries(&text),
            full => full?,
        }
        match touched.transpose() {
            Err(Error::Damage(_)) => self.damaged.extend(oldest),
            touched => _ = touched?,
        }
        Ok(())
    }

    /// Makes the next entry a full one, which needs no other.
    pub(super) fn distrust_entries(&mut self, fault: &str) {
        self.store.host.warn(&format!("{fault}; the next point will not need that entry"));
        self.base = Entry::default();
    }

    /// Whether its last entry is a point, and nothing is known against it.
    pub(super) fn is_whole(&self) -> bool {
        let is_hit =
            !self.damaged.is_empty() && self.last.contents.objects().any(|it| self.damaged.contains(&it));
        self.last.head.is_point && self.base.head.number > 0 && !is_hit
    }

    /// How often compacted logs are renewed, and all packs are searched for erased records; `None` if nothing is deleted.
    pub(super) fn erasure_every_ms(&self, options: &Options) -> Option<i64> {
        options.keep_ms.and(self.keep_ms).map(|keep_ms| keep_ms.max(ERASURE_EVERY_MS_MIN))
    }

    /// The numbers on the list of points. They go beyond the last entry if later ones cannot be read.
    pub(super) fn listed(&self) -> RangeInclusive<u64> {
        self.last.head.oldest..=self.newest
    }

    pub(super) fn number(&self) -> u64 {
        self.newest + 1
    }

    /// Whether a point would differ from the last entry in more than its time.
    pub(super) fn has_news(&self) -> bool {
        let (head, old, new) = (&self.last.head, &self.last.contents, &self.contents);
        !self.is_whole()
            || (head.keep_ms, head.is_doubtful) != (self.keep_ms, self.is_doubtful)
            || (&old.chains, &old.renewals, &old.packs, &old.metadata)
                != (&new.chains, &new.renewals, &new.packs, &new.metadata)
    }

    /// For how long objects have been waiting for an entry.
    pub(super) fn unsaved_ms(&self) -> Option<i64> {
        self.unsaved_since_ms.map(|since_ms| self.store.host.elapsed_ms() - since_ms)
    }

    pub(super) async fn add(&mut self, piece: Piece, batches: &[u8], options: &Options) -> Result<()> {
        if self.open.bytes_with(batches.len()) > options.pack_bytes_max {
            self.close_pack(None).await?;
        }
        self.open.add(piece, batches);
        Ok(())
    }

    pub(super) async fn set_metadata(&mut self, metadata: &Metadata) -> Result<()> {
        let (old, content) = (self.contents.metadata.take(), metadata.snapshot());
        let supplement = metadata.supplement.encode(&content);
        self.contents.metadata = Some(StoredMetadata {
            snapshot: self.keep_or_upload(old.as_ref().map(|old| old.snapshot), content).await?,
            supplement: Some(self.keep_or_upload(old.and_then(|old| old.supplement), supplement).await?),
            withheld: metadata.withheld.clone(),
            never_expire: metadata.never_expire.clone(),
        });
        self.excluded_topics = metadata.supplement.excluded.len() as u64;
        Ok(())
    }

    async fn keep_or_upload(&mut self, stored: Option<Object>, content: Bytes) -> Result<Object> {
        if let Some(stored) = stored.filter(|stored| stored.checksum == checksum(&content)) {
            if !self.damaged.contains(&stored) {
                return Ok(stored);
            }
            self.store.host.warn(&format!("{} is missing or damaged, and is written anew", stored.name()));
        }
        let object = Object::of(self.number(), self.store.host.random(), &content);
        self.upload(object, content).await.map(|_| object)
    }

    /// Publishes a point that was cut at `time_ms`, or else only the progress. The entries below `oldest` leave the list.
    pub(super) async fn publish(
        &mut self,
        cluster_id: &str,
        time_ms: Option<i64>,
        oldest: Option<u64>,
    ) -> Result<()> {
        self.flush().await?;
        let (number, full) = (self.number(), &self.base.head);
        let is_full =
            full.number == 0 || number.saturating_sub(full.number) >= FULL_EVERY || oldest == Some(number);
        let mut head = Head {
            number,
            cluster_id: cluster_id.to_owned(),
            time_ms: time_ms.unwrap_or_else(|| self.store.host.wall().0),
            partitions: self.contents.chains.len() as u64,
            bytes: self.contents.objects().map(|object| object.bytes).sum(),
            excluded_topics: self.excluded_topics,
            is_doubtful: self.is_doubtful,
            keep_ms: self.keep_ms,
            is_point: time_ms.is_some(),
            base: (!is_full).then_some((full.number, full.checksum)),
            oldest: oldest.unwrap_or(self.last.head.oldest).max(1),
            checksum: 0,
        };
        let nothing = Contents::default();
        let entry =
            head.encode(&self.contents.changes_since(if is_full { &nothing } else { &self.base.contents }));
        // A put that fails may still take effect, so only a lost race shows that the objects are of no use.
        let named = std::mem::take(&mut self.unpublished);
        match self.store.create(name_in(POINTS, number), entry).await {
            Err(Error::Overtaken) if self.store.oldest().await? <= number => {
                self.unpublished = named;
                return Err(Error::Overtaken);
            }
            created => drop(created?),
        }
        self.confirm_published().await?;
        self.newest = number;
        self.damaged.retain(|_| time_ms.is_none());
        (self.last, self.unsaved_since_ms) = (Entry { head, contents: self.contents.clone() }, None);
        if is_full {
            self.base = self.last.clone();
        }
        self.saved.extend(named);
        self.delete_superseded().await;
        Ok(())
    }

    /// The new entry's number may have been free only because it was pruned, or because the store was lost during the round.
    async fn confirm_published(&self) -> Result<()> {
        let number = self.number();
        let mut found = self.store.numbers_after(self.newest.saturating_sub(1)).await?;
        if found == [number] && self.newest > 0 {
            found = self.store.numbers_after(0).await?;
            if found == [number] {
                self.store.delete(vec![name_in(POINTS, number)]).await?;
                return Err(Error::lost());
            }
        }
        match found.last() {
            Some(last) if *last == number => Ok(()),
            Some(last) if *last > number => Err(Error::Overtaken),
            Some(_) | None => Err(Error::missing(&name_in(POINTS, number))),
        }
    }

    /// Deletes what has died before any point needed it. Rounds that keep failing would otherwise fill the store.
    async fn delete_superseded(&mut self) {
        let first = self.saved.first().and_then(|name| number_of(name));
        let recent =
            self.contents.objects().filter(|object| first.is_some_and(|first| object.number >= first));
        let needed = BTreeSet::from_iter(recent.map(|object| object.name()));
        let dead = self.saved.extract_if(.., |name| !needed.contains(name)).collect();
        if self.last.head.is_point {
            self.saved.clear();
        }
        // Pruning finds what this misses.
        let _ = self.store.delete(dead).await;
    }

    /// Removes what it has written in vain, which would fill a store whose rounds keep failing. Pruning finds what this misses.
    pub(super) async fn abandon(self) {
        for upload in self.uploads {
            let _ = upload.await;
        }
        let _ = self.store.delete(self.unpublished).await;
    }

    async fn flush(&mut self) -> Result<()> {
        self.close_pack(None).await?;
        while let Some(upload) = self.uploads.pop_front() {
            upload.await?;
        }
        Ok(())
    }

    /// Without a `place`, the pack follows all others.
    async fn close_pack(&mut self, place: Option<u64>) -> Result<()> {
        let closed = std::mem::take(&mut self.open).close(self.number(), self.store.host.random());
        let Some((pack, content)) = closed else { return Ok(()) };
        self.open = OpenPack::reusing(self.upload(pack.object, content).await?);
        let place = place.unwrap_or_else(|| self.contents.take_id());
        self.contents.packs.insert(place, pack);
        Ok(())
    }

    /// Begins an upload. If too many are under way, it waits for the oldest, and returns its memory.
    async fn upload(&mut self, object: Object, content: Bytes) -> Result<Bytes> {
        self.unpublished.push(object.name());
        self.unsaved_since_ms.get_or_insert(self.store.host.elapsed_ms());
        self.uploads.push_back(self.store.create(object.name(), content));
        let is_crowded = self.uploads.len() >= LARGE_CALLS_MAX;
        match self.uploads.pop_front_if(|_| is_crowded) {
            Some(oldest) => oldest.await,
            None => Ok(Bytes::new()),
        }
    }
}

/// The newest entry before the `damaged` one that can be read. Its objects may have been pruned, so they need a check.
async fn readable_before(store: &Store, damaged: u64, fault: &str) -> Result<Entry> {
    let (mut numbers, mut base) = (store.numbers_after(0).await?, Entry::default());
    if numbers.pop() != Some(damaged) {
        return Err(Error::Overtaken);
    }
    store.host.warn(&format!("{fault}; the backup continues from an earlier entry"));
    for number in numbers.into_iter().rev().take(SKIPPED_MAX) {
        match store.entry(number, &mut base).await {
            Err(Error::Damage(_)) => {}
            entry => return entry,
        }
    }
    Ok(Entry::default())
}
