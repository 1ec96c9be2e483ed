//! Finds the schema that a key or value names, and decodes it with that. `fencepost-schemas` has the registry's client
//! and the formats, so that users of this crate need not build them.
//!
//! Source: Confluent Schema Registry, "Wire format".

use std::collections::BTreeMap;
use std::fmt;
use std::ops::Range;
use std::pin::Pin;
use std::sync::Arc;

use bytes::Bytes;
use fencepost_client::protocol::messages::fetch_response::Partitions;
use fencepost_records::{Batches, Record};

use crate::limits::SCHEMAS_MAX;
use crate::unframed;
use crate::view::Decoded;

const PARTS: [&str; 2] = ["key", "value"];

/// How a record names its schema.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[non_exhaustive]
pub enum SchemaId {
    /// The registry's number for it.
    Number(i32),
    /// Its GUID.
    Guid(u128),
}

/// A schema that can decode.
pub trait Schema: Send + Sync {
    /// Turns what follows a schema id into one line of JSON. Errors: why the bytes do not fit.
    fn to_json(&self, bytes: &[u8]) -> Result<String, String>;

    /// The same, with what else the schema can tell.
    fn read(&self, bytes: &[u8]) -> Result<Reading, String> {
        self.to_json(bytes).map(|json| Reading::new(json, None))
    }
}

/// What a schema makes of a key or value.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Reading {
    /// One line of JSON.
    pub json: String,
    /// The JSON without the schema id and the types, if the user has asked to add those. A search reads this one.
    pub plain_json: Option<String>,
    /// The name of its Avro type or Protobuf message, or the title of its JSON Schema.
    pub type_name: Option<String>,
    /// Why the JSON may not be what the writer meant.
    pub warning: Option<String>,
}

impl Reading {
    /// One without a warning.
    pub fn new(json: String, type_name: Option<String>) -> Self {
        Self { json, plain_json: None, type_name, warning: None }
    }
}

/// What is known of the key or the value of a record.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct Part {
    /// `None` if it names no schema.
    pub decoded: Option<Decoded>,
    /// As in [`Reading`].
    pub(crate) plain_json: Option<String>,
    /// As in [`Reading`].
    pub type_name: Option<String>,
    /// As in [`Reading`], or why no schema was found for binary data.
    pub warning: Option<String>,
}

/// A schema, or why the registry's answer gives none.
pub type Found = Result<Arc<dyn Schema>, String>;

/// A source of schemas.
pub trait Registry: Send + Sync {
    /// Errors: the registry cannot be reached, or refuses the caller.
    fn find(&self, id: SchemaId) -> Pin<Box<dyn Future<Output = Result<Found, String>> + Send + '_>>;

    /// The same for the records of a subject, such as `orders-value`. Ids are unique only within a context, and the
    /// registry finds the context by the subject.
    fn find_for(
        &self,
        id: SchemaId,
        _subject: &str,
    ) -> Pin<Box<dyn Future<Output = Result<Found, String>> + Send + '_>> {
        self.find(id)
    }
}

/// The schemas for the records of one Fetch response. The default decodes nothing.
#[derive(Default)]
pub struct Decoder {
    /// For the keys and for the values.
    schemas: [BTreeMap<SchemaId, Found>; 2],
    /// Whether binary data without a schema deserves a warning.
    expects_schemas: bool,
    outage: Option<String>,
}

impl Decoder {
    /// Like [`Self::load_of`] without a topic, so that ids are those of the registry's default context.
    pub async fn load(
        registry: &dyn Registry,
        answer: &Partitions,
        offsets: Range<i64>,
        bytes_max: usize,
    ) -> Self {
        Self::load_of(registry, None, answer, offsets, bytes_max).await
    }

    /// Looks up the schemas of the records at `offsets`. It reads no further batch after `bytes_max` plain bytes.
    pub async fn load_of(
        registry: &dyn Registry,
        topic: Option<&str>,
        answer: &Partitions,
        offsets: Range<i64>,
        bytes_max: usize,
    ) -> Self {
        // Kafka's internal topics have binary formats of their own.
        let mut decoder =
            Self { expects_schemas: topic.is_some_and(|it| !it.starts_with("__")), ..Self::default() };
        for (at, ids) in named_in(answer, offsets, bytes_max).into_iter().enumerate() {
            for id in ids {
                let found = match (&decoder.outage, topic) {
                    (Some(why), _) => Err(why.clone()),
                    (None, Some(topic)) => registry.find_for(id, &format!("{topic}-{}", PARTS[at])).await,
                    (None, None) => registry.find(id).await,
                };
                let found = found.unwrap_or_else(|why| Err(decoder.outage.insert(why).clone()));
                decoder.schemas[at].insert(id, found);
            }
        }
        decoder
    }

