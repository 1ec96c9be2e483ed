//! How a replica gets over a damaged log without an operator (docs/design/cluster.md).
//!
//! ```text
//! damaged ─► reported as lost ─► out of the ISR ─► set aside ─► incomplete ─► in the ISR again ─► complete
//! ```
//!
//! The broker decides each step from the metadata. This file holds the replica's side.

use std::sync::Arc;
use std::sync::atomic::Ordering::SeqCst;

use fencepost_storage::{DiskErrorKind, Shortage, StorageError};

use super::Replica;
use super::directory::Healing;
use super::opening::NewReplica;
use super::set::Replicas;
use crate::kernel::Cx;
use crate::kernel::deadlines::Lane;

/// The pause before a copy that lacked disk space is tried again.
const RECOPY_RETRY_MS: i64 = 30_000;
/// How often one process copies a replica again. Each time keeps a damaged copy, and more point to a bad disk.
const RECOPIES_MAX: u32 = 3;

impl Replicas {
    /// Renames the directory of a damaged replica to `-stray`, and replaces the replica with an
    /// [incomplete](Replica::is_incomplete) one. The controller must have taken it out of the ISR, and another broker must lead.
    /// [`Self::prune_checkpoints`] must follow before it fetches.
    ///
    /// Errors: as for [`Self::in_each_directory`].
    pub fn copy_again(self: &Arc<Self>, cx: &mut Cx, new: &NewReplica) -> Result<(), StorageError> {
        let copied = self.replace_damaged(cx, new);
        if copied.as_ref().is_err_and(|error| error.shortage() == Some(Shortage::Space))
            && let Some(old) = self.get(&new.name)
        {
            // The replica is out of the ISR already, so no change of the metadata would bring the next attempt.
            cx.after(Lane::Chores, RECOPY_RETRY_MS, move |cx| old.tell_directory_watcher(cx));
        }
        copied
    }

    fn replace_damaged(self: &Arc<Self>, cx: &mut Cx, new: &NewReplica) -> Result<(), StorageError> {
        let partition = &new.name;
        let Some(old) = self.get(partition).filter(|_| self.is_damaged(partition)) else { return Ok(()) };
        let Some(directory) = old.directory().filter(|directory| directory.is_online()) else {
            return Ok(());
        };
        let recopies = old.home.healing.recopies.load(SeqCst);
        if recopies == RECOPIES_MAX {
            tracing::error!(%partition, recopies, "a replica keeps getting damaged, and stays offline until the next restart; check the disk");
            old.home.healing.recopies.store(recopies + 1, SeqCst);
        }
        if recopies >= RECOPIES_MAX {
            return Ok(());
        }
        let kept_as = match directory.log_dir.set_aside(partition, cx.random()) {
            Ok(name) => Some(format!("{}/{name}", directory.path)),
            // An earlier attempt has come this far.
            Err(StorageError::Disk(error)) if error.kind == DiskErrorKind::NotFound => None,
            Err(error) => return self.contain(cx, directory, error),
        };
        tracing::warn!(%partition, kept_as, "a damaged replica is copied again from its leader; delete the old files when it is complete");
        directory.log_dir.forget(partition);
        *self.has_stale_checkpoints.lock() = true;
        let healing =
            Healing { is_incomplete: true.into(), recopies: (recopies + 1).into(), ..Healing::default() };
        self.open_in(cx, new, Ok(directory), healing, None)?;
        directory.replica_count.fetch_sub(1, SeqCst);
        self.producer_budget.set_count(&mut old.state.lock().producers, 0);
        let mut members = self.members_mut();
        members.deleted.add_all(&old.traffic);
        members.recopies += 1;
        Ok(())
    }

    /// The number of damaged replicas that [`Self::copy_again`] has replaced.
    pub fn recopies(&self) -> u64 {
        self.members().recopies
    }

