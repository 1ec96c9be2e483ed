//! Avro as plain JSON: a union is its value, bytes are base64, a decimal is a string, and a time is its number.

use std::collections::BTreeMap;

use apache_avro::reader::datum::GenericDatumReader;
use apache_avro::schema::{NamesRef, ResolvedSchema};
use apache_avro::types::Value;
use apache_avro::{BigDecimal, Schema, util};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use fencepost_inspect::decoding;
use serde::ser::Error;
use serde::{Serialize, Serializer};
use serde_json::{Value as Json, json};

use crate::client::Sources;
use crate::limits::{DECIMAL_DIGITS_MAX, DEPTH_MAX, VALUE_BYTES_MAX};

const PRIMITIVES: [&str; 8] = ["null", "boolean", "int", "long", "float", "double", "bytes", "string"];

pub(crate) struct Avro(Schema);

impl Avro {
    pub(crate) fn new(sources: &Sources) -> Result<Self, String> {
        // The library keeps these for the whole process.
        util::max_allocation_bytes(VALUE_BYTES_MAX);
        util::max_decode_recursion_depth(DEPTH_MAX);
        let texts = std::iter::once(&sources.root).chain(sources.references.values());
        let parsed: Result<Vec<Json>, _> = texts.map(|text| serde_json::from_str(text)).collect();
        let parsed = parsed.map_err(|error| format!("it is not JSON: {error}"))?;
        let mut linker = Linker::default();
        parsed.iter().for_each(|schema| linker.collect(schema, ""));
        let schema = Schema::parse(linker.link(&parsed[0], "", 0)?);
        schema.map(Self).map_err(|error| error.to_string())
    }
}

impl decoding::Schema for Avro {
    fn to_json(&self, mut bytes: &[u8]) -> Result<String, String> {
        let schema = &self.0;
        // Confluent's serializers write these without a length.
        if matches!(schema, Schema::Bytes) {
            return crate::json::write(&STANDARD.encode(bytes));
        }
        let resolved = ResolvedSchema::new(schema).map_err(|error| error.to_string())?;
        let value = GenericDatumReader::builder(schema)
            .resolved_writer_schemata(resolved.clone())
            .build()
            .and_then(|reader| reader.read_value(&mut bytes));
        let value = value.map_err(|error| format!("it does not fit its Avro schema: {error}"))?;
        if !bytes.is_empty() {
            return Err(format!("it has {} bytes more than its Avro schema describes", bytes.len()));
        }
        crate::json::write(&Typed { value: &value, schema, names: resolved.get_names() })
    }
}

/// A namespace and a name.
type Name<'a> = (&'a str, &'a str);

/// Makes one schema of a root and its references, with only what decoding needs. Registries hold schemas that the library
/// would refuse for the rest: a default of the wrong type, a hyphen in a namespace, a type that two references define.
#[derive(Default)]
struct Linker<'a> {
    definitions: BTreeMap<Name<'a>, &'a Json>,
    /// The new names of those that are in the result.
    linked: BTreeMap<Name<'a>, String>,
}

impl<'a> Linker<'a> {
    /// The JSON parser has limited the depth.
    fn collect(&mut self, schema: &'a Json, mut namespace: &'a str) {
        if let Some(name) = defined_by(schema, namespace) {
            self.definitions.entry(name).or_insert(schema);
            namespace = name.0;
        }
        let inner = ["type", "fields", "items", "values"].into_iter().filter_map(|key| schema.get(key));
        inner.chain(schema.as_array().into_iter().flatten()).for_each(|it| self.collect(it, namespace));
    }

    fn link(&mut self, schema: &'a Json, namespace: &'a str, depth: usize) -> Result<Json, String> {
        if depth > DEPTH_MAX {
            return Err(format!("it is nested deeper than {DEPTH_MAX} levels"));
        }
        if let Some(name) = defined_by(schema, namespace) {
            return self.link_named(name, depth);
        }
        let mut inner = |schema| self.link(schema, namespace, depth + 1);
        match (schema, schema["type"].as_str()) {
            (Json::String(name), _) if PRIMITIVES.contains(&name.as_str()) => Ok(schema.clone()),
            (Json::String(name), _) => {
                let full = name.rsplit_once('.').unwrap_or((namespace, name));
                self.link_named(if self.definitions.contains_key(&full) { full } else { ("", name) }, depth)
            }
            (Json::Array(branches), _) => branches.iter().map(inner).collect(),
            (_, Some("array")) => Ok(json!({ "type": "array", "items": inner(&schema["items"])? })),
            (_, Some("map")) => Ok(json!({ "type": "map", "values": inner(&schema["values"])? })),
            (_, Some("bytes")) => Ok(only(schema, &["type", "logicalType", "precision", "scale"])),
            (Json::Object(_), _) => inner(&schema["type"]),
            _ => Err(format!("{schema} is not a type")),
        }
    }

