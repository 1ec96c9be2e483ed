//! The format strings of `consume -f`: kcat's, with three more fields.

use std::io::{self, Write};

use fencepost_client::committed::Classified;
use fencepost_client::types::TopicPartition;
use fencepost_inspect::text;

type Field = fn(&mut Line, &TopicPartition, &Classified) -> io::Result<()>;

const FIELDS: [(u8, Field); 13] = [
    (b't', |line, place, _| line.data(Some(place.topic.as_bytes()))),
    (b'p', |line, place, _| line.number(place.partition.0.into())),
    (b'o', |line, _, it| line.number(it.offset.0)),
    (b'T', |line, _, it| line.number(it.timestamp.0)),
    (b'k', |line, _, it| line.data(it.record.key.as_deref())),
    (b's', |line, _, it| line.data(it.record.value.as_deref())),
    (b'K', |line, _, it| line.number(length(it.record.key.as_deref()).into())),
    (b'S', |line, _, it| line.number(length(it.record.value.as_deref()).into())),
    (b'R', |line, _, it| line.bytes.write_all(&length(it.record.value.as_deref()).to_be_bytes())),
    (b'h', |line, _, it| line.headers(it)),
    (b'x', |line, _, it| line.bytes.write_all(it.status.name().as_bytes())),
    (b'i', |line, _, it| line.number(it.batch.producer_id.0)),
    (b'e', |line, _, it| line.number(it.batch.producer_epoch.0.into())),
];

/// A parsed format string. A byte without a field stands for itself.
#[derive(Clone)]
pub(super) struct Pattern(Vec<(u8, Option<Field>)>);

impl Pattern {
    pub(super) fn parse(text: &str) -> Result<Self, &'static str> {
        let (mut bytes, mut parts) = (text.bytes(), Vec::new());
        while let Some(byte) = bytes.next() {
            parts.push(match byte {
                b'%' => bytes
                    .next()
                    .and_then(field)
                    .ok_or("% must be followed by one of t p o T k s K S R h x i e %")?,
                b'\\' => (unescape(&mut bytes).ok_or(r"the escapes are \n \r \t \\ and \xNN")?, None),
                _ => (byte, None),
            });
        }
        Ok(Self(parts))
    }

    pub(super) fn shows_status(&self) -> bool {
        self.0.iter().any(|part| matches!(part, (b'x', Some(_))))
    }

    /// Replaces the content of `line`.
    pub(super) fn render(
        &self,
        line: &mut Line,
        partition: &TopicPartition,
        record: &Classified,
    ) -> io::Result<()> {
        line.bytes.clear();
        for (byte, field) in &self.0 {
            match field {
                Some(field) => field(line, partition, record)?,
                None => line.bytes.push(*byte),
            }
        }
        Ok(())
    }
}

/// The text of one record.
pub(super) struct Line {
    pub(super) bytes: Vec<u8>,
    /// Data is escaped for a terminal, and copied exactly otherwise.
    pub(super) is_terminal: bool,
    /// What stands for a null key or value.
    pub(super) null: &'static [u8],
}

impl Line {
    fn number(&mut self, number: i64) -> io::Result<()> {
        write!(self.bytes, "{number}")
    }

    fn data(&mut self, data: Option<&[u8]>) -> io::Result<()> {
        let data = data.unwrap_or(self.null);
        if !self.is_terminal {
            return self.bytes.write_all(data);
        }
        data.utf8_chunks().try_for_each(|chunk| {
            write!(self.bytes, "{}{}", text::escape(chunk.valid()), chunk.invalid().escape_ascii())
        })
    }

    fn headers(&mut self, record: &Classified) -> io::Result<()> {
        for (at, header) in record.record.headers.iter().enumerate() {
            self.bytes.extend((at > 0).then_some(b','));
            self.data(Some(&header.key))?;
            self.bytes.push(b'=');
            self.data(Some(header.value.as_deref().unwrap_or(b"NULL")))?;
        }
        Ok(())
    }
}

fn field(letter: u8) -> Option<(u8, Option<Field>)> {
    let field = FIELDS.iter().find(|(known, _)| *known == letter).map(|(_, field)| *field);
    (field.is_some() || letter == b'%').then_some((letter, field))
}

fn unescape(bytes: &mut std::str::Bytes<'_>) -> Option<u8> {
    match bytes.next()? {
        b'n' => Some(b'\n'),
        b'r' => Some(b'\r'),
        b't' => Some(b'\t'),
        b'\\' => Some(b'\\'),
        b'x' => u8::from_str_radix(str::from_utf8(&[bytes.next()?, bytes.next()?]).ok()?, 16).ok(),
        _ => None,
    }
}

fn length(data: Option<&[u8]>) -> i32 {
    data.map_or(-1, |data| data.len() as i32)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A record cannot send commands to a terminal, and reaches a pipe unchanged.
    #[test]
    fn data_is_escaped_only_for_a_terminal() {
        let data = b"a\x1b[2J\x9b\r";
        let shown = |is_terminal| {
            let mut line = Line { bytes: Vec::new(), is_terminal, null: b"" };
            line.data(Some(data)).unwrap();
            line.bytes
        };
        assert_eq!(shown(false), data);
        assert_eq!(shown(true), br"a\u{1b}[2J\x9b\r");
    }
}