    /// The number of [incomplete](Replica::is_incomplete) replicas.
    pub fn incomplete_count(&self) -> usize {
        self.by_name().values().filter(|replica| replica.is_incomplete()).count()
    }
}

impl Replica {
    /// Whether it has replaced a damaged or lost log, and is not yet known to have all committed records. It must not be elected.
    pub fn is_incomplete(&self) -> bool {
        self.home.healing.is_incomplete.load(SeqCst)
    }

    /// Whether a response has shown, since the log was opened, that it reaches its leader's high watermark.
    pub fn has_reached_leader(&self) -> bool {
        self.home.healing.has_reached_leader.load(SeqCst)
    }

    /// Notes that this follower is or has just been in the ISR. That alone does not make it complete: a Fetch from before the damage
    /// may have reached the leader late.
    pub fn seen_in_sync(&self) {
        let healing = &self.home.healing;
        if healing.has_caught_up.load(SeqCst)
            && !self.is_offline()
            && healing.is_incomplete.swap(false, SeqCst)
        {
            tracing::info!(partition = %self.name, "a replica is complete again");
        }
    }

    /// Notes that the partition has no leader, and that this replica is an eligible one, perhaps from before the damage. It is complete
    /// if it has what a leader asks of a new member of the ISR. The high watermark is not enough, because a new leader's can lag.
    pub fn seen_eligible(&self) {
        if self.home.healing.has_reached_epoch.load(SeqCst) {
            self.seen_in_sync();
        }
    }

    /// Notes that the partition has no leader, and that only an unclean election could choose this replica. If it began on a new
    /// disk, it is then a follower that lags like any other: the Fetches from before the loss went to an earlier leader epoch.
    /// The copy of a damaged log stays incomplete, because the records that Kafka would serve are in its stray.
    pub fn seen_without_leader(&self) {
        let healing = &self.home.healing;
        if healing.recopies.load(SeqCst) == 0 && healing.is_incomplete.swap(false, SeqCst) {
            tracing::warn!(partition = %self.name, "the leader went before a replica was copied; an unclean election can choose it");
        }
    }

    /// Takes the result of a leader's response.
    pub(super) fn note_caught_up(&self, cx: &mut Cx, has_caught_up: bool, has_reached_epoch: bool) {
        if has_caught_up && !self.has_reached_leader() {
            self.home.healing.has_reached_leader.store(true, SeqCst);
        }
        if self.is_incomplete() {
            self.home.healing.has_reached_epoch.store(has_reached_epoch, SeqCst);
            if !self.home.healing.has_caught_up.swap(has_caught_up, SeqCst) && has_caught_up {
                self.tell_directory_watcher(cx);
            }
        }
    }

    /// Has the replica healed if the segment at `path` fails its checksums, and another replica can take its place: by the scrubber,
    /// or else by going offline. Returns whether it did. What else keeps a cleaner from reading a segment is the same on every replica.
    pub(super) fn give_up_if_damaged(&self, cx: &mut Cx, path: &str) -> bool {
        let check = self.with(|state| {
            let is_dispensable = state.tenure().is_err() || state.isr().size() > 1;
            state.log.segment_check(path).filter(|_| is_dispensable)
        });
        let Ok(Some(check)) = check else { return false };
        let Err(error @ StorageError::Corrupt { .. }) = check.run() else { return false };
        let Ok(Some((from, is_known))) = self.with(|state| {
            state.log.segment_at(path).map(|(offsets, known)| (offsets.start, !known.is_empty()))
        }) else {
            return false;
        };
        if is_known {
            // Nothing heals damage below the log start.
            return self.first_damage().is_some();
        }
        let own = self.set.get(&self.name).filter(|own| std::ptr::eq(&**own, self));
        if own.is_none_or(|own| own.with(|state| own.scrub_after(cx, state, from, &error)) != Ok(true)) {
            self.give_up(cx, &error.to_string());
        }
        true
    }
}
