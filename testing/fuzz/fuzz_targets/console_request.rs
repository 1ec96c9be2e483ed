//! An `Authorization` header on the first line, and a query on the rest. No field of a SASL message can be smuggled into the
//! credentials. A link to the page needs no escaping in HTML but that of `&`, and leads to the same page.
#![no_main]

use fencepost_console::fuzzing::{read_credentials, rewrite_query};
use libfuzzer_sys::fuzz_target;

fuzz_target!(|input: &[u8]| {
    let mut lines = input.splitn(2, |byte| *byte == b'\n');
    if let Some((user, secret)) = lines.next().and_then(read_credentials) {
        assert!(!secret.is_empty() && !user.contains(':') && !(user + &secret).contains(char::is_control));
    }
    if let Some(link) = lines.next().and_then(rewrite_query) {
        assert!(
            link.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"*-._%+&=".contains(&byte)),
            "{link}"
        );
        assert_eq!(rewrite_query(link.as_bytes()), Some(link));
    }
});
