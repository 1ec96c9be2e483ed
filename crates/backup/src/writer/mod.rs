//! Writes points. It keeps nothing that it could not read from the store again, except that the store has had points.

mod draft;
mod options;
mod pruning;
mod round;
mod scrubbing;
mod upkeep;

use std::collections::BTreeSet;
use std::rc::Rc;

use fencepost_config::is_internal;

use crate::error::{Error, Result};
use crate::format::Object;
use crate::format::entry::Head;
use crate::rules::keeping::much_longer;
use crate::source::brokers::{Brokers, Source};
use crate::store::{Entry, Store};
use crate::world::Network;
use draft::Draft;
pub use options::Options;
use pruning::Expiry;
use round::{Backlog, Round};
use upkeep::Upkeep;

/// The pause after a failed attempt doubles from the first of these to the second.
const PAUSE_MS: (i64, i64) = (20, 1_000);
/// How often one call for a point reads the store anew after it has met a damaged entry.
const RELOADS_MAX: usize = 2;

pub struct Writer {
    store: Store,
    source: Source,
    options: Options,
    draft: Option<Draft>,
    brokers: Option<Brokers>,
    recognized: BTreeSet<u64>,
    backlog: Backlog,
    upkeep: Upkeep,
    /// The damage that an abandoned draft has found.
    damaged: BTreeSet<Object>,
    /// The number of the newest entry that it has seen; `None` until the store has passed its test.
    newest: Option<u64>,
    /// The time of the last entry that it could read then.
    newest_ms: i64,
    /// That of the source, once it has passed its check.
    cluster_id: Option<String>,
    /// For how long the store has kept its points, while that holds pruning up.
    unconfirmed_ms: Option<i64>,
    was_empty: bool,
    may_be_full: bool,
}

impl Writer {
    pub fn new(store: Store, network: Rc<dyn Network>, options: Options) -> Self {
        Self {
            store,
            source: Source::new(network, options.excluded.clone()),
            options,
            draft: None,
            brokers: None,
            recognized: BTreeSet::new(),
            backlog: Backlog::default(),
            upkeep: Upkeep::default(),
            damaged: BTreeSet::new(),
            newest: None,
            newest_ms: i64::MAX,
            cluster_id: None,
            unconfirmed_ms: None,
            was_empty: false,
            may_be_full: false,
        }
    }

