//! An object with batches of many logs.
//!
//! ```text
//! the batches of each piece, unchanged
//! for each piece: chain:u64 from_offset:i64 end_offset:i64 bytes:u32
//! checksum_of_that_index:u128
//! ```

use std::ops::Range;

use bytes::{Buf, BufMut, Bytes, BytesMut};
use serde::{Deserialize, Serialize};

use super::{Object, checksum};
use crate::error::{Error, Result};

const ROW_BYTES: usize = 28;
const CHECKSUM_BYTES: usize = 16;
/// How many of its pieces stand for a pack in an entry.
const SAMPLES: u64 = 4;

/// Batches of one chain.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Piece {
    pub(crate) chain: u64,
    /// The end of the chain before this piece, and after it.
    pub(crate) from_offset: i64,
    pub(crate) end_offset: i64,
    pub(crate) bytes: u32,
}

/// What an entry says about a pack. Its size does not depend on the number of pieces.
#[derive(Clone, Debug, Default, Deserialize, PartialEq, Eq, Serialize)]
pub(crate) struct Pack {
    pub(crate) object: Object,
    pub(crate) pieces: u32,
    /// The chain and end offset of the pieces at evenly spaced bytes. They tell about how much of it is still needed.
    pub(crate) samples: [(u64, i64); SAMPLES as usize],
}

/// A pack that is being filled.
#[derive(Default)]
pub(crate) struct OpenPack {
    content: BytesMut,
    index: Vec<Piece>,
}

impl OpenPack {
    /// It uses the memory of `used` again, unless that is shared. Fresh pages cost more than filling them.
    pub(crate) fn reusing(used: Bytes) -> Self {
        let mut content = used.try_into_mut().unwrap_or_default();
        content.clear();
        Self { content, index: Vec::new() }
    }

    pub(crate) fn add(&mut self, piece: Piece, batches: &[u8]) {
        assert_eq!(piece.bytes as usize, batches.len());
        self.content.extend_from_slice(batches);
        match self.index.last_mut() {
            Some(last) if last.chain == piece.chain && last.end_offset == piece.from_offset => {
                (last.end_offset, last.bytes) = (piece.end_offset, last.bytes + piece.bytes);
            }
            Some(_) | None => self.index.push(piece),
        }
    }

    /// The size of the object with one more piece of `bytes`.
    pub(crate) fn bytes_with(&self, bytes: usize) -> u64 {
        (self.content.len() + bytes + (self.index.len() + 1) * ROW_BYTES + CHECKSUM_BYTES) as u64
    }

    /// `None` if it is empty.
    pub(crate) fn close(mut self, number: u64, random: u128) -> Option<(Pack, Bytes)> {
        let (mut at, mut end) = (0, u64::from(self.index.first()?.bytes));
        let batch_bytes = self.content.len();
        let samples = std::array::from_fn(|sample| {
            while end <= batch_bytes as u64 * (2 * sample as u64 + 1) / (2 * SAMPLES) {
                at += 1;
                end += u64::from(self.index[at].bytes);
            }
            (self.index[at].chain, self.index[at].end_offset)
        });
        for piece in &self.index {
            self.content.put_u64(piece.chain);
            self.content.put_i64(piece.from_offset);
            self.content.put_i64(piece.end_offset);
            self.content.put_u32(piece.bytes);
        }
        let of_index = checksum(&self.content[batch_bytes..]);
        self.content.put_u128(of_index);
        let object = Object::of(number, random, &self.content);
        Some((Pack { object, pieces: self.index.len() as u32, samples }, self.content.freeze()))
    }
}

impl Pack {
    /// Where the object has its index.
    pub(crate) fn index_range(&self) -> Range<u64> {
        let index_bytes = u64::from(self.pieces) * ROW_BYTES as u64 + CHECKSUM_BYTES as u64;
        self.object.bytes.saturating_sub(index_bytes)..self.object.bytes
    }

    /// Reads the bytes of [`Self::index_range`].
    pub(crate) fn decode_index(&self, index: &[u8]) -> Result<Vec<Piece>> {
        let damage = || Error::damage(&self.object.name(), "its index is wrong");
        let (rows, stored) = index.split_last_chunk::<CHECKSUM_BYTES>().ok_or_else(damage)?;
        let pieces = Vec::from_iter(rows.chunks_exact(ROW_BYTES).map(|mut row| Piece {
            chain: row.get_u64(),
            from_offset: row.get_i64(),
            end_offset: row.get_i64(),
            bytes: row.get_u32(),
        }));
        let is_intact = u128::from_be_bytes(*stored) == checksum(rows)
            && pieces.iter().all(|piece| piece.bytes > 0)
            && pieces.iter().map(|piece| u64::from(piece.bytes)).sum::<u64>() == self.index_range().start;
        is_intact.then_some(pieces).ok_or_else(damage)
    }

    /// Splits the whole object, whose size has been checked.
    pub(crate) fn decode(&self, mut content: Bytes) -> Result<Vec<(Piece, Bytes)>> {
        let index = self.decode_index(&content[self.index_range().start as usize..])?;
        Ok(index.into_iter().map(|piece| (piece, content.split_to(piece.bytes as usize))).collect())
    }
}
