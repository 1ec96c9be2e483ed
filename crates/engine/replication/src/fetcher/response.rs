//! What a fetcher does with a response.
//!
//! Source: cluster §11.2, Kafka AbstractFetcherThread.processFetchRequest.

use std::fmt::Display;
use std::sync::Arc;

use fencepost_cluster::incarnation::has_store;
use fencepost_cluster::peers::PeerError;
use fencepost_config::is_internal;
use fencepost_protocol::messages::{FetchResponse, fetch_response};
use fencepost_runtime::{Cx, FetchPosition, Lane, Replica, Setback, Task, Truncation, TruncationTarget};
use fencepost_storage::FetchedBatches;
use fencepost_tiered::{Restart, Tiers};
use fencepost_types::{ErrorCode, LeaderEpoch, Offset, PartitionIndex};

use super::class::large_bytes;
use super::epochs::EpochSearch;
use super::roster::{Entry, Key, Line, Pause, Phase, Roster};
use super::round::{Fetcher, State};

/// Setbacks in a row that are not logged. With the back-off, they cover about a second.
pub(super) const QUIET_SETBACKS: u32 = 9;

/// The work that the partitions of one response share.
#[derive(Default)]
struct Aftermath {
    truncations: Vec<Truncation>,
    out_of_range: Vec<(Pause, FetchPosition)>,
    epoch_searches: Vec<EpochSearch>,
    log_starts: Vec<(Arc<Replica>, Offset)>,
}

impl Fetcher {
    pub(super) fn receive(
        &self,
        cx: &mut Cx,
        state: &mut State,
        line: Line,
        response: Result<FetchResponse, PeerError>,
    ) {
        let parts = response.iter().flat_map(|it| &it.responses).flat_map(|topic| &topic.partitions);
        let record_bytes: usize = parts.flat_map(|part| &part.records).map(|records| records.len()).sum();
        let was_large = record_bytes >= self.large_bytes();
        let keeps_session = match response {
            Ok(response) if response.error_code == 0 => {
                state.failures = 0;
                if let Some(allowed) = self.outage.end() {
                    tracing::info!(leader = %self.leader.id, suppressed = allowed.suppressed, "fetches from a leader succeed again");
                }
                let is_all_taken = self.take_all(cx, &mut state.roster, line, response.responses);
                if line == Line::Main {
                    state.roster.session_id = response.session_id;
                }
                is_all_taken && response.session_id != 0
            }
            Ok(response) => {
                if response.error_code == ErrorCode::FetchSessionIdNotFound.code() {
                    state.roster.session_id = 0;
                }
                self.request_failed(cx, state, &error_of(response.error_code), false);
                false
            }
            Err(error) => {
                self.request_failed(cx, state, &error, error == PeerError::TimedOut);
                false
            }
        };
        match line {
            Line::Side => return state.roster.recall(line, std::mem::take(&mut state.on_side)),
            Line::Main if keeps_session => state.roster.advance_session(),
            Line::Main => state.roster.restart_session(),
        }
        state.main_wait_ms = None;
        state.width.note_response(cx.now.mono, was_large);
        self.sort(cx, state, was_large);
    }

    fn large_bytes(&self) -> usize {
        large_bytes(self.shared.cluster.config().replica_fetch_max_bytes)
    }

    fn request_failed(&self, cx: &Cx, state: &mut State, error: &dyn Display, has_timed_out: bool) {
        // One timeout takes longer than all the quiet setbacks together.
        if (state.failures >= QUIET_SETBACKS || has_timed_out)
            && let Some(allowed) = self.outage.allow(cx.now.mono)
        {
            let (leader, suppressed) = (self.leader.id, allowed.suppressed);
            tracing::warn!(%leader, address = %self.leader, %error, suppressed, "fetches from a leader keep failing");
        }
        let then = self.then(|_, _, state, ()| state.backoff = None);
        let delay_ms = self.backoff_ms(state.failures);
        state.backoff.get_or_insert_with(|| cx.after(Lane::Prompt, delay_ms, move |cx| then(cx, ())));
        state.failures = state.failures.saturating_add(1);
    }

    /// Returns false if it ignored the offsets of a partition that it still follows. A session does not repeat them.
    fn take_all(
        &self,
        cx: &mut Cx,
        roster: &mut Roster,
        line: Line,
        topics: Vec<fetch_response::Responses>,
    ) -> bool {
        let (mut aftermath, mut is_all_taken) = (Aftermath::default(), true);
        for topic in topics {
            for part in topic.partitions {
                let key = (topic.topic_id, PartitionIndex(part.partition_index));
                match roster.get(key).map(Entry::phase) {
                    Some(Phase::Sent(on, position)) if on == line => {
                        self.take(cx, roster, key, position, part, &mut aftermath)
                    }
                    Some(_) => is_all_taken &= part.error_code != 0,
                    None => {}
                }
            }
        }
        Truncation::schedule(cx, aftermath.truncations);
        self.find_range(cx, roster, aftermath.out_of_range);
        self.find_epochs(cx, aftermath.epoch_searches);
        for (replica, _) in &aftermath.log_starts {
            if let Some(tiers) = self.tiers_of(replica) {
                tiers.inherit_soon(cx, Arc::clone(replica));
            }
        }
        if !aftermath.log_starts.is_empty() {
            // A failure is logged, and the periodic checkpoint makes up for it.
            self.shared.log_starts.checkpoint(cx, aftermath.log_starts, |_, _| {});
        }
        is_all_taken
    }

