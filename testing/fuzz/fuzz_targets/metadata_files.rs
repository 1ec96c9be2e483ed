//! A snapshot of the metadata log, a `quorum-state` file, or the name of a snapshot. It is refused, or, for the two texts, is written
//! and read again unchanged.
#![no_main]

use fencepost_metadata::quorum::{QuorumState, checkpoint_file_name, parse_checkpoint_file_name};
use fencepost_metadata::read_snapshot;
use fencepost_types::{LeaderEpoch, Offset};
use libfuzzer_sys::fuzz_target;

fuzz_target!(|input: &[u8]| {
    let mut sealed = input.to_vec();
    fencepost_fuzz::seal_batches(&mut sealed);
    let _ = read_snapshot(sealed.into(), Offset(300), LeaderEpoch(1));
    let text = String::from_utf8_lossy(input);
    if let Some(state) = QuorumState::parse(&text) {
        assert_eq!(QuorumState::parse(&state.to_json()), Some(state));
    }
    if let Some((offset, epoch)) = parse_checkpoint_file_name(&text) {
        assert_eq!(parse_checkpoint_file_name(&checkpoint_file_name(offset, epoch)), Some((offset, epoch)));
    }
});
