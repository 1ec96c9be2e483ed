//! Record batches as clients send them.

use bytes::Bytes;
use crc32c::crc32c;
use fencepost_records::{BatchBuilder, Batches};
use fencepost_types::wire::Pieces;
use fencepost_types::{LeaderEpoch, Millis, Offset, ProducerEpoch, ProducerId, Sequence};

/// A batch with a producer id and epoch. Every record has the timestamp `time` and no key.
pub fn batch(
    (id, epoch): (i64, i16),
    base_sequence: i32,
    transactional: bool,
    time: Millis,
    values: &[&str],
) -> Bytes {
    let producer = (ProducerId(id), ProducerEpoch(epoch), Sequence(base_sequence));
    let mut builder = BatchBuilder::new(Offset(0), LeaderEpoch::NONE)
        .producer(producer.0, producer.1, producer.2)
        .transactional(transactional);
    for value in values {
        builder.append(time, None, Some(value.as_bytes()), &[]);
    }
    builder.build().unwrap().into_bytes()
}

/// A [`batch`] without a producer id.
pub fn plain_batch(time: Millis, values: &[&str]) -> Bytes {
    batch((-1, -1), -1, false, time, values)
}

/// A batch of one record, without a producer id.
pub fn single_batch(time: Millis, key: Option<&[u8]>, value: &[u8]) -> Bytes {
    let mut builder = BatchBuilder::new(Offset(0), LeaderEpoch::NONE);
    builder.append(time, key, Some(value), &[]);
    builder.build().unwrap().into_bytes()
}

/// The values of all data records in a Fetch response, aborted ones included.
pub fn values_of(records: &Pieces) -> Vec<String> {
    let mut values = Vec::new();
    for batch in Batches::new(records.clone().into_bytes()) {
        let batch = batch.unwrap();
        if batch.header().is_control() {
            continue;
        }
        for record in batch.records().unwrap() {
            values.push(String::from_utf8(record.unwrap().value.unwrap().to_vec()).unwrap());
        }
    }
    values
}

/// A batch of one record of `zeros` zero bytes, compressed 1000 to 1. Built by hand, so the value is never in memory.
pub fn zstd_bomb(zeros: usize) -> Bytes {
    const ZSTD: u8 = 4;
    const RUN_BYTES: usize = 4_096;
    let (before, after) = record_around(zeros);
    // The magic, no sizes, a window of 128 KiB.
    let mut frame = vec![0x28, 0xb5, 0x2f, 0xfd, 0x00, 0x38];
    let mut block = |kind: usize, is_last: bool, size: usize, bytes: &[u8]| {
        let header = size << 3 | kind << 1 | usize::from(is_last);
        frame.extend_from_slice(&header.to_le_bytes()[..3]);
        frame.extend_from_slice(bytes);
    };
    block(0, false, before.len(), &before);
    for at in (0..zeros).step_by(RUN_BYTES) {
        block(1, false, RUN_BYTES.min(zeros - at), &[0]);
    }
    block(0, true, after.len(), &after);
    framed(ZSTD, &frame)
}

/// A batch whose checksum is right, and whose only record cannot be parsed.
pub fn garbled_batch() -> Bytes {
    framed(0, &[0xff; 8])
}

/// The bytes of a record before and after its value.
fn record_around(value_bytes: usize) -> (Vec<u8>, Vec<u8>) {
    let varint = |value: i64| {
        let mut rest = ((value << 1) ^ (value >> 63)) as u64;
        let mut bytes = Vec::new();
        while rest >= 0x80 {
            bytes.push(rest as u8 | 0x80);
            rest >>= 7;
        }
        bytes.push(rest as u8);
        bytes
    };
    // Attributes, timestamp delta, offset delta, no key, the value, no headers.
    let fields = [&[0, 0, 0, 1][..], &varint(value_bytes as i64)].concat();
    let bytes = fields.len() + value_bytes + 1;
    ([varint(bytes as i64), fields].concat(), vec![0])
}

/// A batch around a payload of one record.
fn framed(codec: u8, payload: &[u8]) -> Bytes {
    // Attributes, last offset delta, base and maximum timestamp, no producer, no sequence, one record.
    let mut after_crc = vec![0, codec, 0, 0, 0, 0];
    after_crc.extend_from_slice(&1_700_000_000_000_i64.to_be_bytes());
    after_crc.extend_from_slice(&1_700_000_000_000_i64.to_be_bytes());
    after_crc.extend_from_slice(&[0xff; 14]);
    after_crc.extend_from_slice(&1_i32.to_be_bytes());
    after_crc.extend_from_slice(payload);
    let mut bytes = 0_i64.to_be_bytes().to_vec();
    bytes.extend_from_slice(&(9 + after_crc.len() as i32).to_be_bytes());
    bytes.extend_from_slice(&(-1_i32).to_be_bytes());
    bytes.push(2);
    bytes.extend_from_slice(&crc32c(&after_crc).to_be_bytes());
    bytes.extend_from_slice(&after_crc);
    bytes.into()
}
