//! The background check: reads the store at a limited rate, so that damage is known while it can still be mended. A damaged
//! segment that is still on the disk is uploaded again.

use std::collections::BTreeMap;
use std::sync::Arc;

use fencepost_engine::{Cx, Lane, Replica};
use fencepost_types::Offset;

use crate::format::names::{Folder, Place};
use crate::pace::Pace;
use crate::store::Fault;
use crate::tiers::Tiers;

/// The blocks of one step.
const BLOCKS_MAX: usize = 8;
/// After a step that has read less, the next one waits for the task interval. Small segments would otherwise cost many requests.
const LARGE_STEP_BYTES: u64 = 4 << 20;

/// Takes the partitions in turn.
#[derive(Default)]
pub(crate) struct Check {
    /// The offset at which the check of each partition continues.
    offsets: BTreeMap<Folder, Offset>,
    steps: usize,
    pace: Pace,
}

impl Check {
    pub(crate) fn start(self, cx: &Cx, tiers: &Arc<Tiers>) {
        if tiers.host.id_in_cluster().is_some() {
            // The first step initializes a new store, or reports why it cannot.
            return self.step_after(cx, Arc::clone(tiers), 0);
        }
        self.schedule(cx, tiers, 0);
    }

    fn schedule(mut self, cx: &Cx, tiers: &Arc<Tiers>, bytes: u64) {
        self.pace.begin(cx.now.mono, bytes);
        let pause_ms = if bytes >= LARGE_STEP_BYTES { 0 } else { tiers.host.settings().task_interval_ms };
        self.step_after(cx, Arc::clone(tiers), pause_ms);
    }

    fn step_after(mut self, cx: &Cx, tiers: Arc<Tiers>, pause_ms: i64) {
        cx.after(Lane::Chores, pause_ms, move |cx| {
            let rate = tiers.host.settings().check_bytes_per_second.unsigned_abs();
            let wait_ms = self.pace.wait_ms(cx.now.mono, rate);
            if rate > 0 && wait_ms > 0 {
                return self.step_after(cx, tiers, wait_ms);
            }
            let ending = Arc::clone(&tiers);
            let step = move |cx: &mut Cx| (self.step(cx, &tiers, rate > 0), self);
            Arc::clone(&ending.store)
                .call(cx, step, move |cx, (bytes, check)| check.schedule(cx, &ending, bytes));
        });
    }

    /// Looks at the store itself, at one known damage, and at the next blocks. Returns the bytes that it has read.
    fn step(&mut self, cx: &Cx, tiers: &Tiers, reads_all: bool) -> u64 {
        let confirmed = tiers.store.confirm();
        tiers.notes.note_store(cx, confirmed.clone());
        if confirmed.is_err() {
            return 0;
        }
        self.steps += 1;
        let (mut bytes, damaged) = (0, tiers.notes.damaged());
        if let Some(damaged) = damaged.get(self.steps % damaged.len().max(1)) {
            let _reported = read(cx, tiers, &damaged.place, damaged.offset, 1, &mut bytes);
        }
        let mut replicas = if reads_all { tiers.replicas.all() } else { Vec::new() };
        replicas.retain(|it| {
            it.as_leader(|state| state.log.remote().and_then(|remote| remote.end_offset()).is_some())
                == Ok(true)
        });
        self.offsets = replicas.iter().filter_map(|it| self.offsets.remove_entry(&Folder::of(it))).collect();
        if let Some(replica) = replicas.get(self.steps % replicas.len().max(1)) {
            self.go_on(cx, tiers, replica, &mut bytes);
        }
        bytes
    }

    /// Checks the next blocks of a partition. The first step reads the oldest segment, which a bucket's
    /// lifecycle rule would delete first. The check then continues at a random offset, so that a broker that
    /// restarts often still reaches all segments.
    fn go_on(&mut self, cx: &Cx, tiers: &Tiers, replica: &Replica, bytes: &mut u64) {
        let (folder, before) = (Folder::of(replica), self.offsets.get(&Folder::of(replica)).copied());
        let next = replica.as_leader(|state| {
            let (remote, start) = (state.log.remote()?, state.log.log_start_offset());
            let end = remote.end_offset()?;
            let offset = before.filter(|offset| (start..end).contains(offset)).unwrap_or(start);
            Some((*remote.segments_from(offset).next()?, offset, start..end))
        });
        let Ok(Some((upload, offset, all))) = next else { return };
        let from = (offset > upload.base_offset.max(all.start)).then_some(offset);
        let reached = match read(cx, tiers, &Place::new(replica, upload), from, BLOCKS_MAX, bytes) {
            Ok(reached) => reached,
            Err(Fault::Damage(_)) => upload.end_offset,
            Err(Fault::Outage(_) | Fault::Local(_)) => return,
        };
        let random =
            || all.start.plus((cx.random() % u128::from(all.end.0.abs_diff(all.start.0).max(1))) as i64);
        self.offsets.insert(folder, if before.is_some() { reached } else { random() });
    }
}

/// Verifies some blocks from the offset `from` on, or else the sizes of all objects and the first blocks. Returns where to go on.
fn read(
    cx: &Cx,
    tiers: &Tiers,
    place: &Place,
    from: Option<Offset>,
    blocks_max: usize,
    bytes: &mut u64,
) -> Result<Offset, Fault> {
    let description =
        if from.is_some() { tiers.store.description(place) } else { tiers.store.find_whole(place) };
    tiers.notes.note_read(cx, place, None, &description);
    let description = description?;
    if from.is_none() {
        tiers.notes.note_whole(place.upload.id);
    }
    *bytes += description.memory_bytes();
    let blocks = description.blocks_from(from.unwrap_or(place.upload.base_offset));
    for block in blocks.iter().take(blocks_max) {
        let content = tiers.store.block(place, block);
        tiers.notes.note_read(cx, place, Some(&block.offsets), &content);
        *bytes += block.len();
        content?;
    }
    Ok(blocks.get(blocks_max).map_or(place.upload.end_offset, |next| next.offsets.start))
}
