//! The arguments of a command, one on each line, with their selectors, positions, rates and other values. They are read or refused.
#![no_main]

use std::ffi::OsString;
use std::os::unix::ffi::OsStringExt;

use fencepost_cli::fuzzing::read_arguments;
use libfuzzer_sys::fuzz_target;

fuzz_target!(|input: &[u8]| {
    let arguments = input.split(|byte| *byte == b'\n').map(|word| OsString::from_vec(word.to_vec()));
    let _ = read_arguments(arguments.collect());
});