    fn take(
        &self,
        cx: &mut Cx,
        roster: &mut Roster,
        key: Key,
        position: FetchPosition,
        mut part: fetch_response::Partitions,
        aftermath: &mut Aftermath,
    ) {
        if part.records.as_ref().is_some_and(|records| !records.is_empty()) {
            roster.last_served = Some(key);
        }
        let (code, Some(entry)) = (error_of(part.error_code), roster.get_mut(key)) else { return };
        if code == ErrorCode::OffsetOutOfRange {
            return aftermath.out_of_range.push((roster.pause(key), position));
        }
        if code == ErrorCode::OffsetMovedToTieredStorage {
            let is_shared =
                self.shared.cluster.image().broker(self.leader.id).is_some_and(|it| has_store(it));
            if let Some(tiers) = self.shared.tiers.as_ref().filter(|_| is_shared) {
                tiers.restart(
                    cx,
                    Arc::clone(&entry.replica),
                    position.leader_epoch,
                    Restart::AtLeadersLocalStart,
                );
                return self.back_off(cx, roster, key, &code);
            }
            self.mark_failed(
                cx,
                entry,
                &"its next records are in a remote store that this broker cannot read",
            );
        }
        if matches!(code, ErrorCode::FencedLeaderEpoch | ErrorCode::OffsetMovedToTieredStorage) {
            entry.has_failed = true;
            // Only a new leader epoch ends this pause.
            roster.pause(key);
            return;
        }
        if !code.is_none() {
            return self.back_off(cx, roster, key, &code);
        }
        let records = part.records.take().map(|records| records.into_bytes()).unwrap_or_default();
        if !records.is_empty() && entry.is_throttled() {
            self.shared.cluster.throttles.follower.record(cx.now.mono, records.len());
        }
        // Transactions and groups wait for a coordinator's log, however busy it is.
        if part.high_watermark <= position.fetch_offset.0 && !is_internal(&entry.replica.name.topic) {
            entry.volume.add(cx.now.mono, records.len(), self.large_bytes());
        }
        let mut batches = FetchedBatches::check(records, position.leader_epoch);
        if batches.may_hide_epochs(position.fetch_offset, position.last_fetched_epoch) {
            let Some(starts) = entry.epoch_starts.clone() else {
                let name = entry.replica.name.clone();
                // The source of a held leader is a follower, which has no answer for the current epoch.
                let held = self.shared.cluster.held_leaders.get(&name, key.0);
                let epoch = held.and_then(|it| it.source?.1.epoch).unwrap_or(position.leader_epoch);
                return aftermath.epoch_searches.push(EpochSearch::new(
                    roster.pause(key),
                    name,
                    position,
                    epoch,
                ));
            };
            batches = batches.with_leader_epochs(starts);
        }
        let has_missed_expiry = entry.is_returning() && position.log_start_offset.0 < part.log_start_offset;
        match self.append(cx, entry, position, &part, &batches, aftermath) {
            Ok(()) if has_missed_expiry && let Some(tiers) = self.tiers_of(&entry.replica) => {
                return self.inherit(cx, &tiers, Arc::clone(&entry.replica), roster.pause(key));
            }
            Ok(()) | Err(Setback::Outdated) => return roster.make_due(key),
            Err(Setback::Truncate(target)) => {
                let pause = roster.pause(key);
                return aftermath.truncations.extend(self.truncation(roster, pause, position, target));
            }
            Err(Setback::Batch(fault)) => self.mark_failed(cx, entry, &fault),
            Err(Setback::Shortage(shortage)) => self.mark_failed(cx, entry, &shortage),
        }
        self.back_off(cx, roster, key, &"it cannot append");
    }

