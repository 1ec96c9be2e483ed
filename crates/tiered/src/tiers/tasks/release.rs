//! Lets a segment that is past its local retention leave the disk, after a fresh look at the store (R4). The upload may be days
//! old, and the store may have been emptied since.

use std::sync::Arc;

use fencepost_engine::{Cx, Replica};
use fencepost_storage::{Log, RemoteSegment};

use super::{Job, Look, Step};
use crate::format::description::Description;
use crate::format::names::Place;
use crate::store::Fault;
use crate::tiers::Tiers;

struct Release {
    replica: Arc<Replica>,
    upload: RemoteSegment,
}

pub(super) fn due(look: &Look<'_>, log: &mut Log) -> Option<Box<dyn Job>> {
    Some(Box::new(Release { replica: Arc::clone(look.replica), upload: due_upload(look, log)? }))
}

/// The upload of the first local segment, if that segment may go.
fn due_upload(look: &Look<'_>, log: &Log) -> Option<RemoteSegment> {
    let (ms, bytes) = look.topic.local_retention();
    let upload = *log.remote()?.segment_at(log.local_log_start_offset())?;
    let end = log.end_past_local_retention(look.cx.now, ms, bytes).ok()??;
    (look.moves_segments() && end == upload.end_offset && !look.tiers.notes.is_damaged(upload.id))
        .then_some(upload)
}

impl Job for Release {
    fn step(&mut self, cx: &mut Cx, tiers: &Tiers) -> Result<Step, Fault> {
        let place = Place::new(&self.replica, self.upload);
        let found = tiers.store.find_whole(&place);
        tiers.notes.note_read(cx, &place, None, &found);
        match found {
            // The segment is uploaded again.
            Err(Fault::Damage(_)) => return Ok(Step::Nothing),
            found => note_late_aborts(cx, tiers, &self.replica, &found?)?,
        }
        // The settings are read under the lock, so no segment leaves after a client has seen that its topic is being brought back.
        let is_released = tiers.look(cx, &self.replica, |look, state| {
            due_upload(look, &state.log) == Some(self.upload) && state.log.release(&self.upload)
        });
        self.replica.change_tiers(cx, |_| Ok(()))??;
        Ok(if is_released == Some(true) { Step::Done } else { Step::Nothing })
    }
}

/// R2: gives the log the aborts of this segment's markers that an earlier description lacks. That happens if the log had lost its
/// end, and with it another marker of such a transaction.
pub(super) fn note_late_aborts(
    cx: &mut Cx,
    tiers: &Tiers,
    replica: &Arc<Replica>,
    description: &Description,
) -> Result<(), Fault> {
    let RemoteSegment { base_offset, end_offset, .. } = description.upload;
    let mut earlier: Option<Description> = None;
    let mut spanning = description.aborted.clone();
    spanning.retain(|txn| txn.first_offset < base_offset && txn.last_offset < end_offset);
    spanning.sort_unstable_by_key(|txn| txn.first_offset);
    for txn in spanning {
        let (first, upload) = replica.as_leader(|state| {
            let first = txn.first_offset.max(state.log.log_start_offset());
            (first, state.log.remote().and_then(|remote| remote.segment_at(first)).copied())
        })?;
        if first >= base_offset {
            break;
        }
        if earlier.as_ref().map(|it| it.upload) != upload {
            earlier = match upload.map(|upload| tiers.store.description(&Place::new(replica, upload))) {
                // To note an abort that is listed already does no harm.
                None | Some(Err(Fault::Damage(_))) => None,
                Some(read) => Some(read?),
            };
        }
        let mut listed = earlier.iter().flat_map(|it| &it.aborted);
        if !listed.any(|it| (it.producer_id, it.first_offset) == (txn.producer_id, txn.first_offset)) {
            replica.change_tiers(cx, |log| log.add_late_abort(txn))??;
        }
    }
    Ok(())
}
