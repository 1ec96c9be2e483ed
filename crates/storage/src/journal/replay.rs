//! What a crash has left in the journal goes back into the segments, before any log is opened.

use std::collections::BTreeMap;
use std::sync::Arc;

use fencepost_types::{LeaderEpoch, Offset, TopicPartition, Uuid};

use super::format::{self, Entry, JOURNAL_FILE, Label, SECTOR_BYTES, Slot};
use crate::disk::{Disk, DiskErrorKind, DiskFile, DiskResult, join, read_whole};
use crate::error::StorageError;
use crate::file_name::{
    EPOCH_FILE, FileKind, FileStage, METADATA_FILE, OFFSET_MAX, OffsetFile, PartitionDirKind, offset_file,
};
use crate::text_file::{TEXT_FILE_BYTES_MAX, parse_epochs, parse_partition_metadata};

/// The name of a journal that was not replayed in full. Nothing reads it again.
const KEPT_FILE: &str = "fencepost.journal.kept";
/// Sectors read at a time.
const SECTORS_READ: usize = 128;

/// What the replay of a journal does. Planning it changes nothing.
#[derive(Debug, Default)]
pub struct JournalReplay {
    /// Why only the beginning of the journal can be read. Acknowledged records that the segments lack are then lost.
    pub damage: Option<String>,
    /// The bytes that the segments lack, or have otherwise.
    pub restored_bytes: u64,
    /// The segments that end in batches which were never acknowledged, and the bytes of those.
    pub cuts: Vec<(String, u64)>,
    /// The segments that differ from the journal and are left as they are, and why.
    pub skipped: Vec<(String, &'static str)>,
    segments: Vec<Restoration>,
}

#[derive(Debug)]
struct Restoration {
    file: Arc<dyn DiskFile>,
    writes: Vec<Run>,
    cut_at: Option<u64>,
}

/// Adjacent writes.
#[derive(Debug)]
struct Run {
    position: u64,
    bytes: Vec<u8>,
}

/// The entries for one segment.
#[derive(Debug)]
struct Journaled {
    runs: Vec<Run>,
    leader_epoch: LeaderEpoch,
    end_offset: Offset,
    is_guarded: bool,
}

type Segments = BTreeMap<(TopicPartition, Uuid, Offset), Journaled>;

impl JournalReplay {
    /// `None` if there is no journal. `was_clean` and `checkpointed` help to tell whether another broker has used the directory since.
    pub(crate) fn plan(
        disk: &dyn Disk,
        was_clean: bool,
        checkpointed: &dyn Fn(&TopicPartition) -> Checkpointed,
    ) -> DiskResult<Option<Self>> {
        let Some(file) = open_if_there(disk, JOURNAL_FILE)? else { return Ok(None) };
        let mut segments = Segments::new();
        let damage = read_entries(&*file, &mut segments)?.err().filter(|_| !was_clean);
        // Cutting only some segments could tear a transaction, so it is all or none.
        let mut may_cut = damage.is_none();
        let mut replay = Self { damage, ..Self::default() };
        for ((partition, topic_id, base), journaled) in segments {
            let directory = partition.to_string();
            let path = join(&directory, &offset_file(base, FileKind::Log));
            // Retention has removed the segment, or the topic was deleted.
            let Some(file) = open_if_there(disk, &path)? else { continue };
            let found_id =
                read_text(disk, &directory, METADATA_FILE)?.and_then(|it| parse_partition_metadata(&it));
            if found_id.is_some_and(|found| found != topic_id) {
                continue;
            }
            let traces = Traces::find(disk, &directory, base, &journaled, checkpointed(&partition))?;
            let objection = if found_id.is_none() {
                Some("its topic id is unreadable")
            } else if was_clean || traces.is_changed {
                may_cut = false;
                Some("another broker has opened it since the crash")
            } else {
                None
            };
            let has_tail = replay.add(path, file, journaled, objection)?;
            may_cut &= !(has_tail && traces.is_recovered_further);
        }
        if !may_cut {
            replay.cuts.clear();
            replay.segments.iter_mut().for_each(|segment| segment.cut_at = None);
        }
        Ok(Some(replay))
    }

    /// Returns whether the segment has a tail to cut.
    fn add(
        &mut self,
        path: String,
        file: Arc<dyn DiskFile>,
        journaled: Journaled,
        mut objection: Option<&'static str>,
    ) -> DiskResult<bool> {
        let mut length = file.bytes()?;
        let end = journaled.runs.last().map_or(0, Run::end);
        let mut missing_bytes = 0;
        for run in &journaled.runs {
            if run.position > length {
                objection.get_or_insert("it ends before the journal's records begin");
            }
            length = length.max(run.end());
            if file.read(run.position, run.bytes.len())? != run.bytes {
                missing_bytes += run.bytes.len() as u64;
            }
        }
        if let Some(objection) = objection {
            self.skipped.extend((missing_bytes > 0).then_some((path, objection)));
            return Ok(false);
        }
        self.restored_bytes += missing_bytes;
        let cut_at = (journaled.is_guarded && length > end).then_some(end);
        self.cuts.extend(cut_at.map(|end| (path, length - end)));
        // Rewrite even the bytes that match. After a failed sync and a kill, they may exist only in the page cache.
        self.segments.push(Restoration { file, writes: journaled.runs, cut_at });
        Ok(cut_at.is_some())
    }

