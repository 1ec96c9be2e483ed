//! Snappy as Kafka's clients write it: the xerial stream (magic, two version numbers, length-prefixed raw blocks), or
//! one bare raw block (storage-formats trap 16).

use alloc::vec::Vec;

use super::EMPTY_STREAMS_MAX;
use super::plain::Plain;

const MAGIC: [u8; 8] = [0x82, b'S', b'N', b'A', b'P', b'P', b'Y', 0];
const VERSION: i32 = 1;
const HEADER_BYTES: usize = 16;
/// Uncompressed bytes per block, as the Java client writes.
const BLOCK_BYTES: usize = 32 * 1024;

/// The maximum expansion ratio: three bytes encode up to 64. A block that declares more is rejected before any
/// allocation.
const RATIO_MAX: usize = 22;

/// The raw blocks of a payload.
pub(super) struct Blocks<'a> {
    rest: &'a [u8],
    framed: bool,
    done: bool,
    is_stored: bool,
}

/// One raw block.
pub(super) struct Block<'a> {
    raw: &'a [u8],
    /// The block's declared decompressed size.
    pub(super) plain_bytes: usize,
}

impl<'a> Blocks<'a> {
    /// Returns `None` if the stream's version is below 1, which no reader accepts.
    pub(super) fn new(payload: &'a [u8], is_stored: bool) -> Option<Self> {
        let framed = payload.len() >= HEADER_BYTES && payload.starts_with(&MAGIC);
        let rest = if framed { skip_header(payload)? } else { payload };
        Some(Self { rest, framed, done: false, is_stored })
    }

    /// The next block; `Some(None)` at the end, `None` where the framing is wrong.
    pub(super) fn next_block(&mut self) -> Option<Option<Block<'a>>> {
        if self.done {
            return Some(None);
        }
        if !self.framed {
            self.done = true;
            return Some(Some(Block::new(self.rest)?));
        }
        // Streams can be concatenated, so a header may appear in place of a length.
        let mut headers = 0;
        while self.rest.starts_with(&MAGIC) {
            headers += 1;
            self.rest = skip_header(self.rest).filter(|_| headers <= EMPTY_STREAMS_MAX || self.is_stored)?;
        }
        if self.rest.is_empty() {
            self.done = true;
            return Some(None);
        }
        let (length, rest) = self.rest.split_first_chunk::<4>()?;
        let length = usize::try_from(i32::from_be_bytes(*length)).ok()?;
        let (raw, rest) = rest.split_at_checked(length)?;
        self.rest = rest;
        Some(Some(Block::new(raw)?))
    }
}

impl<'a> Block<'a> {
    fn new(raw: &'a [u8]) -> Option<Self> {
        let plain_bytes = snap::raw::decompress_len(raw).ok()?;
        let is_possible = plain_bytes <= raw.len().saturating_mul(RATIO_MAX);
        is_possible.then_some(Self { raw, plain_bytes })
    }

    /// Appends the decompressed bytes to `out`.
    pub(super) fn read(&self, out: &mut Plain) -> Option<()> {
        out.append(self.plain_bytes, |room| snap::raw::Decoder::new().decompress(self.raw, room).ok())
            .map(drop)
    }
}

/// The sum of the sizes that the blocks declare, which none may exceed; `None` if the framing is invalid.
pub(super) fn plain_bytes_max(payload: &[u8]) -> Option<usize> {
    let (mut blocks, mut bytes) = (Blocks::new(payload, true)?, 0_usize);
    while let Some(block) = blocks.next_block()? {
        bytes = bytes.checked_add(block.plain_bytes)?;
    }
    Some(bytes)
}

fn skip_header(stream: &[u8]) -> Option<&[u8]> {
    let (header, rest) = stream.split_first_chunk::<HEADER_BYTES>()?;
    let version = i32::from_be_bytes([header[8], header[9], header[10], header[11]]);
    (version >= VERSION).then_some(rest)
}

/// Writes the xerial stream.
pub(super) struct Writer {
    out: Vec<u8>,
    /// Uncompressed bytes that do not fill a block yet.
    pending: Vec<u8>,
    encoder: snap::raw::Encoder,
}

impl Writer {
    pub(super) fn new() -> Self {
        let mut out = Vec::with_capacity(HEADER_BYTES);
        out.extend(MAGIC);
        out.extend(VERSION.to_be_bytes());
        out.extend(VERSION.to_be_bytes());
        Self { out, pending: Vec::new(), encoder: snap::raw::Encoder::new() }
    }

    pub(super) fn write(&mut self, mut plain: &[u8]) {
        if !self.pending.is_empty() {
            let (head, rest) = plain.split_at(plain.len().min(BLOCK_BYTES - self.pending.len()));
            self.pending.extend_from_slice(head);
            plain = rest;
            if self.pending.len() < BLOCK_BYTES {
                return;
            }
            let block = core::mem::take(&mut self.pending);
            self.write_block(&block);
        }
        let (blocks, rest) = plain.as_chunks::<BLOCK_BYTES>();
        for block in blocks {
            self.write_block(block);
        }
        self.pending.extend_from_slice(rest);
    }

    pub(super) fn bytes_out(&self) -> usize {
        self.out.len()
    }

    pub(super) fn finish(mut self) -> Vec<u8> {
        let block = core::mem::take(&mut self.pending);
        if !block.is_empty() {
            self.write_block(&block);
        }
        self.out
    }

    fn write_block(&mut self, block: &[u8]) {
        let at = self.out.len();
        self.out.resize(at + 4 + snap::raw::max_compress_len(block.len()), 0);
        let written = self
            .encoder
            .compress(block, &mut self.out[at + 4..])
            .expect("the room is what the encoder asks for");
        self.out[at..at + 4].copy_from_slice(&(written as i32).to_be_bytes());
        self.out.truncate(at + 4 + written);
    }
}
