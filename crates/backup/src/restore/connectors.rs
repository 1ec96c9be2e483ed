//! Finds the source connectors of Kafka Connect by the keys of their offsets, because that topic may have any name.

use std::collections::BTreeSet;

use bytes::Bytes;
use fencepost_records::Batches;
use serde_json::Value;

use crate::format::contents::LogId;

const NAMES_MAX: usize = 1_000;
const KEY_BYTES_MAX: usize = 64 << 10;

pub(super) struct Connectors {
    /// The compacted logs that have had only such keys so far.
    candidates: BTreeSet<LogId>,
    pub(super) names: BTreeSet<String>,
}

impl Connectors {
    pub(super) fn among(candidates: BTreeSet<LogId>) -> Self {
        Self { candidates, names: BTreeSet::new() }
    }

    pub(super) fn look(&mut self, log: LogId, batches: Bytes) {
        if !self.candidates.contains(&log) {
            return;
        }
        let batches = Batches::new(batches).flatten().filter(|batch| !batch.header().is_control());
        let records =
            batches.filter_map(|batch| batch.records().ok()).flat_map(|all| all.map_while(Result::ok));
        for record in records {
            let Some(name) = record.key.as_deref().and_then(connector_of) else {
                self.candidates.remove(&log);
                return;
            };
            if self.names.len() < NAMES_MAX {
                self.names.insert(name);
            }
        }
    }
}

/// The key is `["CONNECTOR", SOURCE_PARTITION]`, which Connect before 3.0 could wrap in an envelope.
///
/// Source: Kafka OffsetStorageWriter.
fn connector_of(key: &[u8]) -> Option<String> {
    let key: Value = serde_json::from_slice(key.get(..KEY_BYTES_MAX).unwrap_or(key)).ok()?;
    match key.get("payload").unwrap_or(&key).as_array()?.as_slice() {
        [Value::String(name), Value::Object(_) | Value::Null] => Some(name.clone()),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_key_of_a_source_offset_names_a_connector() {
        let name = |key: &str| connector_of(key.as_bytes());
        for key in
            [r#"["one",{"server":"shop"}]"#, r#"["one",null]"#, r#"{"schema":null,"payload":["one",{}]}"#]
        {
            assert_eq!(name(key).as_deref(), Some("one"), "{key}");
        }
        for key in ["connector-one", r#"["one","two"]"#, r#"["one",{},{}]"#, r#"{"id":1}"#, ""] {
            assert_eq!(name(key), None, "{key}");
        }
    }
}
