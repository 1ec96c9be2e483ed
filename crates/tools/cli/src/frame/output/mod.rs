//! Prints views in every format. A view arrives as JSON text, so this code exists once for all their types.

mod cell;
mod document;
pub(crate) mod fields;
pub(crate) mod grid;
mod table;
#[cfg(test)]
mod tests;
mod value;
pub(crate) mod wrap;
mod yaml;

use std::borrow::Cow;
use std::io::{self, BufWriter, IsTerminal, Write};

use fencepost_inspect::shape::{Envelope, OUTPUT_VERSION, Shape};
use fencepost_inspect::text;

use crate::frame::failure::{Exit, Failure};
use crate::frame::options::{Format, Options};
use crate::frame::spec::{Spec, Table};
use crate::frame::terminal;
use document::OpenDocument;
use table::Layout;
pub(crate) use value::Value;

const CLEAR_SCREEN: &str = "\x1b[H\x1b[2J";
const BUFFER_BYTES: usize = 64 << 10;

/// The stdout of one command.
pub(crate) struct Printer {
    out: BufWriter<Box<dyn Write>>,
    text: Renderer,
    /// Whether each view replaces the one before.
    clears_screen: bool,
    has_written: bool,
    /// The first write that failed. Later ones fail in the same way.
    failure: Option<Failure>,
}

impl Printer {
    pub(crate) fn new(spec: Spec, options: &Options) -> Self {
        let format = options.output.output.unwrap_or_default();
        let is_terminal = io::stdout().is_terminal();
        let mut text = Renderer::new(spec, format, options.color.applies(is_terminal));
        text.layout.screen = terminal::width();
        Self {
            out: BufWriter::with_capacity(BUFFER_BYTES, Box::new(io::stdout())),
            text,
            clears_screen: options.watch.watch
                && is_terminal
                && matches!(format, Format::Table | Format::Wide),
            has_written: false,
            failure: None,
        }
    }

    pub(crate) fn set_tables(&mut self, tables: &'static [Table]) {
        self.text.spec.tables = tables;
        self.text.row = row_of(&self.text.spec);
    }

    pub(crate) fn widen(&mut self) {
        self.text.layout.is_wide = true;
    }

    pub(crate) fn view(&mut self, json: serde_json::Result<String>) -> Result<(), Failure> {
        self.views(json.map(|json| vec![json]))
    }

    pub(crate) fn views(&mut self, jsons: serde_json::Result<Vec<String>>) -> Result<(), Failure> {
        let jsons = jsons.map_err(io::Error::from)?;
        match self.print(&jsons, true) {
            Err(failure) if failure.exit != Exit::Ok => Err(failure),
            Ok(()) | Err(_) => Ok(()),
        }
    }

    pub(crate) fn part(&mut self, json: serde_json::Result<String>) -> Result<(), Failure> {
        let json = json.map_err(io::Error::from)?;
        self.print(&[json], false)
    }

    /// Unless `is_complete`, the next call continues the view.
    fn print(&mut self, jsons: &[String], is_complete: bool) -> Result<(), Failure> {
        let is_new = self.text.open.is_none();
        if is_new {
            // The terminal may be resized during a watch.
            self.text.layout.screen = terminal::width();
        }
        let written = if self.clears_screen && is_new {
            // In one write, so that the screen does not flicker.
            let mut tables = Vec::new();
            jsons
                .iter()
                .try_for_each(|json| self.text.print(&Value::parse(json), is_complete, &mut tables))?;
            let title = format!(
                "{CLEAR_SCREEN}fencepost {}, {}\n\n",
                self.text.spec.path,
                text::timestamp(text::now_ms())
            );
            self.out.write_all(&[title.as_bytes(), tables.trim_ascii_start()].concat())
        } else {
            jsons.iter().try_for_each(|json| self.text.print(&Value::parse(json), is_complete, &mut self.out))
        };
        self.has_written = true;
        self.check(written).and_then(|()| self.flush())
    }

    pub(crate) fn item(&mut self, json: serde_json::Result<String>) -> Result<(), Failure> {
        self.has_written = true;
        let written = self.text.item(&json.map_err(io::Error::from)?, &mut self.out);
        self.check(written)
    }

    pub(crate) fn item_tree(&mut self, item: Value) -> Result<(), Failure> {
        self.has_written = true;
        let written = self.text.item_tree(item, &mut self.out);
        self.check(written)
    }

    pub(crate) fn write(&mut self, bytes: &[u8]) -> Result<(), Failure> {
        self.has_written = true;
        let written = self.out.write_all(bytes);
        self.check(written)
    }

    pub(crate) fn flush(&mut self) -> Result<(), Failure> {
        // `serve` must not wait for stdout's lock, which a blocked write of its ready line may hold.
        let flushed = if self.has_written { self.out.flush() } else { Ok(()) };
        self.check(flushed)
    }

