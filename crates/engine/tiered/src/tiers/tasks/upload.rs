//! Uploads one closed segment: its objects, then its description, and then the log's note of it.

use std::sync::Arc;
use std::sync::atomic::Ordering::SeqCst;

use bytes::Bytes;
use fencepost_config::{TRANSACTION_STATE_TOPIC, TieredTopicConfig};
use fencepost_runtime::{Cx, Replica, ReplicaState, Tenure};
use fencepost_storage::{ClosedSegment, FilePart, Log, ProducerFiles, RemoteLog, RemoteSegment};
use fencepost_types::{BrokerId, Millis, Offset};

use super::{Job, Look, Step};
use crate::deletion::{Evidence, Verdict, verdict};
use crate::format::OBJECT_BYTES;
use crate::format::blocks::BlockBuilder;
use crate::format::description::Description;
use crate::format::names::{Folder, Place, Role, Stem};
use crate::report::HeldUpload;
use crate::store::{Fault, conflict};
use crate::tiers::Tiers;

struct Upload {
    replica: Arc<Replica>,
    closed: ClosedSegment,
    /// The brokers of the other replicas.
    others: Vec<BrokerId>,
    begun: Option<Begun>,
}

pub(crate) struct Begun {
    /// The leadership in which the upload began. After it, a truncation could change the segment's batches.
    tenure: Tenure,
    place: Place,
    /// The description, which gets its blocks after the last object.
    description: Description,
    records: FilePart,
    blocks: Option<BlockBuilder>,
    objects: u64,
    last_content: Option<Bytes>,
    /// Whether the store has refused the name of the next object.
    has_conflict: bool,
}

impl Begun {
    pub(crate) fn stem(&self) -> Stem {
        Stem::of(&self.place.upload)
    }

    fn create(&mut self, tiers: &Tiers, name: &str, content: Bytes) -> Result<(), Fault> {
        self.has_conflict = false;
        self.has_conflict = !tiers.store.try_create(name, content)?;
        if self.has_conflict { Err(conflict(name)) } else { Ok(()) }
    }

    /// Whether the upload should go on: this broker still leads as it did, and the log start has not passed the segment.
    pub(crate) fn is_wanted(&self, state: &ReplicaState) -> bool {
        state.tenure() == Ok(self.tenure)
            && state.log.remote().is_some()
            && state.log.log_start_offset() < self.place.upload.end_offset
    }
}

/// The closed segments on the disk whose offsets the listed uploads do not all hold, or hold in one that `is_damaged`.
pub(crate) fn pending<'a>(
    log: &'a Log,
    is_damaged: impl Fn(u64) -> bool + 'a,
) -> impl Iterator<Item = ClosedSegment> + 'a {
    let start = log.local_log_start_offset();
    log.closed_segments_from(start).filter(move |closed| {
        let offsets = closed.base_offset.max(start)..closed.end_offset;
        !offsets.is_empty()
            && log.remote().is_none_or(|remote| {
                remote.first_hole(offsets.clone()).is_some()
                    || remote.segments_in(offsets).any(|it| is_damaged(it.id))
            })
    })
}

/// The open transaction that keeps closed segments from the store, if there is one.
pub(crate) fn held(replica: &Replica, state: &ReplicaState) -> Option<HeldUpload> {
    let open = state.log.producer_states().oldest_open_transaction()?;
    let kept = pending(&state.log, |_| false).filter(|closed| closed.end_offset > open.first_offset);
    Some(HeldUpload {
        bytes: kept.map(|closed| closed.bytes).reduce(|sum, bytes| sum + bytes)?,
        partition: replica.name.clone(),
        producer_id: open.producer_id,
        transactional_id: state.last_write(open.producer_id).and_then(|last| last.transactional_id.clone()),
        first_offset: open.first_offset,
    })
}

