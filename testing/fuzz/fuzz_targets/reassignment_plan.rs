//! A plan of `fencepost reassign`. It is refused, or it is written and read again unchanged.
#![no_main]

use fencepost_cli::fuzzing::rewrite_plan;
use libfuzzer_sys::fuzz_target;

fuzz_target!(|text: &str| {
    let Ok(written) = rewrite_plan(text) else { return };
    assert_eq!(rewrite_plan(&written).as_ref(), Ok(&written));
});