    /// Tries rounds until one holds, or until `patience_ms` have passed without progress. If nothing has changed, a point
    /// that is younger than `idle_ms` stands for the new one. Returns the point, and the time of the cut.
    pub async fn take(&mut self, patience_ms: i64, idle_ms: i64) -> Result<(Head, i64)> {
        let host = Rc::clone(&self.store.host);
        let (began_ms, mut pause_ms) = (host.elapsed_ms(), PAUSE_MS.0);
        let (mut may_make_room, mut reloads) = (self.options.keep_ms.is_some(), 0..RELOADS_MAX);
        loop {
            let error = match Box::pin(self.attempt(idle_ms)).await {
                Ok(point) => return Ok(point),
                Err(error) => self.recover(error).await,
            };
            if self.may_be_full && std::mem::take(&mut may_make_room) {
                continue;
            }
            if matches!(error, Error::Damage(_)) && reloads.next().is_some() {
                host.warn(&error.to_string());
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
        if let Some(mut draft) = self.draft.take() {
            (self.newest, self.newest_ms) = (Some(draft.newest), draft.last.head.time_ms);
            self.damaged.append(&mut draft.damaged);
            draft.abandon().await;
        }
    }

    /// What the last round's metadata lacks, because the source does not give it out.
    pub fn withheld(&self) -> &[String] {
        let metadata = self.draft.as_ref().and_then(|draft| draft.contents.metadata.as_ref());
        metadata.map_or(&[], |metadata| &metadata.withheld)
    }

    /// Whether the point that [`Self::take`] has just returned can be restored, as far as the scrubs have seen.
    pub fn is_whole(&self) -> bool {
        self.draft.as_ref().is_some_and(Draft::is_whole) && !self.upkeep.has_failed
    }

    /// Whether the store had no entry when this writer began.
    pub fn has_found_empty_store(&self) -> bool {
        self.was_empty
    }

    /// For how long the store has kept its points, if nothing is deleted because that is much longer than it was told.
    pub fn unconfirmed_keep_ms(&self) -> Option<i64> {
        self.unconfirmed_ms
    }

    async fn attempt(&mut self, idle_ms: i64) -> Result<(Head, i64)> {
        let seen = self.newest;
        if self.follow_store().await?
            && let Some(head) = self.other_writers_point(seen)
        {
            return Ok((head.clone(), head.time_ms));
        }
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
        if self.begin_scrub() {
            self.tend(self.options.chores_ms).await;
        }
        if std::mem::take(&mut self.may_be_full) {
            self.make_room().await?;
        }
        self.draft().mend().await?;
        let Self { store, options, draft: Some(draft), recognized, backlog, .. } = self else {
            unreachable!("the store was followed")
        };
        let (host, began_ms) = (&*store.host, store.host.elapsed_ms());
        let mut metadata = brokers.metadata().await?;
        let names = metadata.supplement.excluded.iter().map(String::as_str);
        for name in options.excluded.unmatched(names).into_iter().filter(|name| !name.ends_with('*')) {
            host.warn(&format!("the excluded topic {name} does not exist"));
        }
        let round =
            Round { host, options, brokers: &brokers, metadata: &mut metadata, draft, recognized, backlog };
        let cut = round.run(options.chores_ms).await?;
        let took_ms = host.elapsed_ms() - began_ms;
        self.brokers = Some(brokers);
        let time_ms = cut.map_err(Error::Unsettled)?;
        // A merge can fail the round, and no saved progress may name metadata that no point has had.
        draft.merge(options, host.elapsed_ms() + options.chores_ms.max(took_ms)).await?;
        draft.set_metadata(&metadata).await?;
        if draft.has_news() || !(0..idle_ms).contains(&time_ms.saturating_sub(draft.last.head.time_ms)) {
            self.publish(&cluster_id, time_ms).await?;
        }
        self.tend(self.options.chores_ms).await;
        Ok((self.draft().last.head.clone(), time_ms))
    }

    /// Makes sure that the draft continues the store's newest entry. Returns whether it has read that entry anew.
    async fn follow_store(&mut self) -> Result<bool> {
        if self.newest.is_none() {
            self.store.check_conditional_writes().await?;
        }
        if let Some(draft) = &mut self.draft {
            return draft.check_entries().await.map(|()| false);
        }
        let seen = *self.newest.get_or_insert(0);
        let mut newest = self.store.newest_after(seen.saturating_sub(1)).await?;
        if newest.is_none() && seen > 0 {
            newest = Some(self.store.newest_after(0).await?.ok_or_else(Error::lost)?);
        }
        self.was_empty |= newest.is_none();
        let mut draft = Draft::load(&self.store, newest.unwrap_or(0)).await?;
        if draft.newest < seen {
            // An older state of the same store has no later point.
            if draft.last.head.time_ms > self.newest_ms {
                return Err(Error::Lost("the store has had other points, and was begun anew".into()));
            }
            self.store.host.warn(&format!("the store has lost its newest entries, up to number {seen}"));
        }
        if draft.last.head.number < draft.newest.max(seen) {
            self.upkeep.suspect();
        }
        self.unconfirmed_ms = self.unconfirmed(&draft).await?;
        draft.keep_ms = self.unconfirmed_ms.or(self.options.keep_ms).or(draft.keep_ms);
        draft.damaged = std::mem::take(&mut self.damaged);
        self.recognized.clear();
        self.newest = Some(draft.newest);
        self.draft = Some(draft);
        Ok(true)
    }

    /// A fresh point that has come since this writer has `seen` the store.
    fn other_writers_point(&self, seen: Option<u64>) -> Option<&Head> {
        let head = &self.draft.as_ref()?.last.head;
        let age_ms = self.store.host.wall().0.saturating_sub(head.time_ms);
        let is_ours = self.cluster_id.as_ref() == Some(&head.cluster_id);
        let is_fresh = head.number > seen? && (0..self.options.standby_ms).contains(&age_ms);
        (is_ours && is_fresh && self.is_whole()).then_some(head)
    }

    async fn unconfirmed(&self, draft: &Draft) -> Result<Option<i64>> {
        let Some(keep_ms) = self.options.keep_ms.filter(|_| !self.options.confirms_keep) else {
            return Ok(None);
        };
        let mut history_ms = 0;
        if draft.keep_ms.is_none() && draft.newest > 0 {
            let all = Expiry::find(&self.store, draft.listed(), i64::MAX, i64::MAX).await?;
            history_ms =
                all.first_kept.map_or(0, |first| self.store.host.wall().0.saturating_sub(first.time_ms));
        }
        Ok(much_longer(keep_ms, draft.keep_ms, history_ms))
    }

    async fn check_source(&mut self, Brokers { layout, .. }: &Brokers) -> Result<()> {
        let store = self.store.clone();
        if self.draft().newest == 0 && self.options.known_cluster_id.as_ref() == Some(&layout.cluster_id) {
            return Err(Error::lost());
        }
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
                .read_metadata(metadata)
                .await?
                .image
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
        self.cluster_id = Some(layout.cluster_id.clone());
        Ok(())
    }

    /// The time for which points are kept, unless nothing may be deleted.
    fn pruned_after_ms(&self) -> Option<i64> {
        self.options.keep_ms.filter(|_| self.unconfirmed_ms.is_none())
    }

    async fn publish(&mut self, cluster_id: &str, time_ms: i64) -> Result<()> {
        let store = self.store.clone();
        let Some(keep_ms) = self.pruned_after_ms().filter(|_| self.upkeep.may_prune(store.host.elapsed_ms()))
        else {
            return self.draft().publish(cluster_id, Some(time_ms), None).await;
        };
        let deadline_ms = store.host.elapsed_ms() + self.options.chores_ms;
        let every_ms = self.options.pruning_every_ms();
        let draft = self.draft();
        let mut expiry = Expiry::default();
        // Otherwise the new point is the last that has expired.
        if store.host.wall().0.saturating_sub(time_ms) <= keep_ms {
            expiry = Expiry::find(&store, draft.listed(), keep_ms, deadline_ms).await?;
        }
        if expiry.is_blocked() {
            self.upkeep.pruning_ms = store.host.elapsed_ms() + every_ms;
            return self.draft().publish(cluster_id, Some(time_ms), None).await;
        }
        let number = expiry.oldest().map_or(draft.number(), |head| head.number);
        draft.publish(cluster_id, Some(time_ms), Some(number)).await?;
        let oldest = expiry.oldest().unwrap_or(&draft.last.head).clone();
        self.begin_pruning(oldest);
        self.upkeep.pruning_ms = store.host.elapsed_ms() + if expiry.is_partial { 0 } else { every_ms };
        Ok(())
    }

    /// Prunes without a new point, for which a full store would never have room. The newest point stays, however old it is.
    async fn make_room(&mut self) -> Result<()> {
        let (store, Some(keep_ms)) = (self.store.clone(), self.pruned_after_ms()) else { return Ok(()) };
        let last = self.draft().last.head.clone();
        let expiry = Expiry::find(&store, self.draft().listed(), keep_ms, i64::MAX).await?;
        let Some(oldest) = expiry.oldest().filter(|_| last.number > 0) else { return Ok(()) };
        // Otherwise a kill may have come between such an entry and its deletions.
        if oldest.number > last.oldest {
            self.draft().publish(&last.cluster_id, None, Some(oldest.number)).await?;
        }
        pruning::prune(&store, oldest).await.map(drop)
    }

    /// After an error of the source, what was copied stays.
    async fn recover(&mut self, error: Error) -> Error {
        if matches!(error, Error::Source(_) | Error::Unsettled(_) | Error::Denied(_)) {
            return error;
        }
        self.close().await;
        self.backlog.shrank_ms = self.backlog.saved_ms;
        self.may_be_full = matches!(error, Error::Store(_));
        if !matches!(error, Error::Damage(_)) {
            return error;
        }
        // Another writer may have pruned what seems to be missing.
        match self.store.newest_after(self.newest.unwrap_or(0)).await {
            Ok(None) => error,
            Ok(Some(_)) => Error::Overtaken,
            Err(error) => error,
        }
    }

    fn draft(&mut self) -> &mut Draft {
        self.draft.as_mut().expect("the store was followed")
    }
}
