//! A store's entries and objects. Whatever comes out of it has passed its checksum.

use std::collections::BTreeMap;
use std::rc::Rc;

use bytes::Bytes;
use fencepost_metadata::{Image, read_snapshot};
use fencepost_types::{LeaderEpoch, Offset};
use futures_util::{Stream, StreamExt, TryStreamExt, stream};

use crate::error::{Error, Result};
use crate::format::contents::{Changes, Contents};
use crate::format::entry::{HEAD_BYTES_MAX, Head};
use crate::format::pack::{Pack, Piece};
use crate::format::{OBJECTS, Object, POINTS, checksum, name_in, number_of};
use crate::world::{Bucket, Host, Pending};

/// The most calls at a time that move few bytes, and that move a whole pack.
pub(crate) const SMALL_CALLS_MAX: usize = 32;
pub(crate) const LARGE_CALLS_MAX: usize = 4;
/// The highest number that fits a name. No other writer prunes it in the middle of the test of conditional writes.
const PROBE_NUMBER: u64 = 999_999_999_999;

#[derive(Clone)]
pub struct Store {
    pub(crate) bucket: Rc<dyn Bucket>,
    pub(crate) host: Rc<dyn Host>,
}

/// Which point to restore.
#[derive(Clone, Copy, Debug)]
#[non_exhaustive]
pub enum Choice {
    Newest,
    Number(u64),
    /// The newest whose time is not after this one.
    At(i64),
}

/// An entry, with the changes applied to its base.
#[derive(Clone, Default)]
pub(crate) struct Entry {
    pub(crate) head: Head,
    pub(crate) contents: Contents,
}

impl Store {
    pub fn new(bucket: Rc<dyn Bucket>, host: Rc<dyn Host>) -> Self {
        Self { bucket, host }
    }

    /// The points, oldest first, and what is wrong with the entries that cannot be read.
    pub async fn list(&self) -> Result<(Vec<Head>, Vec<String>)> {
        let numbers = self.listed().await?;
        let (mut points, mut damaged) = (Vec::new(), Vec::new());
        for pair in numbers.windows(2).filter(|pair| pair[0] + 1 < pair[1]) {
            damaged.push((
                pair[1] - 1,
                format!("the entries between points {} and {} are missing", pair[0], pair[1]),
            ));
        }
        let mut heads = self.heads(numbers.iter().copied()).enumerate();
        while let Some((at, head)) = heads.next().await {
            self.host.progress("listing", at as u64, numbers.len() as u64);
            match head {
                Ok(head) => points.extend(head.is_point.then_some(head)),
                Err(Error::Damage(text)) => damaged.push((numbers[at], text)),
                Err(error) => return Err(error),
            }
        }
        // A writer may have pruned meanwhile.
        let oldest = self.oldest().await?;
        points.retain(|head| head.number >= oldest);
        Ok((
            points,
            damaged.into_iter().filter(|(number, _)| *number >= oldest).map(|(_, text)| text).collect(),
        ))
    }

    /// A damaged entry that might have been the chosen one is an error, so that nobody gets an older point unawares.
    pub async fn find(&self, choice: Choice) -> Result<Head> {
        let mut numbers = self.listed().await?;
        let (time_ms, lack) = match choice {
            Choice::Newest => (i64::MAX, "no point".to_owned()),
            Choice::At(time_ms) => (time_ms, "no point from that time or before".to_owned()),
            Choice::Number(number) => {
                numbers.retain(|listed| *listed == number);
                (i64::MAX, format!("no point {number}"))
            }
        };
        let (oldest, newest) = (*numbers.first().unwrap_or(&1), *numbers.last().unwrap_or(&0));
        let mut heads = self.heads((oldest..=newest).rev());
        while let Some(head) = heads.try_next().await? {
            self.host.progress("searching", newest - head.number, newest - oldest);
            if head.is_point && head.time_ms <= time_ms {
                return Ok(head);
            }
        }
        Err(Error::Unusable(format!("the store has {lack}")))
    }

    /// The first number that is not pruned.
    pub(crate) async fn oldest(&self) -> Result<u64> {
        Ok(self.listed().await?.first().copied().unwrap_or(0))
    }

    /// The numbers that the newest readable entry has on the list. The first is among them even if its entry is missing.
    async fn listed(&self) -> Result<Vec<u64>> {
        let (mut numbers, mut unread) = (Vec::new(), Vec::new());
        loop {
            // All that the last listing has shown may have been pruned since.
            let newer = self.numbers_after(numbers.last().copied().unwrap_or(0)).await?;
            numbers.extend(&newer);
            unread.extend(newer);
            let Some(number) = unread.pop() else { return Ok(numbers) };
            match self.head(number).await {
                Ok(Head { oldest, .. }) => {
                    numbers.retain(|number| *number > oldest);
                    return Ok([vec![oldest], numbers].concat());
                }
                Err(Error::Damage(_)) => {}
                Err(error) => return Err(error),
            }
        }
    }

    /// The numbers of the entries that exist above `number`, in order.
    pub(crate) async fn numbers_after(&self, number: u64) -> Result<Vec<u64>> {
        let found = self.bucket.list(POINTS, &name_in(POINTS, number)).await?;
        let mut numbers = Vec::from_iter(found.iter().filter_map(|(name, _)| number_of(name)));
        numbers.retain(|found| *found > number);
        numbers.sort_unstable();
        Ok(numbers)
    }