    fn link_named(&mut self, name: Name<'a>, depth: usize) -> Result<Json, String> {
        if let Some(known) = self.linked.get(&name) {
            return Ok(json!(known));
        }
        let schema =
            *self.definitions.get(&name).ok_or_else(|| format!("the type {} is not defined", name.1))?;
        let mut linked = only(schema, &["type", "symbols", "size", "logicalType", "precision", "scale"]);
        self.linked.insert(name, format!("T{}", self.linked.len()));
        linked["name"] = json!(self.linked[&name]);
        if let Some(fields) = schema["fields"].as_array() {
            let field = |it: &'a Json| {
                Ok(json!({ "name": it["name"], "type": self.link(&it["type"], name.0, depth + 1)? }))
            };
            linked["fields"] = fields.iter().map(field).collect::<Result<_, String>>()?;
            linked["type"] = json!("record");
        }
        Ok(linked)
    }
}

fn defined_by<'a>(schema: &'a Json, namespace: &'a str) -> Option<Name<'a>> {
    let is_named = matches!(schema["type"].as_str()?, "record" | "error" | "enum" | "fixed");
    let name = schema["name"].as_str().filter(|_| is_named)?;
    Some(name.rsplit_once('.').unwrap_or((schema["namespace"].as_str().unwrap_or(namespace), name)))
}

fn only(schema: &Json, keys: &[&str]) -> Json {
    keys.iter().filter_map(|key| Some((*key, schema.get(key)?.clone()))).collect()
}

/// A value with its schema, which has the scale of a decimal.
struct Typed<'a> {
    value: &'a Value,
    schema: &'a Schema,
    names: &'a NamesRef<'a>,
}

impl Serialize for Typed<'_> {
    fn serialize<S: Serializer>(&self, out: S) -> Result<S::Ok, S::Error> {
        let typed = |value, schema| Typed { value, schema, names: self.names };
        match (self.value, self.schema) {
            (value, Schema::Ref { name }) if let Some(schema) = self.names.get(name) => {
                typed(value, schema).serialize(out)
            }
            (Value::Union(index, value), Schema::Union(union)) => {
                typed(value, &union.variants()[*index as usize]).serialize(out)
            }
            (Value::Array(items), Schema::Array(array)) => {
                out.collect_seq(items.iter().map(|it| typed(it, &array.items)))
            }
            (Value::Map(entries), Schema::Map(map)) => {
                BTreeMap::from_iter(entries.iter().map(|(key, it)| (key, typed(it, &map.types))))
                    .serialize(out)
            }
            (Value::Record(values), Schema::Record(record)) => out.collect_map(
                values.iter().zip(&record.fields).map(|((name, it), field)| (name, typed(it, &field.schema))),
            ),
            (Value::Decimal(number), Schema::Decimal(kind)) => decimal(
                &BigDecimal::new(number.clone().into(), kind.scale.try_into().unwrap_or(i64::MAX)),
                out,
            ),
            (Value::BigDecimal(number), _) => decimal(number, out),
            (Value::Null, _) => out.serialize_unit(),
            (Value::Boolean(it), _) => it.serialize(out),
            (Value::Int(it), _) => it.serialize(out),
            (Value::Long(it), _) => it.serialize(out),
            (Value::Float(it), _) if it.is_finite() => it.serialize(out),
            (Value::Double(it), _) if it.is_finite() => it.serialize(out),
            // JSON has no such number, and serde_json would write null.
            (Value::Float(it), _) => it.to_string().replace("inf", "Infinity").serialize(out),
            (Value::Double(it), _) => it.to_string().replace("inf", "Infinity").serialize(out),
            (Value::String(it) | Value::Enum(_, it), _) => it.serialize(out),
            (Value::Bytes(it) | Value::Fixed(_, it), _) => STANDARD.encode(it).serialize(out),
            (Value::Uuid(it), _) => out.collect_str(it),
            (Value::Duration(it), _) => out.collect_map([
                ("months", u32::from(it.months())),
                ("days", it.days().into()),
                ("millis", it.millis().into()),
            ]),
            _ => Err(S::Error::custom("it has a type that cannot be shown")),
        }
    }
}

fn decimal<S: Serializer>(number: &BigDecimal, out: S) -> Result<S::Ok, S::Error> {
    let (digits, scale) = number.as_bigint_and_scale();
    if (digits.bits() / 4).max(scale.unsigned_abs()) > DECIMAL_DIGITS_MAX as u64 {
        return Err(S::Error::custom(format!("a decimal has more than {DECIMAL_DIGITS_MAX} digits")));
    }
    number.to_plain_string().serialize(out)
}