pub(super) fn due(look: &Look<'_>, log: &mut Log) -> Option<Box<dyn Job>> {
    let closed = pending(log, |id| look.tiers.notes.is_damaged(id))
        .next()
        .filter(|_| look.leads && look.moves_segments())?;
    let later_bytes = log.closed_segments_from(closed.end_offset).map(|it| it.bytes).sum::<u64>()
        + log.active_segment_bytes();
    let is_due = closed.end_offset <= log.last_stable_offset()
        && has_waited(look.topic, &closed, later_bytes, look.cx.now.wall);
    is_due.then(|| {
        Box::new(Upload {
            replica: Arc::clone(look.replica),
            closed,
            others: look.peers.others.clone(),
            begun: None,
        }) as _
    })
}

/// Whether `remote.copy.lag.ms` or `remote.copy.lag.bytes` has passed. A segment without a timestamp does not wait.
/// As in Kafka, neither does one with a timestamp in the future.
fn has_waited(topic: &TieredTopicConfig, closed: &ClosedSegment, later_bytes: u64, now: Millis) -> bool {
    let (ms, bytes) = topic.copy_lag();
    let is_old = ms == 0 || (ms > 0 && !(0..ms).contains(&now.since(closed.largest_timestamp)));
    is_old || u64::try_from(bytes).is_ok_and(|bytes| later_bytes >= bytes)
}

impl Job for Upload {
    fn step(&mut self, cx: &mut Cx, tiers: &Tiers) -> Result<Step, Fault> {
        let stepped = match self.begun.take() {
            None => self.begin(cx, tiers),
            Some(begun) if self.replica.with(|state| begun.is_wanted(state)) != Ok(true) => {
                abandon(tiers, &begun);
                Ok(Step::Done)
            }
            Some(begun) if begun.objects * OBJECT_BYTES < self.closed.bytes => self.copy(cx, tiers, begun),
            Some(begun) => self.end(cx, tiers, begun),
        };
        stepped.inspect_err(|fault| {
            tiers.attempts.note_failure(Folder::of(&self.replica), fault);
            tiers.notes.count(&self.replica.name.topic, |it| it.failed_copies += 1);
        })
    }
}

