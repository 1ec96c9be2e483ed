//! Writes packs anew: to merge them, to drop what the source has erased, and to save the intact pieces of a damaged one.

use std::collections::BTreeSet;

use futures_util::{StreamExt, TryStreamExt};

use super::Draft;
use crate::error::{Error, Result};
use crate::format::pack::Pack;
use crate::rules::coverage::Coverage;
use crate::rules::keeping::is_due;
use crate::rules::merging::{self, Starts};
use crate::store::{SMALL_CALLS_MAX, Wanted};
use crate::writer::options::Options;

impl Draft {
    /// Replaces small, mostly dead and partly erased packs until `deadline_ms`. The samples only choose them; their indexes say
    /// what stays. If it meets damage, the chains that lack a piece are gone afterwards, and it fails.
    pub(in crate::writer) async fn merge(&mut self, options: &Options, deadline_ms: i64) -> Result<()> {
        self.flush().await?;
        let (host, starts) = (self.store.host.clone(), Starts::of(&self.contents));
        let merges = merging::plan(&self.contents.packs, &starts, options.merging());
        let damaged_before = self.damaged.len();
        for (done, places) in (0..).zip(&merges) {
            if done > 0 && host.elapsed_ms() >= deadline_ms {
                break;
            }
            host.progress("merging", done, merges.len() as u64);
            self.rewrite(places, &starts).await?;
        }
        if let Some(every_ms) = self.erasure_every_ms(options) {
            self.erase(every_ms, &starts, deadline_ms).await?;
        }
        if self.damaged.len() > damaged_before && self.drop_broken_chains().await? {
            return Err(Error::Unsettled("the store has lost records, which are being copied anew".into()));
        }
        Ok(())
    }

    /// Takes the damaged packs out of use. The round then copies the logs anew that lack a piece.
    pub(in crate::writer) async fn mend(&mut self) -> Result<()> {
        let hit = self.contents.packs.iter().filter(|(_, pack)| self.damaged.contains(&pack.object));
        let (places, starts) = (Vec::from_iter(hit.map(|(place, _)| *place)), Starts::of(&self.contents));
        if places.is_empty() {
            return Ok(());
        }
        self.check_not_overtaken().await?;
        // Copying anew is of no use if new objects cannot be read either.
        self.store.check_conditional_writes().await?;
        self.flush().await?;
        for (done, place) in (0..).zip(&places) {
            self.store.host.progress("mending", done, places.len() as u64);
            self.rewrite(&[*place], &starts).await?;
        }
        self.drop_broken_chains().await.map(drop)
    }

    /// Continues the pass that rewrites each pack with an erased record, however few it has.
    async fn erase(&mut self, every_ms: i64, starts: &Starts, deadline_ms: i64) -> Result<()> {
        let (store, passes) = (self.store.clone(), &mut self.contents.passes);
        if passes.erasure_place.is_none() && is_due(passes.erasure_ms, every_ms, store.host.wall().0) {
            (passes.erasure_ms, passes.erasure_place) = (store.host.wall().0, Some(0));
        }
        while let Some(first) = self.contents.passes.erasure_place {
            self.flush().await?;
            let next = self.contents.packs.range(first..).take(SMALL_CALLS_MAX);
            let (places, packs): (Vec<u64>, Vec<Pack>) = next.map(|(place, it)| (*place, it.clone())).unzip();
            let indexes: Vec<_> = store.read_packs(packs.iter(), Wanted::Indexes).try_collect().await?;
            for (place, (_, index)) in places.iter().zip(indexes) {
                self.contents.passes.erasure_place = Some(place + 1);
                if index.fault.is_some() || index.pieces.iter().any(|(piece, _)| starts.has_erased(piece)) {
                    self.rewrite(&[*place], starts).await?;
                    if store.host.elapsed_ms() >= deadline_ms {
                        return Ok(());
                    }
                }
            }
            if places.len() < SMALL_CALLS_MAX {
                self.contents.passes.erasure_place = None;
            } else if store.host.elapsed_ms() >= deadline_ms {
                break;
            }
        }
        Ok(())
    }

    /// Replaces neighbouring packs with one that has their needed and intact pieces.
    async fn rewrite(&mut self, places: &[u64], starts: &Starts) -> Result<()> {
        let store = self.store.clone();
        let packs = Vec::from_iter(places.iter().filter_map(|place| self.contents.packs.remove(place)));
        let is_needed = |piece: &_| starts.needs_piece(piece);
        // Small packs are merged for their number, and have little to skip.
        let wanted = if packs.len() == 1 { Wanted::Pieces(&is_needed) } else { Wanted::All };
        let (mut reads, mut pieces) = (store.read_packs(packs.iter(), wanted), Vec::new());
        while let Some((pack, unpacked)) = reads.try_next().await? {
            if let Some(fault) = &unpacked.fault {
                self.note_damage(pack, fault).await?;
            }
            let needed = unpacked.pieces.into_iter().filter(|(piece, _)| is_needed(piece));
            pieces.extend(needed.filter_map(|(piece, batches)| Some(starts.trim(piece, batches?))));
        }
        // The sort is stable. Pieces of one chain then share a row of the index.
        pieces.sort_by_key(|(piece, _)| piece.chain);
        pieces.into_iter().for_each(|(piece, batches)| self.open.add(piece, &batches));
        self.close_pack(Some(places[0])).await
    }

    /// Reads all indexes, and ends the chains that have a hole. Returns whether there was one.
    async fn drop_broken_chains(&mut self) -> Result<bool> {
        self.flush().await?;
        let (store, packs) = (self.store.clone(), self.contents.packs.clone());
        let mut coverage = Coverage::of(self.contents.chains.iter().chain(&self.contents.renewals));
        let mut indexes = store.read_packs(packs.values(), Wanted::Indexes).enumerate();
        while let Some((done, index)) = indexes.next().await {
            let (pack, index) = index?;
            store.host.progress("mending", done as u64, packs.len() as u64);
            if let Some(fault) = &index.fault {
                self.note_damage(pack, fault).await?;
            }
            index.pieces.iter().for_each(|(piece, _)| _ = coverage.take(piece, true));
        }
        self.contents.packs.retain(|_, pack| !self.damaged.contains(&pack.object));
        let broken = BTreeSet::from_iter(coverage.finish().into_iter().map(|lack| lack.chain));
        for chains in [&mut self.contents.chains, &mut self.contents.renewals] {
            chains.retain(|_, chain| !broken.contains(&chain.id));
        }
        if !broken.is_empty() {
            store.host.warn(&format!(
                "the store has lost records of {} partitions, so these are copied anew; `fencepost backup verify` says which \
                 older points are hit",
                broken.len()
            ));
        }
        Ok(!broken.is_empty())
    }

    async fn note_damage(&mut self, pack: &Pack, fault: &str) -> Result<()> {
        if self.damaged.is_empty() {
            self.check_not_overtaken().await?;
        }
        self.damaged.insert(pack.object);
        self.store.host.warn(fault);
        Ok(())
    }

    /// Another writer may have pruned what seems to be missing.
    async fn check_not_overtaken(&self) -> Result<()> {
        self.store.newest_after(self.newest).await?.map_or(Ok(()), |_| Err(Error::Overtaken))
    }
}
