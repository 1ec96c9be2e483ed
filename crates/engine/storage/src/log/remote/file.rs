//! `fencepost.remote-segments`, in which a tiered log notes its start and its uploads.
//!
//! The file only grows, by records of one size with a checksum each. A torn or damaged record therefore costs only itself.

use fencepost_partition::AbortedTxn;
use fencepost_types::{Millis, Offset, ProducerId};

use super::{RemoteSegment, Sweep};
use crate::file_name::OFFSET_MAX;

pub(super) const RECORD_BYTES: usize = 56;
/// Enough for nineteen million segments.
pub(super) const FILE_BYTES_MAX: u64 = 1 << 30;
const NUMBERS: usize = 6;
const CHECKSUM_AT: usize = RECORD_BYTES - 4;

/// One record. A later one of its kind replaces it; for a segment, a later one with its offsets. Late aborts add up.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Record {
    Origin(Offset),
    Start(Offset),
    Segment(RemoteSegment),
    Sweep(Sweep),
    LateAbort(AbortedTxn),
}

impl Record {
    pub(super) fn encode(self) -> [u8; RECORD_BYTES] {
        let (kind, numbers): (u32, &[i64]) = match self {
            Self::Origin(offset) => (1, &[offset.0]),
            Self::Start(offset) => (2, &[offset.0]),
            Self::Segment(it) => (
                3,
                &[
                    it.base_offset.0,
                    it.end_offset.0,
                    it.bytes.cast_signed(),
                    it.largest_timestamp.0,
                    it.uploaded_at.0,
                    it.id.cast_signed(),
                ],
            ),
            Self::Sweep(it) => (4, &[it.log_start_offset.0, it.at.0]),
            Self::LateAbort(it) => {
                (5, &[it.first_offset.0, it.last_offset.0, it.producer_id.0, it.last_stable_offset.0])
            }
        };
        let mut bytes = [0; RECORD_BYTES];
        bytes[..4].copy_from_slice(&kind.to_be_bytes());
        for (field, number) in bytes[4..].as_chunks_mut().0.iter_mut().zip(numbers) {
            *field = number.to_be_bytes();
        }
        let checksum = crc32c::crc32c(&bytes[..CHECKSUM_AT]);
        bytes[CHECKSUM_AT..].copy_from_slice(&checksum.to_be_bytes());
        bytes
    }

    /// `None` if it is torn or damaged.
    pub(super) fn decode(bytes: &[u8; RECORD_BYTES]) -> Option<Self> {
        if crc32c::crc32c(&bytes[..CHECKSUM_AT]).to_be_bytes() != bytes[CHECKSUM_AT..] {
            return None;
        }
        let fields = bytes[4..CHECKSUM_AT].as_chunks::<8>().0;
        let [first, second, third, fourth, uploaded_at, id]: [i64; NUMBERS] =
            std::array::from_fn(|at| i64::from_be_bytes(fields[at]));
        let offset = (0..=OFFSET_MAX).contains(&first).then_some(Offset(first))?;
        match u32::from_be_bytes(*bytes.first_chunk()?) {
            1 => Some(Self::Origin(offset)),
            2 => Some(Self::Start(offset)),
            3 => {
                let (offsets, times) = (offset..Offset(second), (Millis(fourth), Millis(uploaded_at)));
                RemoteSegment::new(offsets, third.cast_unsigned(), times, id.cast_unsigned())
                    .map(Self::Segment)
            }
            4 => Some(Self::Sweep(Sweep { log_start_offset: offset, at: Millis(second) })),
            5 => Some(Self::LateAbort(AbortedTxn {
                producer_id: ProducerId(third),
                first_offset: offset,
                last_offset: Offset(second),
                last_stable_offset: Offset(fourth),
            })),
            _ => None,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_record_with_any_flipped_bit_is_refused() {
        let segment =
            RemoteSegment::new(Offset(5)..Offset(9), 300, (Millis(-1), Millis(7)), u64::MAX).unwrap();
        let sweep = Sweep { log_start_offset: Offset(3), at: Millis(4) };
        for record in [
            Record::Origin(Offset(1)),
            Record::Start(Offset(2)),
            Record::Segment(segment),
            Record::Sweep(sweep),
            Record::LateAbort(AbortedTxn {
                producer_id: ProducerId(6),
                first_offset: Offset(7),
                last_offset: Offset(8),
                last_stable_offset: Offset(9),
            }),
        ] {
            assert_eq!(Record::decode(&record.encode()), Some(record));
            for bit in 0..RECORD_BYTES * 8 {
                let mut bytes = record.encode();
                bytes[bit / 8] ^= 1 << (bit % 8);
                assert_eq!(Record::decode(&bytes), None, "bit {bit} of {record:?}");
            }
        }
        assert_eq!(Record::decode(&[0; RECORD_BYTES]), None);
    }
}
