//! A DER name: it is refused, or its text has one unescaped comma between its parts. No value can pose as a further part.
#![no_main]

use fencepost_security::certificate::{der, subject_text};
use libfuzzer_sys::fuzz_target;

fuzz_target!(|name: &[u8]| {
    let Some(text) = subject_text(name) else { return };
    let parts = der::children(der::SEQUENCE, name).expect("it has been read").len();
    assert_eq!(text.replace(r"\\", "").replace(r"\,", "").split(',').count(), parts.max(1), "{text}");
});
