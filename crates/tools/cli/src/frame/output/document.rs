//! Writes a view as one JSON or YAML document while its rows are still arriving.
//!
//! The rows come first, because the other fields, such as a total, are final only after the last row.

use std::io::{self, Write};

use fencepost_inspect::shape::OUTPUT_VERSION;
use serde::Serialize;
use serde_json::ser::{Formatter, PrettyFormatter, Serializer};

use super::value::Value;
use super::{Printable, fields, yaml};

/// A document whose list of rows is not closed yet.
pub(super) struct OpenDocument {
    /// The field of the view that has the rows.
    path: &'static str,
    /// Keeps the indentation of JSON. `None` for YAML.
    json: Option<PrettyFormatter<'static>>,
    has_rows: bool,
}

impl OpenDocument {
    /// Writes all that precedes the first row in JSON.
    pub(super) fn json(command: &str, path: &'static str, out: &mut impl Write) -> io::Result<Self> {
        let mut json = PrettyFormatter::new();
        json.begin_object(out)?;
        json_field(&mut json, "version", true, &OUTPUT_VERSION, out)?;
        json_field(&mut json, "command", false, &command, out)?;
        json_name(&mut json, "data", false, out)?;
        json.begin_object(out)?;
        json_name(&mut json, path, true, out)?;
        json.begin_array(out)?;
        Ok(Self { path, json: Some(json), has_rows: false })
    }

    /// Writes all that precedes the first row in YAML.
    pub(super) fn yaml(command: &str, path: &'static str, out: &mut impl Write) -> io::Result<Self> {
        yaml::envelope(out, command)?;
        write!(out, "data:\n  {path}:")?;
        Ok(Self { path, json: None, has_rows: false })
    }

    /// Adds the rows of `view`.
    pub(super) fn rows(&mut self, view: &Value, out: &mut impl Write) -> io::Result<()> {
        let mut written = Ok(());
        fields::each(view, self.path, &mut |row| {
            if written.is_ok() {
                written = self.row(row, out);
            }
        });
        written
    }

    fn row(&mut self, row: &Value, out: &mut impl Write) -> io::Result<()> {
        let is_first = !std::mem::replace(&mut self.has_rows, true);
        let Some(json) = &mut self.json else {
            out.write_all(if is_first { b"\n  " } else { b"  " })?;
            return yaml::item(out, row, 2);
        };
        json.begin_array_value(out, is_first)?;
        json_value(json, row, out)?;
        json.end_array_value(out)
    }

    /// Adds the rows of `view`, and ends the document with its other fields.
    pub(super) fn end(mut self, view: &Value, out: &mut impl Write) -> io::Result<()> {
        self.rows(view, out)?;
        let mut others = view.fields().filter(|(name, _)| *name != self.path);
        let Some(json) = &mut self.json else {
            out.write_all(if self.has_rows { b"" } else { b" []\n" })?;
            return others.try_for_each(|(name, value)| {
                out.write_all(b"  ").and_then(|()| yaml::field(out, name, value, 2))
            });
        };
        json.end_array(out)?;
        others.try_for_each(|(name, value)| json_field(json, name, false, value, out))?;
        json.end_object(out)?;
        json.end_object(out)?;
        out.write_all(b"\n")
    }
}

fn json_field(
    json: &mut PrettyFormatter,
    name: &str,
    is_first: bool,
    value: &impl Serialize,
    out: &mut impl Write,
) -> io::Result<()> {
    json_name(json, name, is_first, out)?;
    json_value(json, value, out)?;
    json.end_object_value(out)
}

fn json_name(json: &mut PrettyFormatter, name: &str, is_first: bool, out: &mut impl Write) -> io::Result<()> {
    json.begin_object_key(out, is_first)?;
    json_value(json, &name, out)?;
    json.begin_object_value(out)
}

fn json_value(json: &PrettyFormatter, value: &impl Serialize, out: &mut impl Write) -> io::Result<()> {
    Ok(value.serialize(&mut Serializer::with_formatter(Printable(out), json.clone()))?)
}