    /// Completes the document of a stream of items, even if there were none.
    pub(crate) fn finish(&mut self, has_succeeded: bool) -> Result<(), Failure> {
        let Renderer { spec, format, is_streaming, .. } = self.text;
        let is_list = matches!(spec.shape, Some(Shape::List(_)));
        if is_streaming && format == Format::Json {
            self.write(b"\n]}\n")?;
        } else if has_succeeded && is_list && !self.has_written && format != Format::Table {
            self.view(Ok("[]".to_owned()))?;
        }
        self.flush()
    }

    fn check(&mut self, result: io::Result<()>) -> Result<(), Failure> {
        if let Err(error) = result {
            self.failure.get_or_insert(write_failure(&error));
        }
        self.failure.clone().map_or(Ok(()), Err)
    }
}

/// A reader that has closed its pipe is no problem.
pub(crate) fn write_failure(error: &io::Error) -> Failure {
    let exit = if error.kind() == io::ErrorKind::BrokenPipe { Exit::Ok } else { Exit::Problem };
    Failure::new(exit, &format_args!("cannot write the output: {error}"))
}

/// Turns the views or the items of one command into text.
struct Renderer {
    spec: Spec,
    format: Format,
    layout: Layout,
    is_first: bool,
    is_streaming: bool,
    /// The result of [`row_of`].
    row: (&'static str, Vec<String>),
    open: Option<OpenView>,
}

/// A view of which some rows are written, and more may follow.
enum OpenView {
    /// A table, NDJSON or CSV.
    Rows,
    Document(OpenDocument),
}

impl Renderer {
    fn new(spec: Spec, format: Format, has_color: bool) -> Self {
        let layout = Layout::new(format == Format::Wide, has_color);
        Self { spec, format, layout, is_first: true, is_streaming: false, row: row_of(&spec), open: None }
    }

    /// Writes a view, or continues the open one with its rows. Unless `is_complete`, it stays open.
    fn print(&mut self, view: &Value, is_complete: bool, out: &mut impl Write) -> io::Result<()> {
        let mut open = match self.open.take() {
            None if is_complete => return self.view(view, out),
            None => return self.begin(view, out),
            Some(OpenView::Document(document)) if is_complete => return document.end(view, out),
            Some(open) => open,
        };
        match &mut open {
            OpenView::Document(document) => document.rows(view, out)?,
            OpenView::Rows if matches!(self.format, Format::Table | Format::Wide) => {
                self.layout.more(&self.spec.tables[0], view, out)?;
            }
            OpenView::Rows => self.rows(view, false, out)?,
        }
        self.open = (!is_complete).then_some(open);
        Ok(())
    }

    /// Opens a view with its first rows.
    fn begin(&mut self, view: &Value, out: &mut impl Write) -> io::Result<()> {
        let (command, path) = (self.spec.path, self.row.0);
        let mut document = match self.format {
            Format::Json => OpenDocument::json(command, path, out)?,
            Format::Yaml => {
                out.write_all(if std::mem::take(&mut self.is_first) { b"" } else { b"---\n" })?;
                OpenDocument::yaml(command, path, out)?
            }
            Format::Table | Format::Wide | Format::Ndjson | Format::Csv => {
                self.open = Some(OpenView::Rows);
                return self.view(view, out);
            }
        };
        document.rows(view, out)?;
        self.open = Some(OpenView::Document(document));
        Ok(())
    }

    fn view(&mut self, view: &Value, out: &mut impl Write) -> io::Result<()> {
        let is_first = std::mem::take(&mut self.is_first);
        match self.format {
            Format::Table | Format::Wide => {
                out.write_all(if is_first { b"" } else { b"\n" })?;
                self.layout.view(&self.spec, view, out)
            }
            Format::Json => {
                serde_json::to_writer_pretty(Printable(&mut *out), &Envelope::new(self.spec.path, view))?;
                out.write_all(b"\n")
            }
            Format::Yaml => {
                out.write_all(if is_first { b"" } else { b"---\n" })?;
                yaml::document(out, self.spec.path, view)
            }
            Format::Ndjson | Format::Csv => self.rows(view, is_first, out),
        }
    }

    /// JSON is passed on as text, because parsing it would round the numbers in a record.
    fn item(&mut self, json: &str, out: &mut impl Write) -> io::Result<()> {
        match self.format {
            Format::Json if !std::mem::replace(&mut self.is_streaming, true) => {
                write!(
                    out,
                    "{{\"version\":{OUTPUT_VERSION},\"command\":\"{}\",\"data\":[\n{}",
                    self.spec.path,
                    printable_json(json)
                )
            }
            Format::Json => write!(out, ",\n{}", printable_json(json)),
            Format::Ndjson if self.row.0.is_empty() => writeln!(out, "{}", printable_json(json)),
            Format::Table | Format::Wide | Format::Yaml | Format::Ndjson | Format::Csv => {
                self.item_tree(Value::parse(json), out)
            }
        }
    }