    /// Whether the segments are already as the replay leaves them.
    pub fn is_idle(&self) -> bool {
        self.damage.is_none() && self.restored_bytes == 0 && self.cuts.is_empty()
    }

    /// The error for a startup that must not go on.
    pub(crate) fn check(&self) -> Result<(), StorageError> {
        let Some(damage) = &self.damage else { return Ok(()) };
        let problem = format!(
            "{damage}; `fencepost repair` replays what is intact, which loses nothing unless the machine has crashed too"
        );
        Err(StorageError::Corrupt { path: JOURNAL_FILE.to_owned(), problem })
    }

    /// Restores the segments, and then removes the journal. After a crash in between, the next replay does the same.
    pub(crate) fn run(&mut self, disk: &dyn Disk) -> DiskResult<()> {
        for Restoration { file, writes, cut_at } in std::mem::take(&mut self.segments) {
            cut_at.map_or(Ok(()), |end| file.truncate(end))?;
            writes.iter().try_for_each(|run| file.write_at(run.position, &[&run.bytes]))?;
            file.sync()?;
        }
        if self.damage.is_some() || !self.skipped.is_empty() {
            disk.rename(JOURNAL_FILE, KEPT_FILE)?;
        } else {
            disk.remove(JOURNAL_FILE)?;
        }
        disk.sync_dir("")
    }
}

impl Run {
    fn end(&self) -> u64 {
        self.position + self.bytes.len() as u64
    }
}

/// The slots of a journal file.
struct Ring {
    capacity: u64,
    /// From slot 1 on.
    slots: Vec<Slot>,
}

impl Ring {
    fn read(file: &dyn DiskFile, capacity: u64) -> DiskResult<Self> {
        let mut slots = Vec::new();
        loop {
            let chunk = file.read(((1 + slots.len()) * SECTOR_BYTES) as u64, SECTORS_READ * SECTOR_BYTES)?;
            slots.extend(chunk.as_chunks().0.iter().map(format::parse_sector));
            if chunk.len() < SECTORS_READ * SECTOR_BYTES || slots.len() as u64 >= capacity {
                return Ok(Self { capacity, slots });
            }
        }
    }

    fn slot(&self, number: u64) -> Slot {
        let at = format::slot_of(number, self.capacity) - 1;
        self.slots.get(at as usize).copied().unwrap_or(Slot::Unwritten)
    }

    fn label(&self, number: u64) -> Result<Label, String> {
        match self.slot(number) {
            Slot::Intact(label) if label.number == number => Ok(label),
            Slot::Intact(_) | Slot::Damaged(_) | Slot::Unwritten => Err(self.damage_at(number)),
        }
    }

    fn damage_at(&self, number: u64) -> String {
        format!(
            "the sector at byte {} is damaged",
            format::slot_of(number, self.capacity) * SECTOR_BYTES as u64
        )
    }

    /// The sectors from the tail to the end of the last complete group, and what is wrong beyond them.
    fn live(&self) -> (std::ops::Range<u64>, Result<(), String>) {
        let labels = self
            .slots
            .iter()
            .filter_map(|slot| if let Slot::Intact(label) = slot { Some(*label) } else { None });
        let Some(newest) = labels.max_by_key(|label| label.number) else {
            return (1..1, self.check_unwritten(1));
        };
        let first = newest.number - u64::from(newest.index);
        let after = first + u64::from(newest.count);
        let is_complete = (first..after).all(|number| self.label(number).is_ok());
        let end = if is_complete { after } else { first };
        // The tail of a torn group does not hold yet.
        let last = (end > 1).then(|| self.label(end - 1)).transpose();
        let tail = last.as_ref().map_or(newest.tail, |last| last.map_or(1, |last| last.tail));
        let mut rest = last.map(drop).and_then(|()| self.check_unwritten(end));
        if self.slots.len() < newest.allocated as usize {
            rest = Err("the file was cut short".to_owned());
        }
        (tail..end, rest)
    }

