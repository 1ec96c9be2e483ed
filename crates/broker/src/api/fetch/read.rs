//! Reading the partitions of a Fetch.

use std::sync::Arc;

use fencepost_engine::{Cx, FetchIsolation, Flow, Replica, ReplicaState};
use fencepost_partition::AbortedTxn;
use fencepost_storage::{Log, LogRecords, ReadError};
use fencepost_types::{BrokerId, ErrorCode, LeaderEpoch, Offset};

use super::session::{FetchKey, FetchParams};
use super::{Reading, Wanted};
use crate::cluster::throttles::Throttle;

/// The most record bytes that a response holds in memory. The rest stays in files until it is sent, so a client that
/// never reads costs little memory. Below this size a copy is cheaper than a second disk call.
const HELD_BYTES_MAX: usize = 64 * 1024;

/// The result for one partition.
pub(crate) struct Part {
    pub(crate) key: FetchKey,
    pub(crate) outcome: Outcome,
}

/// Records, a diverging epoch, or an error.
pub(crate) enum Outcome {
    Read(Read),
    Diverging { epoch: LeaderEpoch, end_offset: Offset, at: Watermarks },
    Refused { code: ErrorCode, by_log: bool },
}

/// A log's offsets at the time of the read.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Watermarks {
    pub(crate) high_watermark: Offset,
    pub(crate) last_stable_offset: Offset,
    pub(crate) log_start_offset: Offset,
}

pub(crate) struct Read {
    pub(crate) at: Watermarks,
    pub(crate) records: LogRecords,
    /// `None` for read_uncommitted, which differs from an empty list (producer-state trap 30).
    pub(crate) aborted: Option<Vec<AbortedTxn>>,
    /// The follower from which the consumer should read instead.
    pub(crate) read_replica: Option<BrokerId>,
}

impl Part {
    pub(crate) fn bytes(&self) -> usize {
        match &self.outcome {
            Outcome::Read(read) => read.records.bytes(),
            Outcome::Diverging { .. } | Outcome::Refused { .. } => 0,
        }
    }
}

/// Reads all partitions in order, within the limits. The first one that has records gives at least one batch, whatever
/// its size (wire-apis trap 30).
pub(crate) fn read_all(cx: &mut Cx, throttle: &Throttle, reading: &Reading, wanted: &[Wanted]) -> Vec<Part> {
    let mut limits = Limits { bytes_max: reading.bytes_max, held_bytes_max: HELD_BYTES_MAX };
    let mut found_records = false;
    let mut parts = Vec::with_capacity(wanted.len());
    for one in wanted {
        let mut read = |replica: &Arc<Replica>, state: &mut ReplicaState| {
            let at = check_params(reading, state, &one.params)?;
            let (mut end, mut is_counted) = (reading.isolation.end_offset(&state.log), false);
            if let Some(follower) = reading.follower {
                state.note_response_to(cx.now.mono, follower.id, follower.connection);
                is_counted = state.config.replication.is_leader_throttled;
                if obeys_throttle(cx, replica, state, follower.id) && throttle.delay_ms(cx.now.mono) > 0 {
                    end = one.params.offset;
                }
            } else if one.read_replica.is_some() {
                end = one.params.offset;
            }
            if let Some(error) = state.log.failed_read() {
                replica.read_failed(cx, state, &error.clone().into());
            }
            let read = read_one(reading, state, &one.params, end, limits, !found_records);
            if let Err(ReadError::Storage(error)) = &read {
                replica.read_failed(cx, state, error);
            }
            let (records, aborted) = read.map_err(|error| refused(error.code()))?;
            if is_counted {
                throttle.record(cx.now.mono, records.bytes());
            }
            Ok(Read { at, records, aborted, read_replica: one.read_replica })
        };
        let outcome = match one.found.as_ref().map(|replica| replica.with(|state| read(replica, state))) {
            Ok(Ok(Ok(read))) => Outcome::Read(read),
            Ok(Ok(Err(outcome))) => outcome,
            Ok(Err(code)) => refused(code),
            Err(&code) => Outcome::Refused { code, by_log: is_by_log(code) },
        };
        let part = Part { key: one.key.clone(), outcome };
        found_records |= part.bytes() > 0;
        limits.take(&part);
        parts.push(part);
    }
    parts
}

/// Whether Kafka finds this error of a lookup only when it reads the log. Such an error ends a consumer's wait.
pub(super) fn is_by_log(code: ErrorCode) -> bool {
    matches!(code, ErrorCode::InconsistentTopicId | ErrorCode::NotLeaderOrFollower)
}

/// Whether the leader's throttle may hold records back from a follower. What the others get only counts toward it.
///
/// Differs from Kafka, which also throttles a follower that is about to join the ISR, while `acks=all` waits for it.
pub(super) fn obeys_throttle(cx: &Cx, replica: &Replica, state: &ReplicaState, id: BrokerId) -> bool {
    state.config.replication.is_leader_throttled && !replica.awaits(cx, state, id)
}

