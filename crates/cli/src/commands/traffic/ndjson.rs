//! The lines of `consume -o ndjson` as the input of `produce`.

use base64::Engine;
use base64::engine::general_purpose::STANDARD_PAD_INDIFFERENT;
use fencepost_client::records::RecordHeader;
use fencepost_input::text::{is_blank, plain_json};
use serde::Deserialize;
use serde::de::IgnoredAny;

/// One record. An unknown field is an error, because any other JSON would pass for a record with less in it.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Record {
    #[serde(default)]
    pub(super) key: Data,
    /// A tombstone must say so.
    #[serde(deserialize_with = "Data::deserialize")]
    pub(super) value: Data,
    headers: Option<Vec<Header>>,
    pub(super) timestamp_ms: Option<i64>,
    pub(super) partition: Option<usize>,
    status: Option<Status>,
    #[serde(rename = "topic")]
    _topic: Option<IgnoredAny>,
    #[serde(rename = "offset")]
    _offset: Option<IgnoredAny>,
    #[serde(rename = "producer_id")]
    _producer_id: Option<IgnoredAny>,
    #[serde(rename = "producer_epoch")]
    _producer_epoch: Option<IgnoredAny>,
}

impl Record {
    /// `None` for a blank line.
    pub(super) fn parse(line: &[u8]) -> Result<Option<Self>, String> {
        let text = str::from_utf8(line).map_err(|_| "it is not UTF-8; save the file as UTF-8".to_owned())?;
        let text = text.trim_matches(is_blank);
        if text.is_empty() {
            return Ok(None);
        }
        if !text.starts_with('{') {
            return Err("expected one JSON object on each line".to_owned());
        }
        let parsed = serde_json::from_str(text).or_else(|_| serde_json::from_str(&plain_json(text)));
        let record: Self =
            parsed.map_err(|error| error.to_string().replace(" at line 1 column ", " at column "))?;
        // -1 is Kafka's value for a record without a timestamp.
        if record.timestamp_ms.is_some_and(|ms| ms < -1) {
            return Err("timestamp_ms is negative".to_owned());
        }
        if record.headers.iter().flatten().any(|header| header.key.0.is_none()) {
            return Err("a header has no key".to_owned());
        }
        Ok(Some(record))
    }

    pub(super) fn take_headers(&mut self) -> Vec<RecordHeader> {
        let header = |it: Header| RecordHeader {
            key: it.key.0.unwrap_or_default().into(),
            value: it.value.0.map(Into::into),
        };
        self.headers.take().into_iter().flatten().map(header).collect()
    }

    /// Whether it stands for a control batch, which no producer can write.
    pub(super) fn is_marker(&self) -> bool {
        matches!(self.status, Some(Status::Marker | Status::Control))
    }

    /// Whether a read_committed reader of its topic did not see it.
    pub(super) fn is_uncommitted(&self) -> bool {
        matches!(self.status, Some(Status::Aborted | Status::Undecided))
    }
}

/// Whether `line` looks as if `consume -o ndjson` wrote it.
pub(super) fn is_consumed(line: &[u8]) -> bool {
    line.starts_with(br#"{"topic":"#)
        && Record::parse(line).is_ok_and(|it| it.is_some_and(|it| it.status.is_some()))
}

#[derive(Deserialize)]
#[serde(rename_all = "lowercase")]
enum Status {
    Plain,
    Committed,
    Aborted,
    Undecided,
    Marker,
    Control,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Header {
    key: Data,
    #[serde(default)]
    value: Data,
}

/// A key or a value; `None` is null.
#[derive(Default, Deserialize)]
#[serde(try_from = "serde_json::Value")]
pub(super) struct Data(pub(super) Option<Vec<u8>>);

impl TryFrom<serde_json::Value> for Data {
    type Error = &'static str;

    fn try_from(json: serde_json::Value) -> Result<Self, Self::Error> {
        if json.is_null() {
            return Ok(Self(None));
        }
        if let serde_json::Value::String(text) = json {
            return Ok(Self(Some(text.into_bytes())));
        }
        let encoded =
            json.as_object().filter(|fields| fields.len() == 1).and_then(|it| it.get("base64")?.as_str());
        let encoded = encoded.ok_or(r#"a key or value must be a string, null or {"base64": "…"}"#)?;
        STANDARD_PAD_INDIFFERENT.decode(encoded).map(|bytes| Self(Some(bytes))).map_err(|_| "invalid base64")
    }
}
