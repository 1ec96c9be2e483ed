//! Where each log of a directory ends, noted before an append is acknowledged and never synced.
//!
//! A log that is shortened or removed while the broker is down looks whole, unless a checkpoint has reached the lost part. These
//! notes show the loss. They are exact only as long as the page cache lasts.
//!
//! An append leaves its note in memory. The first note that must be written takes along the others in its page of the file.
//!
//! The file is an array of slots: topic id (16 bytes), partition (8), log end offset (8), all big-endian.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;

use fencepost_types::{Offset, PartitionIndex, Uuid};

use crate::disk::{Disk, DiskFile, DiskResult, read_whole};
use crate::file_name::LOG_ENDS_FILE;
use crate::lock::Lock;

const SLOT_BYTES: usize = 32;
/// Room for a million logs.
const FILE_BYTES_MAX: u64 = 32 << 20;
const PAGE_BYTES: usize = 4096;

/// The file of this process.
#[derive(Debug)]
pub(crate) struct LogEnds {
    file: Arc<dyn DiskFile>,
    slots: Lock<Slots>,
}

#[derive(Debug, Default)]
struct Slots {
    bytes: usize,
    /// The positions of the slots that no log has.
    free: Vec<usize>,
    pages: Vec<Arc<Lock<Page>>>,
}

/// The slots that share their writes. Its lock is held over each.
#[derive(Debug)]
struct Page {
    /// What the file holds once `unwritten` is written.
    content: [u8; PAGE_BYTES],
    unwritten: Option<Range<usize>>,
    writes: u64,
}

/// One log's place in the file.
#[derive(Debug)]
pub(crate) struct EndSlot {
    ends: Arc<LogEnds>,
    page: Arc<Lock<Page>>,
    position: usize,
    topic_id: Uuid,
    partition: PartitionIndex,
    /// The file has at least this end.
    written_end: Offset,
    /// A newer end, and the value of [`Page::writes`] while it is only in memory.
    deferred: Option<(Offset, u64)>,
}

impl LogEnds {
    pub(crate) fn create(disk: &dyn Disk) -> DiskResult<Arc<Self>> {
        Ok(Arc::new(Self { file: disk.create(LOG_ENDS_FILE)?, slots: Lock::default() }))
    }

    /// What the previous process has noted; `None` without the file.
    pub(crate) fn read(disk: &dyn Disk) -> DiskResult<Option<BTreeMap<(Uuid, PartitionIndex), Offset>>> {
        let Some(content) = read_whole(disk, LOG_ENDS_FILE, FILE_BYTES_MAX)? else { return Ok(None) };
        let mut ends = BTreeMap::new();
        for (key, end) in content.chunks(SLOT_BYTES).filter_map(decode) {
            // A log that was opened twice can have two slots.
            let highest = ends.entry(key).or_insert(end);
            *highest = end.max(*highest);
        }
        Ok(Some(ends))
    }

    pub(crate) fn slot(self: &Arc<Self>, topic_id: Uuid, partition: PartitionIndex) -> EndSlot {
        let mut slots = self.slots.lock();
        let position = slots.free.pop().unwrap_or(slots.bytes);
        slots.bytes = slots.bytes.max(position + SLOT_BYTES);
        if position / PAGE_BYTES == slots.pages.len() {
            slots.pages.push(Arc::new(Lock::new(Page {
                content: [0; PAGE_BYTES],
                unwritten: None,
                writes: 0,
            })));
        }
        let (ends, page) = (Arc::clone(self), Arc::clone(&slots.pages[position / PAGE_BYTES]));
        EndSlot { ends, page, position, topic_id, partition, written_end: Offset(0), deferred: None }
    }
}

impl EndSlot {
    pub(crate) fn note(&mut self, end: Offset) {
        self.defer(end);
        self.write_deferred();
    }

    /// Notes a higher end in memory. [`Self::cover`] must precede its acknowledgement.
    pub(crate) fn defer(&mut self, end: Offset) {
        let page = &mut *self.page.lock();
        let start = self.position % PAGE_BYTES;
        let slot = &mut page.content[start..start + SLOT_BYTES];
        slot[..16].copy_from_slice(&self.topic_id.0);
        slot[16..24].copy_from_slice(&i64::from(self.partition.0).to_be_bytes());
        slot[24..].copy_from_slice(&end.0.to_be_bytes());
        let others = page.unwritten.take().unwrap_or(start..start);
        page.unwritten = Some(others.start.min(start)..others.end.max(start + SLOT_BYTES));
        self.deferred = Some((end, page.writes));
    }

    /// Makes sure that the file shows the log to reach `offset`.
    pub(crate) fn cover(&mut self, offset: Offset) {
        if offset > self.written_end {
            self.write_deferred();
        }
    }

    /// A failure must not fail an append that has happened. It loses this check, and no record.
    fn write_deferred(&mut self) {
        let Some((end, writes)) = self.deferred.take() else { return };
        let page = &mut *self.page.lock();
        if let Some(range) = page.unwritten.take_if(|_| page.writes == writes) {
            let position = self.position - self.position % PAGE_BYTES + range.start;
            drop(self.ends.file.write_at(position as u64, &[&page.content[range]]));
            page.writes += 1;
        }
        self.written_end = end;
    }

    /// The log has left this directory. If the partition comes back, it need not reach its former end.
    pub(crate) fn clear(mut self) {
        self.note(Offset(0));
    }
}

impl Drop for EndSlot {
    fn drop(&mut self) {
        self.ends.slots.lock().free.push(self.position);
    }
}

fn decode(slot: &[u8]) -> Option<((Uuid, PartitionIndex), Offset)> {
    let (topic_id, rest) = slot.split_first_chunk()?;
    let (partition, end) = rest.split_first_chunk()?;
    let partition = PartitionIndex(i64::from_be_bytes(*partition).try_into().ok()?);
    Some(((Uuid(*topic_id), partition), Offset(i64::from_be_bytes(*end.first_chunk()?))))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::MemoryDisk;

    #[test]
    fn neighbours_share_a_write_and_no_note_is_lost() {
        let disk = MemoryDisk::new();
        let (ends, id) = (LogEnds::create(&disk).unwrap(), Uuid::from_u128(7));
        let mut slots = Vec::from_iter((0..1_000).map(|index| ends.slot(id, PartitionIndex(index))));
        let noted = |index| LogEnds::read(&disk).unwrap().unwrap().get(&(id, PartitionIndex(index))).copied();
        slots[..10].iter_mut().for_each(|slot| slot.defer(Offset(5)));
        slots[..10].iter_mut().for_each(|slot| slot.cover(Offset(1)));
        assert_eq!((noted(0), noted(9), slots[0].page.lock().writes), (Some(Offset(5)), Some(Offset(5)), 1));

        slots[0].defer(Offset(6));
        slots[0].cover(Offset(5));
        assert_eq!(noted(0), Some(Offset(5)));
        slots[999].note(Offset(8));
        slots[9].note(Offset(2));
        assert_eq!([0, 9, 999].map(noted), [6, 2, 8].map(|end| Some(Offset(end))));
    }
}