impl Upload {
    fn begin(&mut self, cx: &mut Cx, tiers: &Tiers) -> Result<Step, Fault> {
        let (replica, closed) = (&self.replica, self.closed);
        let Ok(tenure) = replica.tenure() else { return Ok(Step::Nothing) };
        tiers.store.confirm()?;
        if let Some(id) = tiers.store.first_unsigned(&self.others)? {
            return Err(Fault::Local(format!(
                "nothing is uploaded, because broker {id} has not written to this remote store; check that all brokers have the same one"
            )));
        }
        let (folder, interval_ms) = (Folder::of(replica), tiers.host.settings().task_interval_ms);
        let begin_anew = || tiers.attempts.begin(cx.now.mono, interval_ms, folder, closed.base_offset);
        match tiers.attempts.resume(folder).filter(|it| closed.is(&it.place.upload)) {
            None => begin_anew()?,
            // A name can stay in conflict for good, so the segment gets new names as often as it may be uploaded.
            Some(begun) if begun.has_conflict && begin_anew().is_ok() => abandon(tiers, &begun),
            Some(begun) => {
                self.begun = Some(begun);
                return Ok(Step::Again(0));
            }
        }
        tiers.notes.count(&replica.name.topic, |it| it.copies += 1);
        tiers.mark_durably()?;
        // Only a tiered log is swept, and an upload that fails can leave objects.
        let begin = |log: &mut Log| {
            tiers.is_tiered(replica.topic_id).then(|| tiers.begin_remote(replica, log)).transpose()
        };
        if replica.change_tiers(cx, begin)??.is_none() {
            return Ok(Step::Nothing);
        }
        let (export, expired) = replica.with(|state| {
            let is_first = |it: &&RemoteLog| it.segments_in(Offset(0)..closed.base_offset).next().is_none();
            let expired = state.log.remote().filter(is_first).and_then(RemoteLog::last_expired).copied();
            (state.log.export(&closed), expired.filter(|_| tiers.host.id_in_cluster().is_some()))
        })?;
        let Some(mut export) = export? else { return Ok(Step::Nothing) };
        // The log has dropped the epochs of its expired uploads, which a sweep needs after this one has expired too. Their
        // description is gone once they are swept. One that stays unreadable must not stop the uploads for good.
        match expired.map(|it| tiers.store.description(&Place::new(replica, it))) {
            Some(Ok(before)) => export.leader_epochs = before.epochs_followed_by(&export.leader_epochs),
            Some(Err(outage @ Fault::Outage(_))) if tiers.attempts.has_prompt_left(folder) => {
                return Err(outage);
            }
            Some(Err(_)) | None => {}
        }
        export.aborts.read();
        let Some(producers) = producers_at(cx, replica, closed.end_offset)? else { return Ok(Step::Nothing) };
        let Some(mut aborted) = replica.with(|state| export.aborts.finish(&state.log))?? else {
            return Ok(Step::Nothing);
        };
        aborted.sort_unstable_by_key(|txn| txn.last_offset);
        // R1: under `page-cache` a power cut could otherwise undo a decision that the description records.
        // In a cluster, other replicas have the coordinator's decision.
        if tiers.host.id_in_cluster().is_none() {
            for coordinator in tiers.replicas.of_topic(&TRANSACTION_STATE_TOPIC.into()) {
                coordinator.sync_acknowledged(cx)?;
            }
        }
        replica.sync_acknowledged(cx)?;

        let (offsets, times) =
            (closed.base_offset..closed.end_offset, (closed.largest_timestamp, cx.now.wall.max(Millis(0))));
        let upload = RemoteSegment::new(offsets.clone(), closed.bytes, times, cx.random() as u64)
            .ok_or_else(|| damaged(closed.base_offset, "its size is impossible"))?;
        let place = Place::new(replica, upload);
        let (folder, leader_epochs) = (place.folder, export.leader_epochs);
        let description =
            Description { folder, upload, leader_epochs, blocks: Vec::new(), aborted, producers };
        self.begun = Some(Begun {
            tenure,
            place,
            description,
            records: export.records,
            blocks: Some(BlockBuilder::new(offsets)),
            objects: 0,
            last_content: None,
            has_conflict: false,
        });
        Ok(Step::Again(0))
    }

    fn copy(&mut self, cx: &Cx, tiers: &Tiers, mut begun: Begun) -> Result<Step, Fault> {
        let position = begun.objects * OBJECT_BYTES;
        let bytes = OBJECT_BYTES.min(self.closed.bytes - position);
        let (rate, mut pace) =
            (tiers.host.settings().copy_bytes_per_second.unsigned_abs(), tiers.copy_pace.lock());
        let wait_ms = pace.wait_ms(cx.now.mono, rate);
        if wait_ms == 0 {
            pace.begin(cx.now.mono, bytes);
            drop(pace);
            if let Err(fault) = self.write(tiers, &mut begun, position, bytes) {
                return Err(give_up_or_keep(tiers, begun, fault));
            }
            begun.objects += 1;
            tiers.notes.count(&self.replica.name.topic, |it| it.copied_bytes += bytes);
        }
        self.begun = Some(begun);
        Ok(Step::Again(wait_ms))
    }

    fn write(&self, tiers: &Tiers, begun: &mut Begun, position: u64, bytes: u64) -> Result<(), Fault> {
        // New memory for each object would cost more than its checksums.
        let mut content = begun.last_content.take().filter(Bytes::is_unique).map_or_else(Vec::new, Vec::from);
        content.resize(bytes as usize, 0);
        begun.records.read_exact(position as usize, &mut content)?;
        let content = begun.last_content.insert(content.into()).clone();
        begun.create(tiers, &begun.place.records(begun.objects), content.clone())?;
        let checked = begun.blocks.iter_mut().try_for_each(|blocks| blocks.push(&content));
        checked.map_err(|why| damaged(self.closed.base_offset, &why))
    }

