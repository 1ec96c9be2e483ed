//! Text as editors and shells save it: UTF-8, or UTF-16 with a byte order mark.

use std::fs::File;
use std::io::{self, BufRead, BufReader, Read};
use std::path::Path;

use encoding_rs_io::DecodeReaderBytesBuilder;
use serde::Deserialize;

/// The largest file of settings.
pub const FILE_BYTES_MAX: u64 = 4 << 20;

/// `source` without its byte order mark, and as UTF-8 if that mark is of UTF-16. Other bytes pass unchanged.
pub fn decoded(source: impl Read) -> impl Read {
    DecodeReaderBytesBuilder::new().utf8_passthru(true).strip_bom(true).build(source)
}

/// All of a text, with `\n` as the line end.
///
/// Errors: it cannot be read, is larger than `bytes_max`, or has a line that is not text.
pub fn read(source: impl Read, bytes_max: u64) -> io::Result<String> {
    let bytes = read_bytes(source, bytes_max)?;
    let text = str::from_utf8(&bytes).map_err(|error| invalid_at(&bytes, error.valid_up_to(), NOT_UTF_8))?;
    Ok(with_plain_line_ends(text))
}

/// [`read`] for a file.
pub fn read_file(path: &Path, bytes_max: u64) -> io::Result<String> {
    read(File::open(path)?, bytes_max)
}

/// [`read_file`] for a format with comments, where an invalid byte does no harm. Each becomes U+FFFD, so the parser must pass its
/// values to `check_decoded`.
pub fn read_commented(path: &Path, bytes_max: u64) -> io::Result<String> {
    Ok(with_plain_line_ends(&String::from_utf8_lossy(&read_bytes(File::open(path)?, bytes_max)?)))
}

/// Fails if a part of the text of [`read_commented`] had an invalid byte. The error completes a sentence about its line.
pub(crate) fn check_decoded(part: &str) -> Result<(), &'static str> {
    if part.contains(char::REPLACEMENT_CHARACTER) { Err(NOT_UTF_8) } else { Ok(()) }
}

/// The first line, without its end. It is cut after `bytes_max` bytes.
///
/// Errors: it cannot be read, or is not text.
pub fn read_line(source: impl Read, bytes_max: u64) -> io::Result<String> {
    let mut line = Vec::new();
    BufReader::new(decoded(source).take(bytes_max)).read_until(b'\n', &mut line)?;
    Ok(read(&line[..], bytes_max)?.lines().next().unwrap_or_default().to_owned())
}

/// Errors: the parser's message, and the invisible character that may have caused it.
pub fn read_json<'a, T: Deserialize<'a>>(text: &'a str) -> Result<T, String> {
    serde_json::from_str(text).map_err(|error| {
        let line = text.lines().nth(error.line().saturating_sub(1)).filter(|_| error.is_syntax());
        match line.and_then(|line| line.chars().find(|it| is_unusual_blank(*it))) {
            Some(blank) => format!("{error}; that line {}", invisible(blank)),
            None => error.to_string(),
        }
    })
}

const NOT_UTF_8: &str = "is not UTF-8; save the text as UTF-8";

fn with_plain_line_ends(text: &str) -> String {
    text.replace("\r\n", "\n").replace('\r', "\n")
}

fn read_bytes(source: impl Read, bytes_max: u64) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    decoded(source).take(bytes_max + 1).read_to_end(&mut bytes)?;
    if bytes.len() as u64 > bytes_max {
        return Err(io::Error::other(format!("it is larger than {bytes_max} bytes")));
    }
    if let Some(at) = bytes.iter().position(|byte| *byte == 0) {
        let why = "holds a NUL byte: it is not text, or it is UTF-32, or UTF-16 without a byte order mark; save the text as UTF-8";
        return Err(invalid_at(&bytes, at, why));
    }
    Ok(bytes)
}

fn invalid_at(bytes: &[u8], at: usize, why: &str) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, format!("line {} {why}", line_at(bytes, at)))
}

/// The line of the byte `at`, counted from 1.
pub(crate) fn line_at(text: &[u8], at: usize) -> usize {
    1 + text[..at].iter().filter(|byte| **byte == b'\n').count()
}

/// Whether an editor shows the character as a gap or not at all. Web pages and chats put these into copied text.
pub fn is_blank(character: char) -> bool {
    character.is_whitespace()
        || matches!(character, '\u{1a}' | '\u{ad}' | '\u{200b}'..='\u{200f}' | '\u{2060}' | '\u{feff}')
}

/// A blank that YAML and JSON take for a letter.
pub(crate) fn is_unusual_blank(character: char) -> bool {
    is_blank(character) && !character.is_ascii_whitespace()
}

/// Completes a sentence about the line that has `blank`.
pub(crate) fn invisible(blank: char) -> String {
    format!("holds the invisible character U+{:04X}; replace it with a space, or remove it", u32::from(blank))
}
