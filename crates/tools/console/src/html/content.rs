//! A key or value in full: JSON indented, other text as it is, and binary data as a hex dump.
//!
//! Indenting can multiply the size, so the output is cut into parts as it is made, and only one part is kept.

use fencepost_inspect::text::escape;
use maud::{Html, ToHtml, html};
use serde::de::IgnoredAny;

use crate::limits::{INDENT_LEVELS_MAX, PART_BYTES_MAX};

const DUMP_LINE_BYTES: usize = 16;
/// A part ends with a line, unless that would make it longer by this much.
const LINE_BYTES_MAX: usize = 4_000;

/// How bytes are shown.
#[derive(Clone, Copy, PartialEq)]
pub(crate) enum Form {
    Json,
    Text,
    Hex,
}

impl Form {
    pub fn name(self) -> &'static str {
        ["JSON", "Text", "Hex"][self as usize]
    }

    /// The forms that suit `bytes`, the best first.
    pub fn of(bytes: &[u8]) -> &'static [Self] {
        match str::from_utf8(bytes) {
            Ok(text) if is_json(text) => &[Self::Json, Self::Text, Self::Hex],
            // Formats such as Avro begin with a zero byte, and can be UTF-8 by chance.
            Ok(text) if text.contains('\0') => &[Self::Hex, Self::Text],
            Ok(_) => &[Self::Text, Self::Hex],
            Err(_) => &[Self::Hex, Self::Text],
        }
    }
}

fn is_json(text: &str) -> bool {
    text.trim_start().starts_with(['{', '[']) && serde_json::from_str::<IgnoredAny>(text).is_ok()
}

/// One part of the output.
pub(crate) struct Part {
    pub markup: Html,
    /// Counted from 0.
    pub index: usize,
    pub is_last: bool,
}

/// The part with this index, or the last. `form` must be one of [`Form::of`].
pub(crate) fn part(bytes: &[u8], form: Form, index: usize) -> Part {
    let mut out = Output { html: String::new(), index: 0, wanted: index, class: None, is_complete: false };
    let is_last = match form {
        Form::Json => json(&mut out, &String::from_utf8_lossy(bytes)),
        Form::Text => text(&mut out, bytes),
        Form::Hex => hex(&mut out, bytes),
    }
    .is_some();
    out.set_class(None);
    Part {
        markup: html! { pre.card { code { (Html::from_already_escaped(out.html)) } } },
        index: out.index,
        is_last,
    }
}

/// Escapes text and cuts it into parts. Its methods return `None` when there is more than the wanted part takes.
struct Output {
    html: String,
    index: usize,
    wanted: usize,
    /// That of the open `span`.
    class: Option<&'static str>,
    /// Whether the next character belongs to another part.
    is_complete: bool,
}

impl Output {
    fn push(&mut self, c: char) -> Option<()> {
        if std::mem::take(&mut self.is_complete) {
            if self.index == self.wanted {
                return None;
            }
            let class = self.class.take();
            self.index += 1;
            self.html.clear();
            self.set_class(class);
        }
        match c {
            '\n' | '\t' | ' ' => self.html.push(c),
            _ if c.is_ascii_alphanumeric() => self.html.push(c),
            _ => self.html += &escape(c.encode_utf8(&mut [0; 4])).to_html().into_string(),
        }
        let limit = if c == '\n' { PART_BYTES_MAX - LINE_BYTES_MAX } else { PART_BYTES_MAX };
        self.is_complete = self.html.len() >= limit;
        Some(())
    }

    fn push_str(&mut self, text: &str) -> Option<()> {
        text.chars().try_for_each(|c| self.push(c))
    }

    fn new_line(&mut self, depth: usize) -> Option<()> {
        self.push('\n')?;
        if depth > 0 {
            // Only the first level can begin another part.
            self.push_str("  ")?;
            self.html += &"  ".repeat(depth.min(INDENT_LEVELS_MAX) - 1);
        }
        Some(())
    }

    fn set_class(&mut self, class: Option<&'static str>) {
        if self.class.is_some() {
            self.html += "</span>";
        }
        if let Some(class) = class {
            self.html.extend(["<span class=\"", class, "\">"]);
        }
        self.class = class;
    }
}

fn text(out: &mut Output, bytes: &[u8]) -> Option<()> {
    for chunk in bytes.utf8_chunks() {
        out.push_str(chunk.valid())?;
        chunk.invalid().escape_ascii().try_for_each(|byte| out.push(byte.into()))?;
    }
    Some(())
}

fn hex(out: &mut Output, bytes: &[u8]) -> Option<()> {
    let digit = |nibble: u8| char::from(b"0123456789abcdef"[usize::from(nibble)]);
    for (index, line) in bytes.chunks(DUMP_LINE_BYTES).enumerate() {
        out.push_str(&format!("{:08x} ", index * DUMP_LINE_BYTES))?;
        for at in 0..DUMP_LINE_BYTES {
            let cell = line.get(at).map_or([' '; 3], |byte| [' ', digit(byte >> 4), digit(byte & 15)]);
            cell.into_iter().try_for_each(|c| out.push(c))?;
        }
        out.push_str("  ")?;
        line.iter()
            .try_for_each(|byte| out.push(if byte.is_ascii_graphic() { char::from(*byte) } else { '.' }))?;
        out.push('\n')?;
    }
    Some(())
}

/// Changes only the blanks between the tokens of valid JSON. Parsing it into values would round large numbers, sort the
/// fields and drop repeated ones.
fn json(out: &mut Output, mut rest: &str) -> Option<()> {
    let mut depth = 0;
    while let Some(c) = rest.chars().next() {
        let (token, after) = rest.split_at(if c == '"' { string_length(rest) } else { c.len_utf8() });
        rest = after.trim_start();
        match c {
            '{' | '[' if rest.starts_with(['}', ']']) => {
                out.push(c)?;
                out.push_str(&rest[..1])?;
                rest = &rest[1..];
            }
            '{' | '[' | ',' => {
                depth += usize::from(c != ',');
                out.push(c)?;
                out.new_line(depth)?;
            }
            '}' | ']' => {
                depth -= 1;
                out.new_line(depth)?;
                out.push(c)?;
            }
            ':' => out.push_str(": ")?,
            '"' => {
                out.set_class(Some(if rest.starts_with(':') { "name" } else { "text" }));
                out.push_str(token)?;
                out.set_class(None);
            }
            _ if c.is_whitespace() => {}
            _ => out.push(c)?,
        }
    }
    Some(())
}

/// The length of the JSON string at the start of `text`, with its quotation marks.
fn string_length(text: &str) -> usize {
    let mut is_escaped = false;
    let is_end = |byte: u8| {
        let is_end = byte == b'"' && !is_escaped;
        is_escaped = byte == b'\\' && !is_escaped;
        is_end
    };
    text.bytes().skip(1).position(is_end).map_or(text.len(), |at| at + 2)
}
