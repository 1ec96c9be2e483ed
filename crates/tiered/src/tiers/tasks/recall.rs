//! Brings the remote segments of a topic in `fencepost.remote.log.recall.topics` back to the disk, the newest first.

use std::sync::Arc;

use fencepost_engine::{Cx, Replica};
use fencepost_storage::{Log, ProducerFiles, RecalledSegment, RemoteSegment};

use super::{Job, Look, Step};
use crate::format::description::Description;
use crate::format::names::Place;
use crate::store::{Fault, ms_for};
use crate::tiers::Tiers;

/// The blocks of one step.
const BLOCKS_MAX: usize = 8;
/// The part of the disk that must stay free. A full one would stop the producers of all topics.
const FREE_SHARE: u64 = 20;

struct Recall {
    replica: Arc<Replica>,
    upload: RemoteSegment,
    /// The upload before it, whose description has the producer state at its base.
    previous: Option<RemoteSegment>,
    /// The files, and how many blocks they have.
    begun: Option<(Description, RecalledSegment, usize)>,
}

pub(super) fn due(look: &Look<'_>, log: &mut Log) -> Option<Box<dyn Job>> {
    let offset = look.is_recalled().then(|| log.offset_to_recall())??;
    let upload = *log.remote()?.segment_at(offset)?;
    let previous = log
        .remote()?
        .segment_at(upload.base_offset.plus(-1))
        .filter(|it| it.end_offset == upload.base_offset)
        .copied();
    Some(Box::new(Recall { replica: Arc::clone(look.replica), upload, previous, begun: None }))
}

impl Job for Recall {
    fn step(&mut self, cx: &mut Cx, tiers: &Tiers) -> Result<Step, Fault> {
        let place = Place::new(&self.replica, self.upload);
        let Some((description, mut files, done)) = self.begun.take() else {
            return self.begin(cx, tiers, &place);
        };
        let (blocks, mut bytes) =
            (&description.blocks[done..description.blocks.len().min(done + BLOCKS_MAX)], 0);
        for block in blocks {
            let content = tiers.store.block(&place, block);
            tiers.notes.note_read(cx, &place, Some(&block.offsets), &content);
            files.append(&content?)?;
            bytes += block.len();
        }
        if !blocks.is_empty() {
            let done = done + blocks.len();
            self.begun = Some((description, files, done));
            return Ok(Step::Again(ms_for(
                bytes,
                tiers.host.settings().fetch_bytes_per_second.unsigned_abs(),
            )));
        }
        files.finish(&description.aborted)?;
        // A damaged description stops the recall at its own segment. The snapshot only shortens a replay.
        let previous =
            self.previous.and_then(|upload| tiers.store.description(&Place::new(&self.replica, upload)).ok());
        let producers = previous.map_or_else(ProducerFiles::default, |it| it.producers);
        let is_back = self.replica.change_tiers(cx, |log| log.end_recall(files, &producers))??;
        Ok(if is_back { Step::Done } else { Step::Nothing })
    }
}

impl Recall {
    fn begin(&mut self, cx: &Cx, tiers: &Tiers, place: &Place) -> Result<Step, Fault> {
        let space = self.replica.directory().map(|it| it.log_dir.disk().space()).transpose()?.flatten();
        if space.is_some_and(|it| it.usable_bytes < self.upload.bytes + it.total_bytes / FREE_SHARE) {
            return Err(Fault::Local(
                "the disk has no room for the remote segments; a twentieth of it stays free".into(),
            ));
        }
        let description = tiers.store.description(place);
        tiers.notes.note_read(cx, place, None, &description);
        let description = description?;
        let files = self.replica.as_leader(|state| state.log.begin_recall(self.upload, cx.now))??;
        self.begun = Some((description, files, 0));
        Ok(Step::Again(0))
    }
}
