//! Uploads one closed segment: its objects, then its description, and then the log's note of it.

use std::sync::Arc;
use std::sync::atomic::Ordering::SeqCst;

use bytes::Bytes;
use fencepost_config::{TRANSACTION_STATE_TOPIC, TieredTopicConfig};
use fencepost_engine::{Cx, Replica, ReplicaState};
use fencepost_storage::{ClosedSegment, FilePart, Log, RemoteSegment};
use fencepost_types::{Millis, Offset};

use super::{Job, Look, Step};
use crate::deletion::{Evidence, Verdict, verdict};
use crate::format::OBJECT_BYTES;
use crate::format::blocks::BlockBuilder;
use crate::format::description::Description;
use crate::format::names::{Folder, Place, Role, Stem};
use crate::report::HeldUpload;
use crate::store::Fault;
use crate::tiers::Tiers;

struct Upload {
    replica: Arc<Replica>,
    closed: ClosedSegment,
    begun: Option<Begun>,
}

struct Begun {
    place: Place,
    /// It lacks its blocks.
    description: Description,
    records: FilePart,
    blocks: BlockBuilder,
    objects: u64,
    last_content: Option<Bytes>,
}

/// The closed segments on the disk that the log lists no upload of, or only one that `is_damaged`.
pub(crate) fn pending<'a>(
    log: &'a Log,
    is_damaged: impl Fn(u64) -> bool + 'a,
) -> impl Iterator<Item = ClosedSegment> + 'a {
    let start = log.local_log_start_offset();
    log.closed_segments_from(start).filter(move |closed| {
        let upload = log.remote().and_then(|remote| remote.segment_at(closed.base_offset));
        closed.end_offset > start && !upload.is_some_and(|upload| closed.is(upload) && !is_damaged(upload.id))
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
    let closed =
        pending(log, |id| look.tiers.notes.is_damaged(id)).next().filter(|_| look.moves_segments())?;
    let later_bytes = log.closed_segments_from(closed.end_offset).map(|it| it.bytes).sum::<u64>()
        + log.active_segment_bytes();
    let is_due = closed.end_offset <= log.last_stable_offset()
        && has_waited(look.topic, &closed, later_bytes, look.cx.now.wall);
    is_due.then(|| Box::new(Upload { replica: Arc::clone(look.replica), closed, begun: None }) as _)
}

/// Whether `remote.copy.lag.ms` or `remote.copy.lag.bytes` has passed. A segment without a timestamp does not wait.
fn has_waited(topic: &TieredTopicConfig, closed: &ClosedSegment, later_bytes: u64, now: Millis) -> bool {
    let (ms, bytes) = topic.copy_lag();
    let is_old = ms == 0 || (ms > 0 && now.since(closed.largest_timestamp) >= ms);
    is_old || u64::try_from(bytes).is_ok_and(|bytes| later_bytes >= bytes)
}

impl Job for Upload {
    fn step(&mut self, cx: &mut Cx, tiers: &Tiers) -> Result<Step, Fault> {
        let stepped = match self.begun.take() {
            None => self.begin(cx, tiers),
            // The log start has passed the segment.
            Some(begun)
                if self.replica.as_leader(|state| state.log.log_start_offset())?
                    >= self.closed.end_offset =>
            {
                abandon(tiers, &begun.place, begun.objects);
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
        tiers.store.confirm()?;
        let interval_ms = tiers.host.settings().task_interval_ms;
        tiers.attempts.begin(cx.now.mono, interval_ms, Folder::of(replica), closed.base_offset)?;
        tiers.notes.count(&replica.name.topic, |it| it.copies += 1);
        tiers.files.mark_tiered(tiers.store.is_initialized.load(SeqCst))?;
        // Only a tiered log is swept, and an upload that fails can leave objects.
        let begin = |log: &mut Log| tiers.is_tiered(replica.topic_id).then(|| log.begin_remote()).transpose();
        if replica.change_tiers(cx, begin)??.is_none() {
            return Ok(Step::Nothing);
        }
        let Some(mut export) = replica.as_leader(|state| state.log.export(&closed))?? else {
            return Ok(Step::Nothing);
        };
        export.aborts.read();
        let producers = export.producer_files()?;
        let Some(mut aborted) = replica.as_leader(|state| export.aborts.finish(&state.log))?? else {
            return Ok(Step::Nothing);
        };
        aborted.sort_unstable_by_key(|txn| txn.last_offset);
        // R1: under `page-cache` a power cut could otherwise undo a decision that the description records.
        for coordinator in tiers.replicas.of_topic(&TRANSACTION_STATE_TOPIC.into()) {
            coordinator.sync_acknowledged(cx)?;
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
            place,
            description,
            records: export.records,
            blocks: BlockBuilder::new(offsets),
            objects: 0,
            last_content: None,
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
            let written = self.write(tiers, &mut begun, position, bytes);
            begun.objects += 1;
            written.inspect_err(|_| abandon(tiers, &begun.place, begun.objects))?;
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
        begun.blocks.push(&content).map_err(|why| damaged(self.closed.base_offset, &why))?;
        let content = begun.last_content.insert(content.into()).clone();
        tiers.store.create(&begun.place.records(begun.objects), content)
    }

    fn end(
        &self,
        cx: &mut Cx,
        tiers: &Tiers,
        Begun { mut place, mut description, blocks, .. }: Begun,
    ) -> Result<Step, Fault> {
        description.blocks = blocks.finish().map_err(|why| damaged(self.closed.base_offset, &why))?;
        // The log has its value from the time index, which has no checksum, and retention will rely on this one.
        place.upload.largest_timestamp =
            description.blocks.iter().map(|it| it.largest_timestamp).fold(Millis::NONE, Millis::max);
        description.upload = place.upload;
        tiers.store.create(&place.description(), description.encode())?;
        let is_added = self.replica.change_tiers(cx, |log| {
            // Tiering may have been turned off meanwhile.
            let is_there = log.remote().is_some()
                && log
                    .closed_segments_from(self.closed.base_offset)
                    .next()
                    .is_some_and(|it| it.is(&place.upload));
            if is_there {
                log.add_remote_segment(place.upload)?;
            }
            Ok(is_there)
        })??;
        Ok(if is_added { Step::Done } else { Step::Nothing })
    }
}

/// Deletes the objects of an upload that will write no description. Each attempt would otherwise fill the store further. A sweep
/// takes what this leaves.
fn abandon(tiers: &Tiers, place: &Place, objects: u64) {
    let evidence = Evidence { is_abandoned: true, ..Evidence::default() };
    if verdict(Stem::of(&place.upload), Role::Records, &evidence) == Verdict::Delete {
        let _left = (0..objects).try_for_each(|index| tiers.store.objects.delete(&place.records(index)));
    }
}

fn damaged(base_offset: Offset, why: &str) -> Fault {
    Fault::Local(format!("the local segment at offset {base_offset} cannot be uploaded: {why}"))
}
