//! What the targets share. A fuzzer cannot guess a checksum, so these functions make it fit the changed bytes.

/// Where a batch has its length, its checksum and the first byte under that.
const LENGTH_AT: usize = 8;
const CRC_AT: usize = 17;
const CHECKED_AT: usize = 21;

/// Writes the CRC-32C of everything after the four bytes at `crc_at` into them.
pub fn seal(bytes: &mut [u8], crc_at: usize) {
    if let Some((crc, checked)) = bytes.get_mut(crc_at..).and_then(|rest| rest.split_first_chunk_mut::<4>()) {
        *crc = crc32c::crc32c(checked).to_be_bytes();
    }
}

/// Seals each batch. One that claims more bytes than there are gets the length of the rest.
pub fn seal_batches(mut rest: &mut [u8]) {
    while rest.len() >= CHECKED_AT {
        let after_length = LENGTH_AT + 4;
        let claimed = u32::from_be_bytes(rest[LENGTH_AT..after_length].try_into().unwrap()) as usize;
        let length = claimed.min(rest.len() - after_length);
        rest[LENGTH_AT..after_length].copy_from_slice(&(length as u32).to_be_bytes());
        let batch;
        (batch, rest) = rest.split_at_mut(after_length + length);
        seal(batch, CRC_AT);
    }
}
