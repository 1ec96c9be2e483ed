//! Verifies the checksums of batches before they are served, because librdkafka and other clients do not.
//!
//! A response reads its large ranges only when the socket takes them, in pieces that ignore the batches, and perhaps from the device
//! again. So the verification keeps a checksum of each chunk, and every later read is compared with those.

use std::cell::Cell;
use std::ops::Range;

use crate::disk::{DiskFile, DiskResult};
use crate::old_message::{self, MAGIC_AT};
use fencepost_records::{HEADER_BYTES, LOG_OVERHEAD_BYTES};

const CHUNK_BYTES: usize = 4 * 1024;
/// Bytes that a verification reads at a time. It holds these and one batch.
const WINDOW_BYTES: usize = 32 * CHUNK_BYTES;
/// A thread keeps its buffer for the next verification, unless a large batch has made it larger than this.
const KEPT_BYTES_MAX: usize = 4 * WINDOW_BYTES;
const LENGTH_AT: usize = 8;
const CRC_AT: usize = 17;
const CHECKSUMMED_FROM: usize = 21;

thread_local! {
    /// A buffer of this size would be mapped and zeroed anew for each verification.
    static WINDOW: Cell<Vec<u8>> = const { Cell::new(Vec::new()) };
}

/// Consecutive batches in a file that were intact when they were read.
#[derive(Debug)]
pub(crate) struct CheckedRange {
    positions: Range<u64>,
    /// The CRC-32C of each chunk. The last one may be shorter.
    chunks: Vec<u32>,
}

/// The batch at this position of a file is not intact. Those before it are.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct BrokenAt(pub(crate) u64);

impl CheckedRange {
    /// Reads and verifies the batches at `positions`.
    pub(crate) fn verify(file: &dyn DiskFile, positions: Range<u64>) -> DiskResult<Result<Self, BrokenAt>> {
        let mut buffer = WINDOW.take();
        let verified = Self::verify_in(&mut buffer, file, positions);
        if buffer.len() <= KEPT_BYTES_MAX {
            WINDOW.set(buffer);
        }
        verified
    }

    fn verify_in(
        buffer: &mut Vec<u8>,
        file: &dyn DiskFile,
        positions: Range<u64>,
    ) -> DiskResult<Result<Self, BrokenAt>> {
        // The buffer begins with the `kept` bytes that follow `intact_end`.
        let (mut chunks, mut kept, mut intact_end) = (Vec::new(), 0, positions.start);
        for position in positions.clone().step_by(WINDOW_BYTES) {
            let wanted = (positions.end - position).min(WINDOW_BYTES as u64) as usize;
            buffer.resize(buffer.len().max(kept + wanted), 0);
            let read = file.read_at(position, &mut buffer[kept..kept + wanted])?;
            chunks.extend(buffer[kept..kept + read].chunks(CHUNK_BYTES).map(crc32c::crc32c));
            let intact = intact_bytes(&buffer[..kept + read]);
            intact_end += intact as u64;
            if intact > 0 {
                buffer.copy_within(intact..kept + read, 0);
            }
            kept = kept + read - intact;
            let unverified = &buffer[..kept];
            let may_be_incomplete = unverified.len() < LOG_OVERHEAD_BYTES
                || batch_bytes(unverified).is_some_and(|bytes| {
                    bytes > unverified.len() && intact_end + bytes as u64 <= positions.end
                });
            if read < wanted || !may_be_incomplete {
                break;
            }
        }
        Ok(if intact_end == positions.end {
            Ok(Self { positions, chunks })
        } else {
            Err(BrokenAt(intact_end))
        })
    }

    /// Whether `bytes`, which were read at `position`, are the verified ones. It reads the rest of their first and last chunk.
    pub(crate) fn confirms(&self, file: &dyn DiskFile, position: u64, bytes: &[u8]) -> DiskResult<bool> {
        let from = (position - self.positions.start) as usize;
        let end = position + bytes.len() as u64;
        let chunks_end = self.positions.start + (from + bytes.len()).next_multiple_of(CHUNK_BYTES) as u64;
        let around = |range: Range<u64>| match range.end - range.start {
            0 => Ok(bytes::Bytes::new()),
            count => file.read(range.start, count as usize),
        };
        let before = around(position - (from % CHUNK_BYTES) as u64..position)?;
        let after = around(end..chunks_end.min(self.positions.end))?;
        let mut expected = self.chunks[from / CHUNK_BYTES..].iter();
        let (mut crc, mut filled) = (0, 0);
        for mut rest in [&before[..], bytes, &after[..]] {
            while !rest.is_empty() {
                let (taken, behind) = rest.split_at(rest.len().min(CHUNK_BYTES - filled));
                (crc, filled, rest) =
                    (crc32c::crc32c_append(crc, taken), (filled + taken.len()) % CHUNK_BYTES, behind);
                if filled == 0 && expected.next() != Some(&std::mem::take(&mut crc)) {
                    return Ok(false);
                }
            }
        }
        Ok(filled == 0 || expected.next() == Some(&crc))
    }
}

/// The size of the whole batches with valid checksums with which `bytes` begin.
pub(crate) fn intact_bytes(bytes: &[u8]) -> usize {
    let mut rest = bytes;
    while let Some((batch, behind)) = batch_bytes(rest).and_then(|size| rest.split_at_checked(size))
        && is_intact(batch)
    {
        rest = behind;
    }
    bytes.len() - rest.len()
}

fn batch_bytes(head: &[u8]) -> Option<usize> {
    Some(LOG_OVERHEAD_BYTES + usize::try_from(old_message::int(head, LENGTH_AT)?).ok()?)
}

fn is_intact(batch: &[u8]) -> bool {
    let stored = |at| old_message::int(batch, at).map(i32::cast_unsigned);
    match batch.get(MAGIC_AT) {
        Some(0 | 1) => stored(LOG_OVERHEAD_BYTES) == Some(old_message::checksum(batch)),
        _ => {
            batch.len() >= HEADER_BYTES && stored(CRC_AT) == Some(crc32c::crc32c(&batch[CHECKSUMMED_FROM..]))
        }
    }
}
