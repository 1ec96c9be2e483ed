//! Explains a key or value that is binary, but has no schema id that a registry with Confluent's API can look up.

use fencepost_records::Record;

/// `part` is `key` or `value`. The text is the same for all records of a kind, so that a reader can warn once.
pub(crate) fn warning(record: &Record, part: &str, bytes: &[u8]) -> Option<String> {
    let has_controls = bytes.iter().any(|byte| byte.is_ascii_control() && !byte.is_ascii_whitespace());
    if !has_controls && str::from_utf8(bytes).is_ok() {
        return None;
    }
    let prefix = format!("apicurio.{part}.");
    let guess = match bytes {
        _ if record.headers.iter().any(|it| it.key.starts_with(prefix.as_bytes())) => {
            "; it has Apicurio's headers"
        }
        // Keys are often plain numbers or UUIDs beside values that have a schema.
        _ if part == "key" && matches!(bytes.len(), 0..=8 | 16) => return None,
        // That is usually a global id, and Apicurio's version of Confluent's API would give the schema with that content id.
        [0, 0, 0, 0, 0, _, _, _, _, ..] => {
            "; it may begin with an id of eight bytes, as Apicurio 2 writes them"
        }
        [0xc3, 1, ..] => "; it may be in Avro's single-object encoding",
        _ if part == "key" => return None,
        _ => "",
    };
    Some(format!("it names no schema in a known way, and is shown as stored{guess}"))
}
