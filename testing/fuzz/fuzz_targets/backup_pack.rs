//! A pack of a backup's store, after the number of pieces that its entry claims.
#![no_main]

use libfuzzer_sys::fuzz_target;

fuzz_target!(|input: &[u8]| {
    if let Some((pieces, content)) = input.split_first_chunk() {
        fencepost_backup::fuzzing::read_pack(u32::from_be_bytes(*pieces), content.to_vec());
    }
});
