//! What the broker's libraries alone take for the records of a segment: `libraries SEGMENT [CONSUMERS]`.
//!
//! It decompresses each batch. With a number of consumers, it instead decrypts each once and encrypts it for each of them, as TLS
//! does. It prints the processor time for a record, in microseconds.

use std::error::Error;
use std::hint::black_box;
use std::io::Read;

use fencepost_records::{Batch, Batches, CompressionType};
use ring::aead::{AES_256_GCM, Aad, LessSafeKey, Nonce, UnboundKey};
use rustix::time::{ClockId, clock_gettime};

type Result<T> = std::result::Result<T, Box<dyn Error>>;

const SEGMENT_BYTES_MAX: u64 = 4 << 20;
const PLAIN_BYTES_MAX: usize = 4 << 20;
const PASSES: usize = 7;
const TLS_RECORD_BYTES: usize = 16 * 1024;
/// The sizes of the headers that the Java client writes before the first block.
const LZ4_HEADER_BYTES: usize = 7;
const SNAPPY_HEADER_BYTES: usize = 16;
const LZ4_BLOCK_IS_PLAIN: u32 = 1 << 31;

fn main() -> Result<()> {
    let mut arguments = std::env::args().skip(1);
    let path = arguments.next().ok_or("usage: libraries SEGMENT [CONSUMERS]")?;
    let consumers: Option<usize> = arguments.next().map(|text| text.parse()).transpose()?;
    let mut segment = Vec::new();
    std::fs::File::open(path)?.take(SEGMENT_BYTES_MAX).read_to_end(&mut segment)?;
    let batches = Batches::new(segment.into()).map_while(|batch| batch.ok());
    let batches: Vec<Batch> = batches.filter(|batch| !batch.header().is_control()).collect();
    let records: i32 = batches.iter().map(|batch| batch.header().record_count).sum();

    let mut plain = vec![0; PLAIN_BYTES_MAX];
    let mut zstd = zstd::bulk::Decompressor::new()?;
    let key = LessSafeKey::new(UnboundKey::new(&AES_256_GCM, &[7; 32])?);
    let mut best_us = f64::MAX;
    for _ in 0..PASSES {
        let began_us = processor_us();
        for batch in &batches {
            match consumers {
                Some(consumers) => encrypt(&key, &mut plain[..batch.bytes().len()], 1 + consumers)?,
                None => decompress(batch, &mut zstd, &mut plain)?,
            }
            black_box(&plain);
        }
        best_us = best_us.min(processor_us() - began_us);
    }
    println!("{}", best_us / f64::from(records));
    Ok(())
}

/// AES-GCM takes the same time for any content, and in both directions.
fn encrypt(key: &LessSafeKey, bytes: &mut [u8], times: usize) -> Result<()> {
    for record in bytes.chunks_mut(TLS_RECORD_BYTES) {
        for _ in 0..times {
            let nonce = Nonce::assume_unique_for_key([0; 12]);
            black_box(key.seal_in_place_separate_tag(nonce, Aad::empty(), record)?.as_ref());
        }
    }
    Ok(())
}

fn decompress(batch: &Batch, zstd: &mut zstd::bulk::Decompressor, plain: &mut [u8]) -> Result<()> {
    let payload = batch.payload();
    match batch.compression()? {
        CompressionType::None => {}
        CompressionType::Zstd => _ = zstd.decompress_to_buffer(&payload, plain)?,
        CompressionType::Gzip => {
            let mut decoder = flate2::bufread::GzDecoder::new(&payload[..]);
            while decoder.read(plain)? > 0 {}
        }
        CompressionType::Snappy => {
            let mut rest = &payload[SNAPPY_HEADER_BYTES..];
            while let Some((length, behind)) = rest.split_first_chunk() {
                let (block, behind) = behind.split_at(u32::from_be_bytes(*length) as usize);
                snap::raw::Decoder::new().decompress(block, plain)?;
                rest = behind;
            }
        }
        CompressionType::Lz4 => {
            let mut rest = &payload[LZ4_HEADER_BYTES..];
            while let Some((word, behind)) = rest.split_first_chunk() {
                let word = u32::from_le_bytes(*word);
                let (block, behind) = behind.split_at((word & !LZ4_BLOCK_IS_PLAIN) as usize);
                if (1..LZ4_BLOCK_IS_PLAIN).contains(&word) {
                    lz4::block::decompress_to_buffer(block, Some(plain.len().try_into()?), plain)?;
                }
                rest = behind;
            }
        }
    }
    Ok(())
}

fn processor_us() -> f64 {
    let time = clock_gettime(ClockId::ThreadCPUTime);
    time.tv_sec as f64 * 1e6 + time.tv_nsec as f64 / 1e3
}
