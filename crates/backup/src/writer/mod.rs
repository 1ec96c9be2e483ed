//! Writes points. It keeps nothing that it could not read from the store again.

mod draft;
mod options;
mod pruning;
mod round;

use std::collections::BTreeSet;
use std::rc::Rc;

use fencepost_config::is_internal;

use crate::error::{Error, Result};
use crate::format::entry::Head;
use crate::source::brokers::{Brokers, Source};
use crate::store::{Entry, Store};
use crate::world::Network;
use draft::Draft;
pub use options::Options;
use pruning::Expiry;
use round::{Backlog, Round};

/// The pause after a failed attempt doubles from the first of these to the second.
const PAUSE_MS: (i64, i64) = (20, 1_000);
/// All objects are listed at least this often, to prune and to notice a loss.
const REVIEW_EVERY_MS: i64 = 300_000;

pub struct Writer {
    store: Store,
    source: Source,
    options: Options,
    draft: Option<Draft>,
    brokers: Option<Brokers>,
    recognized: BTreeSet<u64>,
    backlog: Backlog,
    /// The number of the newest entry that it has seen; `None` until the store has passed its test.
    newest: Option<u64>,
    reviewed_ms: Option<i64>,
    may_be_full: bool,
}

impl Writer {
    pub fn new(store: Store, network: Rc<dyn Network>, options: Options) -> Self {
        Self {
            store,
            source: Source::new(network),
            options,
            draft: None,
            brokers: None,
            recognized: BTreeSet::new(),
            backlog: Backlog::default(),
            newest: None,
            reviewed_ms: None,
            may_be_full: false,
        }
    }

    /// Tries rounds until one holds, or until `patience_ms` have passed without progress. If nothing has changed, a point
    /// that is younger than `idle_ms` stands for the new one. Returns the point, and the time of the cut.
    pub async fn take(&mut self, patience_ms: i64, idle_ms: i64) -> Result<(Head, i64)> {
        let host = Rc::clone(&self.store.host);
        let (began_ms, mut pause_ms) = (host.elapsed_ms(), PAUSE_MS.0);
        let mut may_make_room = self.options.keep_ms.is_some();
        loop {
            let error = match Box::pin(self.attempt(idle_ms)).await {
                Ok(point) => return Ok(point),
                Err(error) => self.recover(error).await,
            };
            if self.may_be_full && std::mem::take(&mut may_make_room) {
                continue;
            }
            let waited_ms = host.elapsed_ms() - began_ms.max(self.backlog.shrank_ms);
            if !error.may_pass() || waited_ms >= patience_ms {
                return Err(error);
            }
            // One election or one new topic is not worth a line.
            if matches!(error, Error::Overtaken) {
                host.warn(&error.to_string());
            } else if host.elapsed_ms() - began_ms >= PAUSE_MS.1 {
                host.warn(&format!("no point yet: {error}"));
            }
            host.sleep(pause_ms).await;
            pause_ms = PAUSE_MS.1.min(pause_ms * 2);
        }
    }

    /// Removes the objects that no entry names.
    pub async fn close(&mut self) {
        if let Some(draft) = self.draft.take() {
            draft.abandon().await;
        }
    }

    /// What the last round's metadata lacks, because the source does not give it out.
    pub fn withheld(&self) -> &[String] {
        let metadata = self.draft.as_ref().and_then(|draft| draft.contents.metadata.as_ref());
        metadata.map_or(&[], |metadata| &metadata.withheld)
    }

    async fn attempt(&mut self, idle_ms: i64) -> Result<(Head, i64)> {
        self.follow_store().await?;
        // They come back only if no call has failed.
        let brokers = match self.brokers.take() {
            Some(brokers) if brokers.confirm().await.is_ok() => brokers,
            Some(_) | None => {
                self.recognized.clear();
                self.source.connect().await?
            }
        };
        let cluster_id = brokers.layout.cluster_id.clone();
        self.check_source(&brokers).await?;
        if std::mem::take(&mut self.may_be_full) {
            self.make_room().await?;
        }
        let Self { store, options, draft: Some(draft), recognized, backlog, .. } = self else {
            unreachable!("the store was followed")
        };
        let (host, began_ms) = (&*store.host, store.host.elapsed_ms());
        let mut metadata = brokers.metadata().await?;
        let round =
            Round { host, options, brokers: &brokers, metadata: &mut metadata, draft, recognized, backlog };
        let cut = round.run(options.chores_ms).await?;
        let took_ms = host.elapsed_ms() - began_ms;
        self.brokers = Some(brokers);
        let time_ms = cut.map_err(Error::Unsettled)?;
        draft.set_metadata(&metadata).await?;
        draft.merge(options, host.elapsed_ms() + options.chores_ms.max(took_ms)).await?;
        if draft.has_news() || !(0..idle_ms).contains(&time_ms.saturating_sub(draft.last.head.time_ms)) {
            self.publish(&cluster_id, time_ms).await?;
        }
        Ok((self.draft().last.head.clone(), time_ms))
    }

