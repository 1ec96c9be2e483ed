//! Where each log of a directory ends, noted with every append and never synced.
//!
//! A log that is shortened or removed while the broker is down looks whole, unless a checkpoint has reached the lost part. These
//! notes show the loss. They are exact only as long as the page cache lasts.
//!
//! The file is an array of slots: topic id (16 bytes), partition (8), log end offset (8), all big-endian.

use std::collections::BTreeMap;
use std::sync::Arc;

use fencepost_types::{Offset, PartitionIndex, Uuid};

use crate::disk::{Disk, DiskFile, DiskResult, read_whole};
use crate::file_name::LOG_ENDS_FILE;
use crate::lock::Lock;

const SLOT_BYTES: usize = 32;
/// Room for a million logs.
const FILE_BYTES_MAX: u64 = 32 << 20;

/// The file of this process.
#[derive(Debug)]
pub(crate) struct LogEnds {
    file: Arc<dyn DiskFile>,
    slots: Lock<Slots>,
}

#[derive(Debug, Default)]
struct Slots {
    count: u64,
    free: Vec<u64>,
}

/// One log's place in the file.
#[derive(Debug)]
pub(crate) struct EndSlot {
    ends: Arc<LogEnds>,
    number: u64,
    topic_id: Uuid,
    partition: PartitionIndex,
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
        let number = slots.free.pop().unwrap_or(slots.count);
        slots.count = slots.count.max(number + 1);
        EndSlot { ends: Arc::clone(self), number, topic_id, partition }
    }
}

impl EndSlot {
    /// A failure must not fail an append that has happened. It loses this check, and no record.
    pub(crate) fn note(&self, end: Offset) {
        let mut numbers = [0; 16];
        numbers[..8].copy_from_slice(&i64::from(self.partition.0).to_be_bytes());
        numbers[8..].copy_from_slice(&end.0.to_be_bytes());
        drop(self.ends.file.write_at(self.number * SLOT_BYTES as u64, &[&self.topic_id.0, &numbers]));
    }

    /// The log has left this directory. If the partition comes back, it need not reach its former end.
    pub(crate) fn clear(self) {
        self.note(Offset(0));
    }
}

impl Drop for EndSlot {
    fn drop(&mut self) {
        self.ends.slots.lock().free.push(self.number);
    }
}

fn decode(slot: &[u8]) -> Option<((Uuid, PartitionIndex), Offset)> {
    let (topic_id, rest) = slot.split_first_chunk()?;
    let (partition, end) = rest.split_first_chunk()?;
    let partition = PartitionIndex(i64::from_be_bytes(*partition).try_into().ok()?);
    Some(((Uuid(*topic_id), partition), Offset(i64::from_be_bytes(*end.first_chunk()?))))
}
