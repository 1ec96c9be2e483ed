//! The length of a `.snapshot` file (two bytes), that file and its `.window` file. They are refused, or give a sound producer state.
//! The same bytes as a `.txnindex` file are refused, or are written again unchanged.
#![no_main]

use fencepost_fuzz::seal;
use fencepost_partition::{ProducerStates, decode_aborted_index};
use fencepost_types::{Millis, Offset};
use libfuzzer_sys::fuzz_target;

const OFFSET: Offset = Offset(1 << 20);
/// Both files have their checksum after the version.
const CRC_AT: usize = 2;

fuzz_target!(|input: &[u8]| {
    if let Ok(entries) = decode_aborted_index(input, Offset(0)) {
        assert_eq!(entries.iter().flat_map(|entry| entry.encode()).collect::<Vec<_>>(), input);
    }
    let Some((length, rest)) = input.split_first_chunk() else { return };
    let mut files = rest.to_vec();
    let (snapshot, windows) = files.split_at_mut(rest.len().min(u16::from_be_bytes(*length).into()));
    seal(snapshot, CRC_AT);
    let mut states = ProducerStates::default();
    if states.load_snapshot(snapshot, OFFSET, Millis(0), i64::MAX).is_err() {
        return;
    }
    states.check();
    // A window file names its snapshot by offset and checksum.
    if let Some(name) = windows.get_mut(6..18) {
        name.copy_from_slice(&[&OFFSET.0.to_be_bytes()[..], &snapshot[CRC_AT..][..4]].concat());
    }
    seal(windows, CRC_AT);
    let before = states.clone();
    assert!(states.load_windows(windows, snapshot).is_ok() || states == before);
    states.check();
});