    /// Makes sure that the draft continues the store's newest entry.
    async fn follow_store(&mut self) -> Result<()> {
        if self.newest.is_none() {
            self.store.check_conditional_writes().await?;
        }
        if let Some(draft) = &mut self.draft {
            return draft.check_entries().await;
        }
        let newest = self.store.numbers_after(0).await?.pop().unwrap_or(0);
        self.newest = Some(newest);
        self.recognized.clear();
        self.draft = Some(Draft::load(&self.store, newest).await?);
        Ok(())
    }

    async fn check_source(&mut self, Brokers { layout, .. }: &Brokers) -> Result<()> {
        let store = self.store.clone();
        let Entry { head: last, contents } = &self.draft().last;
        if last.number > 0 && last.cluster_id != layout.cluster_id {
            return Err(Error::Unusable(format!(
                "the store belongs to the cluster {}, and these brokers are of the cluster {}; each cluster needs its own \
                 store, and so does a restored node",
                last.cluster_id, layout.cluster_id
            )));
        }
        // A node that comes back empty keeps a configured cluster id. Its points would hide the real ones, and then prune them.
        if let Some(metadata) = &contents.metadata
            && !contents.chains.keys().any(|log| layout.topics.contains_key(&log.topic_id))
            && store
                .read_image(metadata.snapshot)
                .await?
                .topics()
                .iter()
                .any(|topic| is_internal(&topic.name))
        {
            return Err(Error::Unusable(
                "these brokers have the store's cluster id but none of its topics, as after the loss of their data; restore from \
                 this store, or give them a new one".into(),
            ));
        }
        for name in
            self.options.guarded.iter().filter(|name| !layout.topics.values().any(|topic| topic == *name))
        {
            self.store.host.warn(&format!("the guarded topic {name} does not exist"));
        }
        Ok(())
    }

    async fn publish(&mut self, cluster_id: &str, time_ms: i64) -> Result<()> {
        let (store, keep_ms) = (self.store.clone(), self.options.keep_ms);
        let every_ms = keep_ms.map_or(REVIEW_EVERY_MS, |keep_ms| REVIEW_EVERY_MS.min(keep_ms / 8));
        let is_due = self.reviewed_ms.is_none_or(|at_ms| store.host.elapsed_ms() - at_ms >= every_ms);
        let draft = self.draft();
        let oldest = match keep_ms.filter(|_| is_due) {
            Some(keep_ms) => Some(Expiry::find(&store, &draft.last.head, keep_ms).await?.first_kept),
            None => None,
        };
        let number = oldest.as_ref().map(|kept| kept.as_ref().map_or(draft.number(), |head| head.number));
        draft.publish(cluster_id, Some(time_ms), number).await?;
        if !is_due {
            return Ok(());
        }
        let objects = store.objects().await?;
        draft.check_objects(&objects)?;
        // The point stands, and the next review deletes what this one has left.
        if let Some(kept) = oldest
            && let Err(error) =
                pruning::prune(&store, kept.as_ref().unwrap_or(&draft.last.head), objects).await
        {
            store.host.warn(&format!("old points were not deleted: {error}"));
        }
        self.reviewed_ms = Some(store.host.elapsed_ms());
        Ok(())
    }

    /// Prunes without a new point, for which a full store would never have room. The newest point stays, however old it is.
    async fn make_room(&mut self) -> Result<()> {
        let (store, Some(keep_ms)) = (self.store.clone(), self.options.keep_ms) else { return Ok(()) };
        let last = self.draft().last.head.clone();
        let expiry = Expiry::find(&store, &last, keep_ms).await?;
        let Some(oldest) = expiry.first_kept.or(expiry.last_expired) else { return Ok(()) };
        // Otherwise a kill may have come between such an entry and its deletions.
        if oldest.number > last.oldest {
            self.draft().publish(&last.cluster_id, None, Some(oldest.number)).await?;
        }
        pruning::prune(&store, &oldest, store.objects().await?).await
    }

    /// After an error of the source, what was copied stays.
    async fn recover(&mut self, error: Error) -> Error {
        if matches!(error, Error::Source(_) | Error::Unsettled(_) | Error::Denied(_)) {
            return error;
        }
        let own = self.draft.as_ref().map(|draft| draft.last.head.number).or(self.newest).unwrap_or(0);
        self.close().await;
        self.backlog.shrank_ms = self.backlog.saved_ms;
        self.may_be_full = matches!(error, Error::Store(_));
        if !matches!(error, Error::Damage(_)) {
            return error;
        }
        // Another writer may have pruned what seems to be missing.
        match self.store.numbers_after(own).await {
            Ok(newer) if newer.is_empty() => error,
            Ok(_) => Error::Overtaken,
            Err(error) => error,
        }
    }

    fn draft(&mut self) -> &mut Draft {
        self.draft.as_mut().expect("the store was followed")
    }
}
