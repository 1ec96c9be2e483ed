//! The lines of `consume -o ndjson` for the commands of the binary.

use fencepost_client::records::RecordHeader;

use super::ndjson::Record;

/// A record that a read_committed reader saw.
#[non_exhaustive]
pub struct SavedRecord {
    /// `None` is null.
    pub key: Option<Vec<u8>>,
    /// `None` is null.
    pub value: Option<Vec<u8>>,
    /// Its headers.
    pub headers: Vec<RecordHeader>,
    /// Its timestamp, if the line has one.
    pub timestamp_ms: Option<i64>,
    /// Its partition, if the line has one.
    pub partition: Option<usize>,
}

impl SavedRecord {
    /// `None` for a blank line, a marker or an uncommitted record.
    pub fn parse(line: &str) -> Result<Option<Self>, String> {
        let record = Record::parse(line.as_bytes())?.filter(|it| !it.is_marker() && !it.is_uncommitted());
        Ok(record.map(|it| Self {
            value: it.value().map(<[u8]>::to_vec),
            key: it.key.0,
            headers: it.headers.0,
            timestamp_ms: it.timestamp_ms,
            partition: it.partition,
        }))
    }
}
