//! How `consume` prints a record: decoded or not, by a format string or as a row.

mod exact;
mod mirror;

use std::collections::BTreeMap;
use std::io::{self, IsTerminal};

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use clap::Args;
use fencepost_client::committed::{Classified, Status};
use fencepost_client::json;
use fencepost_inspect::decoding::{Decoder, MirrorFormat};
use fencepost_types::TopicPartition;
use serde::Serialize;
use serde_json::Value;

use super::escapes::separator;
use super::pattern::{Line, Pattern};
use super::properties::{self, LineProperties, class};
use super::reader::name;
use crate::frame::output::Value as Tree;
use crate::prelude::*;
use exact::Exact;
use mirror::Mirror;

/// The warnings about records that could not be decoded.
const WARNINGS_MAX: usize = 10;
const PARTS: [&str; 2] = ["key", "value"];

#[derive(Args)]
pub(super) struct Appearance {
    /// Print each record as in kcat: %t topic, %p partition, %o offset, %T timestamp, %k key, %s value, %K and %S their
    /// lengths, %R the value's length in 4 bytes, %h headers; also %x status, %i producer id, %e epoch, %c delivery
    /// count in a share group [default: %s\n].
    #[arg(long, short = 'f', value_name = "TEXT", value_parser = Pattern::parse)]
    format_string: Option<Pattern>,
    /// Print the key and this text before each value.
    #[arg(long, short = 'K', value_name = "TEXT", conflicts_with = "format_string")]
    key_separator: Option<String>,
    /// Print this text after each value [default: \n].
    #[arg(long, short = 'D', value_name = "TEXT", conflicts_with = "format_string")]
    delimiter: Option<String>,
    #[arg(short = 'O', hide = true, conflicts_with = "format_string")]
    shows_offset: bool,
    /// Print each record as kcat's JSON.
    #[arg(long, short = 'J', conflicts_with_all = ["format_string", "key_separator", "delimiter"])]
    kcat_json: bool,
    /// Print as Kafka's console consumer does with this property, such as print.key=true.
    #[arg(long, alias = "formatter-property", value_name = "KEY=VALUE")]
    #[arg(conflicts_with_all = ["format_string", "key_separator", "delimiter", "shows_offset", "kcat_json"])]
    property: Vec<String>,
    /// Read MirrorMaker's records as Kafka's formatter does: heartbeats, checkpoints, offset-syncs, or the formatter's
    /// class.
    #[arg(long, value_name = "NAME", value_parser = super::formatter::parse, conflicts_with = "no_decode")]
    formatter: Option<MirrorFormat>,
    /// Print null keys and values as NULL.
    #[arg(long, short = 'Z')]
    show_null: bool,
    /// kcat's `-s value=avro`, and rpk's `--use-schema-registry=value`.
    #[arg(long, hide = true, value_delimiter = ',', value_parser = PARTS)]
    decode_only: Vec<String>,
}

impl Appearance {
    /// The pattern that the options ask for, and what stands for null in it.
    fn pattern(&self) -> Result<(Option<Pattern>, Vec<u8>), Failure> {
        if !self.property.is_empty() {
            let properties = LineProperties::new(&self.property, &Pattern::PROPERTIES)?;
            let null = properties.text("null.literal").unwrap_or("null".into());
            return Ok((Some(Pattern::of_console_consumer(&properties)?), null));
        }
        let [key, end] = [&self.key_separator, &self.delimiter].map(|text| text.as_deref().map(separator));
        let pattern = if self.kcat_json {
            Some(Pattern::kcat_json())
        } else if key.is_some() || end.is_some() || self.shows_offset {
            Some(Pattern::delimited(self.shows_offset, key.as_deref(), end.as_deref().unwrap_or(b"\n")))
        } else {
            self.format_string.clone()
        };
        Ok((pattern, if self.show_null { "NULL" } else { "" }.into()))
    }
}

