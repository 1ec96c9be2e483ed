//! Appending as a follower. The leader has decided, so no producer check or size limit applies, and no byte changes.
//!
//! Source: cluster §11.2, Kafka UnifiedLog.appendAsFollower.

use bytes::Bytes;
use fencepost_records::{BatchHeader, MAGIC};
use fencepost_types::{LeaderEpoch, Millis, Now, Offset};

use crate::disk::reserve::{Reserve, WritePriority};
use crate::error::{FollowError, StorageError};
use crate::fetched::{Entry, FetchedBatches, check_order, entries};
use crate::log::Log;
use crate::scan::PlacedBatch;
use crate::segment::SEGMENT_OFFSETS_MAX;

impl Log {
    /// Appends a leader's batches, with one write for all of an epoch that fit the active segment.
    ///
    /// Errors: see [`FollowError`]. After a disk error, the log may have grown by some of the batches.
    pub fn append_as_follower(&mut self, now: Now, fetched: &FetchedBatches) -> Result<(), FollowError> {
        self.check_online()?;
        if !self.config.is_replicated {
            self.leave_journal().map_err(StorageError::from)?;
        }
        let mut rest = fetched.bytes().clone();
        while let Some(first) = batches(rest.clone()).next() {
            self.check_next(&first)?;
            let priority = self.priority_of(first.header());
            self.check_reserve_for(now.wall, first.header(), priority).map_err(StorageError::from)?;
            self.prepare_for(now.wall, first.header(), fetched.leader_epochs())?;
            // On a full disk, other batches must not follow a marker into the reserve.
            let is_alone = first.header().is_control() && self.disk.reserve().is_some_and(Reserve::is_full);
            let run_bytes = if is_alone {
                first.header().total_bytes()
            } else {
                self.run_bytes(now.wall, first.header(), &rest)
            };
            let priority =
                if run_bytes == first.header().total_bytes() { priority } else { self.topic_priority() };
            let run = rest.split_to(run_bytes);
            let start = self.write_at_end(&[&run], priority)?;
            let mut position = start;
            for batch in batches(run.clone()) {
                let placed = PlacedBatch { position, header: *batch.header(), magic: MAGIC as u8 };
                self.take_in(&placed, now.wall, &batch.facts());
                position = placed.end();
            }
            self.journal_append(start, &[&run], false);
            self.try_to_write_indexes();
        }
        Ok(())
    }

    /// Raises the high watermark and the log start offset to the leader's, as far as this log reaches. The last stable offset
    /// follows from the producer state. The next [`Log::apply_retention`] removes the segments below the start.
    pub fn follow_offsets(&mut self, high_watermark: Offset, log_start_offset: Offset) {
        self.end_first_copy(high_watermark);
        self.update_high_watermark(high_watermark);
        if log_start_offset > self.log_start_offset() {
            self.start_at(log_start_offset.min(self.high_watermark));
        }
    }

    /// The epoch that a Fetch from the log end names: that of the last batch, or the newest known if the log is empty.
    pub fn last_fetched_epoch(&self) -> Option<LeaderEpoch> {
        self.last_batch_epoch().or(self.epochs.latest()).or(self.epochs.unconfirmed_at(self.log_end_offset))
    }

    /// Where to truncate if the leader's newest epoch up to [`Log::last_fetched_epoch`] is `epoch`, and ends at `end_offset`.
    /// If this log lacks that epoch, the next Fetch may find an earlier divergence.
    ///
    /// Source: cluster §11.3, KIP-279.
    pub fn divergence_point(&self, epoch: LeaderEpoch, end_offset: Offset) -> Offset {
        if end_offset < Offset(0) {
            return self.high_watermark;
        }
        let point = match self.end_offset_for_epoch(epoch) {
            None => end_offset,
            Some((own, own_end)) if own < epoch => own_end,
            Some((_, own_end)) => own_end.min(end_offset),
        };
        point.min(self.log_end_offset)
    }

    fn priority_of(&self, header: &BatchHeader) -> WritePriority {
        if header.is_control() { WritePriority::TxnEnd } else { self.topic_priority() }
    }

    /// A leader with room refuses nothing, so its follower must keep a share for the transactions that end on this broker.
    fn topic_priority(&self) -> WritePriority {
        match &*self.partition.topic {
            "__transaction_state" | "__consumer_offsets" | "__share_group_state" => WritePriority::Upkeep,
            _ => WritePriority::Bulk,
        }
    }

    fn last_batch_epoch(&self) -> Option<LeaderEpoch> {
        self.epochs.epoch_for(self.log_end_offset.plus(-1))
    }

    fn check_next(&self, batch: &Entry) -> Result<(), FollowError> {
        let (end, header) = (self.log_end_offset, batch.header());
        if self.log_start_offset == end && header.base_offset < end && end <= header.last_offset() {
            return Err(FollowError::StartsInside(header.base_offset));
        }
        Ok(check_order(batch, end, self.last_batch_epoch().unwrap_or(LeaderEpoch::NONE))?)
    }

    /// Gives the batch a segment, and its epoch an entry.
    fn prepare_for(
        &mut self,
        now: Millis,
        header: &BatchHeader,
        leader_epochs: &[(LeaderEpoch, Offset)],
    ) -> Result<(), StorageError> {
        let end = self.log_end_offset;
        self.make_room(now, header)?;
        if self.epochs.epoch_for(header.base_offset) != Some(header.leader_epoch) {
            if self.log_start_offset == end {
                // Batches below the log start may be of a later epoch, which recovery must not find before this one.
                self.roll(now)?;
            }
            // An epoch in which this replica led without writing may be above the batch's.
            self.epochs_changed |= self.epochs.truncate_from_end(end);
            self.assign_epochs_before(header, leader_epochs);
            self.epochs_changed |= self.epochs.assign(header.leader_epoch, header.base_offset);
        }
        self.write_epochs()?;
        if header.base_offset > end && self.last_batch_epoch() != Some(header.leader_epoch) {
            // Recovery believes what the epoch file says about a gap.
            self.sync_now()?;
        }
        if header.last_offset().0 - end.0 >= SEGMENT_OFFSETS_MAX {
            self.leap_to(now, header.base_offset)?;
        }
        Ok(())
    }

    /// Rolls a segment after a gap that no segment can span. Recovery accepts such a gap, so all before it must be durable.
    fn leap_to(&mut self, now: Millis, base: Offset) -> Result<(), StorageError> {
        self.or_fail("skipping a gap", |log| {
            log.sync_now()?;
            log.log_end_offset = base;
            Ok(log.roll(now)?)
        })
    }

    /// The bytes of `first`, with which `rest` begins, and of the following batches that need no [`Self::prepare_for`].
    fn run_bytes(&self, now: Millis, first: &BatchHeader, rest: &Bytes) -> usize {
        let active = self.segments.last().expect("room was made");
        let jitter_ms = self.jitter_ms(active.base_offset);
        // The first batch of a segment decides when it rolls.
        let batches_max = if active.bytes == 0 { 1 } else { active.free_index_slots(&self.config) };
        let mut bytes = first.total_bytes();
        for batch in batches(rest.clone()).take(batches_max).skip(1) {
            let header = batch.header();
            if active.bytes + (bytes + header.total_bytes()) as u64 > self.config.segment_bytes_max()
                || header.leader_epoch != first.leader_epoch
                || active.should_roll(header, &self.config, jitter_ms, now)
            {
                break;
            }
            bytes += header.total_bytes();
        }
        bytes
    }
}

fn batches(checked: Bytes) -> impl Iterator<Item = Entry> {
    entries(checked).map_while(Result::ok)
}
