//! Decodes Avro.

mod linker;
mod mapping;
mod types;

use apache_avro::reader::datum::GenericDatumReader;
use apache_avro::schema::ResolvedSchema;
use apache_avro::types::Value;
use apache_avro::{Decimal, Schema, util};
use fencepost_inspect::decoding::Reading;
use serde_json::Value as Json;

use crate::json;
use crate::limits::{DEPTH_MAX, VALUE_BYTES_MAX};
use crate::sources::Sources;
use linker::{Linker, Originals};
use mapping::Typed;
use types::Types;

const UNSURE_LENGTH: &str =
    "the first byte of the decimal is taken as its length, which Confluent's serializers do not write";

pub(crate) struct Avro {
    schema: Schema,
    originals: Originals,
}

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
        Ok(Self { schema: schema.map_err(|error| error.to_string())?, originals: linker.originals })
    }

    pub(crate) fn read(&self, bytes: &[u8]) -> Result<Reading, String> {
        let schema = &self.schema;
        let resolved = ResolvedSchema::new(schema).map_err(|error| error.to_string())?;
        let mut warning = None;
        // Confluent's serializers leave out the length if the whole value is bytes.
        let value = if matches!(schema, Schema::Bytes) {
            Value::Bytes(bytes.to_vec())
        } else if matches!(schema, Schema::Decimal(_)) && schema.name().is_none() && !bytes.is_empty() {
            let with_length = self.decode(&resolved, bytes);
            warning = with_length.is_ok().then(|| UNSURE_LENGTH.to_owned());
            with_length.or_else(|why| Decimal::new(bytes).map(Value::Decimal).map_err(|_| why))?
        } else {
            self.decode(&resolved, bytes)?
        };
        let types = Types { definitions: resolved.get_names(), originals: &self.originals };
        let typed = Typed { value: &value, schema, types: &types };
        let mut reading = Reading::new(json::write(&typed)?, Some(typed.type_name().to_owned()));
        reading.warning = warning;
        Ok(reading)
    }

    fn decode<'a>(&'a self, resolved: &ResolvedSchema<'a>, mut bytes: &[u8]) -> Result<Value, String> {
        let value = GenericDatumReader::builder(&self.schema)
            .resolved_writer_schemata(resolved.clone())
            .build()
            .and_then(|reader| reader.read_value(&mut bytes));
        let value = value.map_err(|error| format!("it does not fit its Avro schema: {error}"))?;
        if !bytes.is_empty() {
            return Err(format!("it has {} bytes more than its Avro schema describes", bytes.len()));
        }
        Ok(value)
    }
}