fencepost_inspect::view! {
    pub(super) struct Consumed {
        /// The topic.
        topic: String,
        /// The partition's number.
        partition: i32,
        /// The record's offset.
        offset: i64,
        /// The record's timestamp.
        timestamp_ms: i64,
        /// `plain`, `committed`, `aborted`, `undecided` (at or above the last stable offset), `marker` or `control`.
        status: &'static str,
        /// The producer id; -1 if there is none.
        producer_id: i64,
        /// The producer epoch; -1 if there is none.
        producer_epoch: i16,
        /// A string, null, or an object with the field `base64` if it is not UTF-8 or was decoded. That object has the
        /// result in `decoded`, and a `checksum` of it for `produce`.
        key: Data,
        /// Like the key. `COMMIT` or `ABORT` for a marker.
        value: Data,
        /// An array of objects with `key` and `value`.
        headers: Value,
    }
}

impl Consumed {
    /// What its JSON would be parsed to, unless a part is decoded. Writing and parsing that text would double the cost of a record.
    fn tree(&self) -> Option<Tree<'_>> {
        let Self {
            topic,
            partition,
            offset,
            timestamp_ms,
            status,
            producer_id,
            producer_epoch,
            key,
            value,
            headers,
        } = self;
        let (Data::Plain(key), Data::Plain(value)) = (key, value) else { return None };
        Some(Tree::object([
            ("topic", Tree::String(topic.into())),
            ("partition", Tree::Number((*partition).into())),
            ("offset", Tree::Number((*offset).into())),
            ("timestamp_ms", Tree::Number((*timestamp_ms).into())),
            ("status", Tree::String((*status).into())),
            ("producer_id", Tree::Number((*producer_id).into())),
            ("producer_epoch", Tree::Number((*producer_epoch).into())),
            ("key", Tree::of(key)),
            ("value", Tree::of(value)),
            ("headers", Tree::of(headers)),
        ]))
    }
}

#[derive(Clone, Debug, PartialEq, Serialize)]
#[serde(untagged)]
enum Data {
    Plain(Value),
    /// It keeps the bytes, so that `produce` can copy the record.
    Decoded {
        decoded: Exact,
        base64: String,
        /// It tells `produce` whether `decoded` was edited.
        checksum: String,
    },
}

fencepost_inspect::documented!(Any: Data);

/// One of Kafka's deserializers for numbers. It returns `None` if the length is wrong.
type Number = fn(&[u8]) -> Option<String>;

pub(super) struct Printer<'a> {
    session: &'a Session,
    pattern: Option<Pattern>,
    line: Line,
    mirror: Mirror,
    /// Whether a record of MirrorMaker is one line as from Kafka's formatter, and not a key and a value in JSON.
    has_formatter_lines: bool,
    /// For the key and the value.
    numbers: [Option<Number>; 2],
    pub(super) uses_schemas: [bool; 2],
    warned_of: Warnings,
    /// The warnings that are not failures. They have a limit of their own, so that failures cannot crowd them out.
    cautioned_of: Warnings,
    /// The keys and values that should have been decoded, and were printed as they are stored.
    undecoded: u64,
}

impl<'a> Printer<'a> {
    /// Without options, it prints a table if `has_rows`, and otherwise the values.
    pub(super) fn new(
        session: &'a Session,
        appearance: &Appearance,
        has_rows: bool,
    ) -> Result<Self, Failure> {
        let (pattern, null) = appearance.pattern()?;
        if pattern.is_some() && session.format() != Format::Table {
            return Err(Failure::usage(
                "-f cannot be combined with -o or FENCEPOST_OUTPUT, nor can -J, -K, -D or --property",
            ));
        }
        // Kafka's formatters for MirrorMaker ignore their properties.
        let ignores_pattern = appearance.formatter.is_some() && !appearance.property.is_empty();
        let pattern = pattern.filter(|_| !ignores_pattern);
        Ok(Self {
            session,
            mirror: appearance.formatter.map_or(Mirror::Stored, Mirror::Given),
            has_formatter_lines: pattern.is_none() && !has_rows,
            pattern: pattern.or_else(|| (!has_rows).then(|| Pattern::delimited(false, None, b"\n"))),
            line: Line { is_terminal: io::stdout().is_terminal(), null, ..Line::default() },
            numbers: [None; 2],
            uses_schemas: PARTS.map(|part| {
                appearance.formatter.is_none()
                    && (appearance.decode_only.is_empty()
                        || appearance.decode_only.iter().any(|it| it == part))
            }),
            warned_of: Warnings::default(),
            cautioned_of: Warnings::default(),
            undecoded: 0,
        })
    }