    /// Why the registry gave no answer.
    pub fn outage(&self) -> Option<&str> {
        self.outage.as_deref()
    }

    /// The decoded key and value. Each is `None` if it names no schema.
    pub fn decode(&self, record: &Record) -> [Option<Decoded>; 2] {
        self.read(record).map(|part| part.decoded)
    }

    /// The same, with their types and warnings.
    pub fn read(&self, record: &Record) -> [Part; 2] {
        if !self.expects_schemas && self.schemas.iter().all(BTreeMap::is_empty) {
            return Default::default();
        }
        let frames = frames(record);
        std::array::from_fn(|at| match (&frames[at], [&record.key, &record.value][at]) {
            (Some((id, bytes)), _) => self.part(at, *id, &bytes.concat()),
            (None, Some(bytes)) if self.expects_schemas => {
                Part { warning: unframed::warning(record, PARTS[at], bytes), ..Part::default() }
            }
            (None, _) => Part::default(),
        })
    }

    fn part(&self, at: usize, id: SchemaId, bytes: &[u8]) -> Part {
        let reading = match self.schemas[at].get(&id) {
            Some(found) => found.clone().and_then(|schema| schema.read(bytes)),
            None => Err(format!("the records around it name more than {SCHEMAS_MAX} schemas")),
        };
        let decoded = |json, error| Some(Decoded { schema_id: id.to_string(), json, error });
        match reading {
            Ok(Reading { json, plain_json, type_name, warning }) => {
                Part { decoded: decoded(Some(json), None), plain_json, type_name, warning }
            }
            Err(why) => Part { decoded: decoded(None, Some(why)), ..Part::default() },
        }
    }
}

/// Keys and values have a limit each, because keys that are plain numbers can look like many ids.
fn named_in(answer: &Partitions, offsets: Range<i64>, bytes_max: usize) -> [Vec<SchemaId>; 2] {
    let (mut named, mut spent_bytes) = ([Vec::new(), Vec::new()], 0);
    // The reader of the records reports a damaged batch.
    for batch in Batches::new(answer.records.clone().unwrap_or_default().into_bytes()).map_while(Result::ok) {
        let header = batch.header();
        if header.base_offset.0 >= offsets.end || spent_bytes >= bytes_max {
            break;
        }
        let Ok(records) = batch.records() else { break };
        spent_bytes += records.payload().len();
        for record in records.map_while(Result::ok) {
            if header.is_control() || !offsets.contains(&header.record_offset(record.offset_delta).0) {
                continue;
            }
            for (ids, frame) in named.iter_mut().zip(frames(&record)) {
                let new = frame.map(|(id, _)| id).filter(|id| ids.len() < SCHEMAS_MAX && !ids.contains(id));
                ids.extend(new);
            }
        }
    }
    named
}

/// For the key and the value: the id, what follows it in a header, and the rest.
fn frames(record: &Record) -> [Option<(SchemaId, [Bytes; 2])>; 2] {
    [(&record.key, "__key_schema_id"), (&record.value, "__value_schema_id")].map(|(bytes, name)| {
        let bytes = bytes.as_ref()?;
        match record.headers.iter().filter(|it| it.key == name).last().and_then(|it| it.value) {
            Some(header) => {
                SchemaId::split(&header).map(|(id, at)| (id, [header.slice(at..), bytes.clone()]))
            }
            // Serializers put a GUID only into a header, and much other data begins with the byte 1.
            None => SchemaId::split(bytes)
                .filter(|(id, _)| matches!(id, SchemaId::Number(_)))
                .map(|(id, at)| (id, [Bytes::new(), bytes.slice(at..)])),
        }
    })
}

impl SchemaId {
    /// The id at the start of `bytes`, and its length. Ids begin at 1, so a small number in eight bytes is none.
    fn split(bytes: &[u8]) -> Option<(Self, usize)> {
        match bytes.split_first()? {
            (0, rest) => {
                let id = i32::from_be_bytes(*rest.first_chunk()?);
                (id > 0).then_some((Self::Number(id), 1 + size_of::<i32>()))
            }
            (1, rest) => Some((Self::Guid(u128::from_be_bytes(*rest.first_chunk()?)), 1 + size_of::<u128>())),
            _ => None,
        }
    }
}

impl fmt::Display for SchemaId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Number(id) => write!(f, "{id}"),
            Self::Guid(guid) => {
                let hex = format!("{guid:032x}");
                f.write_str(&[&hex[..8], &hex[8..12], &hex[12..16], &hex[16..20], &hex[20..]].join("-"))
            }
        }
    }
}
