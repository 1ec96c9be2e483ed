//! The description of a remote segment: all that a reader needs beside the batches, under one checksum.
//!
//! Differs from Kafka, which stores each index as an object without a checksum. A missing `.txnindex` there passes for an empty one.

use std::ops::Range;

use bytes::Bytes;
use fencepost_partition::{AbortedTxn, collect_aborted};
use fencepost_storage::{Beginning, ProducerFiles, RemoteSegment};
use fencepost_types::wire::{Reader, Writer};
use fencepost_types::{LeaderEpoch, Millis, Offset, PartitionIndex, ProducerId};

use super::blocks::BlockEntry;
use super::names::Folder;

/// It begins with these bytes, the last of which is the version.
const MAGIC: &[u8] = b"FPRS\x01";
/// Enough for the largest producer snapshot, and for a segment of nothing but aborted transactions.
pub(crate) const DESCRIPTION_BYTES_MAX: u64 = 1 << 30;

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Description {
    pub(crate) folder: Folder,
    pub(crate) upload: RemoteSegment,
    /// The leader epochs of the log up to the segment's end.
    pub(crate) leader_epochs: Vec<(LeaderEpoch, Offset)>,
    /// The blocks, which cover the segment from its first byte to its last.
    pub(crate) blocks: Vec<BlockEntry>,
    /// Every aborted transaction that overlaps the segment (R2), in the order of the markers.
    pub(crate) aborted: Vec<AbortedTxn>,
    /// The producer state at the segment's end.
    pub(crate) producers: ProducerFiles,
}

impl Description {
    /// What a log begins with that continues this upload.
    pub(crate) fn into_beginning(self) -> Beginning {
        let Self { upload, leader_epochs, producers, .. } = self;
        Beginning { offset: upload.end_offset, leader_epochs, producers, segment: None }
    }

    /// The blocks that hold `offset` or later ones.
    pub(crate) fn blocks_from(&self, offset: Offset) -> &[BlockEntry] {
        &self.blocks[self.blocks.partition_point(|block| block.offsets.end <= offset)..]
    }

    pub(crate) fn epoch_at(&self, offset: Offset) -> Option<LeaderEpoch> {
        self.leader_epochs.iter().rfind(|(_, start)| *start <= offset).map(|(epoch, _)| *epoch)
    }

    /// Its leader epochs, and then those of a log that starts at or above its end. The offsets between the two have
    /// [`LeaderEpoch::NONE`], because its last epoch would otherwise seem to reach uploads that an unclean election has lost.
    pub(crate) fn epochs_followed_by(self, later: &[(LeaderEpoch, Offset)]) -> Vec<(LeaderEpoch, Offset)> {
        let (mut epochs, end) = (self.leader_epochs, self.upload.end_offset);
        match later {
            [(first, _), rest @ ..] if epochs.last().is_some_and(|(last, _)| last == first) => {
                epochs.extend(rest)
            }
            [(_, start), ..] if *start == end => epochs.extend(later),
            _ => epochs.extend([(LeaderEpoch::NONE, end)].iter().chain(later)),
        }
        epochs
    }

    /// The aborted transactions that overlap `offsets`.
    pub(crate) fn aborted_in(&self, offsets: &Range<Offset>) -> Vec<AbortedTxn> {
        let later = &self.aborted[self.aborted.partition_point(|txn| txn.last_offset < offsets.start)..];
        let Ok(found) = collect_aborted(offsets.start, offsets.end, later.iter().copied().map(Ok::<_, !>));
        found
    }

    /// About the memory that it takes without its producer state.
    pub(crate) fn memory_bytes(&self) -> u64 {
        (size_of_val(&*self.blocks) + size_of_val(&*self.aborted) + size_of_val(&*self.leader_epochs)) as u64
    }

    pub(crate) fn encode(&self) -> Bytes {
        let (mut out, upload) = (Writer::new(), &self.upload);
        out.slice(MAGIC);
        out.uuid(self.folder.topic_id);
        out.i32(self.folder.partition.0);
        let (bytes, id) = (upload.bytes.cast_signed(), upload.id.cast_signed());
        for number in [
            upload.base_offset.0,
            upload.end_offset.0,
            bytes,
            upload.largest_timestamp.0,
            upload.uploaded_at.0,
            id,
        ] {
            out.i64(number);
        }
        put_rows(&mut out, self.leader_epochs.iter().map(|(epoch, start)| [epoch.0.into(), start.0]));
        let blocks = self.blocks.iter();
        put_rows(
            &mut out,
            blocks.map(|it| {
                [it.len().cast_signed(), it.offsets.end.0, it.largest_timestamp.0, it.checksum.into()]
            }),
        );
        let aborted = self.aborted.iter();
        put_rows(
            &mut out,
            aborted
                .map(|it| [it.producer_id.0, it.first_offset.0, it.last_offset.0, it.last_stable_offset.0]),
        );
        for file in [&self.producers.snapshot, &self.producers.windows] {
            out.u32(file.len() as u32);
            out.slice(file);
        }
        let content = out.into_bytes();
        [&content[..], &crc32c::crc32c(&content).to_be_bytes()].concat().into()
    }