    pub(super) fn follow_deserializers(
        &mut self,
        has_registry: bool,
        is_asked_for: bool,
    ) -> Result<(), Failure> {
        let instead = "the stored bytes are printed; --schema-registry decodes Avro and Protobuf";
        let read = |name: &str| -> Option<Option<Number>> {
            Some(Some(match class(name).strip_suffix("Deserializer")? {
                "Short" => |it| Some(i16::from_be_bytes(it.try_into().ok()?).to_string()),
                "Integer" => |it| Some(i32::from_be_bytes(it.try_into().ok()?).to_string()),
                "Long" => |it| Some(i64::from_be_bytes(it.try_into().ok()?).to_string()),
                "Float" => |it| Some(format!("{:?}", f32::from_be_bytes(it.try_into().ok()?))),
                "Double" => |it| Some(format!("{:?}", f64::from_be_bytes(it.try_into().ok()?))),
                "String" | "ByteArray" | "Bytes" | "ByteBuffer" | "UUID" => return Some(None),
                "KafkaAvro" | "KafkaProtobuf" | "KafkaJsonSchema" if has_registry => return Some(None),
                _ => return None,
            }))
        };
        for (at, part) in PARTS.iter().enumerate() {
            let read = |name: &str| Some((read(name)?, class(name).starts_with("Kafka")));
            let found =
                properties::get_or_warn(self.session, &format!("{part}.deserializer"), instead, read)?;
            if let Some((number, uses_schema)) = found {
                self.numbers[at] = number;
                self.uses_schemas[at] &= uses_schema || is_asked_for;
            }
        }
        Ok(())
    }

    /// That of the next record.
    pub(super) fn set_delivery_count(&mut self, count: i16) {
        self.line.delivery_count = Some(count);
    }

    pub(super) fn warn_of_undecoded(&self) {
        if self.undecoded > 1 {
            self.session.warn(format!("{} keys or values were printed without decoding", self.undecoded));
        }
    }

    pub(super) fn shows_status(&self) -> bool {
        self.pattern.as_ref().is_none_or(Pattern::shows_status)
    }

    pub(super) fn print(
        &mut self,
        partition: &TopicPartition,
        mut it: Classified,
        decoder: &Decoder,
    ) -> Result<(), Failure> {
        self.line.decoded =
            if it.batch.is_control() { [None, None] } else { self.decode(partition, &it, decoder) };
        if let Status::Marker(marker) = it.status {
            it.record.key = None;
            it.record.value = Some(if marker.result.is_commit() { "COMMIT" } else { "ABORT" }.into());
        }
        if let Some(pattern) = &self.pattern {
            pattern.render(&mut self.line, partition, &it)?;
            return self.session.write(&self.line.bytes);
        }
        let [key, value] = std::mem::take(&mut self.line.decoded);
        let consumed = Consumed {
            topic: partition.topic.to_string(),
            partition: partition.partition.0,
            offset: it.offset.0,
            timestamp_ms: it.timestamp.0,
            status: it.status.name(),
            producer_id: it.batch.producer_id.0,
            producer_epoch: it.batch.producer_epoch.0,
            key: self.data(it.record.key.as_deref(), key),
            value: self.data(it.record.value.as_deref(), value),
            headers: json::headers(&it.record.headers),
        };
        let is_json = matches!(self.session.format(), Format::Json | Format::Ndjson);
        match (!is_json).then(|| consumed.tree()).flatten() {
            Some(tree) => self.session.print_item_tree(tree),
            None => self.session.print_item(&consumed),
        }
    }

