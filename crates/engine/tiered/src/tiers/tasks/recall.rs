//! Brings the remote segments of a topic back to the disk for `topic untier`, the newest first. So does
//! a follower whose leader has turned tiering off.

use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::SeqCst;

use fencepost_partition::AbortedTxn;
use fencepost_records::{Batches, EndTxnMarker};
use fencepost_runtime::{Cx, Replica};
use fencepost_storage::{Beginning, Log, ProducerFiles, RecalledSegment, RemoteSegment};
use fencepost_types::{Offset, TransactionResult};

use super::{Job, Look, Step};
use crate::format::blocks::{batches_within, header_at};
use crate::format::description::Description;
use crate::format::names::Place;
use crate::pace::Pace;
use crate::store::Fault;
use crate::tiers::Tiers;

/// The blocks of one step.
const BLOCKS_MAX: usize = 8;
/// The part of the disk that must stay free. A full one would stop the producers of all topics.
const FREE_SHARE: u64 = 20;
/// What the search for a marker reads under the replica's lock at once.
const MARKER_SEARCH_BYTES: usize = 1 << 20;

struct Recall {
    replica: Arc<Replica>,
    upload: RemoteSegment,
    /// The offsets to copy back: those of `upload` between the previous upload and the first local segment.
    offsets: Range<Offset>,
    before: Option<RemoteSegment>,
    /// The producer state at their start. Without it, a rebuilt index would lack the aborts that begin in earlier segments.
    producers: ProducerFiles,
    /// The files, and how many blocks they have.
    begun: Option<(Description, RecalledSegment, usize)>,
    /// The aborted transactions whose markers follow this segment, each with its first batch here that consumers can still get.
    later_aborts: Vec<(AbortedTxn, Option<Offset>)>,
    pace: Pace,
    /// Whether the recall is that of a follower whose leader has turned tiering off, and not one of
    /// `topic untier`.
    is_left_behind: bool,
    /// The bytes that all recalls have yet to write, and this one's part of them.
    unwritten: (Arc<AtomicU64>, u64),
}

impl Drop for Recall {
    fn drop(&mut self) {
        self.set_unwritten(0);
    }
}

pub(super) fn due(look: &Look<'_>, log: &mut Log) -> Option<Box<dyn Job>> {
    let offset =
        (look.is_recalled() || look.tiers.is_left_behind(look)).then(|| log.offset_to_recall())??;
    let (upload, before) = log.remote()?.earliest_at(offset)?;
    let offsets = before.map_or(upload.base_offset, |it| it.end_offset)..offset.next();
    let producers = ProducerFiles::default();
    let (replica, unwritten) = (Arc::clone(look.replica), (Arc::clone(&look.tiers.recalling_bytes), 0));
    Some(Box::new(Recall {
        replica,
        upload,
        offsets,
        before,
        producers,
        begun: None,
        later_aborts: Vec::new(),
        pace: Pace::default(),
        is_left_behind: !look.is_recalled(),
        unwritten,
    }))
}

impl Job for Recall {
    fn step(&mut self, cx: &mut Cx, tiers: &Tiers) -> Result<Step, Fault> {
        self.go_on(cx, tiers).map_err(|fault| {
            if !self.is_left_behind && tiers.is_tiered(self.replica.topic_id) {
                return fault;
            }
            if !self.is_left_behind {
                return Fault::Local(format!(
                    "{fault}. Tiering is off, but the topic is being brought back to the disk; to give its remote records up, unset the \
                     cluster's setting that begins with fencepost.remote.log.recall"
                ));
            }
            Fault::Local(format!(
                "tiering is off, and this follower lacks the offsets below {0}: {fault}. If the store has lost them, reassign this \
                 replica to another broker, or give them up with `fencepost topic delete-records --before {0}`",
                self.offsets.end
            ))
        })
    }
}

impl Recall {
    fn go_on(&mut self, cx: &mut Cx, tiers: &Tiers) -> Result<Step, Fault> {
        let place = Place::new(&self.replica, self.upload);
        let wait_ms =
            self.pace.wait_ms(cx.now.mono, tiers.host.settings().fetch_bytes_per_second.unsigned_abs());
        if wait_ms > 0 {
            return Ok(Step::Again(wait_ms));
        }
        let Some((description, mut files, done)) = self.begun.take() else {
            return self.begin(cx, tiers, &place);
        };
        let all = description.blocks_from(self.offsets.start);
        let all = &all[..all.partition_point(|block| block.offsets.start < self.offsets.end)];
        let (blocks, mut bytes) = (&all[done..all.len().min(done + BLOCKS_MAX)], 0);
        if !blocks.is_empty() {
            self.check_space(tiers)?;
        }
        for block in blocks {
            let content = tiers.store.block(&place, block);
            tiers.notes.note_read(cx, &place, Some(&block.offsets), &content);
            let batches = batches_within(&content?, &self.offsets);
            self.find_aborted(&batches)?;
            files.append(&batches)?;
            bytes += block.len();
        }
        if !blocks.is_empty() {
            let done = done + blocks.len();
            self.begun = Some((description, files, done));
            self.set_unwritten(self.unwritten.1.saturating_sub(bytes));
            self.pace.begin(cx.now.mono, bytes);
            return Ok(Step::Again(0));
        }
        files.finish(&description.aborted)?;
        self.check_later_aborts()?;
        let producers = std::mem::take(&mut self.producers);
        let (offset, leader_epochs) = (self.offsets.start, description.leader_epochs);
        let beginning = Beginning { offset, leader_epochs, producers, segment: Some(files) };
        let is_back = self.replica.change_tiers(cx, |log| log.end_recall(beginning))??;
        if !is_back {
            return Ok(Step::Nothing);
        }
        tiers.recalled_bytes.fetch_add(self.upload.bytes, SeqCst);
        Ok(Step::Done)
    }

