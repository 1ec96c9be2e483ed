//! The next entry, and the objects on their way to the store. After an error of the store it must be abandoned.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use bytes::Bytes;
use futures_util::TryStreamExt;

use super::options::Options;
use crate::error::{Error, Result};
use crate::format::contents::{Contents, StoredMetadata};
use crate::format::entry::Head;
use crate::format::pack::{OpenPack, Piece};
use crate::format::{Object, POINTS, checksum, name_in, number_of};
use crate::rules::merging::{self, Starts};
use crate::source::metadata::Metadata;
use crate::store::{Entry, LARGE_CALLS_MAX, SMALL_CALLS_MAX, Store};
use crate::world::Pending;

/// At least every so many entries, one is full.
const FULL_EVERY: u64 = 64;

pub(super) struct Draft {
    store: Store,
    /// The newest entry, and its full one. Their number is 0 in an empty store.
    pub(super) last: Entry,
    base: Entry,
    pub(super) contents: Contents,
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
    /// Continues from entry `number`, which is 0 in an empty store.
    pub(super) async fn load(store: &Store, number: u64) -> Result<Self> {
        let mut base = Entry::default();
        let last = if number == 0 { Entry::default() } else { store.entry(number, &mut base).await? };
        let draft = Self {
            store: store.clone(),
            contents: last.contents.clone(),
            last,
            base,
            open: OpenPack::default(),
            uploads: VecDeque::new(),
            unpublished: Vec::new(),
            unsaved_since_ms: None,
            saved: Vec::new(),
        };
        draft.check_objects(&store.objects().await?)?;
        Ok(draft)
    }

    /// Every later point would need what the last entry needs. `found` has the size of each object in the store.
    pub(super) fn check_objects(&self, found: &BTreeMap<String, u64>) -> Result<()> {
        self.last.contents.objects().try_for_each(|object| match found.get(&object.name()) {
            None => Err(Error::missing(&object.name())),
            Some(bytes) if *bytes != object.bytes => Err(Error::damage(&object.name(), "its size is wrong")),
            Some(_) => Ok(()),
        })
    }

    /// Fails unless the store still ends with the last entry.
    pub(super) async fn check_entries(&mut self) -> Result<()> {
        let (last, full) = (self.last.head.number, self.base.head.number);
        let numbers = self.store.numbers_after(full.saturating_sub(1)).await?;
        match numbers.last().copied().unwrap_or(0) {
            newest if newest > last => return Err(Error::Overtaken),
            newest if newest < last => {
                return Err(Error::Store(format!("the store has lost its entry {last}")));
            }
            _ => {}
        }
        if full > 0 && numbers.first() != Some(&full) {
            self.store
                .host
                .warn(&format!("the store has lost its entry {full}, which the points up to {last} need"));
            self.base = Entry::default();
        }
        Ok(())
    }

    pub(super) fn number(&self) -> u64 {
        self.last.head.number + 1
    }

    /// Whether a point would differ from the last entry in more than its time.
    pub(super) fn has_news(&self) -> bool {
        let (old, new) = (&self.last.contents, &self.contents);
        !self.last.head.is_point
            || self.base.head.number == 0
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
        let content = metadata.snapshot();
        let snapshot = match &self.contents.metadata {
            Some(stored) if stored.snapshot.checksum == checksum(&content) => stored.snapshot,
            Some(_) | None => {
                let object = Object::of(self.number(), self.store.host.random(), &content);
                self.upload(object, content).await.map(|_| object)?
            }
        };
        let (withheld, never_expire) = (metadata.withheld.clone(), metadata.never_expire.clone());
        self.contents.metadata = Some(StoredMetadata { snapshot, withheld, never_expire });
        Ok(())
    }

    /// Replaces small and mostly dead packs until `deadline_ms`. The samples only choose them; their indexes say what stays.
    pub(super) async fn merge(&mut self, options: &Options, deadline_ms: i64) -> Result<()> {
        self.flush().await?;
        let (store, starts) = (self.store.clone(), Starts::of(&self.contents));
        let is_needed = |piece: &Piece| starts.needs(piece.chain, piece.end_offset);
        let merges = merging::plan(&self.contents.packs, &starts, options.merging());
        for (done, places) in (0..).zip(&merges) {
            if done > 0 && store.host.elapsed_ms() >= deadline_ms {
                break;
            }
            store.host.progress("merging", done, merges.len() as u64);
            let packs = Vec::from_iter(places.iter().filter_map(|place| self.contents.packs.remove(place)));
            if let [pack] = &packs[..]
                && !store.read_index(pack).await?.iter().any(is_needed)
            {
                continue;
            }
            let mut pieces = store.read_packs(packs.iter(), SMALL_CALLS_MAX).try_concat().await?;
            pieces.retain(|(piece, _)| is_needed(piece));
            // The sort is stable. Pieces of one chain then share a row of the index.
            pieces.sort_by_key(|(piece, _)| piece.chain);
            pieces.into_iter().for_each(|(piece, batches)| self.open.add(piece, &batches));
            self.close_pack(Some(places[0])).await?;
        }
        Ok(())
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
        // The number may have been free only because it was pruned.
        if !self.store.numbers_after(number).await?.is_empty() {
            return Err(Error::Overtaken);
        }
        (self.last, self.unsaved_since_ms) = (Entry { head, contents: self.contents.clone() }, None);
        if is_full {
            self.base = self.last.clone();
        }
        self.saved.extend(named);
        self.delete_superseded().await;
        Ok(())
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