    fn data(&self, bytes: Option<&[u8]>, decoded: Option<String>) -> Data {
        let Some(json) = decoded else { return Data::Plain(json::bytes(bytes)) };
        match self.session.format() {
            Format::Table | Format::Wide | Format::Csv => Data::Plain(json.into()),
            Format::Json | Format::Ndjson | Format::Yaml => {
                let checksum = fencepost_registry::checksum(&json);
                let decoded = Exact { json, is_for_yaml: self.session.format() == Format::Yaml };
                Data::Decoded { decoded, base64: STANDARD.encode(bytes.unwrap_or_default()), checksum }
            }
        }
    }

    /// The key and the value as JSON, where they have a schema or are numbers.
    fn decode(
        &mut self,
        partition: &TopicPartition,
        it: &Classified,
        decoder: &Decoder,
    ) -> [Option<String>; 2] {
        if let Some(read) = self.read_mirror(partition, it) {
            return if self.has_formatter_lines { [None, Some(read.line)] } else { read.json.map(Some) };
        }
        if decoder.is_idle() && self.numbers.iter().all(Option::is_none) {
            return [None, None];
        }
        let mut by_schema = decoder.read(&it.record);
        std::array::from_fn(|at| {
            let bytes = [&it.record.key, &it.record.value][at].as_deref()?;
            let place = || format!("the {} at offset {} of {}", PARTS[at], it.offset, name(partition));
            let decoded = match self.numbers[at] {
                Some(number) => {
                    number(bytes).ok_or_else(|| format!("its deserializer cannot read {} bytes", bytes.len()))
                }
                None if !self.uses_schemas[at] => return None,
                None => {
                    let part = std::mem::take(&mut by_schema[at]);
                    if let Some(why) = &part.warning
                        && self.cautioned_of.admits(self.session, without_schema_id(why), why)
                    {
                        self.session.warn(format!("{}: {why}", place()));
                    }
                    part.decoded.map(|it| it.json.ok_or(it.error.unwrap_or_default()))?
                }
            };
            if let Err(why) = &decoded {
                self.undecoded += 1;
                if self.warned_of.admits(self.session, why, why) {
                    self.session.warn(format!("cannot decode {}: {why}", place()));
                }
            }
            decoded.ok()
        })
    }
}

/// A run that fails has printed records too.
impl Drop for Printer<'_> {
    fn drop(&mut self) {
        match self.warned_of.hidden + self.cautioned_of.hidden {
            0 => {}
            1 => self.session.warn("1 more warning about decoding was not shown"),
            count => self.session.warn(format!("{count} more warnings about decoding were not shown")),
        }
    }
}

/// Lets one warning through for each cause, up to a limit.
#[derive(Default)]
struct Warnings {
    /// The text that was shown for each cause.
    shown: BTreeMap<String, String>,
    /// The keys and values whose warning has none of these texts.
    hidden: u64,
    has_overflowed: bool,
}

impl Warnings {
    fn admits(&mut self, session: &Session, cause: &str, text: &str) -> bool {
        if let Some(shown) = self.shown.get(cause) {
            self.hidden += u64::from(shown != text);
            return false;
        }
        if self.shown.len() < WARNINGS_MAX {
            self.shown.insert(cause.to_owned(), text.to_owned());
            return true;
        }
        self.hidden += 1;
        // A run that follows a topic may never reach its end.
        if !std::mem::replace(&mut self.has_overflowed, true) {
            session.warn("more records have other problems with decoding, which are only counted");
        }
        false
    }
}

fn without_schema_id(why: &str) -> &str {
    why.strip_prefix("schema ").and_then(|rest| rest.split_once(": ")).map_or(why, |(_, cause)| cause)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn the_tree_of_a_record_is_its_json() {
        let consumed = Consumed {
            topic: "orders".into(),
            partition: 1,
            offset: i64::MAX,
            timestamp_ms: -1,
            status: "plain",
            producer_id: 4,
            producer_epoch: 5,
            key: Data::Plain(json::bytes(Some(b"\xff"))),
            value: Data::Plain(json!("a \"text\"")),
            headers: json!([{"key": "h", "value": null}]),
        };
        assert_eq!(
            serde_json::to_string(&consumed.tree()).unwrap(),
            serde_json::to_string(&consumed).unwrap()
        );
    }
}
