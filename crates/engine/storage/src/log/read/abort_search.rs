//! Collects the aborted transactions of a read. Old index entries are on disk, and are read without the log's lock.

use fencepost_partition::{AbortedTxn, collect_aborted};
use fencepost_types::Offset;

use super::slice::ReadSlice;
use crate::disk::DiskResult;
use crate::error::StorageError;
use crate::file_part::Lease;
use crate::index::OffsetEntry;
use crate::index_block::{Block, Lookup};
use crate::log::Log;

/// More blocks take too long for a thread that must not wait, even if they are cached.
const BLOCKS_TRIED_MAX: usize = 8;

/// [`Log::try_aborted_transactions`] in steps. It holds the index files, so its result belongs to the slice even if retention
/// or a cleaning removes segments meanwhile.
#[derive(Debug)]
pub struct AbortSearch {
    from: Offset,
    upper_bound: Offset,
    /// May lower the bound.
    ceiling: Option<Ceiling>,
    found: Vec<AbortedTxn>,
    /// Whether the store has supplied some of `found`, which the disk may have too.
    is_remote: bool,
    unread: Vec<Block<AbortedTxn>>,
    failure: Option<Failure>,
    /// Set if there are files to read.
    lease: Option<Lease>,
}

/// The first index entry behind a slice. As in Kafka, the bound is derived from byte positions, not from the batches
/// (producer-state trap 28).
#[derive(Debug)]
struct Ceiling {
    lookup: Lookup<OffsetEntry>,
    segment_base: Offset,
    segment_end: Offset,
    slice_end: Offset,
}

impl Ceiling {
    fn offset(&self) -> Offset {
        let named = self.lookup.after.map(|entry| self.segment_base.plus(i64::from(entry.relative_offset)));
        named.unwrap_or(self.segment_end).max(self.slice_end)
    }
}

#[derive(Debug)]
enum Failure {
    Storage(StorageError),
    Changed(Block<AbortedTxn>),
}

impl AbortSearch {
    /// Begins the search for `slice`, which `log` has just returned for `offset`. It reads no file.
    ///
    /// Source: Kafka LocalLog.addAbortedTransactions.
    pub fn new<R>(log: &Log, offset: Offset, slice: &ReadSlice<R>) -> Self {
        let at = log.segments.partition_point(|segment| segment.base_offset < slice.segment_base);
        let segment = log.segments.get(at).filter(|found| found.base_offset == slice.segment_base);
        let ceiling = segment.map(|segment| Ceiling {
            lookup: segment.offset_index.around_position(slice.end_position),
            segment_base: segment.base_offset,
            segment_end: log.segments.get(at + 1).map_or(log.log_end_offset, |next| next.base_offset),
            slice_end: slice.next_offset,
        });
        let upper_bound = ceiling.as_ref().map_or(slice.next_offset, Ceiling::offset);
        let mut search = Self::within(log, offset, upper_bound, at);
        let may_find = !search.found.is_empty() || !search.unread.is_empty();
        search.ceiling = ceiling.filter(|ceiling| may_find && ceiling.lookup.between.is_some());
        search.lease = search.needs_read().then(|| log.lease.clone());
        search
    }

    /// Begins the search for the aborted transactions that overlap `[from, to)` and have their markers on this disk, or are
    /// [late](Log::add_late_abort). It reads no file.
    pub fn of_offsets(log: &Log, from: Offset, to: Offset) -> Self {
        let mut search = Self::within(log, from, to, log.floor_index(from).unwrap_or(0));
        let late = log.remote().into_iter().flat_map(|remote| &remote.late_aborts);
        let is_released = |txn: &&AbortedTxn| (from..log.first_segment_base()).contains(&txn.last_offset);
        search.found.extend(late.filter(is_released));
        Self { lease: search.needs_read().then(|| log.lease.clone()), ..search }
    }

    /// [`Self::of_offsets`] for batches of the remote store, whose description has these aborts. The disk can have more: if the log
    /// lost a marker after the upload, a later abort marker has ended that transaction.
    pub fn of_remote(log: &Log, from: Offset, to: Offset, described: &[AbortedTxn]) -> Self {
        let mut search = Self { is_remote: true, ..Self::of_offsets(log, from, to) };
        search.found.extend(described.iter().filter(|txn| txn.last_offset >= from));
        search
    }

    fn within(log: &Log, from: Offset, upper_bound: Offset, first_segment: usize) -> Self {
        let segments = log.segments.get(first_segment..).unwrap_or(&[]);
        let mut failure = None;
        let known = segments.iter().flat_map(|segment| {
            if let Some(error) = segment.txn_index.refutation() {
                failure = Some(Failure::Storage(error));
            }
            segment.txn_index.known_from(|it| it.last_offset < from)
        });
        let mut unread = Vec::new();
        // The last entry of a block tells whether the search must go on behind it.
        let entries = known.map(|(entry, block)| {
            unread.extend(block);
            Ok::<_, !>(entry)
        });
        let Ok(found) = collect_aborted(from, upper_bound, entries);
        Self { from, upper_bound, ceiling: None, found, is_remote: false, unread, failure, lease: None }
    }

