//! A streaming decoder for all codecs.

use std::io::Read;

use alloc::vec::Vec;
use flate2::bufread::MultiGzDecoder;

use super::plain::Plain;
use super::{CompressionError, CompressionType, lz4, snappy, zstd};

/// Maximum decompressed bytes requested from gzip or zstd at a time. Small payloads use less.
const PIECE_BYTES_MAX: usize = 64 * 1024;
/// Minimum decompressed bytes requested from gzip or zstd at a time.
const PIECE_BYTES_MIN: usize = 4 * 1024;
/// A typical upper bound for the compression ratio, used to size pieces.
const USUAL_RATIO: usize = 8;

/// Decompresses one payload.
pub(super) struct Decoder<'a> {
    codec: CompressionType,
    stream: Stream<'a>,
    piece_bytes: usize,
}

// Only one exists at a time, on the stack, so the variants need no boxing.
#[allow(clippy::large_enum_variant)]
enum Stream<'a> {
    Gzip(MultiGzDecoder<&'a [u8]>),
    Snappy(snappy::Blocks<'a>),
    Lz4(lz4::Frame<'a>),
    Zstd(zstd::Frames<'a>),
}

impl<'a> Decoder<'a> {
    /// Starts on `payload`. Errors: an invalid stream header.
    pub(super) fn new(codec: CompressionType, payload: &'a [u8]) -> Result<Self, CompressionError> {
        let corrupt = CompressionError::Corrupt(codec);
        let stream = match codec {
            CompressionType::None => unreachable!("plain payloads have no decoder"),
            CompressionType::Gzip => Stream::Gzip(MultiGzDecoder::new(payload)),
            CompressionType::Snappy => Stream::Snappy(snappy::Blocks::new(payload).ok_or(corrupt)?),
            CompressionType::Lz4 => Stream::Lz4(lz4::Frame::new(payload).ok_or(corrupt)?),
            CompressionType::Zstd => Stream::Zstd(zstd::Frames::new(payload).ok_or(corrupt)?),
        };
        Ok(Self {
            codec,
            stream,
            piece_bytes: (payload.len() * USUAL_RATIO).clamp(PIECE_BYTES_MIN, PIECE_BYTES_MAX),
        })
    }

    /// Lets it read all that any release has accepted.
    pub(super) fn for_stored(mut self, is_stored: bool) -> Self {
        if let Stream::Lz4(frame) = &mut self.stream {
            frame.is_stored = is_stored;
        }
        self
    }

    /// Appends the next piece to `out`. At the end of the payload it appends nothing and returns false.
    pub(super) fn read_piece(&mut self, out: &mut Plain) -> Result<bool, CompressionError> {
        let corrupt = CompressionError::Corrupt(self.codec);
        match &mut self.stream {
            Stream::Gzip(decoder) => {
                Ok(out.append(self.piece_bytes, |room| fill(decoder, room)).ok_or(corrupt)? > 0)
            }
            Stream::Zstd(frames) => {
                Ok(out.append(self.piece_bytes, |room| frames.read_some(room)).ok_or(corrupt)? > 0)
            }
            Stream::Lz4(frame) => frame.read_block(out).ok_or(corrupt),
            Stream::Snappy(blocks) => match blocks.next_block().ok_or(corrupt)? {
                Some(block) => block.read(out).map(|()| true).ok_or(corrupt),
                None => Ok(false),
            },
        }
    }

    /// Decompresses the rest of the payload, failing above `bytes_max`.
    pub(super) fn read_all(mut self, bytes_max: usize) -> Result<Vec<u8>, CompressionError> {
        let mut out = Plain::default();
        while self.read_piece(&mut out)? {
            if out.bytes().len() > bytes_max {
                return Err(CompressionError::TooLarge { bytes_max });
            }
        }
        Ok(out.into_vec())
    }
}

/// Reads until `out` is full or the payload ends. Returns the number of bytes, or `None` on an error.
fn fill(reader: &mut impl Read, out: &mut [u8]) -> Option<usize> {
    let mut filled = 0;
    while filled < out.len() {
        match reader.read(&mut out[filled..]) {
            Ok(0) => break,
            Ok(count) => filled += count,
            Err(error) if error.kind() == std::io::ErrorKind::Interrupted => {}
            Err(_) => return None,
        }
    }
    Some(filled)
}