/// Counts the parts that a response is about to carry.
pub(crate) fn count(reading: &Reading, wanted: &[Wanted], parts: &[Part]) {
    let bytes_out = if reading.follower.is_some() { Flow::ReplicationBytesOut } else { Flow::BytesOut };
    for (wanted, part) in wanted.iter().zip(parts) {
        let Ok(replica) = &wanted.found else { continue };
        replica.traffic.add(Flow::Fetches, 1);
        if matches!(part.outcome, Outcome::Refused { .. }) {
            replica.traffic.add(Flow::FailedFetches, 1);
        } else if part.bytes() > 0 {
            replica.traffic.add(bytes_out, part.bytes());
        }
    }
}

/// What remains of the limits for the following partitions.
#[derive(Clone, Copy, Debug)]
struct Limits {
    /// Bytes of records.
    bytes_max: usize,
    /// Bytes of records that are held in memory.
    held_bytes_max: usize,
}

impl Limits {
    fn take(&mut self, part: &Part) {
        self.bytes_max = self.bytes_max.saturating_sub(part.bytes());
        if let Outcome::Read(Read { records: LogRecords::Held(bytes), .. }) = &part.outcome {
            self.held_bytes_max = self.held_bytes_max.saturating_sub(bytes.len());
        }
    }
}

fn refused(code: ErrorCode) -> Outcome {
    Outcome::Refused { code, by_log: true }
}

/// The checks before any read, in the order of cluster §12.1. Returns the log's offsets, or the outcome if a check fails.
pub(crate) fn check_params(
    reading: &Reading,
    state: &ReplicaState,
    params: &FetchParams,
) -> Result<Watermarks, Outcome> {
    check_epoch(state, params.current_leader_epoch).map_err(refused)?;
    if reading.needs_leader {
        state.tenure().map_err(refused)?;
    }
    if reading.follower.is_some_and(|follower| state.isr().follower(follower.id).is_none()) {
        // A reassignment adds replicas within a leader epoch, so this broker may be the one that is behind.
        let has_epoch = params.current_leader_epoch >= 0;
        return Err(refused(if has_epoch {
            ErrorCode::UnknownLeaderEpoch
        } else {
            ErrorCode::NotLeaderOrFollower
        }));
    }
    let log = &state.log;
    let at = Watermarks {
        high_watermark: log.high_watermark(),
        last_stable_offset: log.last_stable_offset(),
        log_start_offset: log.log_start_offset(),
    };
    if params.offset < at.log_start_offset {
        return Err(refused(ErrorCode::OffsetOutOfRange));
    }
    if params.last_fetched_epoch >= 0 {
        let fetched = LeaderEpoch(params.last_fetched_epoch);
        match log.end_offset_for_epoch(fetched) {
            None => return Err(refused(ErrorCode::OffsetOutOfRange)),
            Some((epoch, end_offset)) if epoch < fetched || end_offset < params.offset => {
                return Err(Outcome::Diverging { epoch, end_offset, at });
            }
            Some(_) => {}
        }
    }
    if params.offset > log.log_end_offset() {
        return Err(refused(ErrorCode::OffsetOutOfRange));
    }
    if reading.follower.is_some_and(|follower| follower.is_replaced()) {
        return Err(refused(ErrorCode::NotLeaderOrFollower));
    }
    Ok(at)
}

/// The records below `end`, and for read_committed the aborted transactions among them.
fn read_one(
    reading: &Reading,
    ReplicaState { log, .. }: &ReplicaState,
    params: &FetchParams,
    end: Offset,
    limits: Limits,
    is_first: bool,
) -> Result<(LogRecords, Option<Vec<AbortedTxn>>), ReadError> {
    let bytes_max = (params.bytes_max.max(0) as usize).min(limits.bytes_max);
    let at_least_one = is_first && params.bytes_max >= 0;
    let find = if reading.follower.is_some() { Log::find } else { Log::find_for_consumer };
    let slice = find(log, params.offset, bytes_max, end, at_least_one, limits.held_bytes_max)?;
    let aborted = (reading.isolation == FetchIsolation::TxnCommitted).then(|| {
        if slice.records.bytes() == 0 { Vec::new() } else { log.aborted_transactions(params.offset, &slice) }
    });
    Ok((slice.records, aborted))
}

/// Fails unless the client's leader epoch is the current one. A negative epoch skips the check.
pub(crate) fn check_epoch(state: &ReplicaState, current_leader_epoch: i32) -> Result<(), ErrorCode> {
    match current_leader_epoch {
        ..0 => Ok(()),
        epoch if epoch < state.leader_epoch.0 => Err(ErrorCode::FencedLeaderEpoch),
        epoch if epoch > state.leader_epoch.0 => Err(ErrorCode::UnknownLeaderEpoch),
        _ => Ok(()),
    }
}
