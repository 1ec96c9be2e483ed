//! An object with batches of many logs.
//!
//! ```text
//! the batches of each piece, unchanged
//! for each piece: checksum:u64
//! for each piece, and for those checksums: chain:u64 from_offset:i64 end_offset:i64 bytes:u32
//! checksum_of_that_index:u128
//! ```
//!
//! The checksums of the pieces let a reader take only some of them, and tell which ones a damaged pack has kept. Earlier
//! releases write none, and take them for a piece that no point needs.

mod tail;

use std::ops::Range;

use bytes::{Buf, BufMut, Bytes, BytesMut};
use fencepost_storage::FetchedBatches;
use fencepost_types::LeaderEpoch;
use serde::{Deserialize, Serialize};

use super::{Object, checksum, short_checksum};
use crate::error::{Error, Result};

const ROW_BYTES: usize = 28;
const CHECKSUM_BYTES: usize = 16;
const PIECE_CHECKSUM_BYTES: usize = 8;
/// Stands for the chain in the row of the pieces' checksums.
const NO_CHAIN: u64 = u64::MAX;
/// The search for a flipped bit in an index takes a time that grows with the square of its size.
const MENDED_BYTES_MAX: usize = 128 << 10;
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

/// A piece in its pack.
#[derive(Clone, Debug)]
pub(crate) struct Row {
    pub(crate) piece: Piece,
    pub(crate) range: Range<u64>,
    pub(crate) checksum: Option<u64>,
}

/// What a read of a pack has given.
#[derive(Debug, Default)]
pub(crate) struct Unpacked {
    /// Each piece that was read, with its batches unless they are damaged. It is empty if the index is lost.
    pub(crate) pieces: Vec<(Piece, Option<Bytes>)>,
    /// What is wrong with the object.
    pub(crate) fault: Option<String>,
    /// Whether all of it was read, and has passed its checksum.
    pub(crate) is_proven: bool,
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
        let rows_bytes = (self.index.len() + 1) * (ROW_BYTES + PIECE_CHECKSUM_BYTES) + ROW_BYTES;
        (self.content.len() + bytes + rows_bytes + CHECKSUM_BYTES) as u64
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
        let mut position = 0;
        for piece in &self.index {
            let batches = &self.content[position..][..piece.bytes as usize];
            position += batches.len();
            self.content.put_u64(short_checksum(random as u64, batches));
        }
        let index_start = self.content.len();
        let bytes = (index_start - batch_bytes) as u32;
        self.index.push(Piece { chain: NO_CHAIN, from_offset: 0, end_offset: 0, bytes });
        for piece in &self.index {
            self.content.put_u64(piece.chain);
            self.content.put_i64(piece.from_offset);
            self.content.put_i64(piece.end_offset);
            self.content.put_u32(piece.bytes);
        }
        let of_index = checksum(&self.content[index_start..]);
        self.content.put_u128(of_index);
        let object = Object::of(number, random, &self.content);
        Some((Pack { object, pieces: self.index.len() as u32, samples }, self.content.freeze()))
    }
}

impl Pack {
    /// The placeholder that an entry lists for this pack once it is lost, until all of its records have been
    /// copied again. No object matches the placeholder's checksum, so an earlier release sees a damaged pack.
    pub(crate) fn lost(&self) -> Self {
        Self { object: Object { checksum: 0, ..self.object }, pieces: 0, samples: self.samples }
    }

    pub(crate) fn is_lost(&self) -> bool {
        self.pieces == 0
    }

    /// Where the object has its index.
    pub(crate) fn index_range(&self) -> Range<u64> {
        let index_bytes = u64::from(self.pieces) * ROW_BYTES as u64 + CHECKSUM_BYTES as u64;
        self.object.bytes.saturating_sub(index_bytes)..self.object.bytes
    }

    /// Where it has its index and the checksums of its pieces.
    pub(crate) fn tail_range(&self) -> Range<u64> {
        let checksums_bytes = u64::from(self.pieces.saturating_sub(1)) * PIECE_CHECKSUM_BYTES as u64;
        self.index_range().start.saturating_sub(checksums_bytes)..self.object.bytes
    }

    /// Reads the bytes of [`Self::tail_range`].
    pub(crate) fn decode_tail(&self, tail: &[u8]) -> Result<Vec<Row>> {
        let damage = || Error::damage(&self.object.name(), "its index is wrong");
        let index_start = self.index_range().start;
        let (mut checksums, index) =
            tail.split_at_checked((index_start - self.tail_range().start) as usize).ok_or_else(damage)?;
        let is_complete = index.len() as u64 == self.object.bytes - index_start;
        let index = is_complete.then(|| proven_rows(index)).flatten().ok_or_else(damage)?;
        let (mut rows, mut position) = (Vec::new(), 0);
        for mut row in index.as_chunks::<ROW_BYTES>().0.iter().map(|row| &row[..]) {
            let piece = Piece {
                chain: row.get_u64(),
                from_offset: row.get_i64(),
                end_offset: row.get_i64(),
                bytes: row.get_u32(),
            };
            let range = position..position + u64::from(piece.bytes);
            position = range.end;
            rows.push(Row { piece, range, checksum: None });
        }
        let is_intact = rows.iter().all(|row| row.piece.bytes > 0) && position == index_start;
        if let Some(last) = rows.pop_if(|row| row.piece.chain == NO_CHAIN)
            && last.piece.bytes as usize == checksums.len()
        {
            rows.iter_mut().for_each(|row| row.checksum = checksums.try_get_u64().ok());
        }
        is_intact.then_some(rows).ok_or_else(damage)
    }