    /// The size of each object.
    pub(crate) async fn objects(&self) -> Result<BTreeMap<String, u64>> {
        Ok(self.bucket.list(OBJECTS, &name_in(OBJECTS, 0)).await?.into_iter().collect())
    }

    pub(crate) fn heads(
        &self,
        numbers: impl Iterator<Item = u64>,
    ) -> impl Stream<Item = Result<Head>> + Unpin {
        stream::iter(numbers).map(|number| self.head(number)).buffered(SMALL_CALLS_MAX)
    }

    async fn head(&self, number: u64) -> Result<Head> {
        let name = name_in(POINTS, number);
        let beginning = self.bucket.read(&name, Some(0..HEAD_BYTES_MAX)).await?;
        Ok(Head::decode(number, &beginning.ok_or_else(|| Error::missing(&name))?)?.0)
    }

    /// Afterwards `base` is its full entry, which is read only if `base` was another.
    pub(crate) async fn entry(&self, number: u64, base: &mut Entry) -> Result<Entry> {
        let (head, changes) = self.changes(number).await?;
        let Some(wanted) = head.base else {
            *base = Entry { head, contents: Contents::default().with(changes) };
            return Ok(base.clone());
        };
        if (base.head.number, base.head.checksum) != wanted {
            let (head, changes) = self.changes(wanted.0).await?;
            if head.checksum != wanted.1 {
                return Err(Error::damage(&name_in(POINTS, wanted.0), "it has been replaced"));
            }
            *base = Entry { head, contents: Contents::default().with(changes) };
        }
        Ok(Entry { head, contents: base.contents.clone().with(changes) })
    }

    async fn changes(&self, number: u64) -> Result<(Head, Changes)> {
        let name = name_in(POINTS, number);
        let content = self.bucket.read(&name, None).await?.ok_or_else(|| Error::missing(&name))?;
        let (head, body) = Head::decode(number, &content)?;
        head.decode_changes(body).map(|changes| (head, changes))
    }

    pub(crate) fn read(&self, object: Object) -> Pending<Bytes> {
        let name = object.name();
        // One more byte shows that it is too long, without reading all of it.
        let reading = self.bucket.read(&name, Some(0..object.bytes.saturating_add(1)));
        Box::pin(async move {
            let content = reading.await?.ok_or_else(|| Error::missing(&name))?;
            let is_intact = content.len() as u64 == object.bytes && checksum(&content) == object.checksum;
            is_intact.then_some(content).ok_or_else(|| Error::damage(&name, "its checksum is wrong"))
        })
    }

    pub(crate) async fn read_image(&self, snapshot: Object) -> Result<Image> {
        read_snapshot(self.read(snapshot).await?, Offset(0), LeaderEpoch(0))
            .map_err(|error| Error::damage(&snapshot.name(), error))
    }

    /// The pieces of each of `packs`, in order. It reads `ahead` of them at a time.
    pub(crate) fn read_packs<'a>(
        &'a self,
        packs: impl Iterator<Item = &'a Pack> + 'a,
        ahead: usize,
    ) -> impl Stream<Item = Result<Vec<(Piece, Bytes)>>> + Unpin + 'a {
        let read = move |pack: &'a Pack| {
            let reading = self.read(pack.object);
            async move { pack.decode(reading.await?) }
        };
        stream::iter(packs).map(read).buffered(ahead)
    }

    pub(crate) async fn read_index(&self, pack: &Pack) -> Result<Vec<Piece>> {
        let name = pack.object.name();
        let index = self.bucket.read(&name, Some(pack.index_range())).await?;
        pack.decode_index(&index.ok_or_else(|| Error::missing(&name))?)
    }

    /// Gives `content` back once it is durable. Errors: [`Error::Overtaken`] if the name has other content.
    pub(crate) fn create(&self, name: String, content: Bytes) -> Pending<Bytes> {
        let (creating, bucket) = (self.bucket.create(&name, content.clone()), Rc::clone(&self.bucket));
        Box::pin(async move {
            if creating.await? {
                return Ok(content);
            }
            // A retry can meet its own first attempt, even while that is under way.
            match bucket.read(&name, None).await? {
                Some(found) if found == content => Ok(content),
                Some(_) => Err(Error::Overtaken),
                None => Err(Error::Outage(format!("the store can neither create nor read {name}"))),
            }
        })
    }

    pub(crate) async fn delete(&self, names: Vec<String>) -> Result<()> {
        stream::iter(names)
            .map(|name| self.bucket.delete(&name))
            .buffered(SMALL_CALLS_MAX)
            .try_collect()
            .await
    }

    /// The refusal to create an entry twice is the only lock between writers, and some servers accept the condition and ignore it.
    pub(crate) async fn check_conditional_writes(&self) -> Result<()> {
        let name = Object::of(PROBE_NUMBER, self.host.random(), &[]).name();
        self.bucket.create(&name, Bytes::from_static(b"first")).await?;
        let overwrites = self.bucket.create(&name, Bytes::from_static(b"second")).await;
        // Without --keep, the credentials need not allow this.
        let _ = self.bucket.delete(&name).await;
        if overwrites? {
            return Err(Error::Unusable(
                "the store ignores conditional writes (If-None-Match), so two backups could overwrite each other's points".into(),
            ));
        }
        Ok(())
    }
}