    fn item_tree(&mut self, item: Value, out: &mut impl Write) -> io::Result<()> {
        let is_first = !std::mem::replace(&mut self.is_streaming, true);
        match self.format {
            Format::Table | Format::Wide => self.layout.item(&self.spec, &item, is_first, out),
            Format::Yaml if is_first => yaml::document(out, self.spec.path, &Value::List(vec![item])),
            Format::Yaml => yaml::item(out, &item, 0),
            Format::Ndjson | Format::Csv => self.rows(&item, is_first, out),
            Format::Json => unreachable!("JSON is passed on as text"),
        }
    }

    /// A line of NDJSON or CSV for each row of the view.
    fn rows(&self, view: &Value, is_first: bool, out: &mut impl Write) -> io::Result<()> {
        let ((path, columns), is_csv) = (&self.row, self.format == Format::Csv);
        let mut written = if is_csv && is_first { writeln!(out, "{}", columns.join(",")) } else { Ok(()) };
        fields::each(view, path, &mut |row| {
            if written.is_ok() {
                written =
                    if is_csv { csv_row(columns, row, out) } else { writeln!(out, "{}", compact_json(row)) };
            }
        });
        written
    }
}

/// The path of the rows of NDJSON and CSV, and the columns of CSV.
fn row_of(spec: &Spec) -> (&'static str, Vec<String>) {
    let (path, shape) = fields::row(spec);
    (path, fields::leaves(shape))
}

fn compact_json(value: &Value) -> String {
    printable_json(&serde_json::to_string(value).expect("the value was parsed from JSON")).into_owned()
}

/// JSON must escape only the control characters below U+0020, but terminals also obey those from U+007F.
pub(crate) fn printable_json(json: &str) -> Cow<'_, str> {
    if !may_be_unprintable(json.as_bytes()) {
        return json.into();
    }
    let mut printable = String::with_capacity(json.len());
    for c in json.chars() {
        match c {
            '\u{7f}'..='\u{9f}' => printable += &format!("\\u{:04x}", u32::from(c)),
            _ => printable.push(c),
        }
    }
    printable.into()
}

/// In UTF-8 each of those characters begins with one of two bytes. Looking for these is much faster than decoding every record.
fn may_be_unprintable(json: &[u8]) -> bool {
    json.iter().fold(false, |found, byte| found | matches!(byte, 0x7f | 0xc2))
}

/// Applies [`printable_json`] to what serde_json writes, which is always whole characters.
struct Printable<W>(W);

impl<W: Write> Write for Printable<W> {
    fn write(&mut self, json: &[u8]) -> io::Result<usize> {
        match may_be_unprintable(json) {
            true => self.0.write_all(printable_json(&String::from_utf8_lossy(json)).as_bytes())?,
            false => self.0.write_all(json)?,
        }
        Ok(json.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        self.0.flush()
    }
}

fn csv_row(columns: &[String], row: &Value, out: &mut impl Write) -> io::Result<()> {
    for (at, column) in columns.iter().enumerate() {
        out.write_all(if at == 0 { b"" } else { b"," })?;
        match fields::at(row, column) {
            // An empty line would be no row.
            Value::Null => out.write_all(if columns.len() == 1 { b"\"\"" } else { b"" })?,
            Value::Number(number) => serde_json::to_writer(&mut *out, number)?,
            // A spreadsheet would run it as a formula.
            Value::String(cell) if cell.starts_with(['=', '+', '-', '@']) && cell.parse::<f64>().is_err() => {
                csv_cell(&format!("'{}", text::escape(cell)), out)?;
            }
            Value::String(cell) => csv_cell(&text::escape(cell), out)?,
            value @ (Value::Bool(_) | Value::List(_) | Value::LongList(_) | Value::Object(_)) => {
                csv_cell(&compact_json(value), out)?
            }
        }
    }
    out.write_all(b"\n")
}

/// `cell` is escaped, and so has no line end.
fn csv_cell(cell: &str, out: &mut impl Write) -> io::Result<()> {
    if !cell.bytes().fold(false, |found, byte| found | matches!(byte, b',' | b'"')) {
        return out.write_all(cell.as_bytes());
    }
    for (at, part) in cell.as_bytes().split(|byte| *byte == b'"').enumerate() {
        out.write_all(if at == 0 { b"\"" } else { b"\"\"" })?;
        out.write_all(part)?;
    }
    out.write_all(b"\"")
}