    /// Splits all that the store has of the object, and keeps what is intact.
    pub(crate) fn decode(&self, content: &Bytes) -> Unpacked {
        let own = content.slice(..content.len().min(self.object.bytes as usize));
        let has_all = checksum(&own) == self.object.checksum && own.len() as u64 == self.object.bytes;
        let tail = own.get(self.tail_range().start as usize..).unwrap_or_default();
        let rows = match self.decode_tail(tail) {
            Ok(rows) => rows,
            Err(error) => return Unpacked::lost(&error),
        };
        let batches_of = |row: &Row| own.slice(row.range.start as usize..row.range.end as usize);
        let are_valid =
            Vec::from_iter(rows.iter().map(|row| has_all || self.is_valid(row, &batches_of(row))));
        // Damage that shows nowhere could be anywhere, for example in a leader epoch, which no batch's checksum covers.
        let is_located = has_all
            || are_valid.contains(&false)
            || rows_of(&own[self.index_range().start as usize..]).is_none();
        let pieces = rows.iter().enumerate().map(|(at, row)| {
            let batches = batches_of(row);
            // A run of wrong bytes can end in the base offset that begins the next piece.
            let begins_right = || at == 0 || are_valid[at - 1] || begins_at(&batches, row.piece.from_offset);
            let is_intact = are_valid[at] && (row.checksum.is_some() || (is_located && begins_right()));
            (row.piece, is_intact, batches)
        });
        let is_proven = has_all && own.len() == content.len();
        Unpacked::of(pieces.collect(), (!is_proven).then(|| self.wrong_checksum()), is_proven)
    }

    /// Whether a piece has its checksum. If it has none, whether its batches have theirs, are in order, and reach its end.
    pub(crate) fn is_valid(&self, row: &Row, batches: &Bytes) -> bool {
        if let Some(stored) = row.checksum {
            return stored == short_checksum(self.object.random, batches);
        }
        let valid = FetchedBatches::check(batches.clone(), LeaderEpoch(i32::MAX));
        valid.bytes().len() == batches.len()
            && valid.end_offset().is_some_and(|end| end.0 == row.piece.end_offset)
    }

    pub(crate) fn wrong_checksum(&self) -> String {
        Error::damage(&self.object.name(), "its checksum is wrong").to_string()
    }
}

fn begins_at(mut batches: &[u8], offset: i64) -> bool {
    batches.try_get_i64().is_ok_and(|base_offset| base_offset == offset)
}

/// The rows of an index, if they have its checksum.
fn rows_of(index: &[u8]) -> Option<&[u8]> {
    let (rows, stored) = index.split_last_chunk::<CHECKSUM_BYTES>()?;
    (u128::from_be_bytes(*stored) == checksum(rows)).then_some(rows)
}

/// Like [`rows_of`], but it mends one flipped bit, which would otherwise cost all topics of the pack.
fn proven_rows(index: &[u8]) -> Option<Vec<u8>> {
    if let Some(rows) = rows_of(index) {
        return Some(rows.to_vec());
    }
    let mut mended = (index.len() <= MENDED_BYTES_MAX).then(|| index.to_vec())?;
    (0..index.len() * 8).find_map(|bit| {
        mended[bit / 8] ^= 1 << (bit % 8);
        let rows = rows_of(&mended).map(<[u8]>::to_vec);
        mended[bit / 8] ^= 1 << (bit % 8);
        rows
    })
}

impl Unpacked {
    /// `read` has each piece with whether it is intact. Of a damaged piece, the last batches are saved if
    /// they can be proven intact.
    pub(crate) fn of(read: Vec<(Piece, bool, Bytes)>, fault: Option<String>, is_proven: bool) -> Self {
        let mut pieces = Vec::with_capacity(read.len());
        for (piece, is_intact, batches) in read {
            if is_intact {
                pieces.push((piece, Some(batches)))
            } else {
                pieces.extend(tail::split(piece, &batches))
            }
        }
        Self { pieces, fault, is_proven }
    }

    pub(crate) fn lost(why: &Error) -> Self {
        Self { fault: Some(why.to_string()), ..Self::default() }
    }
}

#[cfg(test)]
mod tests;