    fn append(
        &self,
        cx: &mut Cx,
        entry: &mut Entry,
        position: FetchPosition,
        part: &fetch_response::Partitions,
        batches: &FetchedBatches,
        aftermath: &mut Aftermath,
    ) -> Result<(), Setback> {
        if let fetch_response::DivergingEpoch { epoch: epoch @ 0.., end_offset } = part.diverging_epoch {
            return Err(Setback::Truncate(TruncationTarget::Divergence(
                LeaderEpoch(epoch),
                Offset(end_offset),
            )));
        }
        let (high_watermark, log_start) = (Offset(part.high_watermark), Offset(part.log_start_offset));
        // The lag if the append fails.
        entry.lag = Some(high_watermark.0.saturating_sub(position.fetch_offset.0).max(0));
        let followed = entry.replica.append_as_follower(cx, position, batches, high_watermark, log_start)?;
        aftermath.log_starts.extend(followed.new_log_start.map(|start| (Arc::clone(&entry.replica), start)));
        (entry.lag, entry.setbacks) = (Some(followed.lag), 0);
        if std::mem::take(&mut entry.has_failed) {
            self.shared.recoveries.add(cx, &entry.replica.name, format_args!("at {}", position.fetch_offset));
        }
        Ok(())
    }

    /// A truncation that ends `pause`. It counts as a setback, so a leader cannot keep the disk busy with them.
    pub(super) fn truncation(
        &self,
        roster: &Roster,
        pause: Pause,
        position: FetchPosition,
        target: TruncationTarget,
    ) -> Option<Truncation> {
        let replica = Arc::clone(&roster.paused(pause)?.replica);
        let may_run =
            self.shared.cluster.held_leaders.may_truncate(&(replica.name.clone(), replica.topic_id), target);
        // A truncation for a position that the replica does not have only ends the pause.
        let position =
            if may_run { position } else { FetchPosition { fetch_offset: Offset::NONE, ..position } };
        let truncation = Truncation { replica, position, target, then: Box::new(|_| {}) };
        let end_in_store =
            self.shared.tiers.clone().and_then(|tiers| Some((tiers, truncation.end_in_store()?)));
        let then = self.then(move |fetcher, cx, state, ()| {
            let Some(entry) = state.roster.paused(pause) else { return };
            if let Some((tiers, end)) = end_in_store {
                tiers.restart(cx, Arc::clone(&entry.replica), position.leader_epoch, Restart::EndingAt(end));
            }
            fetcher.back_off(cx, &mut state.roster, pause.key, &"its log does not match the leader's");
        });
        let replica = Arc::clone(&truncation.replica);
        let starts_over =
            matches!(target, TruncationTarget::LeaderStart(_) | TruncationTarget::BatchStart(_));
        let then: Task = match self.tiers_of(&replica).filter(|_| starts_over) {
            Some(tiers) => Box::new(move |cx| tiers.inherit(cx, replica, |cx| then(cx, ()))),
            None => Box::new(|cx| then(cx, ())),
        };
        Some(Truncation { then, ..truncation })
    }

    /// Ends `pause` after [`Tiers::inherit`].
    pub(super) fn inherit(&self, cx: &mut Cx, tiers: &Arc<Tiers>, replica: Arc<Replica>, pause: Pause) {
        let resume = self.then(move |fetcher, cx, _, ()| fetcher.resume_after(cx, pause, 0));
        tiers.inherit(cx, replica, |cx| resume(cx, ()));
    }

    /// `None` unless the replica's topic is tiered.
    pub(super) fn tiers_of(&self, replica: &Replica) -> Option<Arc<Tiers>> {
        self.shared.tiers.clone().filter(|tiers| tiers.is_tiered(replica.topic_id))
    }

    /// Leaves one partition out for a while. The others go on.
    pub(super) fn back_off(&self, cx: &Cx, roster: &mut Roster, key: Key, error: &dyn Display) {
        let Some(entry) = roster.get_mut(key) else { return };
        if entry.setbacks >= QUIET_SETBACKS
            && !entry.has_failed
            && let Some(allowed) = self.shared.setbacks.allow(cx.now.mono)
        {
            let (partition, leader, suppressed) = (&entry.replica.name, self.leader.id, allowed.suppressed);
            tracing::warn!(%partition, %leader, %error, suppressed, "a follower's fetches keep failing");
        }
        let delay_ms = self.backoff_ms(entry.setbacks);
        entry.setbacks = entry.setbacks.saturating_add(1);
        self.resume_after(cx, roster.pause(key), delay_ms);
    }

    pub(super) fn mark_failed(&self, cx: &Cx, entry: &mut Entry, error: &dyn Display) {
        if !std::mem::replace(&mut entry.has_failed, true)
            && let Some(allowed) = self.shared.partition_errors.allow(cx.now.mono)
        {
            let (partition, leader, suppressed) = (&entry.replica.name, self.leader.id, allowed.suppressed);
            let offset = entry.replica.log_end_offset();
            tracing::error!(%partition, %leader, %offset, %error, suppressed, "a follower cannot copy its leader's log");
        }
    }
}

pub(super) fn error_of(code: i16) -> ErrorCode {
    ErrorCode::from_code(code).unwrap_or(ErrorCode::UnknownServerError)
}
