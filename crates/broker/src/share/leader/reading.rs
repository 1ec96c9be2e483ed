//! Finds out which batches a log has at some offsets, and which of them a group may get. It reads only headers and indexes, and
//! holds the replica's lock over no read.

use std::ops::Range;
use std::sync::Arc;

use fencepost_engine::{Cx, FetchIsolation, Replica, ReplicaState};
use fencepost_partition::AbortedTxn;
use fencepost_records::BatchHeader;
use fencepost_share::LogBatch;
use fencepost_storage::{BatchListing, FilePart, ReadError};
use fencepost_types::{ErrorCode, Offset};

/// Which reads a thread may do.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Reads {
    /// Those that need not wait for the disk.
    Cached,
    Any,
}

/// All batches that the log has at `offsets`.
pub(super) struct Listed {
    pub(super) offsets: Range<Offset>,
    pub(super) batches: Vec<LogBatch>,
    listing: Option<BatchListing>,
}

impl Listed {
    /// The bytes of the batches at these indexes.
    pub(super) fn part(&self, indexes: Range<usize>) -> Option<FilePart> {
        self.listing.as_ref()?.part(indexes)
    }
}

/// Lists the beginning of `wanted`. `None` if that must be tried again on a disk thread, because it needs the device or the log has
/// changed.
pub(super) fn list(
    cx: &mut Cx,
    replica: &Arc<Replica>,
    wanted: Range<Offset>,
    bytes_max: usize,
    isolation: FetchIsolation,
    reads: Reads,
) -> Result<Option<Listed>, ErrorCode> {
    let start = wanted.start;
    let begun = locked(cx, replica, start, |ReplicaState { log, .. }| {
        let end = isolation.end_offset(log);
        Ok(Some((BatchListing::begin(log, wanted, end, bytes_max)?, end)))
    });
    let mut listing = match begun? {
        Some((Some(listing), _)) => listing,
        Some((None, end)) => {
            return Ok(Some(Listed { offsets: start..end, batches: Vec::new(), listing: None }));
        }
        None => return Ok(None),
    };
    if reads == Reads::Any {
        listing.read();
    } else if !listing.try_read() {
        return Ok(None);
    }
    let filters =
        isolation == FetchIsolation::TxnCommitted && listing.headers().any(BatchHeader::is_transactional);
    let finished = locked(cx, replica, start, |ReplicaState { log, .. }| {
        Ok(listing.finish(log)?.then(|| filters.then(|| listing.abort_search(log))))
    });
    let aborted = match finished? {
        None => None,
        Some(None) => Some(Vec::new()),
        Some(Some(mut search)) => {
            if reads == Reads::Any {
                search.read();
            } else if !search.try_read() {
                return Ok(None);
            }
            locked(cx, replica, start, |state| Ok(search.finish(&state.log)?))?
        }
    };
    Ok(aborted.map(|aborted| Listed {
        offsets: listing.offsets(),
        batches: classify(&listing, aborted),
        listing: Some(listing),
    }))
}

/// Runs one step under the replica's lock, and reports damage as a Fetch does.
fn locked<T>(
    cx: &mut Cx,
    replica: &Arc<Replica>,
    offset: Offset,
    step: impl FnOnce(&ReplicaState) -> Result<Option<T>, ReadError>,
) -> Result<Option<T>, ErrorCode> {
    replica.as_leader(|state| {
        if let Some(error) = state.log.failed_read() {
            replica.read_failed(cx, state, &error.clone().into());
        }
        step(state).or_else(|error| {
            // Otherwise the log start has passed the offset, and the share partition is about to follow it.
            let ReadError::Storage(cause) = &error else { return Ok(None) };
            if !replica.scrub_after(cx, state, offset, cause) {
                replica.read_failed(cx, state, cause);
            }
            Err(error.code())
        })
    })?
}

fn classify(listing: &BatchListing, mut aborted: Vec<AbortedTxn>) -> Vec<LogBatch> {
    aborted.sort_unstable_by_key(|txn| (txn.producer_id, txn.last_offset));
    let is_aborted = |header: &BatchHeader| {
        let next = aborted.partition_point(|txn| {
            (txn.producer_id, txn.last_offset) < (header.producer_id, header.base_offset)
        });
        let txn = aborted.get(next).filter(|txn| txn.producer_id == header.producer_id);
        let is_inside = txn.is_some_and(|txn| txn.first_offset <= header.last_offset());
        is_inside && header.is_transactional() && !header.is_control()
    };
    let batches = listing.headers().map(|header| {
        let is_deliverable = header.record_count != 0 && !is_aborted(header);
        let mut batch =
            LogBatch::new(header.base_offset..header.next_offset(), header.total_bytes(), is_deliverable);
        batch.is_marker = header.is_control();
        batch
    });
    batches.collect()
}