    fn set_unwritten(&mut self, bytes: u64) {
        self.unwritten.0.fetch_add(bytes, SeqCst);
        self.unwritten.0.fetch_sub(std::mem::replace(&mut self.unwritten.1, bytes), SeqCst);
    }

    fn find_aborted(&mut self, mut batches: &[u8]) -> Result<(), Fault> {
        let start = self.replica.with(|state| state.log.log_start_offset())?;
        while let Some(header) = header_at(batches).filter(|_| !self.later_aborts.is_empty()) {
            for (txn, first) in &mut self.later_aborts {
                if header.producer_id == txn.producer_id
                    && header.last_offset() >= txn.first_offset.max(start)
                {
                    first.get_or_insert(header.last_offset());
                }
            }
            batches = &batches[header.total_bytes()..];
        }
        Ok(())
    }

    /// Fails unless the local indexes hide each batch of this segment that a later marker aborts. Once the segment is back on the
    /// disk, nothing else does. They can show a later beginning than the description, if this replica began after DeleteRecords.
    fn check_later_aborts(&self) -> Result<(), Fault> {
        let Range { start, end } = self.offsets;
        let local = self.replica.with(|state| state.log.try_aborted_transactions_in(start, end))??;
        let is_hidden = |txn: &AbortedTxn, first: Offset| {
            local.iter().any(|it| {
                it.producer_id == txn.producer_id && (it.first_offset..it.last_offset).contains(&first)
            })
        };
        for (txn, first) in &self.later_aborts {
            if first.is_some_and(|first| !is_hidden(txn, first)) && !self.is_committed_here(txn)? {
                return Err(Fault::Local(format!(
                    "no local index lists the aborted transaction at offset {}, so its records stay in the remote store",
                    txn.first_offset
                )));
            }
        }
        Ok(())
    }

    /// Whether the producer's next marker on the disk is a commit. An unclean election has then lost the abort that the upload knew.
    fn is_committed_here(&self, txn: &AbortedTxn) -> Result<bool, Fault> {
        let mut next = self.offsets.end;
        loop {
            let read = self
                .replica
                .with(|state| state.log.read(next, MARKER_SEARCH_BYTES, state.log.high_watermark(), true))?;
            let Some(slice) = read.ok().filter(|it| it.next_offset > next) else { return Ok(false) };
            let mut own = Batches::new(slice.records)
                .map_while(Result::ok)
                .filter(|it| it.header().producer_id == txn.producer_id);
            if let Some(batch) = own.find(|it| it.header().is_control()) {
                let marker = batch.verify_crc().ok().and_then(|()| EndTxnMarker::from_batch(&batch).ok()?);
                return Ok(marker.is_some_and(|it| it.result == TransactionResult::Commit));
            }
            next = slice.next_offset;
        }
    }

    /// Fails unless the disk has room for all running recalls, and keeps a share free for the producers. A large disk with less than
    /// that share still has much room, so the recalls may together take the same share of what is free.
    fn check_space(&mut self, tiers: &Tiers) -> Result<(), Fault> {
        let space = self.replica.directory().map(|it| it.log_dir.disk().space()).transpose()?.flatten();
        let unwritten = self.unwritten.0.load(SeqCst);
        let taken = tiers.recalled_bytes.load(SeqCst) + unwritten;
        let kept = |total_bytes: u64| (total_bytes / FREE_SHARE).min(taken.saturating_mul(FREE_SHARE));
        if space.is_some_and(|it| it.usable_bytes < unwritten + kept(it.total_bytes)) {
            self.set_unwritten(0);
            return Err(Fault::Local(
                "the disk has no room for the remote segments; a twentieth of it stays free".into(),
            ));
        }
        Ok(())
    }

    fn begin(&mut self, cx: &Cx, tiers: &Tiers, place: &Place) -> Result<Step, Fault> {
        self.set_unwritten(self.upload.bytes);
        self.check_space(tiers)?;
        let last = self.offsets.start.plus(-1);
        if last >= self.replica.with(|state| state.log.log_start_offset())? {
            let lacks = || Fault::Local(format!("its list of remote segments lacks offset {last}"));
            let place = Place::new(&self.replica, self.before.ok_or_else(lacks)?);
            let description = tiers.store.description(&place);
            tiers.notes.note_read(cx, &place, None, &description);
            self.producers = description?.producers;
        }
        let description = tiers.store.description(place);
        tiers.notes.note_read(cx, place, None, &description);
        let description = description?;
        let files = self
            .replica
            .with(|state| state.log.begin_recall(self.upload, self.offsets.clone(), cx.now))??;
        let end = self.offsets.end;
        let later = description.aborted.iter().filter(|txn| txn.first_offset < end && txn.last_offset >= end);
        self.later_aborts = later.map(|txn| (*txn, None)).collect();
        self.begun = Some((description, files, 0));
        Ok(Step::Again(0))
    }
}
