//! Tables for people: aligned columns, readable times, escaped text.

use clap::builder::styling::Style;
use fencepost_inspect::shape::Shape;
use fencepost_inspect::text;
use unicode_width::UnicodeWidthStr;
use yaml_serde::Value;

use super::compact_json;
use super::fields::{self, Column};
use crate::spec::{Spec, Table};

/// A wider cell shifts the rest of its own row, so that one long name does not pad every row.
const COLUMN_WIDTH_MAX: usize = 64;
/// The endings of the names of fields that are times. Other fields that end with `_ms` are durations.
const TIME_ENDINGS: [&str; 4] = ["at_ms", "since_ms", "timestamp_ms", "_time_ms"];

/// Lays out the tables of one command.
pub(super) struct Layout {
    pub(super) is_wide: bool,
    header: Style,
    /// Of the current table. In a stream they grow with the rows.
    widths: Vec<usize>,
}

impl Layout {
    pub(super) fn new(is_wide: bool, has_color: bool) -> Self {
        Self {
            is_wide,
            header: if has_color { Style::new().bold() } else { Style::new() },
            widths: Vec::new(),
        }
    }

    /// All tables of a view. Only the first is shown without rows.
    pub(super) fn view(&mut self, spec: &Spec, view: &Value) -> String {
        let mut texts = Vec::new();
        for table in spec.tables {
            let rows = fields::rows(view, table.path);
            if texts.is_empty() || !rows.is_empty() {
                self.widths.clear();
                texts.push(self.table(spec, table, &rows, true));
            }
        }
        texts.retain(|text| !text.is_empty());
        texts.join("\n")
    }

    pub(super) fn item(&mut self, spec: &Spec, item: &Value, is_first: bool) -> String {
        spec.tables.first().map(|table| self.table(spec, table, &[item], is_first)).unwrap_or_default()
    }

    fn table(&mut self, spec: &Spec, table: &Table, rows: &[&Value], has_header: bool) -> String {
        let found = spec.shape.and_then(|view| fields::follow(view, table.path));
        let (shape, is_list) = found.unwrap_or((&Shape::Any, true));
        let columns = fields::columns(table.columns, self.is_wide);
        let mut lines: Vec<Vec<String>> = Vec::new();
        if is_list && !columns.is_empty() {
            lines.extend(has_header.then(|| columns.iter().map(|column| column.header.clone()).collect()));
            lines.extend(
                rows.iter().map(|row| columns.iter().map(|column| cell(row, shape, column)).collect()),
            );
        } else if let Some(row) = rows.first() {
            lines.extend(columns.iter().map(|column| vec![column.header.clone(), cell(row, shape, column)]));
        }
        self.align(&lines, &|line, column| if is_list { has_header && line == 0 } else { column == 0 })
    }

    fn align(&mut self, lines: &[Vec<String>], is_header: &dyn Fn(usize, usize) -> bool) -> String {
        for cells in lines {
            self.widths.resize(cells.len(), 0);
            for (width, cell) in
                self.widths.iter_mut().zip(cells).filter(|(_, cell)| cell.width() <= COLUMN_WIDTH_MAX)
            {
                *width = cell.width().max(*width);
            }
        }
        let mut text = String::new();
        for (line, cells) in lines.iter().enumerate() {
            for (column, cell) in cells.iter().enumerate() {
                let style = if is_header(line, column) { self.header } else { Style::new() };
                let is_last = column + 1 == cells.len();
                let padding = if is_last { 0 } else { self.widths[column].saturating_sub(cell.width()) + 2 };
                text += &format!("{style}{cell}{style:#}{:padding$}", "");
            }
            text.push('\n');
        }
        text
    }
}

fn cell(row: &Value, shape: &'static Shape, column: &Column) -> String {
    if column.is_count {
        return fields::rows(row, column.path).len().to_string();
    }
    let is_free_form = matches!(fields::follow(shape, column.path), Some((Shape::Any, _)));
    let word = |value: &Value| match value.is_mapping() && is_free_form {
        true => compact_json(value),
        false => text::escape(&word(value, column.path)).to_string(),
    };
    let cell = fields::rows(row, column.path).into_iter().map(word).collect::<Vec<_>>().join(",");
    if cell.is_empty() { "-".to_owned() } else { cell }
}

fn word(value: &Value, name: &str) -> String {
    let is_time = TIME_ENDINGS.iter().any(|ending| name.ends_with(ending));
    match value {
        Value::Null => "-".to_owned(),
        Value::Bool(flag) => if *flag { "yes" } else { "no" }.to_owned(),
        Value::String(text) => text.clone(),
        Value::Number(number) => match (number.as_i64(), number.as_f64()) {
            (Some(ms), _) if is_time => time_and_age(ms),
            (Some(ms), _) if name.ends_with("_ms") => text::duration(ms),
            (Some(bytes), _) if name.ends_with("_bytes") => text::size(bytes),
            (_, Some(rate)) if name.ends_with("_bytes_per_second") => text::size(rate as i64) + "/s",
            (_, Some(ms)) if name.ends_with("_ms") => format!("{ms:.2}ms"),
            (_, Some(fraction)) if number.is_f64() => format!("{fraction:.2}"),
            _ => number.to_string(),
        },
        // A partition becomes `orders/0`.
        Value::Mapping(fields) => fields.values().map(|field| word(field, "")).collect::<Vec<_>>().join("/"),
        Value::Sequence(_) | Value::Tagged(_) => compact_json(value),
    }
}

fn time_and_age(ms: i64) -> String {
    match (text::timestamp(ms), text::now_ms().saturating_sub(ms)) {
        (number, _) if ms < 0 => number,
        (time, age_ms @ 0..) => format!("{time} ({} ago)", text::duration(age_ms)),
        (time, age_ms) => format!("{time} (in {})", text::duration(-age_ms)),
    }
}
