//! An entry of a backup's store: its first line without the checksum, and then its changes.
#![no_main]

use libfuzzer_sys::fuzz_target;

fuzz_target!(|input: &[u8]| {
    let mut parts = input.splitn(2, |byte| *byte == b'\n');
    fencepost_backup::fuzzing::read_entry(parts.next().unwrap_or_default(), parts.next().unwrap_or_default());
});