    /// `None` if it is damaged.
    pub(crate) fn decode(content: &Bytes) -> Option<Self> {
        let (body, checksum) = content.split_last_chunk()?;
        if crc32c::crc32c(body) != u32::from_be_bytes(*checksum) || !body.starts_with(MAGIC) {
            return None;
        }
        let reader = &mut Reader::new(content.slice(MAGIC.len()..body.len()));
        let folder = Folder { topic_id: reader.uuid().ok()?, partition: PartitionIndex(reader.i32().ok()?) };
        let [base, end, bytes, largest, uploaded_at, id] = take_row(reader)?;
        let times = (Millis(largest), Millis(uploaded_at));
        let upload =
            RemoteSegment::new(Offset(base)..Offset(end), bytes.cast_unsigned(), times, id.cast_unsigned())?;
        let leader_epochs =
            take_rows(reader, |[epoch, start]| Some((LeaderEpoch(epoch.try_into().ok()?), Offset(start))))?;
        let (mut position, mut offset) = (0, upload.base_offset);
        let blocks = take_rows(reader, |[size, end, largest, checksum]| {
            let (bytes, offsets) =
                (position..position + u64::from(u32::try_from(size).ok()?), offset..Offset(end));
            (position, offset) = (bytes.end, offsets.end);
            let checksum = checksum.try_into().ok()?;
            (!offsets.is_empty()).then_some(BlockEntry {
                bytes,
                offsets,
                largest_timestamp: Millis(largest),
                checksum,
            })
        })?;
        let aborted = take_rows(reader, |[producer_id, first, last, stable]| {
            let [first_offset, last_offset, last_stable_offset] = [first, last, stable].map(Offset);
            Some(AbortedTxn {
                producer_id: ProducerId(producer_id),
                first_offset,
                last_offset,
                last_stable_offset,
            })
        })?;
        let mut producers = ProducerFiles::default();
        for file in [&mut producers.snapshot, &mut producers.windows] {
            let bytes = reader.u32().ok()?;
            *file = reader.take(bytes as usize).ok()?;
        }
        let is_whole = position == upload.bytes && offset <= upload.end_offset && reader.remaining() == 0;
        is_whole.then_some(Self { folder, upload, leader_epochs, blocks, aborted, producers })
    }
}

fn put_rows<const N: usize>(out: &mut Writer, rows: impl ExactSizeIterator<Item = [i64; N]>) {
    out.u32(rows.len() as u32);
    rows.flatten().for_each(|number| out.i64(number));
}

fn take_row<const N: usize>(reader: &mut Reader) -> Option<[i64; N]> {
    let mut row = [0; N];
    for number in &mut row {
        *number = reader.i64().ok()?;
    }
    Some(row)
}

fn take_rows<const N: usize, T>(
    reader: &mut Reader,
    mut read: impl FnMut([i64; N]) -> Option<T>,
) -> Option<Vec<T>> {
    (0..reader.u32().ok()?).map(|_| read(take_row(reader)?)).collect()
}

#[cfg(test)]
mod tests {
    use fencepost_types::Uuid;

    use super::*;

    fn aborted(producer_id: i64, first: i64, last: i64, stable: i64) -> AbortedTxn {
        let [first_offset, last_offset, last_stable_offset] = [first, last, stable].map(Offset);
        AbortedTxn { producer_id: ProducerId(producer_id), first_offset, last_offset, last_stable_offset }
    }

    fn sample() -> Description {
        let block = |bytes, from, end| BlockEntry {
            bytes,
            offsets: Offset(from)..Offset(end),
            largest_timestamp: Millis(4),
            checksum: u32::MAX,
        };
        let producers = ProducerFiles { snapshot: Bytes::from_static(b"state"), ..ProducerFiles::default() };
        Description {
            folder: Folder { topic_id: Uuid([1; 16]), partition: PartitionIndex(2) },
            upload: RemoteSegment::new(Offset(10)..Offset(30), 300, (Millis(4), Millis(5)), 6).unwrap(),
            leader_epochs: vec![(LeaderEpoch(0), Offset(0)), (LeaderEpoch(2), Offset(12))],
            blocks: vec![block(0..100, 10, 20), block(100..300, 20, 30)],
            aborted: vec![aborted(1, 12, 14, 3), aborted(2, 22, 25, 3), aborted(3, 3, 70, 71)],
            producers,
        }
    }

    #[test]
    fn a_description_with_a_flipped_bit_or_cut_short_is_refused() {
        let content = sample().encode();
        assert_eq!(Description::decode(&content), Some(sample()));
        for bit in 0..content.len() * 8 {
            let mut flipped = content.to_vec();
            flipped[bit / 8] ^= 1 << (bit % 8);
            assert_eq!(Description::decode(&flipped.into()), None, "bit {bit}");
        }
        (0..content.len())
            .for_each(|end| assert_eq!(Description::decode(&content.slice(..end)), None, "cut at {end}"));
    }

    #[test]
    fn the_epochs_of_an_expired_upload_reach_no_further_than_is_known() {
        let followed_by = |later: &[(i32, i64)]| {
            let later =
                Vec::from_iter(later.iter().map(|&(epoch, start)| (LeaderEpoch(epoch), Offset(start))));
            Vec::from_iter(
                sample().epochs_followed_by(&later).iter().map(|(epoch, start)| (epoch.0, start.0)),
            )
        };
        assert_eq!(followed_by(&[(2, 35), (3, 40)]), [(0, 0), (2, 12), (3, 40)]);
        assert_eq!(followed_by(&[(3, 30)]), [(0, 0), (2, 12), (3, 30)]);
        assert_eq!(followed_by(&[(3, 35)]), [(0, 0), (2, 12), (-1, 30), (3, 35)]);
    }

    /// R2: the transaction of producer 3 has neither its first batch nor its marker in the segment.
    #[test]
    fn a_block_gets_every_abort_that_overlaps_it() {
        let producers = |at: usize| {
            let mut ids = Vec::from_iter(
                sample().aborted_in(&sample().blocks[at].offsets).iter().map(|it| it.producer_id.0),
            );
            ids.sort_unstable();
            ids
        };
        assert_eq!([producers(0), producers(1)], [[1, 3], [2, 3]]);
    }
}
