//! The partitions of a Fetch whose offsets are only in the remote store. They are read from its cache, and one that misses it gets no
//! records this time. So no local partition waits for them.

use std::sync::{Arc, Weak};

use fencepost_engine::{Cx, FetchIsolation, Replica, ReplicaState};
use fencepost_storage::{AbortSearch, Log};
use fencepost_tiered::{Block, Demand, Found, RemoteReads, RemoteWait, Slice};
use fencepost_types::Offset;

use super::{Reading, Wanted};

/// The most partitions for which one Fetch has blocks loaded. More would be evicted before a response had room for them.
const LOADS_MAX: usize = 8;

/// One Fetch's use of the store.
pub(super) struct RemoteFetch {
    reads: Arc<RemoteReads>,
    loads: usize,
}

/// What a remote partition gives a response.
#[allow(clippy::large_enum_variant, reason = "it lives on the stack for one read")]
pub(super) enum RemotePart {
    /// Batches of this block, and the search for aborts on the disk if the reader needs those.
    Batches(Arc<Block>, Slice, Option<AbortSearch>),
    Nothing,
    Failed,
    /// The next batch is on the disk, from this offset on.
    Local(Offset),
}

/// Whether the next batch for this reader is not on the disk.
pub(super) fn is_remote(log: &Log, offset: Offset, isolation: FetchIsolation) -> bool {
    offset < log.local_log_start_offset()
        && (log.log_start_offset()..isolation.end_offset(log)).contains(&offset)
}

impl RemoteFetch {
    pub(super) fn new(reads: Arc<RemoteReads>) -> Self {
        Self { reads, loads: 0 }
    }

    /// Makes a Fetch for remote offsets wait for the store even if it asks for no wait. Its client would
    /// otherwise take the empty response for the end of the log.
    pub(super) fn allow_wait(reads: &RemoteReads, reading: &mut Reading, wanted: &[Wanted]) {
        let has_remote = |one: &Wanted| {
            let check = |replica: &Arc<Replica>| {
                replica.with(|state| is_remote(&state.log, one.params.offset, reading.isolation))
            };
            one.found.as_ref().is_ok_and(|replica| check(replica) == Ok(true))
        };
        if (reading.max_wait_ms <= 0 || reading.bytes_min == 0) && wanted.iter().any(has_remote) {
            (reading.max_wait_ms, reading.bytes_min) = (reads.fetch_wait_ms(), 1);
        }
    }

    /// Has `waiter` told when the store has responded. Returns true instead if there are batches to read now. After a failure the Fetch
    /// waits for its deadline, which keeps its client from spinning.
    pub(super) fn wait(
        &mut self,
        cx: &mut Cx,
        replica: &Replica,
        offset: Offset,
        waiter: Weak<dyn RemoteWait>,
    ) -> bool {
        let found = replica.with(|state| self.find(cx, replica, &state.log, offset, Demand::Wait(waiter)));
        !matches!(found, Ok(Found::Loading | Found::Failed))
    }

    /// Reads as [`Log::find`] does. The caller holds the lock of `replica`.
    pub(super) fn read(
        &mut self,
        cx: &mut Cx,
        (replica, ReplicaState { log, .. }): (&Replica, &ReplicaState),
        reading: &Reading,
        offset: Offset,
        (bytes_max, min_one_message): (usize, bool),
    ) -> RemotePart {
        let bound = reading.isolation.end_offset(log);
        if offset >= bound {
            return RemotePart::Nothing;
        }
        let (block, end) = match self.find(cx, replica, log, offset, Demand::Load) {
            Found::Block(block, end) => (block, end),
            Found::Loading => return RemotePart::Nothing,
            Found::Failed => return RemotePart::Failed,
            Found::Local(offset) => return RemotePart::Local(offset),
        };
        let batches = block.batches(offset, end.min(bound));
        let batches = if reading.is_debugging { batches } else { block.without_emptied(batches) };
        let Some(slice) = block.slice(block.fitting(batches, bytes_max, min_one_message)) else {
            return RemotePart::Nothing;
        };
        self.reads.note_read(log, &block, slice.next_offset);
        let is_committed = reading.isolation == FetchIsolation::TxnCommitted;
        let aborts = is_committed.then(|| AbortSearch::of_offsets(log, offset, slice.next_offset));
        RemotePart::Batches(block, slice, aborts)
    }

    fn find(&mut self, cx: &mut Cx, replica: &Replica, log: &Log, offset: Offset, demand: Demand) -> Found {
        let found = self.reads.find(
            cx,
            replica,
            log,
            offset,
            if self.loads < LOADS_MAX { demand } else { Demand::Peek },
        );
        self.loads += usize::from(matches!(found, Found::Loading));
        found
    }
}