    /// Whether [`Self::read`] has anything to do.
    pub fn needs_read(&self) -> bool {
        self.ceiling.is_some() || !self.unread.is_empty()
    }

    /// Reads the indexes. It may wait for the device.
    pub fn read(&mut self) {
        if let Some(mut ceiling) = self.ceiling.take() {
            ceiling.lookup.narrow();
            self.upper_bound = ceiling.offset();
        }
        while let Some(block) = self.unread.pop() {
            self.take_in(block.read(), block);
        }
    }

    /// [`Self::read`], or false if that might wait.
    pub fn try_read(&mut self) -> bool {
        if let Some(ceiling) = self.ceiling.take_if(|ceiling| ceiling.lookup.try_narrow()) {
            self.upper_bound = ceiling.offset();
        }
        while self.unread.len() <= BLOCKS_TRIED_MAX
            && let Some(read) = self.unread.last().and_then(Block::try_read)
            && let Some(block) = self.unread.pop()
        {
            self.take_in(read, block);
        }
        !self.needs_read()
    }

    fn take_in(&mut self, read: DiskResult<Option<Vec<AbortedTxn>>>, block: Block<AbortedTxn>) {
        match read {
            Ok(Some(mut entries)) => {
                // The last one was in memory.
                entries.pop();
                let entries = entries.into_iter().map(Ok::<_, !>);
                let Ok(found) = collect_aborted(self.from, self.upper_bound, entries);
                self.found.extend(found);
            }
            Ok(None) => self.failure = Some(Failure::Changed(block)),
            Err(error) => self.failure = Some(Failure::Storage(error.into())),
        }
    }

    /// The aborted transactions, ordered by first offset. `None` if `log` has changed so that the slice must be read again.
    /// It does the reads that are left.
    ///
    /// Errors: a transaction index is damaged, or the disk fails.
    pub fn finish(mut self, log: &Log) -> Result<Option<Vec<AbortedTxn>>, StorageError> {
        self.read();
        if self.lease.is_some_and(|lease| !lease.is_same(&log.lease)) {
            return Ok(None);
        }
        match self.failure {
            None => {
                self.found.retain(|entry| entry.first_offset < self.upper_bound);
                self.found.sort_by_key(|entry| (entry.first_offset, entry.last_offset));
                if self.is_remote {
                    self.found.dedup_by_key(|entry| (entry.first_offset, entry.producer_id));
                }
                Ok(Some(self.found))
            }
            Some(Failure::Storage(error)) => Err(error),
            Some(Failure::Changed(block)) => {
                let index = log.segments.iter().map(|it| &it.txn_index).find(|index| index.has(&block));
                index.map_or(Ok(None), |index| Err(index.reject(&block)))
            }
        }
    }

    fn run(self, log: &Log) -> Result<Vec<AbortedTxn>, StorageError> {
        Ok(self.finish(log)?.expect("a borrowed log does not change"))
    }
}

impl Log {
    /// The aborted transactions for `slice`, which [`Log::read`] returned for `offset`, ordered by first offset. May
    /// include some beyond the data.
    ///
    /// Errors: a transaction index is damaged, or the disk fails.
    pub fn try_aborted_transactions<R>(
        &self,
        offset: Offset,
        slice: &ReadSlice<R>,
    ) -> Result<Vec<AbortedTxn>, StorageError> {
        AbortSearch::new(self, offset, slice).run(self)
    }

    /// The aborted transactions that overlap `[from, to)`, ordered by first offset.
    ///
    /// Errors: as [`Log::try_aborted_transactions`].
    pub fn try_aborted_transactions_in(
        &self,
        from: Offset,
        to: Offset,
    ) -> Result<Vec<AbortedTxn>, StorageError> {
        AbortSearch::within(self, from, to, self.floor_index(from).unwrap_or(0)).run(self)
    }

    /// [`Log::try_aborted_transactions`] for tests. It panics at an error, because a shorter list would expose aborted records.
    pub fn aborted_transactions<R>(&self, offset: Offset, slice: &ReadSlice<R>) -> Vec<AbortedTxn> {
        self.try_aborted_transactions(offset, slice).expect("the transaction indexes can be read")
    }

    /// [`Log::try_aborted_transactions_in`] for tests. It panics at an error.
    pub fn aborted_transactions_in(&self, from: Offset, to: Offset) -> Vec<AbortedTxn> {
        self.try_aborted_transactions_in(from, to).expect("the transaction indexes can be read")
    }
}
