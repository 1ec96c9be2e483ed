//! The object beside the snapshot of the metadata in a backup's store.
#![no_main]

use libfuzzer_sys::fuzz_target;

fuzz_target!(|input: &[u8]| fencepost_backup::fuzzing::read_supplement(input.to_vec()));
