//! Single records: one in full, or those that a search finds.

use super::common::Omission;
use super::log::{Extent, Outcome, Record};

/// The bytes of a key or value. In JSON they are a string, or an object with the field `base64` if they are not UTF-8.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Data(pub Vec<u8>);

crate::documented!(Any: Data);

impl serde::Serialize for Data {
    fn serialize<S: serde::Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        fencepost_client::json::bytes(Some(&self.0)).serialize(serializer)
    }
}

/// What a search looks for. A record must have all that is given.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Query<'a> {
    /// A part of its key, its value or a header.
    pub text: Option<&'a str>,
    /// Its whole key.
    pub key: Option<&'a str>,
}

crate::view! {
    /// One record with its headers.
    pub struct WholeRecord {
        /// The topic's name.
        pub topic: String,
        /// The partition's index.
        pub partition: i32,
        /// Its offset.
        pub offset: i64,
        /// Its timestamp.
        pub timestamp_ms: i64,
        /// `plain`, `committed`, `aborted`, `undecided`, `unknown`, `commit_marker`, `abort_marker` or `control`.
        pub outcome: Outcome,
        /// Whether a read_committed reader gets it now.
        pub visible: bool,
        /// The producer id, if the producer was idempotent.
        pub producer_id: Option<i64>,
        /// The producer epoch.
        pub producer_epoch: Option<i16>,
        /// The key. `None` if it is null, and for a marker.
        pub key: Option<Content>,
        /// The value. `None` if it is null, and for a marker.
        pub value: Option<Content>,
        /// How many headers it has.
        pub header_count: usize,
        /// The first 1,000 of them, in order.
        pub headers: Vec<Header>,
        /// The key by its schema. `None` without a schema registry, or if the key names no schema.
        pub decoded_key: Option<Decoded>,
        /// The same for the value.
        pub decoded_value: Option<Decoded>,
        /// The decoded key's Avro type or Protobuf message, or the title of its JSON Schema.
        pub key_type: Option<String>,
        /// The same for the value.
        pub value_type: Option<String>,
        /// Why the decoded key may not be what its writer meant, or why no schema was found for it.
        pub key_warning: Option<String>,
        /// The same for the value.
        pub value_warning: Option<String>,
    }

    /// A key or value that names a schema.
    pub struct Decoded {
        /// The schema's number or GUID.
        pub schema_id: String,
        /// The content as JSON text, if it could be decoded.
        pub json: Option<String>,
        /// Otherwise, why not.
        pub error: Option<String>,
    }

    /// The newest records of a topic.
    pub struct TopicRecords {
        /// When it was read.
        pub at_ms: i64,
        /// The newest first. Those of one partition are in the order of their offsets, whatever their timestamps are.
        pub records: Vec<TopicRecord>,
        /// The offsets that they cover in each partition.
        pub extents: Vec<Extent>,
        /// The first record that was read and names a schema, but could not be decoded, and why.
        pub undecoded: Option<String>,
        /// The first record whose JSON may not be what its writer meant, or that is binary and names no schema, and why.
        pub warning: Option<String>,
        /// What could not be read.
        pub omissions: Vec<Omission>,
    }

    /// A record with its partition.
    pub struct TopicRecord {
        /// The partition's index.
        pub partition: i32,
        /// The record.
        pub record: Record,
    }

    /// A header of a record.
    pub struct Header {
        /// Its name.
        pub key: Content,
        /// Its value. `None` if it is null.
        pub value: Option<Content>,
    }

    /// A key or a value.
    pub struct Content {
        /// A string, or an object with the field `base64` if it is not UTF-8.
        pub data: Data,
        /// The full size.
        pub size_bytes: usize,
        /// Whether `data` lacks the end, because the record has more than 8 MiB.
        pub truncated: bool,
    }

    /// The records of a window that contain a text.
    pub struct Search {
        /// When it was read.
        pub at_ms: i64,
        /// What was searched in the first partition.
        pub extent: Extent,
        /// By partition and offset.
        pub matches: Vec<Match>,
        /// What was searched in each partition.
        pub searched: Vec<Extent>,
        /// What a search of a whole topic has left, because it reached a limit or failed.
        pub unsearched: Vec<Extent>,
        /// The first record that names a schema but was searched only as bytes, and why.
        pub undecoded: Option<String>,
        /// The first record whose JSON may not be what its writer meant, or that is binary and names no schema, and why.
        pub warning: Option<String>,
        /// The partitions that could not be searched.
        pub omissions: Vec<Omission>,
    }

    /// A record that contains the text.
    pub struct Match {
        /// The record.
        pub record: Record,
        /// The first of `key`, `value` and `header` that has the text.
        pub found_in: &'static str,
        /// What stands just before the text.
        pub before: String,
        /// What stands just after it.
        pub after: String,
        /// The partition's index.
        pub partition: i32,
    }
}
