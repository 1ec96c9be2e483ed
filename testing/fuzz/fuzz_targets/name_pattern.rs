//! An RE2J pattern on the first line, and a name on the rest. The pattern is refused, or it matches a topic's name in the same way
//! under both alphabets.
#![no_main]

use fencepost_re2::{Alphabet, NamePattern};
use libfuzzer_sys::fuzz_target;

fuzz_target!(|input: &[u8]| {
    let text = String::from_utf8_lossy(input);
    let (pattern, name) = text.split_once('\n').unwrap_or((&text, ""));
    let [ascii, unicode] = [Alphabet::Ascii, Alphabet::Unicode]
        .map(|alphabet| NamePattern::new(pattern, alphabet).ok().map(|pattern| pattern.matches(name)));
    if fencepost_metadata::is_valid_topic_name(name) && ascii.is_some() && unicode.is_some() {
        assert_eq!(ascii, unicode);
    }
});
