//! A schema of any format, with what all formats add to a result.

use std::sync::Arc;

use fencepost_inspect::decoding::{Found, Reading, Schema, SchemaId};

use crate::avro::Avro;
use crate::json::{self, Json};
use crate::limits::MESSAGE_CHARS_MAX;
use crate::options::Options;
use crate::protobuf::Protobuf;
use crate::sources::Sources;

struct Compiled {
    id: SchemaId,
    format: Format,
    /// They apply to every record.
    warnings: Vec<String>,
    shows_schema: bool,
}

enum Format {
    Avro(Box<Avro>),
    Protobuf(Box<Protobuf>),
    Json(Json),
}

pub(crate) fn compile(id: SchemaId, sources: &Sources, options: &Options) -> Found {
    let format = match sources.format.as_str() {
        "AVRO" => Format::Avro(Box::new(Avro::new(sources)?)),
        "PROTOBUF" => Format::Protobuf(Box::new(Protobuf::new(sources, options.shows_defaults)?)),
        "JSON" => Format::Json(Json::new(&sources.root)),
        other => return Err(format!("the format {other} is not supported")),
    };
    Ok(Arc::new(Compiled {
        id,
        format,
        warnings: sources.warnings.clone(),
        shows_schema: options.shows_schema,
    }))
}

impl Schema for Compiled {
    fn to_json(&self, bytes: &[u8]) -> Result<String, String> {
        self.read(bytes).map(|it| it.json)
    }

    fn read(&self, bytes: &[u8]) -> Result<Reading, String> {
        let reading = match &self.format {
            Format::Avro(it) => it.read(bytes, self.shows_schema),
            Format::Protobuf(it) => it.read(bytes),
            Format::Json(it) => it.read(bytes),
        };
        // A warning about the schema may be the reason why the bytes do not fit it.
        let explained = |why: String| {
            self.warnings.iter().fold(why, |why, it| format!("{why}; {it:.MESSAGE_CHARS_MAX$}"))
        };
        let mut reading = reading.map_err(explained)?;
        let id = self.id;
        let warnings = self.warnings.iter().chain(&reading.warning);
        let warnings: Vec<_> = warnings.map(|it| format!("{it:.MESSAGE_CHARS_MAX$}")).collect();
        reading.warning = (!warnings.is_empty()).then(|| format!("schema {id}: {}", warnings.join("; ")));
        if self.shows_schema {
            let name = json::write(&reading.type_name)?;
            let wrapped = format!(r#"{{"schema_id":"{id}","type":{name},"value":{}}}"#, reading.json);
            reading.plain_json.get_or_insert(std::mem::replace(&mut reading.json, wrapped));
        }
        Ok(reading)
    }
}