    /// A crash leaves the sectors from `end` on intact or unwritten. A damaged one may be of an acknowledged group.
    fn check_unwritten(&self, end: u64) -> Result<(), String> {
        let is_damaged = |number: &u64| self.slot(*number) == Slot::Damaged(*number);
        (end..end + self.slots.len() as u64)
            .find(is_damaged)
            .map_or(Ok(()), |number| Err(self.damage_at(number)))
    }
}

/// Adds the entries of the journal to `segments`, as far as they are intact. The inner error names the damage.
fn read_entries(file: &dyn DiskFile, segments: &mut Segments) -> DiskResult<Result<(), String>> {
    let ring = match format::parse_header(&file.read(0, SECTOR_BYTES)?) {
        Ok(capacity) => Ring::read(file, capacity)?,
        Err(damage) => return Ok(Err(damage)),
    };
    let (live, rest) = ring.live();
    let mut group = Vec::new();
    let mut sector = [0; SECTOR_BYTES];
    for number in live {
        let label = match ring.label(number) {
            Ok(label) => label,
            Err(damage) => return Ok(Err(damage)),
        };
        file.read_at(format::slot_of(number, ring.capacity) * SECTOR_BYTES as u64, &mut sector)?;
        group.extend_from_slice(format::payload(&sector, label));
        if label.index + 1 == label.count {
            if add_group(&group, segments).is_none() {
                return Ok(Err(ring.damage_at(number)));
            }
            group.clear();
        }
    }
    Ok(rest)
}

/// `None` if an entry is malformed.
fn add_group(mut entries: &[u8], segments: &mut Segments) -> Option<()> {
    let key = |name: format::SegmentName<'_>| {
        let Some(PartitionDirKind::Live(partition)) = PartitionDirKind::parse(name.directory) else {
            return None;
        };
        (0..=OFFSET_MAX).contains(&name.base_offset.0).then_some((partition, name.topic_id, name.base_offset))
    };
    while !entries.is_empty() {
        match format::parse_entry(&mut entries)? {
            Entry::Write(name, write, bytes) => {
                let mut runs = segments.remove(&key(name)?).map_or_else(Vec::new, |earlier| earlier.runs);
                match runs.last_mut().filter(|run| run.end() == write.position) {
                    Some(run) => run.bytes.extend_from_slice(bytes),
                    None => runs.push(Run { position: write.position, bytes: bytes.to_vec() }),
                }
                let format::Write { leader_epoch, end_offset, is_guarded, .. } = write;
                segments.insert(key(name)?, Journaled { runs, leader_epoch, end_offset, is_guarded });
            }
            Entry::Release(name) => {
                segments.get_mut(&key(name)?).into_iter().for_each(|it| it.is_guarded = false)
            }
            Entry::ReleaseAll => segments.values_mut().for_each(|it| it.is_guarded = false),
        }
    }
    Some(())
}

/// What the checkpoint files say about a log.
pub(crate) struct Checkpointed {
    pub(crate) recovery_point: Option<Offset>,
    pub(crate) clean_end: Option<Offset>,
}

/// What a broker that knows no journal leaves in a log, and the journal's own process never does.
struct Traces {
    /// It has written down its leader epoch, or cleaned the segment. We end the life of the entries before either.
    is_changed: bool,
    /// Its recovery has accepted batches after the last entry, and it may have served them.
    is_recovered_further: bool,
}

impl Traces {
    fn find(
        disk: &dyn Disk,
        directory: &str,
        base: Offset,
        journaled: &Journaled,
        checkpointed: Checkpointed,
    ) -> DiskResult<Self> {
        let files: Vec<_> =
            disk.list(directory)?.iter().filter_map(|it| OffsetFile::parse(&it.name)).collect();
        let newest = |kind| {
            let live = files.iter().filter(|file| file.kind == kind && file.stage == FileStage::Live);
            live.map(|file| file.offset).max()
        };
        let end = Some(journaled.end_offset);
        let is_cleaned = newest(FileKind::Log) > Some(base) && checkpointed.clean_end >= end;
        let epochs = read_text(disk, directory, EPOCH_FILE)?.and_then(|text| parse_epochs(&text));
        let has_later_epoch =
            epochs.unwrap_or_default().last().is_some_and(|(epoch, _)| *epoch > journaled.leader_epoch);
        Ok(Self {
            is_changed: is_cleaned || has_later_epoch,
            is_recovered_further: newest(FileKind::Snapshot).max(checkpointed.recovery_point) > end,
        })
    }
}

fn read_text(disk: &dyn Disk, directory: &str, name: &str) -> DiskResult<Option<String>> {
    let content = read_whole(disk, &join(directory, name), TEXT_FILE_BYTES_MAX)?;
    Ok(content.map(|content| String::from_utf8_lossy(&content).into_owned()))
}

fn open_if_there(disk: &dyn Disk, path: &str) -> DiskResult<Option<Arc<dyn DiskFile>>> {
    match disk.open(path) {
        Err(error) if error.kind == DiskErrorKind::NotFound => Ok(None),
        opened => opened.map(Some),
    }
}