    fn end(&self, cx: &mut Cx, tiers: &Tiers, mut begun: Begun) -> Result<Step, Fault> {
        if let Some(blocks) = begun.blocks.take() {
            let blocks = blocks.finish().map_err(|why| damaged(self.closed.base_offset, &why))?;
            // The log has its value from the time index, which has no checksum, and retention will rely on this one.
            begun.place.upload.largest_timestamp =
                blocks.iter().map(|it| it.largest_timestamp).fold(Millis::NONE, Millis::max);
            (begun.description.upload, begun.description.blocks) = (begun.place.upload, blocks);
        }
        if let Err(fault) = begun.create(tiers, &begun.place.description(), begun.description.encode()) {
            return Err(give_up_or_keep(tiers, begun, fault));
        }
        let Begun { tenure, place, .. } = begun;
        let is_added = self.replica.change_tiers_in(cx, Some(tenure), |log| {
            if place.upload.end_offset <= log.log_start_offset() {
                return log.note_expired_upload(place.upload).map(|()| false);
            }
            let mut there = log.closed_segments_from(self.closed.base_offset);
            let is_there = there.next().is_some_and(|it| it.is(&place.upload));
            drop(there);
            // Tiering may have been turned off meanwhile.
            let Some(remote) = log.remote().filter(|_| is_there) else { return Ok(false) };
            // Where uploads overlap, the one that begins later counts.
            let later = remote
                .segments_in(self.closed.base_offset..self.closed.end_offset)
                .filter(|it| it.base_offset > self.closed.base_offset);
            let damaged = Vec::from_iter(later.map(|it| it.id).filter(|id| tiers.notes.is_damaged(*id)));
            damaged.into_iter().try_for_each(|id| log.forget_remote_segment(id))?;
            log.add_remote_segment(place.upload).map(|()| true)
        });
        let is_added = is_added.unwrap_or(Ok(false))?;
        tiers.has_uploaded.store(true, SeqCst);
        Ok(if is_added { Step::Done } else { Step::Nothing })
    }
}

/// The producer state at the `end` of a closed segment; `None` if that is gone. A missing or damaged snapshot is rebuilt while the
/// batches are still here. Neither a new follower (KAFKA-15195) nor this log's next start could do without it.
pub(super) fn producers_at(
    cx: &mut Cx,
    replica: &Arc<Replica>,
    end: Offset,
) -> Result<Option<ProducerFiles>, Fault> {
    let files = replica.with(|state| state.log.snapshot_place(end))?.read()?;
    if files.is_usable() {
        return Ok(Some(files));
    }
    let Some(replay) = replica.with(|state| state.log.replay_to(end, cx.now))?? else { return Ok(None) };
    let unreadable = || {
        Fault::Local(format!(
            "the snapshot at offset {end} is missing, and the batches before it cannot be read"
        ))
    };
    let replayed = replay.run().ok_or_else(unreadable)?;
    Ok(replica.change_tiers(cx, |log| log.restore_snapshot(&replayed))??)
}

/// Keeps the upload for the next interval if the store has failed. Returns `fault`.
fn give_up_or_keep(tiers: &Tiers, begun: Begun, fault: Fault) -> Fault {
    match fault {
        Fault::Outage(_) => {
            tiers.attempts.interrupt(begun.place.folder, Begun { last_content: None, ..begun })
        }
        Fault::Damage(_) | Fault::Local(_) => abandon(tiers, &begun),
    }
    fault
}

/// Deletes the objects of an upload that will write no description. Each attempt would otherwise fill the store further. A sweep
/// takes what this leaves.
fn abandon(tiers: &Tiers, begun: &Begun) {
    let evidence = Evidence { is_abandoned: begun.blocks.is_some(), ..Evidence::default() };
    if verdict(begun.stem(), Role::Records, &evidence) == Verdict::Delete {
        let _left =
            (0..=begun.objects).try_for_each(|index| tiers.store.objects.delete(&begun.place.records(index)));
    }
}

fn damaged(base_offset: Offset, why: &str) -> Fault {
    Fault::Local(format!("the local segment at offset {base_offset} cannot be uploaded: {why}"))
}
