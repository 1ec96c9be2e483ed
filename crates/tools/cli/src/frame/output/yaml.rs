//! Writes YAML in block style. The library's emitter takes ten times as long as a record's JSON, and holds a whole document.

use std::io::{self, Write};

use fencepost_inspect::shape::OUTPUT_VERSION;

use super::value::Value;

/// What YAML 1.1 or 1.2 reads as a boolean, a null or a number, in lower case.
const RESERVED: [&str; 12] =
    ["y", "n", "yes", "no", "on", "off", "true", "false", "null", "inf", "infinity", "nan"];
/// A longer key needs the explicit form.
const KEY_BYTES_MAX: usize = 128;

/// The output of `command`, in its envelope.
pub(super) fn document(out: &mut impl Write, command: &str, data: &Value) -> io::Result<()> {
    envelope(out, command)?;
    field(out, "data", data, 0)
}

/// The fields before `data`.
pub(super) fn envelope(out: &mut impl Write, command: &str) -> io::Result<()> {
    writeln!(out, "version: {OUTPUT_VERSION}\ncommand: {command}")
}

/// Writes `value` and a line end. Its first line goes on from what is written, and the others begin after `indent` blanks.
fn write(out: &mut impl Write, value: &Value, indent: usize) -> io::Result<()> {
    match value {
        Value::Null => out.write_all(b"null\n"),
        Value::Bool(flag) => writeln!(out, "{flag}"),
        Value::Number(number) => {
            serde_json::to_writer(&mut *out, number)?;
            out.write_all(b"\n")
        }
        Value::String(text) => string(out, text).and_then(|()| out.write_all(b"\n")),
        Value::List(elements) if elements.is_empty() => out.write_all(b"[]\n"),
        Value::Object(fields) if fields.is_empty() => out.write_all(b"{}\n"),
        Value::List(_) | Value::LongList(_) => {
            let (mut written, mut lead) = (Ok(()), 0);
            value.each(&mut |element| {
                if written.is_ok() {
                    written = blanks(out, std::mem::replace(&mut lead, indent))
                        .and_then(|()| item(out, element, indent));
                }
            });
            written
        }
        Value::Object(fields) => fields.iter().enumerate().try_for_each(|(at, (name, value))| {
            blanks(out, if at == 0 { 0 } else { indent })?;
            field(out, &name.0, value, indent)
        }),
    }
}

/// One element of a list.
pub(super) fn item(out: &mut impl Write, value: &Value, indent: usize) -> io::Result<()> {
    out.write_all(b"- ")?;
    write(out, value, indent + 2)
}

/// One field of an object.
pub(super) fn field(out: &mut impl Write, name: &str, value: &Value, indent: usize) -> io::Result<()> {
    if name.len() > KEY_BYTES_MAX {
        out.write_all(b"? ")?;
        string(out, name)?;
        write!(out, "\n{:indent$}", "")?;
    } else {
        string(out, name)?;
    }
    let inner = match value {
        Value::Object(fields) if !fields.is_empty() => indent + 2,
        Value::List(elements) if !elements.is_empty() => indent,
        Value::LongList(_) => indent,
        Value::Null
        | Value::Bool(_)
        | Value::Number(_)
        | Value::String(_)
        | Value::List(_)
        | Value::Object(_) => {
            return out.write_all(b": ").and_then(|()| write(out, value, indent));
        }
    };
    out.write_all(b":\n")?;
    blanks(out, inner)?;
    write(out, value, inner)
}

fn string(out: &mut impl Write, text: &str) -> io::Result<()> {
    if is_plain(text) {
        return out.write_all(text.as_bytes());
    }
    if text.contains(needs_escape) {
        out.write_all(b"\"")?;
        for c in text.chars() {
            match c {
                '"' | '\\' | '\n' | '\t' | '\r' => write!(out, "{}", c.escape_default())?,
                _ if needs_escape(c) => write!(out, "\\u{:04X}", u32::from(c))?,
                _ => write!(out, "{c}")?,
            }
        }
        return out.write_all(b"\"");
    }
    for (at, part) in text.split('\'').enumerate() {
        out.write_all(if at == 0 { b"'" } else { b"''" })?;
        out.write_all(part.as_bytes())?;
    }
    out.write_all(b"'")
}

/// Whether every reader takes it for this string without quotes.
fn is_plain(text: &str) -> bool {
    let begins_well = text.starts_with(|c: char| c.is_alphabetic() || c == '/')
        || text.starts_with("__") && text.contains(char::is_alphabetic);
    let is_harmless =
        |c: char| c.is_alphanumeric() || matches!(c, '_' | '-' | '.' | '/' | '=' | '+' | ',' | ' ');
    // Most strings are the names of fields, which need no decoding.
    let is_name = text.bytes().fold(true, |all, byte| all & matches!(byte, b'a'..=b'z' | b'_'));
    begins_well
        && (is_name || text.chars().all(is_harmless))
        && !text.ends_with(' ')
        && !RESERVED.iter().any(|word| word.eq_ignore_ascii_case(text))
}

/// YAML forbids these or reads them as line ends, and terminals obey some (CL3).
fn needs_escape(c: char) -> bool {
    c.is_control() || matches!(c, '\u{2028}' | '\u{2029}' | '\u{feff}' | '\u{fffe}' | '\u{ffff}')
}

fn blanks(out: &mut impl Write, count: usize) -> io::Result<()> {
    (0..count / 2).try_for_each(|_| out.write_all(b"  "))
}
